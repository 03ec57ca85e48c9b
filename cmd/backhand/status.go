package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/status"
	"backhand/status/term"
)

func statusCommand() *cli.Command {
	return &cli.Command{
		Name: "status", Usage: "show whether visitors are served, and the state of each host",
		Description: "The output begins with the summary from the status page. It fits 100 columns, " +
			"and a healthy cluster fits on a screen. With --watch, " +
			"each member has a timeline with one character per second: a bar for its load, - if " +
			"no beat arrived, ! if it was lost for another reason, and ~ if it was taken out of service.",
		Flags: agentClientFlags(
			jsonFlag(),
			&cli.BoolFlag{Name: "wide", Usage: "show all rows and columns, the routes and a legend, and do not wrap lines"},
			&cli.BoolFlag{
				Name: "watch", Aliases: []string{"w"},
				Usage: "refresh every second until Ctrl-C",
			},
		),
		Action: noArgs(func(c *cli.Context) error {
			w := c.App.Writer
			watch := c.Bool("watch")
			wide := c.Bool("wide")
			switch {
			case c.Bool("json"):
				return statusViewer{show: func(v status.View) error { return printJSON(w, v) }}.run(c, watch)
			case !watch:
				return statusViewer{show: func(v status.View) error { return term.WriteTable(v, w, statusWidth(terminalWidth(w), wide)) }}.run(c, false)
			case supportsEscapeCodes(w):
				return newScreenViewer(w).run(c, true)
			}
			return statusViewer{show: func(v status.View) error { return term.WriteWatch(v, w, statusWidth(terminalWidth(w), wide), 0) }}.run(c, true)
		}),
	}
}

// maxStatusWidth is the width of the status output, unless the terminal is narrower.
const maxStatusWidth = 100

// statusWidth returns the width of the output for a terminal with the given columns, which are 0
// for a pipe. A result of 0 means unlimited.
func statusWidth(columns int, wide bool) int {
	if wide {
		return 0
	}
	return min(cmp.Or(columns, maxStatusWidth), maxStatusWidth)
}

// statusViewer fetches an agent's status view and displays it, once or repeatedly.
type statusViewer struct {
	show    func(status.View) error
	onError func(since time.Time, err error) // if nil, a failed refresh ends the command
}

// refreshTimeout limits each refresh after the first in full-screen mode.
const refreshTimeout = 2 * time.Second

// run shows the local agent's status once or, with watch, every second until interrupted.
func (s statusViewer) run(c *cli.Context, watch bool) error {
	agent, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	if watch {
		return runInterruptible(c.Context, func(ctx context.Context) error { return s.watch(ctx, agent.View) })
	}
	v, err := agent.View(c.Context)
	if err != nil {
		return err
	}
	return s.show(v)
}

func (s statusViewer) watch(ctx context.Context, view func(context.Context) (status.View, error)) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var last time.Time // time of the last successful refresh
	for {
		tolerateErrors := s.onError != nil && !last.IsZero()
		requestCtx, cancel := ctx, func() {}
		if tolerateErrors {
			requestCtx, cancel = context.WithTimeout(ctx, refreshTimeout)
		}
		v, err := view(requestCtx)
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			last, err = time.Now(), s.show(v)
		case tolerateErrors:
			s.onError(last, err)
			err = nil
		}
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// newScreenViewer returns a viewer that redraws the terminal. Like the status page, it replaces the
// stale status with an error when the agent stops responding.
func newScreenViewer(w io.Writer) statusViewer {
	const wipe = "\x1b[H\x1b[2J" // move the cursor home and clear the screen
	return statusViewer{
		show: func(v status.View) error {
			b := bytes.NewBufferString(wipe) // a single write avoids flicker
			width, height := terminalSize(w)
			if err := term.WriteWatch(v, b, width, height); err != nil {
				return err
			}
			_, err := b.WriteTo(w)
			return err
		},
		onError: func(since time.Time, reason error) {
			fmt.Fprintf(w, "%sNo response from the agent since %s\n"+
				"%v\n", wipe, since.Format(time.TimeOnly), reason)
		},
	}
}
