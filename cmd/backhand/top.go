package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent/control"
	"backhand/gossip/pace"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

const topRefreshInterval = 2 * time.Second

func topCommand() *cli.Command {
	return &cli.Command{
		Name: "top", Usage: "show the busiest, slowest and most failing paths, and the busiest clients",
		Description: "The numbers are sums over all fronts; other hosts answer only if keys " +
			"are enforced. Latency is the time to the response headers, and streams have none. " +
			"Errors are 5xx responses and responses that were cut off. Numbers and random tokens in " +
			"paths are grouped as {id}, and IPv6 clients by /64. Estimates are marked with ~.",
		Flags: agentClientFlags(
			&cli.DurationFlag{
				Name: "since", Value: 5 * time.Minute,
				Usage: "cover at least the last `DURATION`, from 1m to 5m",
			},
			&cli.IntFlag{Name: "limit", Value: 10, Usage: "show at most `N` rows per list"},
			&cli.BoolFlag{Name: "watch", Aliases: []string{"w"}, Usage: "refresh every 2 seconds until Ctrl-C"},
			jsonFlag(),
		),
		Action: noArgs(runTop),
	}
}

func runTop(c *cli.Context) error {
	since, w := c.Duration("since"), c.App.Writer
	q := control.TopQuery{Minutes: int((since + time.Minute - 1) / time.Minute), Limit: c.Int("limit")}
	switch {
	case since < time.Minute || since > 5*time.Minute:
		return usagef("top: --since must be from 1m to 5m")
	case q.Limit < 1:
		return usagef("top: --limit must be at least 1")
	}
	client, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	if c.Bool("watch") {
		return runInterruptible(c.Context, func(ctx context.Context) error { return watchTop(ctx, c, client, q) })
	}
	report, err := client.Top(c.Context, q)
	switch {
	case err != nil:
	case c.Bool("json"):
		err = printJSON(w, report)
	default:
		_, err = io.WriteString(w, formatTopReport(report))
	}
	if err == nil && countAnswers(report.Hosts) == 0 {
		return errNoHostAnswered
	}
	return err
}

// watchTop prints reports until ctx is done. On a terminal it redraws the screen, and outlasts a
// restart of the agent.
func watchTop(ctx context.Context, c *cli.Context, client *control.Client, q control.TopQuery) error {
	const wipe = "\x1b[H\x1b[2J" // move the cursor home and clear the screen
	w := c.App.Writer
	isScreen := supportsEscapeCodes(w) && !c.Bool("json")
	for isFirst := true; ; isFirst = false {
		if _, height := terminalSize(w); isScreen && height > 0 && !c.IsSet("limit") {
			q.Limit = min(max((height-12)/4, 1), c.Int("limit")) // four lists and their headings
		}
		report, err := client.Top(ctx, q)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && isScreen && !isFirst:
			_, err = fmt.Fprintf(w, "%sNo response from the agent\n%v\n", wipe, err)
		case err != nil:
		case c.Bool("json"):
			err = json.NewEncoder(w).Encode(report)
		case isScreen:
			_, err = io.WriteString(w, wipe+formatTopReport(report))
		default:
			_, err = io.WriteString(w, formatTopReport(report)+"\n")
		}
		if err != nil {
			return err
		}
		if !pace.Sleep(ctx, topRefreshInterval) {
			return nil
		}
	}
}

func formatTopReport(r control.TopReport) string {
	count := func(n uint64) string {
		if r.Estimated && n > 0 {
			return "~" + strconv.FormatUint(n, 10)
		}
		return strconv.FormatUint(n, 10)
	}
	hosts := human.Plural(countAnswers(r.Hosts), "host")
	summary := "No requests on " + hosts + "."
	if r.Total.Requests > 0 {
		total := func(n uint64, noun string) string {
			if n != 1 {
				noun += "s"
			}
			return count(n) + " " + noun
		}
		summary = fmt.Sprintf("Last %s on %s: %s (%.1f/s), %s",
			human.FormatDuration(time.Duration(max(r.Seconds, 1))*time.Second), hosts,
			total(r.Total.Requests, "request"), r.Total.Rate, total(r.Total.Errors, "error"))
		if r.Total.Abandoned > 0 {
			summary += ", " + count(r.Total.Abandoned) + " abandoned during a hang"
		}
		if r.Estimated {
			summary += "; ~ marks estimates"
		}
	}
	lines := append(wrapReportText("", summary), formatMissingHosts(r.Hosts)...)
	for _, h := range r.Hosts {
		if h.Partial > 0 {
			lines = append(lines, h.Name+" has counted only the last "+human.FormatDuration(time.Duration(h.Partial)*time.Second)+".")
		}
	}

	// The lists form one table, so that their columns line up.
	titles := []string{"REQUESTS", "PER SEC", "ERRORS", "4XX", "MEAN", "MAX"}
	if r.Total.Abandoned > 0 {
		titles = append(titles, "ABANDONED")
	}
	columns := []tabular.Column{{MinWidth: 20}}
	for range titles {
		columns = append(columns, tabular.Column{AlignRight: true})
	}
	var rows [][]string
	isHeading := map[int]bool{}
	addList := func(title string, list []control.TopRow) {
		if len(list) > 0 {
			isHeading[len(rows)] = true
			rows = append(rows, append([]string{title}, titles...))
		}
		for _, row := range list {
			mean, most := "", ""
			if row.Timed > 0 {
				mean, most = formatLatency(row.Mean), formatLatency(row.Max)
			}
			rows = append(rows, []string{
				row.Name, count(row.Requests), fmt.Sprintf("%.1f", row.Rate), count(row.Errors), count(row.ClientErrors),
				mean, most, count(row.Abandoned),
			}[:len(columns)])
		}
	}
	addList("BUSIEST PATHS", r.Busiest)
	addList("SLOWEST PATHS", r.Slowest)
	addList("MOST FAILING PATHS", r.Failing)
	addList("BUSIEST CLIENTS", r.Clients)
	for i, line := range formatReportTable(columns, rows)[1:] {
		if isHeading[i] {
			lines = append(lines, "")
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n") + "\n"
}
