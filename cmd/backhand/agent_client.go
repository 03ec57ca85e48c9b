package main

import (
	"github.com/urfave/cli/v2"

	"backhand/agent"
	"backhand/agent/config"
)

// agentClientFlags say which agent of this host is meant.
func agentClientFlags(more ...cli.Flag) []cli.Flag {
	return append([]cli.Flag{
		configFlag(),
		&cli.StringFlag{
			Name:  "state-dir",
			Usage: "the `DIR` with the agent's control socket; overrides node.state_dir",
		},
	}, more...)
}

// agentClientFromFlags returns the agentClientFromFlags of the agent that is meant.
func agentClientFromFlags(c *cli.Context) (*agent.Client, error) {
	return newAgentClient(c.String("state-dir"), c.String("config"))
}

// newAgentClient returns the client of the agent with that state_dir or, without one, with that file.
func newAgentClient(dir, file string) (*agent.Client, error) {
	if dir == "" {
		var err error
		if dir, err = config.StateDir(file); err != nil {
			return nil, err
		}
	}
	return agent.NewClient(dir), nil
}
