package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/agent/control"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

func splitCommand() *cli.Command {
	return &cli.Command{
		Name: "split", Usage: "show or change the shares of a route's farms on all fronts",
		ArgsUsage: "[ROUTE [FARM=PERCENT ...]]",
		Description: "ROUTE is the name of a route with split. The percentages must add up to 100, and " +
			"omitted farms get 0. They replace the file's shares until --reset, also across reloads " +
			"and restarts. A front ignores shares for a farm that its own split does not " +
			"list. Other hosts are affected only if keys are enforced.\n\n" +
			"The output shows each front's shares, and compares the farms over the last ten " +
			"seconds. Without shares, nothing changes.",
		Flags: agentClientFlags(
			&cli.BoolFlag{Name: "reset", Usage: "return to the shares in the configuration files"},
			&cli.BoolFlag{Name: "strict", Usage: "fail unless every front confirms the shares"},
			&cli.BoolFlag{Name: "force", Usage: "apply the shares even if their farms have no available member, or another site is affected"},
			jsonFlag(),
		),
		Action: withArgs(0, math.MaxInt, runSplit),
	}
}

func runSplit(c *cli.Context) error {
	cmd := control.SplitCommand{
		Route: c.Args().First(), Shares: strings.Join(c.Args().Tail(), " "), Reset: c.Bool("reset"), User: currentUserName(),
		Force: c.Bool("force"),
	}
	hasShares := c.Args().Len() > 1
	switch err := cmd.Check(); {
	case hasShares && !cmd.Reset && cmd.Shares == "": // probably an unset shell variable
		return usagef("split: the shares are empty")
	case hasShares && err != nil && strings.Contains(cmd.Route, "="),
		!hasShares && !cmd.Reset && strings.HasSuffix(cmd.Route, "=100"):
		return usagef("split: name the route before the shares; 'backhand split' lists the routes")
	case err != nil:
		return usagef("split: %v", err)
	}
	client, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	reports, err := client.Split(c.Context, cmd)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = printJSON(c.App.Writer, reports)
	} else {
		err = printSplitReports(c.App.Writer, reports, hasShares || cmd.Reset)
	}
	isUnconfirmed := func(r control.SplitReport) bool {
		return slices.ContainsFunc(r.Nodes, func(n control.SplitNode) bool { return n.Problem != "" })
	}
	if err == nil && c.Bool("strict") && slices.ContainsFunc(reports, isUnconfirmed) {
		return errors.New("not every front has confirmed the shares")
	}
	return err
}

func printSplitReports(out io.Writer, reports []control.SplitReport, isChange bool) error {
	w := bufio.NewWriter(out)
	line := func(text string) { fmt.Fprintln(w, human.Printable(text)) }
	for i, r := range reports {
		if i > 0 {
			line("")
		}
		if r.Override != nil {
			line(fmt.Sprintf("route %s: %v, set by %s", r.Route, r.Override, r.By))
		} else {
			line(fmt.Sprintf("route %s: the shares of the configuration file", r.Route))
		}
		var nodes [][]string
		for _, n := range r.Nodes {
			nodes = append(nodes, []string{"  " + n.Name, describeSplitNode(n, r.Override != nil, isChange)})
		}
		fmt.Fprint(w, tabular.Align(nodes))
		if len(r.Unreached) > 0 {
			line("no answer from these web servers, which matters only if they have the route: " +
				strings.Join(r.Unreached, ", "))
		}
		if len(r.Sides) == 0 {
			line("no front that answered has this split")
			continue
		}
		line("")
		farms := [][]string{{"FARM", "REQUESTS/S", "ERRORS", "P50", "P99"}}
		for _, s := range r.Sides {
			if s.Rate == 0 {
				farms = append(farms, []string{s.Farm, "0", "-", "-", "-"})
				continue
			}
			farms = append(farms, []string{
				s.Farm, fmt.Sprintf("%.1f", s.Rate), fmt.Sprintf("%.1f%%", 100*s.ErrorRate),
				fmt.Sprintf("%.1f ms", 1000*s.P50), fmt.Sprintf("%.1f ms", 1000*s.P99),
			})
		}
		fmt.Fprint(w, tabular.Align(farms))
	}
	return w.Flush()
}

func describeSplitNode(n control.SplitNode, isOverridden, isChange bool) string {
	text, failure := n.Shares.String(), "not confirmed: "
	if isOverridden {
		text += fmt.Sprintf(" (file: %v)", n.File)
	}
	if isChange {
		text, failure = "applied "+text, "not applied: "
	}
	if n.Problem != "" {
		return failure + n.Problem
	}
	return text
}
