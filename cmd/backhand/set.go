package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"backhand/agent"
	"backhand/gossip/node"
	"backhand/status"
)

func setCommand() *cli.Command {
	return &cli.Command{
		Name:      "set",
		Usage:     "take a member or farm out of service, or put it back",
		ArgsUsage: "NAME on|off|drain|up|down",
		Description: "Sends the new state to an engine, which passes it on to all agents. on and " +
			"off are administrative states: monitoring does not alert on off. drain is like off, " +
			"but a physical (static server) keeps its sticky sessions. up and down set the " +
			"health. In NAME, * matches any characters.\n\n" +
			"For a node, drain and on work like 'backhand drain' and 'backhand undrain', unless " +
			"--engine or BACKHAND_ENGINE is set.",
		Flags: engineFlags(
			&cli.BoolFlag{Name: "farm", Usage: "NAME is a farm, not a member"},
			reasonFlag(), forceFlag(),
			&cli.StringFlag{
				Name:  "state-dir",
				Usage: "the `DIR` with the local agent's control socket; overrides node.state_dir",
			},
		),
		Action: withArgs(2, 2, set),
	}
}

// told is what an engine is told of one physical or farm, as its interface names it.
type told struct {
	Name   string `json:"h"`
	State  string `json:"state,omitempty"`
	Health string `json:"health,omitempty"`
	Why    string `json:"why,omitempty"`
}

func set(c *cli.Context) error {
	t, place, err := toldOf(c)
	if err != nil {
		return err
	}
	e, err := engineOf(c)
	if err != nil {
		return err
	}
	word := c.Args().Get(1)
	if !c.Bool("farm") && c.String("engine") == "" { // who names an engine means that, wherever this is run
		if a, self := nodeNamed(c, t.Name); a != nil {
			return setNode(c, a, word, self)
		}
	}
	if _, err := e.post(c.Context, place, t); err != nil {
		return err
	}
	fmt.Fprintf(c.App.Writer, "%s: %s\n", node.Printable(t.Name), word)
	return nil
}

// toldOf reads the command line.
func toldOf(c *cli.Context) (t told, place string, err error) {
	t, place = told{Name: c.Args().First(), Why: c.String("reason")}, "update/phys"
	word := c.Args().Get(1)
	switch word {
	case "on", "off", "drain":
		t.State = word
	case "up", "down":
		t.Health = word
	default:
		return t, "", usagef("set: unknown state %q, want on, off, drain, up or down after the name", word)
	}
	if c.Bool("farm") {
		place = "update/farm"
		if word == "drain" {
			return t, "", usagef("set: a farm cannot be drained: drain its members, or set it off")
		}
	}
	if t.Name == "" {
		return t, "", usagef("set: missing name before %s", word)
	}
	return t, place, checkReason(c)
}

// nodeNamed returns the client of the agent of this host, if that knows a node of the name and no physical; and whether it is
// that node itself. nil otherwise; also if no agent answers, as there may be an engine elsewhere.
func nodeNamed(c *cli.Context, name string) (_ *agent.Client, self bool) {
	a, err := client(c)
	if err != nil {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	v, err := a.View(ctx)
	if err != nil || slices.ContainsFunc(v.Rows, func(r status.Row) bool { return r.Physical && r.Name == name }) {
		return nil, false
	}
	if v.Agent.Name == name {
		return a, true
	}
	if s, err := a.Command(ctx, agent.Command{Node: name}); err != nil || s.Name != name {
		return nil, false // by its name alone: an engine takes an address for a physical's
	}
	return a, false
}

// setNode drains a node, or ends that.
func setNode(c *cli.Context, a *agent.Client, word string, self bool) error {
	do := map[string]string{"drain": "drain", "on": "undrain"}[word]
	name, meant, is := node.Printable(c.Args().First()), c.Args().First(), "a node"
	if self {
		meant, is = "", "the local node"
	}
	if do == "" {
		return fmt.Errorf("%s is %s and reports its own health: use 'backhand set %[1]s drain' "+
			"to take it out of service and 'backhand set %[1]s on' to put it back", name, is)
	}
	if _, err := commandNode(c, a, meant, do); err != nil {
		return err
	}
	fmt.Fprintf(c.App.Writer, "%s: %s\n", name, word)
	return nil
}
