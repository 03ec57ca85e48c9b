package main

import (
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/status"
)

func untilFlag() cli.Flag {
	return &cli.StringFlag{Name: "until", Usage: "end at `TIME`, in the forms of --since; a date means its start"}
}

// parseReportQuery returns the site and the period that a command line selects. With only --until,
// the period is as long as the default of --since.
func parseReportQuery(c *cli.Context, now time.Time) (q status.TimelineQuery, err error) {
	if c.NArg() > 1 {
		return q, usagef("%s: name at most one site", c.Command.Name)
	}
	q.Site = c.Args().First()
	start := now
	if c.IsSet("until") {
		until, err := parseSince(c.String("until"), now)
		if err != nil && until.After(now) { // as at the end of this month
			until, err = time.Time{}, nil
		}
		if err != nil {
			return q, usagef("%s: %s", c.Command.Name, strings.Replace(err.Error(), "--since", "--until", 1))
		}
		q.Until = until
		if !until.IsZero() && !c.IsSet("since") {
			start = until
		}
	}
	q.Since, err = parseSince(c.String("since"), start)
	switch {
	case err != nil:
		return q, usagef("%s: %v", c.Command.Name, err)
	case !q.Until.IsZero() && q.Until.Sub(q.Since) < time.Minute:
		return q, usagef("%s: --since must be at least a minute before --until", c.Command.Name)
	}
	return q, nil
}
