package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/urfave/cli/v2"

	"backhand/agent/control"
	"backhand/gossip/text/human"
	"backhand/status"
)

func setCommand() *cli.Command {
	return &cli.Command{
		Name:      "set",
		Usage:     "take a member or farm out of service, or put it back",
		ArgsUsage: "NAME on|off|drain|up|down",
		Description: "Sends the new state to an engine, which passes it on to all agents. on and " +
			"off are administrative states: monitoring does not alert on off. drain is like off, " +
			"but a static server keeps its sticky sessions. up and down set the health. In NAME, " +
			"* matches any characters.\n\n" +
			"For a node, drain and on work like 'backhand drain' and 'backhand undrain', unless " +
			"--engine or BACKHAND_ENGINE is set.",
		Flags: athenaFlags(
			&cli.BoolFlag{Name: "farm", Usage: "NAME is a farm, not a member"},
			reasonFlag(), &cli.BoolFlag{Name: "force", Usage: "take out even the last working member of a farm"},
			&cli.StringFlag{
				Name:  "state-dir",
				Usage: "the `DIR` with the local agent's control socket; overrides node.state_dir",
			},
		),
		Action: withArgs(2, 2, runSet),
	}
}

// stateUpdate is the JSON body of an Athena API request that sets the state of a physical or farm.
type stateUpdate struct {
	Name   string `json:"h"`
	State  string `json:"state,omitempty"`
	Health string `json:"health,omitempty"`
	Reason string `json:"why,omitempty"`
}

func runSet(c *cli.Context) error {
	update, endpoint, err := parseStateUpdate(c)
	if err != nil {
		return err
	}
	e, err := athenaClientFromFlags(c)
	if err != nil {
		return err
	}
	state := c.Args().Get(1)
	if !c.Bool("farm") && c.String("engine") == "" { // --engine bypasses the local agent
		if a, self := agentClientForNode(c, update.Name); a != nil {
			return setNodeState(c, a, state, self)
		}
	}
	if state != "on" && state != "up" && !c.Bool("farm") && !c.Bool("force") {
		// An older engine responds with 404, and the update reports any other rejection.
		switch r, err := e.post(c.Context, "check/phys", update); r.Status {
		case http.StatusConflict:
			return fmt.Errorf("%s: use --force to set %s %s anyway",
				sanitizeRemoteText(r.Refusal), human.Printable(update.Name), state)
		case 0: // no response
			return err
		}
	}
	if _, err := e.post(c.Context, endpoint, update); err != nil {
		return err
	}
	fmt.Fprintf(c.App.Writer, "%s: %s\n", human.Printable(update.Name), state)
	return nil
}

func parseStateUpdate(c *cli.Context) (update stateUpdate, endpoint string, err error) {
	update, endpoint = stateUpdate{Name: c.Args().First(), Reason: c.String("reason")}, "update/phys"
	state := c.Args().Get(1)
	switch state {
	case "on", "off", "drain":
		update.State = state
	case "up", "down":
		update.Health = state
	default:
		return update, "", usagef("set: unknown state %q, want on, off, drain, up or down after the name", state)
	}
	if c.Bool("farm") {
		endpoint = "update/farm"
		if state == "drain" {
			return update, "", usagef("set: a farm cannot be drained: drain its members, or set it off")
		}
	}
	if update.Name == "" {
		return update, "", usagef("set: missing name before %s", state)
	}
	return update, endpoint, validateReasonFlag(c)
}

// agentClientForNode returns a client for the local agent if name is a node and not a physical;
// self reports whether it is the local node. Otherwise it returns nil, also if no agent responds,
// because the Athena API may be on another host.
func agentClientForNode(c *cli.Context, name string) (_ *control.Client, self bool) {
	a, err := agentClientFromFlags(c)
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
	if s, err := a.Command(ctx, control.Command{Node: name}); err != nil || s.Name != name {
		return nil, false // match only by name: to the Athena API, an address means a physical
	}
	return a, false
}

func setNodeState(c *cli.Context, a *control.Client, state string, self bool) error {
	action := map[string]string{"drain": "drain", "on": "undrain"}[state]
	name := human.Printable(c.Args().First())
	target := c.Args().First()
	kind := "a node"
	if self {
		target, kind = "", "the local node"
	}
	if action == "" {
		return fmt.Errorf("%s is %s and reports its own health: use 'backhand set %[3]s drain' "+
			"to take it out of service and 'backhand set %[3]s on' to put it back", name, kind, human.NodeArgument(name, "ADDRESS"))
	}
	if _, err := sendNodeCommand(c, a, target, action); err != nil {
		return err
	}
	fmt.Fprintf(c.App.Writer, "%s: %s\n", name, state)
	return nil
}
