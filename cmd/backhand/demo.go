package main

import (
	"log/slog"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent/demo"
)

func demoCommand() *cli.Command {
	return &cli.Command{
		Name: "demo", Usage: "run a demo cluster on loopback, without root or a configuration file",
		Description: "In the first 75 seconds, a host joins, one directory breaks on another host, a " +
			"crawler floods the site, and the database stops. For each event, the demo prints a " +
			"command to run in a second terminal, and then the measured result. The agents are real, " +
			"and have their default settings and keep_copies. The web servers and clients are simulated.",
		Flags: []cli.Flag{
			&cli.DurationFlag{
				Name:  "for",
				Usage: "stop after `DURATION`, such as 20s or 5m, instead of on Ctrl-C",
			},
			&cli.IntFlag{
				Name: "rate", Value: 50,
				Usage: "send `N` requests per second as visitors, up to 1000; 0 also omits the last two events",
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
			})
		}),
	}
}
