package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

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

func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

func reloadCommand() *cli.Command {
	return &cli.Command{
		Name: "reload", Usage: "reload the agent's configuration",
		Description: "Applies the whole configuration file. If it has errors, they are printed " +
			"and the agent keeps the old configuration. The reload is also rejected if the new " +
			"keys would cut this agent off from other nodes in either direction. Those nodes are " +
			"listed; use --yes to reload anyway.",
		Flags: controlFlags(&cli.BoolFlag{
			Name:  "yes",
			Usage: "reload even if the new keys cut off other nodes",
		}),
		Action: noArgs(func(c *cli.Context) error {
			agent, err := client(c)
			if err != nil {
				return err
			}
			if err := agent.Reload(c.Context, c.Bool("yes")); err != nil {
				return err
			}
			fmt.Fprintln(c.App.Writer, "reloaded")
			printWarnings(c.Context, c.App.ErrWriter, agent)
			return nil
		}),
	}
}

// printWarnings prints the agent's configuration warnings in the format of the check command. The
// agent reports those about access rules as findings. If it does not respond, nothing is printed.
func printWarnings(ctx context.Context, w io.Writer, a *agent.Client) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	view, err := a.View(ctx)
	if err != nil {
		return
	}
	for _, f := range view.Findings {
		if f.Kind == "access" {
			view.Warnings = append(view.Warnings, f.Text)
		}
	}
	for _, text := range view.Warnings {
		fmt.Fprintf(w, "warning: %s\n", text)
	}
}
