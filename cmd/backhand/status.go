package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/status"
)

func statusCommand() *cli.Command {
	return &cli.Command{
		Name: "status", Usage: "show request health and the cluster as the running agent sees it",
		Description: "The output begins with the summary from the status page. With --watch, " +
			"each member has a timeline with one character per second: a bar for its load, - if " +
			"no beat arrived, ! if it was lost for another reason, and ~ if it was taken out of service.",
		Flags: controlFlags(
			jsonFlag(),
			&cli.BoolFlag{
				Name: "watch", Aliases: []string{"w"},
				Usage: "refresh every second until Ctrl-C",
			},
		),
		Action: noArgs(func(c *cli.Context) error {
			w, watch := c.App.Writer, c.Bool("watch")
			switch {
			case c.Bool("json"):
				return viewing{show: func(v status.View) error { return printJSON(w, v) }}.run(c, watch)
			case !watch:
				return viewing{show: func(v status.View) error { return v.WriteTable(w, terminalWidth(w)) }}.run(c, false)
			case takesEscapes(w):
				return onScreen(w).run(c, true)
			}
			return viewing{show: func(v status.View) error { return v.WriteWatch(w, terminalWidth(w), 0) }}.run(c, true)
		}),
	}
}

// viewing is what is done with the views of an agent.
type viewing struct {
	show   func(status.View) error
	noNews func(since time.Time, why error) // nil: an agent that does not answer ends the command
}

// newsWithin is how long a screen waits for its agent, which it asks a second after the last news.
const newsWithin = 2 * time.Second

// run shows the view of the agent that is meant: once, or every second until a signal comes.
func (s viewing) run(c *cli.Context, watch bool) error {
	agent, err := client(c)
	if err != nil {
		return err
	}
	if watch {
		return interruptible(c.Context, func(ctx context.Context) error { return s.watch(ctx, agent.View) })
	}
	v, err := agent.View(c.Context)
	if err != nil {
		return err
	}
	return s.show(v)
}

func (s viewing) watch(ctx context.Context, view func(context.Context) (status.View, error)) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var last time.Time // news
	for {
		goesOn := s.noNews != nil && !last.IsZero()
		asking, cancel := ctx, func() {}
		if goesOn {
			asking, cancel = context.WithTimeout(ctx, newsWithin)
		}
		v, err := view(asking)
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			last, err = time.Now(), s.show(v)
		case goesOn:
			s.noNews(last, err)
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

// onScreen draws over what a terminal shows. Like the page, it does not leave a verdict standing when its agent is gone.
func onScreen(w io.Writer) viewing {
	const wipe = "\x1b[H\x1b[2J" // home, clear
	return viewing{
		show: func(v status.View) error {
			b := bytes.NewBufferString(wipe) // in one piece, or it flickers
			width, height := terminalSize(w)
			if err := v.WriteWatch(b, width, height); err != nil {
				return err
			}
			_, err := b.WriteTo(w)
			return err
		},
		noNews: func(since time.Time, why error) {
			fmt.Fprintf(w, "%sNo response from the agent since %s\n"+
				"%v\n", wipe, since.Format(time.TimeOnly), why)
		},
	}
}
