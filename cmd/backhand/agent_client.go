package main

import (
	"github.com/urfave/cli/v2"

	"backhand/agent"
	"backhand/agent/config"
)

// controlFlags say which agent of this host is meant.
func controlFlags(more ...cli.Flag) []cli.Flag {
	return append([]cli.Flag{
		configFlag(),
		&cli.StringFlag{
			Name:  "state-dir",
			Usage: "the `DIR` with the agent's control socket; overrides node.state_dir",
		},
	}, more...)
}

// client returns the client of the agent that is meant.
func client(c *cli.Context) (*agent.Client, error) {
	return clientOf(c.String("state-dir"), c.String("config"))
}

// clientOf returns the client of the agent with that state_dir or, without one, with that file.
func clientOf(dir, file string) (*agent.Client, error) {
	if dir == "" {
		var err error
		if dir, err = config.StateDir(file); err != nil {
			return nil, err
		}
	}
	return agent.NewClient(dir), nil
}
