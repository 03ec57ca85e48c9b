package main

import (
	"cmp"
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

const (
	topRefreshInterval = 2 * time.Second
	// maxTopMinutes is how long the fronts keep their paths and clients.
	maxTopMinutes = 5
)

func topCommand() *cli.Command {
	return &cli.Command{
		Name: "top", ArgsUsage: "[SITE]", Usage: "show where the servers' time goes, and whose requests take it",
		Description: "Lists each kind of page with its share of the servers' time. SITE is a host name or a farm. " +
			"The lists that --all adds cover up to five whole minutes, and are sums over all fronts; other hosts answer only if keys " +
			"are enforced. Their latency is the time to the response headers, and streams have none. " +
			"Errors are 5xx responses and responses that were cut off. Numbers and random tokens in " +
			"paths are grouped as {id}, and IPv6 clients by /64. Estimates are marked with ~.",
		Flags: agentClientFlags(
			&cli.StringFlag{Name: "since", Value: "5m", Usage: "begin at `TIME`: " + sinceExamples},
			untilFlag(),
			&cli.BoolFlag{Name: "all", Usage: "also list the busiest, slowest and most failing paths, and the busiest clients"},
			&cli.BoolFlag{Name: "user-agents", Usage: "group the clients by user agent, which finds a crawler with many addresses"},
			&cli.BoolFlag{Name: "now", Usage: "list the open requests instead, the oldest first"},
			&cli.IntFlag{Name: "limit", Value: 10, Usage: "show at most `N` rows per list"},
			&cli.BoolFlag{Name: "watch", Aliases: []string{"w"}, Usage: "refresh every 2 seconds until Ctrl-C"},
			jsonFlag(),
		),
		Action: runTop,
	}
}

// topForm is one of the reports of 'backhand top'.
type topForm[R control.TopReport | control.OpenReport] struct {
	read   func(ctx context.Context, limit int) (R, error)
	format func(R) string
	hosts  func(R) []control.QueriedHost // nil if none was asked
	lists  int
}

func runTop(c *cli.Context) error {
	now := time.Now()
	period, err := parseReportQuery(c, now)
	length := cmp.Or(period.Until, now).Sub(period.Since)
	q := control.TopQuery{Minutes: int((length + time.Minute - 1) / time.Minute), ByUserAgent: c.Bool("user-agents"), Site: period.Site, Until: period.Until}
	wantsLists := c.Bool("all") || q.ByUserAgent
	switch {
	case err != nil:
		return err
	case length < time.Minute:
		return usagef("top: --since must be at least 1m ago")
	case (wantsLists || c.Bool("now")) && (q.Site != "" || c.IsSet("until")):
		return usagef("top: only the kinds of pages are kept by site and for the past, so leave out --all, --user-agents and --now")
	case c.Int("limit") < 1:
		return usagef("top: --limit must be at least 1")
	case c.Bool("now") && (c.IsSet("since") || q.ByUserAgent):
		return usagef("top: --now lists single requests, so leave out --since and --user-agents")
	case wantsLists && q.Minutes > maxTopMinutes:
		return usagef("top: paths and clients are kept for only %d minutes, so shorten --since for --all or --user-agents", maxTopMinutes)
	}
	client, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	if c.Bool("now") {
		return topForm[control.OpenReport]{
			read: func(ctx context.Context, limit int) (control.OpenReport, error) {
				return client.Open(ctx, control.OpenQuery{Limit: limit})
			},
			format: formatOpenReport, hosts: func(r control.OpenReport) []control.QueriedHost { return r.Hosts }, lists: 1,
		}.show(c)
	}
	lists := 1
	if wantsLists {
		lists = 5
	}
	return topForm[control.TopReport]{
		read: func(ctx context.Context, limit int) (control.TopReport, error) {
			q.Limit = limit
			return client.Top(ctx, q)
		},
		format: func(r control.TopReport) string { return formatTop(r, period.Until, wantsLists) },
		hosts:  func(r control.TopReport) []control.QueriedHost { return r.Hosts }, lists: lists,
	}.show(c)
}

func (f topForm[R]) show(c *cli.Context) error {
	if c.Bool("watch") {
		return runInterruptible(c.Context, func(ctx context.Context) error { return f.watch(ctx, c) })
	}
	report, err := f.read(c.Context, c.Int("limit"))
	switch {
	case err != nil:
	case c.Bool("json"):
		err = printJSON(c.App.Writer, report)
	default:
		_, err = io.WriteString(c.App.Writer, f.format(report))
	}
	if hosts := f.hosts(report); err == nil && hosts != nil && countAnswers(hosts) == 0 {
		return errNoHostAnswered
	}
	return err
}

// watch prints reports until ctx is done. On a terminal it redraws the screen, and outlasts a
// restart of the agent.
func (f topForm[R]) watch(ctx context.Context, c *cli.Context) error {
	const wipe = "\x1b[H\x1b[2J" // move the cursor home and clear the screen
	w, limit := c.App.Writer, c.Int("limit")
	isScreen := supportsEscapeCodes(w) && !c.Bool("json")
	for isFirst := true; ; isFirst = false {
		if _, height := terminalSize(w); isScreen && height > 0 && !c.IsSet("limit") {
			const summaryLines, headingLines = 6, 2
			limit = min(max((height-summaryLines)/f.lists-headingLines, 1), c.Int("limit"))
		}
		report, err := f.read(ctx, limit)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && isScreen && !isFirst:
			_, err = fmt.Fprintf(w, "%sNo response from the agent\n%v\n", wipe, err)
		case err != nil:
		case c.Bool("json"):
			err = json.NewEncoder(w).Encode(report)
		case isScreen:
			_, err = io.WriteString(w, wipe+f.format(report))
		default:
			_, err = io.WriteString(w, f.format(report)+"\n")
		}
		if err != nil {
			return err
		}
		if !pace.Sleep(ctx, topRefreshInterval) {
			return nil
		}
	}
}

// formatTop returns the kinds of pages up to a time, which is zero for now. The lists of the fronts
// follow if they are wanted, or if there is nothing else to show.
func formatTop(r control.TopReport, until time.Time, wantsLists bool) string {
	costs := strings.Join(formatCosts(r.Costs, r.CostsSince, until, time.Now()), "\n")
	switch {
	case r.Hosts == nil, costs != "" && !wantsLists:
		return cmp.Or(costs, "No page has been timed in this period.") + "\n"
	case costs == "":
		return formatTopReport(r)
	}
	return costs + "\n\n" + formatTopReport(r)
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
