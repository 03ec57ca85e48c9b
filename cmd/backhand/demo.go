package main

import (
	"log/slog"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent/demo"
)

func demoCommand() *cli.Command {
	return &cli.Command{
		Name: "demo", Usage: "run a cluster on loopback, without root or a configuration file",
		Description: "Runs a front, four web servers and a database host. They find each other by " +
			"multicast on loopback, or else by unicast. In the first 80 seconds, a server joins, a batch " +
			"job starts on another, a third crashes, multicast stops, and a backup slows the database. " +
			"For each event, the demo prints a command to run in a second terminal, and then the " +
			"measured result. The agents are real. The web servers, their load and the clients are simulated.\n\n" +
			"With --identical-hosts, each of three hosts is both front and web server. In the first " +
			"75 seconds, a host joins, one directory breaks on another host, a crawler floods the " +
			"site, and the database stops. These agents have their default settings and keep_copies.",
		Flags: []cli.Flag{
			&cli.DurationFlag{
				Name:  "for",
				Usage: "stop after `DURATION`, such as 20s or 5m, instead of on Ctrl-C",
			},
			&cli.IntFlag{
				Name: "rate", Value: 50,
				Usage: "send `N` requests per second as visitors, up to 1000; with --identical-hosts, " +
					"0 also omits the last two events",
			},
			&cli.BoolFlag{
				Name:  "identical-hosts",
				Usage: "run three identical hosts instead of a front and its web servers",
			},
			&cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, Usage: "show the agents' logs"},
		},
		Action: noArgs(func(c *cli.Context) error {
			if r := c.Int("rate"); r < 0 || r > 1000 {
				return usagef("demo: --rate is %d, want a number from 0 to 1000", r)
			}
			if d := c.Duration("for"); d < 0 || (c.IsSet("for") && d < time.Second) {
				return usagef("demo: --for is %v, want at least 1s", d)
			}
			log := slog.New(slog.DiscardHandler)
			if c.Bool("verbose") {
				log = newLogger(c.App.ErrWriter, false, slog.LevelInfo)
			}
			ctx, stop := shutdownContext(c.Context, log)
			defer stop()
			return demo.Run(ctx, demo.Options{
				For: c.Duration("for"), Rate: c.Int("rate"), Out: c.App.Writer, Log: log, Version: version(),
				IdenticalHosts: c.Bool("identical-hosts"),
			})
		}),
	}
}
