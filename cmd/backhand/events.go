package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"backhand/status"
)

func eventsCommand() *cli.Command {
	return &cli.Command{
		Name: "events", Usage: "list member outages and recoveries, request errors and operator actions",
		Description: "The agent keeps the last 200 events since it started, in the order in " +
			"which it learned of them.",
		Flags: agentClientFlags(
			jsonFlag(),
			&cli.BoolFlag{
				Name: "watch", Aliases: []string{"w"},
				Usage: "print a line whenever an event begins, changes or ends, until Ctrl-C",
			},
		),
		Action: noArgs(func(c *cli.Context) error {
			p := &eventPrinter{w: c.App.Writer, asJSON: c.Bool("json"), watch: c.Bool("watch")}
			return statusViewer{show: p.show}.run(c, p.watch)
		}),
	}
}

// eventPrinter prints the events that are new or have changed since the previous status view.
type eventPrinter struct {
	w             io.Writer
	asJSON, watch bool
	printed       map[printedEvent]bool
}

type printedEvent struct {
	agentStarted int64 // event IDs start over when the agent restarts
	id           uint64
	state        string
	ongoing      bool
}

func (p *eventPrinter) show(v status.View) (err error) {
	if v.Events == nil {
		return fmt.Errorf(
			"the running agent (version %q) does not record events: restart it with this binary",
			v.Agent.Version)
	}
	slices.Reverse(v.Events)
	if p.asJSON && !p.watch {
		return printJSON(p.w, v.Events)
	}
	before := p.printed
	p.printed = map[printedEvent]bool{}
	for _, e := range v.Events {
		key := printedEvent{v.Agent.Started.UnixNano(), e.ID, e.State, e.Until.IsZero()}
		p.printed[key] = true
		switch {
		case err != nil, before[key]:
		case p.asJSON:
			err = json.NewEncoder(p.w).Encode(e)
		default:
			_, err = fmt.Fprintln(p.w, e.Line(v.Now))
		}
	}
	return err
}
