package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent/control"
	"backhand/gossip/text/tabular"
)

const banHostsHelp = "Another host applies the change only if keys are enforced and its node.obey lists " +
	"\"ban\" and \"unban\". The exit code is 2 if ADDRESS is invalid, localhost or too large a " +
	"network. It is 1 if the agent refuses the change, or no front applies it."

func banCommand() *cli.Command {
	return &cli.Command{
		Name: "ban", Usage: "block a client's address or network on all fronts", ArgsUsage: "ADDRESS",
		Description: "Requests from ADDRESS get 403 on every site. An IPv6 address stands for its /64. " +
			"The largest network is a /16 (IPv6: /32). The agent refuses to ban nodes and trusted " +
			"proxies.\n\n" + banHostsHelp,
		Flags: agentClientFlags(
			&cli.StringFlag{Name: "for", Value: "1h", Usage: "the `DURATION` of the ban, such as 10m, 7d or forever"},
			&cli.StringFlag{Name: "reason", Aliases: []string{"r"}, Usage: "record `TEXT` as the reason, at most 128 bytes"},
			&cli.BoolFlag{Name: "keep-longer", Usage: "do not replace a ban that ends later"},
			&cli.BoolFlag{Name: "list", Usage: "list the bans instead"},
			strictBanFlag(), jsonFlag(),
		),
		Action: func(c *cli.Context) error {
			if c.Bool("list") {
				return withArgs(0, 0, runBanList)(c)
			}
			return withArgs(1, 1, runBan)(c)
		},
	}
}

func unbanCommand() *cli.Command {
	return &cli.Command{
		Name: "unban", Usage: "lift a ban on all fronts", ArgsUsage: "ADDRESS",
		Description: "Bans of wider or narrower networks stay.\n\n" + banHostsHelp,
		Flags: agentClientFlags(
			&cli.StringFlag{Name: "if-reason", Usage: "lift the ban only if this host made it with the reason `TEXT`"},
			strictBanFlag(), jsonFlag(),
		),
		Action: withArgs(1, 1, func(c *cli.Context) error {
			return sendBanCommand(c, control.BanCommand{Unban: true, Reason: c.String("if-reason")})
		}),
	}
}

func strictBanFlag() cli.Flag {
	return &cli.BoolFlag{Name: "strict", Usage: "fail unless every front confirms the change"}
}

func runBan(c *cli.Context) error {
	cmd := control.BanCommand{Reason: c.String("reason"), KeepLonger: c.Bool("keep-longer")}
	text := c.String("for")
	if days, err := strconv.ParseUint(strings.TrimSuffix(text, "d"), 10, 16); err == nil && strings.HasSuffix(text, "d") {
		cmd.For = time.Duration(days) * 24 * time.Hour
	} else {
		cmd.Forever = text == "forever"
		if !cmd.Forever {
			cmd.For, err = time.ParseDuration(text)
			if err != nil {
				return usagef("ban: invalid duration %q: write, for example, 10m, 12h, 7d or forever", text)
			}
		}
	}
	return sendBanCommand(c, cmd)
}

func sendBanCommand(c *cli.Context, cmd control.BanCommand) error {
	cmd.Address, cmd.User = c.Args().First(), currentUserName()
	if err := cmd.Check(); err != nil {
		return usagef("%s: %v", c.Command.Name, err)
	}
	client, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	report, err := client.Ban(c.Context, cmd)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = printJSON(c.App.Writer, report)
	} else {
		err = printBanReport(c.App.Writer, report, cmd.Unban)
	}
	return errors.Join(err, checkBanReport(report, c.Bool("strict")))
}

// checkBanReport returns an error if too few fronts have applied a change. If the cluster
// has none, all hosts count.
func checkBanReport(r control.BanReport, isStrict bool) error {
	hosts := slices.DeleteFunc(slices.Clone(r.Hosts), func(h control.BanHost) bool { return !h.IsLoadBalancer })
	if len(hosts) == 0 {
		hosts = r.Hosts
	}
	isApplied := func(h control.BanHost) bool { return h.Problem == "" && h.Exempt == "" }
	switch {
	case isStrict && (r.IsBatched || slices.ContainsFunc(hosts, func(h control.BanHost) bool { return !isApplied(h) })):
		return errors.New("not every front has confirmed the change")
	case !r.IsBatched && !slices.ContainsFunc(hosts, isApplied):
		return errors.New("no front has applied the change")
	}
	return nil
}

func printBanReport(out io.Writer, r control.BanReport, isUnban bool) error {
	w := bufio.NewWriter(out)
	switch {
	case r.Ban != nil && r.Changed && !isUnban:
		fmt.Fprintf(w, "banned %s %s\n", r.Network, formatBanEnd(r.Ban.Expires))
	case r.Ban != nil:
		fmt.Fprintf(w, "%s stays banned %s, by %s\n", r.Network, formatBanEnd(r.Ban.Expires), r.Ban.By)
	case r.Changed:
		fmt.Fprintf(w, "unbanned %s\n", r.Network)
	default:
		fmt.Fprintf(w, "%s has no ban of its own\n", r.Network)
	}
	var rows [][]string
	for _, h := range r.Hosts {
		result := "applied"
		if h.Problem != "" {
			result = "not applied: " + h.Problem
		} else if h.Exempt != "" {
			result = "not applied to " + h.Exempt
		}
		rows = append(rows, []string{"  " + h.Name, result})
	}
	fmt.Fprint(w, tabular.Align(rows))
	if r.IsLocal {
		fmt.Fprintln(w, "this affects only this host, because keys are not enforced")
	}
	if r.IsBatched {
		fmt.Fprintln(w, "after many commands in a row, other hosts receive the changes in batches, without confirmation")
	}
	if isUnban {
		for _, network := range r.CoveredBy {
			fmt.Fprintf(w, "the ban of %s still covers it: run 'backhand unban %[1]s'\n", network)
		}
	}
	return w.Flush()
}

func formatBanEnd(expires time.Time) string {
	if expires.IsZero() {
		return "forever"
	}
	return "until " + expires.Local().Format(time.DateTime)
}

func runBanList(c *cli.Context) error {
	client, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	all, err := client.Bans(c.Context)
	switch {
	case err != nil:
		return err
	case c.Bool("json"):
		return printJSON(c.App.Writer, all)
	case len(all) == 0:
		_, err = fmt.Fprintln(c.App.Writer, "no bans")
		return err
	}
	rows := [][]string{{"NETWORK", "BANNED", "BY", "REASON"}}
	for _, b := range all {
		if b.Note != "" {
			b.Reason = strings.TrimSpace(b.Reason + " (" + b.Note + ")")
		}
		rows = append(rows, []string{fmt.Sprint(b.Network), formatBanEnd(b.Expires), b.By, b.Reason})
	}
	_, err = io.WriteString(c.App.Writer, tabular.Align(rows))
	return err
}
