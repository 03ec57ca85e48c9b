package main

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/agent/config"
	"backhand/agent/control"
)

func addressesCommand() *cli.Command {
	return &cli.Command{
		Name: "addresses", Usage: "manage the shared (virtual) IP addresses of the fronts",
		Description: "Runs next to the agent on each front, usually as " +
			"backhand-addresses.service. It adds and removes the addresses in [addresses], so " +
			"that they stay on fronts that are ready. It needs CAP_NET_ADMIN and " +
			"CAP_NET_RAW. It reloads the configuration when the agent does. On SIGTERM or SIGINT " +
			"it hands the addresses over and exits.",
		Flags: agentClientFlags(
			&cli.BoolFlag{
				Name: "list", Aliases: []string{"l"},
				Usage: "only list the holder and the standby nodes of each address",
			},
			&cli.BoolFlag{Name: "take", Usage: "only allow this host to take the addresses that a host outside the cluster has used"},
			jsonFlag(), jsonLogFlag(),
		),
		Action: noArgs(func(c *cli.Context) error {
			client, err := agentClientFromFlags(c)
			if err != nil {
				return err
			}
			if c.Bool("take") {
				return takeAddresses(c, client)
			}
			if c.Bool("list") || c.Bool("json") {
				return listAddresses(c, client)
			}
			file := c.String("config")
			if a, err := config.AddressesOf(file); err != nil || len(a.Shared) == 0 {
				return cmp.Or(err, usagef(`addresses: %s has no shared addresses: add [addresses] shared = ["10.58.4.100"]`, file))
			}
			log := newLogger(c.App.ErrWriter, c.Bool("json-log"), slog.LevelInfo)
			ctx, stop := shutdownContext(c.Context, log)
			defer stop()
			return client.KeepAddresses(ctx, file, log)
		}),
	}
}

func takeAddresses(c *cli.Context, client *control.Client) error {
	list, err := client.TakeAddresses(c.Context)
	if err == nil && len(list) == 0 {
		return usagef("addresses: the agent's configuration has no [addresses]")
	}
	for _, a := range list {
		fmt.Fprintf(c.App.Writer, "%v: this cluster takes it as soon as it is free\n", a.Address)
	}
	return err
}

func listAddresses(c *cli.Context, client *control.Client) error {
	list, err := client.Addresses(c.Context)
	switch {
	case err != nil:
		return err
	case c.Bool("json"):
		return printJSON(c.App.Writer, list)
	case len(list) == 0:
		fmt.Fprintln(c.App.ErrWriter, "the agent's configuration has no [addresses]")
	}
	names := func(all []string) string { return sanitizeRemoteText(cmp.Or(strings.Join(all, ", "), "none")) }
	for _, a := range list {
		fmt.Fprintf(c.App.Writer, "%v: holder: %s; standby: %s\n",
			a.Address, names(a.Holders), names(a.Spares))
		if a.Finding != "" {
			fmt.Fprintf(c.App.Writer, "  %s\n", sanitizeRemoteText(a.Finding))
		}
	}
	return nil
}
