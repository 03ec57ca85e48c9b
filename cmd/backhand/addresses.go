package main

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/agent"
	"backhand/agent/config"
)

func addressesCommand() *cli.Command {
	return &cli.Command{
		Name: "addresses", Usage: "keep the shared addresses on balancers that are ready",
		Description: "Runs beside the agent on each balancer, as backhand-addresses.service does, and takes and drops the addresses of\n" +
			"[addresses]. It needs CAP_NET_ADMIN and CAP_NET_RAW. It reads the file again when the agent does. SIGTERM or SIGINT\n" +
			"hands the addresses over and ends it.",
		Flags: controlFlags(
			&cli.BoolFlag{Name: "list", Aliases: []string{"l"}, Usage: "only show who holds each, and who could take over"},
			jsonFlag(), jsonLogFlag(),
		),
		Action: noArgs(func(c *cli.Context) error {
			running, err := client(c)
			if err != nil {
				return err
			}
			if c.Bool("list") || c.Bool("json") {
				return listAddresses(c, running)
			}
			file := c.String("config")
			if a, err := config.AddressesOf(file); err != nil || len(a.Shared) == 0 {
				return cmp.Or(err, usagef(`addresses: %s has none to share: write [addresses] shared = ["10.58.4.100"]`, file))
			}
			log := newLog(c.App.ErrWriter, c.Bool("json-log"), slog.LevelInfo)
			ctx, stop := untilSignal(c.Context, log)
			defer stop()
			return running.KeepAddresses(ctx, file, log)
		}),
	}
}

func listAddresses(c *cli.Context, running *agent.Client) error {
	list, err := running.Addresses(c.Context)
	switch {
	case err != nil:
		return err
	case c.Bool("json"):
		return printJSON(c.App.Writer, list)
	case len(list) == 0:
		fmt.Fprintln(c.App.ErrWriter, "the agent's file has no [addresses]")
	}
	names := func(all []string) string { return shown(cmp.Or(strings.Join(all, ", "), "nobody")) }
	for _, a := range list {
		fmt.Fprintf(c.App.Writer, "%v: held by %s; %s could take over\n", a.Address, names(a.Holders), names(a.Spares))
		if a.Finding != "" {
			fmt.Fprintf(c.App.Writer, "  %s\n", shown(a.Finding))
		}
	}
	return nil
}
