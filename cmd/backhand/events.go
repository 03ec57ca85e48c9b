package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/status"
	"backhand/status/term"
)

// defaultEventCount is the number of events that are listed without --since.
const defaultEventCount = 200

func eventsCommand() *cli.Command {
	return &cli.Command{
		Name: "events", Usage: "list member outages and recoveries, request errors, restarts and operator actions",
		Description: "Lists the last 200 events, or all since a given time, in the order in which the " +
			"agent learned of them. With --since, the command also works while the agent is stopped. " +
			"A deployment is one line per host; --json and --watch show every step.",
		Flags: agentClientFlags(
			jsonFlag(),
			&cli.StringFlag{
				Name:  "since",
				Usage: "list the events since `TIME`: " + sinceExamples,
			},
			&cli.BoolFlag{
				Name: "watch", Aliases: []string{"w"},
				Usage: "print a line whenever an event begins, changes or ends, until Ctrl-C",
			},
		),
		Action: noArgs(listEvents),
	}
}

func listEvents(c *cli.Context) (err error) {
	p := &eventPrinter{w: c.App.Writer, asJSON: c.Bool("json"), watch: c.Bool("watch")}
	if c.IsSet("since") {
		p.since, err = parseSince(c.String("since"), time.Now())
		if err != nil {
			return usagef("%v", err)
		}
	}
	if !p.watch || c.IsSet("since") {
		if err := p.printStored(c); err != nil || !p.watch {
			return err
		}
	}
	return statusViewer{show: p.show}.run(c, true)
}

// eventPrinter prints the events that are new or have changed since it last printed.
type eventPrinter struct {
	w             io.Writer
	asJSON, watch bool
	since         time.Time
	agentStarted  time.Time                  // of the process that sent the printed events
	printed       map[printedEvent]time.Time // the value is Event.At
}

type printedEvent struct {
	id      uint64
	state   string
	ongoing bool
}

func (p *eventPrinter) printStored(c *cli.Context) error {
	agent, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	events, warnings, err := agent.Events(c.Context, p.since)
	if err != nil {
		return err
	}
	for _, w := range warnings {
		fmt.Fprintln(c.App.ErrWriter, "warning:", w)
	}
	if !p.asJSON && !p.watch {
		events = status.MergeDeploySteps(events)
	}
	if !c.IsSet("since") {
		events = lastEvents(events)
	}
	if p.asJSON && !p.watch {
		return printJSON(p.w, events)
	}
	return p.printChanges(events, time.Now(), false)
}

// lastEvents returns the last defaultEventCount events, and older ones that are still ongoing.
func lastEvents(events []status.Event) []status.Event {
	if len(events) <= defaultEventCount {
		return events
	}
	firstID := events[len(events)-defaultEventCount].ID
	return slices.DeleteFunc(events, func(e status.Event) bool { return e.ID < firstID && !e.Until.IsZero() })
}

func (p *eventPrinter) show(v status.View) error {
	if v.Events == nil {
		return fmt.Errorf(
			"the running agent (version %q) does not record events: restart it with this binary",
			v.Agent.Version)
	}
	slices.Reverse(v.Events)
	sameProcess := v.Agent.Started.Equal(p.agentStarted)
	p.agentStarted = v.Agent.Started
	return p.printChanges(v.Events, v.Now, sameProcess)
}

// printChanges prints the events that differ from those of the previous call. Another process may
// have used an ID for another event, so the start times must then match too.
func (p *eventPrinter) printChanges(events []status.Event, now time.Time, sameProcess bool) (err error) {
	before := p.printed
	p.printed = map[printedEvent]time.Time{}
	for _, e := range events {
		key := printedEvent{e.ID, e.State, e.Until.IsZero()}
		p.printed[key] = e.At
		at, seen := before[key]
		switch {
		case err != nil, seen && (sameProcess || at.Equal(e.At)):
		case !key.ongoing && e.Until.Before(p.since):
		case p.asJSON:
			err = json.NewEncoder(p.w).Encode(e)
		default:
			e.At = e.At.In(now.Location()) // stored events may be from another zone
			_, err = fmt.Fprintln(p.w, term.EventLine(e, now))
		}
	}
	return err
}
