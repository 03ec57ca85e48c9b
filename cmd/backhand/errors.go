package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent/control"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

const maxErrorLimit = 500

// classAbandoned is the class of requests whose clients left because of a hang.
const classAbandoned = "abandoned"

func errorsCommand() *cli.Command {
	return &cli.Command{
		Name: "errors", Usage: "list the recent failed requests of all fronts", ArgsUsage: "[ID]",
		Description: "The list has 5xx responses, responses that were cut off, requests that clients " +
			"abandoned during a hang, and the agents' own 4xx responses. " +
			"If more match than --limit, it has the newest of each kind. With the ID " +
			"from an error response, or its first 8 characters, the command shows that request in " +
			"full, and exits with 1 if it is not found.\n\n" +
			"Other hosts answer only if keys are enforced. Times are by this host's clock.",
		Flags: agentClientFlags(
			&cli.StringFlag{Name: "id", Usage: "the same as the argument `ID`"},
			&cli.StringFlag{Name: "url", Usage: "only requests whose URL or path begins with `PREFIX`"},
			&cli.StringFlag{Name: "farm", Usage: "only requests for the farm `NAME`"},
			&cli.StringFlag{Name: "member", Usage: "only requests whose last member was `NAME`"},
			&cli.IntFlag{Name: "status", Usage: "only responses with the status `CODE`"},
			&cli.StringFlag{Name: "since", Usage: "only requests that ended since `TIME`: " + sinceExamples},
			&cli.BoolFlag{
				Name: "all",
				Usage: "also list the members' 4xx responses and clients that disconnected, " +
					"as ID, --url and --status do",
			},
			&cli.IntFlag{Name: "limit", Value: 40, Usage: "list at most `N` requests, up to 500"},
			jsonFlag(),
		),
		Action: withArgs(0, 1, runErrors),
	}
}

func runErrors(c *cli.Context) error {
	q := control.FailureQuery{
		ID: strings.TrimSpace(cmp.Or(c.Args().First(), c.String("id"))), URL: c.String("url"), Farm: c.String("farm"),
		Member: c.String("member"), Status: c.Int("status"), All: c.Bool("all"), Limit: c.Int("limit"),
	}
	now := time.Now()
	if c.IsSet("since") {
		since, err := parseSince(c.String("since"), now)
		if err != nil {
			return usagef("errors: %v", err)
		}
		q.Since = now.Sub(since).Seconds()
	}
	switch {
	case c.Args().Present() && c.IsSet("id"):
		return usagef("errors: give the ID either as an argument or with --id")
	case q.Limit < 1 || q.Limit > maxErrorLimit:
		return usagef("errors: --limit must be from 1 to %d", maxErrorLimit)
	case c.IsSet("since") && q.Since <= 0:
		return usagef("errors: --since must be positive, such as 10m")
	case c.IsSet("status") && (q.Status < 100 || q.Status > 999):
		return usagef("errors: --status must be a status code, such as 502")
	}
	client, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	report, err := client.Errors(c.Context, q)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = printJSON(c.App.Writer, report)
	} else {
		err = printErrorReport(c.App.Writer, report, q.ID != "", time.Now())
	}
	switch {
	case err != nil:
		return err
	case countAnswers(report.Hosts) == 0:
		return errNoHostAnswered
	case q.ID != "" && len(report.Failures) == 0:
		return errors.New("the request was not found by its whole ID, or its first 8 or more characters")
	}
	return nil
}

var errNoHostAnswered = errors.New("no host answered")

func printErrorReport(w io.Writer, r control.FailureReport, inFull bool, now time.Time) error {
	var lines []string
	switch {
	case len(r.Failures) == 0:
		lines = formatListReach(r.Hosts)
	case inFull:
		for i, f := range r.Failures {
			if i > 0 {
				lines = append(lines, "")
			}
			lines = append(lines, formatFailedRequest(f, now.Location())...)
		}
	default:
		lines = append(formatFailureTable(r.Failures, now), formatDroppedFailures(r.Hosts)...)
	}
	if r.Omitted > 0 {
		lines = append(lines, fmt.Sprintf("%d more not shown: add a filter, or raise --limit.", r.Omitted))
	}
	lines = append(lines, formatMissingHosts(r.Hosts)...)
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}

const memberWidth = 9

// shortenMember keeps the end of a long first label, because that tells the hosts of a farm apart.
func shortenMember(name string) string {
	label, _, _ := strings.Cut(name, ".")
	if runes := []rune(label); len(runes) > memberWidth {
		return "…" + string(runes[len(runes)-memberWidth+1:])
	}
	return name
}

func formatFailureTable(failures []control.Failure, now time.Time) []string {
	var rows [][]string
	hasHops := false
	for _, f := range failures {
		route := f.Route
		if f.Hop {
			route, hasHops = "(hop)", true
		}
		if f.Class == classAbandoned {
			f.Reason = "(abandoned)"
		}
		rows = append(rows, []string{
			f.Time.In(now.Location()).Format(time.TimeOnly), f.ID, route, shortenMember(f.Member), strconv.Itoa(f.Status),
			cmp.Or(f.Reason, "(app)"), strings.TrimSpace(f.Method + " " + f.Path),
		})
	}
	table := formatReportTable([]tabular.Column{
		{Title: "TIME"},
		{Title: "ID", MinWidth: 32},
		{Title: "ROUTE", MinWidth: 7},
		{Title: "MEMBER", MinWidth: memberWidth},
		{Title: "CODE"},
		{Title: "REASON", MinWidth: 15},
		{Title: "REQUEST", MinWidth: 12},
	}, rows)
	lines, day := []string{table[0]}, now.Format(time.DateOnly)
	for i, f := range failures {
		if d := f.Time.In(now.Location()).Format(time.DateOnly); d != day {
			lines, day = append(lines, d+":"), d
		}
		lines = append(lines, table[i+1])
	}
	if hasHops {
		lines = append(lines, "(hop): only the member reported it, so a retry may have succeeded.")
	}
	return lines
}

// formatDroppedFailures names the lists that have lost requests of the period that was asked for.
func formatDroppedFailures(hosts []control.QueriedHost) (lines []string) {
	nouns := map[string]string{
		"server": "5xx and cut-off responses", "rejected": "its own 4xx responses",
		"application": "members' 4xx responses", classAbandoned: "abandoned requests", "canceled": "disconnects",
	}
	for _, h := range hosts {
		for _, class := range h.Dropped {
			lines = append(lines, wrapReportText("", fmt.Sprintf(
				"%s dropped older entries: the list of %s is complete only for the last %s.",
				h.Name, nouns[class], human.FormatDuration(time.Duration(h.Complete[class])*time.Second)))...)
		}
	}
	return lines
}

// formatFailedRequest describes one request in full.
func formatFailedRequest(f control.Failure, zone *time.Location) (lines []string) {
	add := func(label, text string) { lines = append(lines, wrapReportText(fmt.Sprintf("%-10s", label), text)...) }
	add("id", f.ID)
	add("time", f.Time.In(zone).Format("2006-01-02 15:04:05.000 MST")+", took "+formatLatency(f.Took))
	add("request", strings.TrimSpace(f.Method+" "+f.Host+f.Path))
	add("client", f.Client)
	if f.Hop {
		add("agent", f.Node+", as a member; no front reported it, so a retry may have succeeded")
	} else {
		add("agent", f.Node)
	}
	add("route", f.Route)
	add("farm", f.Farm)
	if f.Attempts > 1 {
		f.Member += fmt.Sprintf(", the last of %d attempts", f.Attempts)
	}
	add("member", f.Member)
	add("status", describeFailureStatus(f))
	if f.Error != f.Reason {
		add("error", f.Error)
	}
	for _, hop := range f.Hops {
		text := "on " + hop.Node + ": " + describeFailureStatus(hop)
		if hop.Error != "" && hop.Error != hop.Reason {
			text += ": " + strings.TrimPrefix(hop.Error, hop.Reason+": ")
		}
		add("hop", text)
	}
	return lines
}

func describeFailureStatus(f control.Failure) string {
	switch {
	case f.GotCopy:
		f.GotCopy = false
		return describeFailureStatus(f) + "; the client got a copy instead"
	case f.Class == classAbandoned:
		return fmt.Sprintf("%d: the client left after waiting far longer than usual", f.Status)
	case f.Reason == "client" && f.Hop:
		return fmt.Sprintf("%d: the front canceled the request", f.Status)
	case f.Reason == "client":
		return fmt.Sprintf("%d: the client disconnected before the response was complete", f.Status)
	case f.Reason == "":
		return fmt.Sprintf("%d, sent by the web server or application: see its log", f.Status)
	case f.Status < 400:
		return fmt.Sprintf("%d, then cut off, reason %s", f.Status, f.Reason)
	}
	return fmt.Sprintf("%d, reason %s", f.Status, f.Reason)
}

// formatListReach says that nothing was found, and how far back each host's lists have no gaps.
func formatListReach(hosts []control.QueriedHost) []string {
	var rows [][]string
	for _, h := range hosts {
		if h.Problem != "" {
			continue
		}
		row := []string{h.Name}
		for _, class := range []string{"server", "rejected", "application", classAbandoned, "canceled"} {
			cell := ""
			if seconds, ok := h.Complete[class]; ok {
				cell = human.FormatDuration(time.Duration(seconds) * time.Second)
			}
			row = append(row, cell)
		}
		rows = append(rows, row)
	}
	if len(rows) == 0 {
		return nil
	}
	return append([]string{"No failed request matches. The lists are complete for the last:"},
		formatReportTable([]tabular.Column{
			{Title: "HOST", MinWidth: 8},
			{Title: "5XX, CUT OFF"},
			{Title: "AGENT'S 4XX"},
			{Title: "MEMBER'S 4XX"},
			{Title: "ABANDONED"},
			{Title: "DISCONNECTED"},
		}, rows)...)
}
