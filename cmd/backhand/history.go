package main

import (
	"time"

	"github.com/urfave/cli/v2"

	"backhand/status/term"
)

func historyCommand() *cli.Command {
	return &cli.Command{
		Name: "history", ArgsUsage: "[SITE]", Usage: "tell when and why the sites were slow, and what room is left",
		Description: "Prints the status page's timeline as text. Every agent keeps each minute for two " +
			"weeks, and each hour for a year. SITE is a host name or a farm.",
		Flags: agentClientFlags(
			jsonFlag(),
			&cli.StringFlag{Name: "since", Value: "24h", Usage: "begin at `TIME`: " + sinceExamples},
			untilFlag(),
		),
		Action: showHistory,
	}
}

func showHistory(c *cli.Context) error {
	now := time.Now()
	q, err := parseReportQuery(c, now)
	if err != nil {
		return err
	}
	agent, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	t, err := agent.History(c.Context, q)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return printJSON(c.App.Writer, t)
	}
	return term.WriteTimeline(c.App.Writer, t, now, statusWidth(terminalWidth(c.App.Writer), false))
}
