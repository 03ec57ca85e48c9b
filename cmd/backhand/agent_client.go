package main

import (
	"github.com/urfave/cli/v2"

	"backhand/agent/config"
	"backhand/agent/control"
)

// agentClientFlags returns the flags that select the local agent, followed by more.
func agentClientFlags(more ...cli.Flag) []cli.Flag {
	return append([]cli.Flag{
		configFlag(),
		&cli.StringFlag{
			Name:  "state-dir",
			Usage: "the `DIR` with the agent's control socket; overrides node.state_dir",
		},
	}, more...)
}

func agentClientFromFlags(c *cli.Context) (*control.Client, error) {
	return newAgentClient(c.String("state-dir"), c.String("config"))
}

// newAgentClient returns a client for the control socket in dir. If dir is empty, it uses
// node.state_dir from the configuration file.
func newAgentClient(dir, file string) (*control.Client, error) {
	if dir == "" {
		var err error
		dir, err = config.StateDir(file)
		if err != nil {
			return nil, err
		}
	}
	return control.NewClient(dir), nil
}

// stateDirFromFlags returns the state_dir of the agent that agentClientFromFlags selects.
func stateDirFromFlags(c *cli.Context) (string, error) {
	if dir := c.String("state-dir"); dir != "" {
		return dir, nil
	}
	return config.StateDir(c.String("config"))
}
