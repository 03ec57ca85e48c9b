package main

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent/control"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

// maxAllowed keeps a maintenance within the size of a shared entry.
const maxAllowed = 100

func maintenanceCommand() *cli.Command {
	return &cli.Command{
		Name: "maintenance", Usage: "close a site, or all, on all fronts", ArgsUsage: "[on|off [SITE]]",
		Description: "Visitors get 503 with Retry-After, and maintenance.html if that lies beside the " +
			"configuration file. SITE is any of a site's names. Without arguments, it lists what is closed. " +
			"A front that is off follows when it starts. The exit code is 1 if a running front did not apply the change.",
		Flags: agentClientFlags(
			&cli.StringSliceFlag{Name: "allow", Usage: "let the `ADDRESS` or network through"},
			&cli.StringFlag{Name: "for", Usage: "open again after `DURATION`, such as 30m"},
			jsonFlag(),
		),
		Action: withArgs(0, 2, runMaintenance),
	}
}

func parseMaintenance(c *cli.Context) (cmd control.MaintenanceCommand, err error) {
	verb := c.Args().First()
	cmd = control.MaintenanceCommand{On: verb == "on", Off: verb == "off", Site: c.Args().Get(1), User: currentUserName()}
	switch {
	case c.Args().Present() && !cmd.On && !cmd.Off:
		return cmd, usagef("maintenance: expected on or off, not %q", verb)
	case c.NArg() == 2 && cmd.Site == "": // an unset shell variable
		return cmd, usagef("maintenance: SITE is empty: omit it for all sites")
	case !cmd.On && (c.IsSet("allow") || c.IsSet("for")):
		return cmd, usagef("maintenance: --allow and --for need 'on'")
	}
	if c.IsSet("for") {
		cmd.For, err = human.ParseDuration(c.String("for"))
		if err != nil || cmd.For < time.Second {
			return cmd, usagef("maintenance: invalid duration %q: write, for example, 30m or 2h", c.String("for"))
		}
	}
	for _, text := range c.StringSlice("allow") {
		network, err := netip.ParsePrefix(text)
		if addr, addrErr := netip.ParseAddr(text); addrErr == nil {
			network, err = addr.Unmap().Prefix(addr.Unmap().BitLen())
		}
		if err != nil {
			return cmd, usagef("maintenance: --allow has %q: write an address or a network, such as 192.0.2.0/24", text)
		}
		cmd.Allow = append(cmd.Allow, network.Masked())
		if len(cmd.Allow) > maxAllowed {
			return cmd, usagef("maintenance: --allow has more than %d entries: combine them into networks", maxAllowed)
		}
	}
	return cmd, nil
}

func runMaintenance(c *cli.Context) error {
	cmd, err := parseMaintenance(c)
	if err != nil {
		return err
	}
	client, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	report, err := client.Maintenance(c.Context, cmd)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = printJSON(c.App.Writer, report)
	} else {
		_, err = io.WriteString(c.App.Writer, formatMaintenance(cmd, report))
	}
	for _, f := range report.Fronts {
		if f.Problem != "" && !f.IsAway && (cmd.On || cmd.Off) {
			return errors.Join(err, errors.New("not every front has applied the change"))
		}
	}
	return err
}

func formatMaintenance(cmd control.MaintenanceCommand, r control.MaintenanceReport) string {
	var b strings.Builder
	for _, m := range r.Closed {
		label, end := m.Label(), "until 'backhand maintenance off'"
		if len(r.Names) > 0 && r.Names[0] == m.Site {
			label = human.Printable(human.List(r.Names, 8))
		}
		if !m.Until.IsZero() {
			end = "until " + m.Until.Local().Format(time.DateTime)
		}
		allowed := "nobody"
		if len(m.Allow) > 0 {
			allowed = strings.Trim(fmt.Sprint(m.Allow), "[]")
		}
		fmt.Fprintf(&b, "closed %s: %s, by %s; open to %s\n", end, label, m.By, allowed)
	}
	if len(r.Closed) == 0 {
		b.WriteString("all sites are open\n")
	}
	var rows [][]string
	for _, f := range r.Fronts {
		if f.Problem != "" {
			rows = append(rows, []string{"  " + f.Name, "not applied: " + human.Printable(f.Problem)})
		} else if cmd.On || cmd.Off {
			rows = append(rows, []string{"  " + f.Name, "applied"})
		}
	}
	return b.String() + tabular.Align(rows)
}
