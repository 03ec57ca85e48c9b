package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent"
)

func reloadCommand() *cli.Command {
	return &cli.Command{
		Name: "reload", Usage: "reload the agent's configuration",
		Description: "Applies the whole configuration file. If it has errors, they are printed " +
			"and the agent keeps the old configuration. The reload is also rejected if the new " +
			"keys would cut this agent off from other nodes in either direction. Those nodes are " +
			"listed; use --yes to reload anyway. After a successful reload, warnings about the " +
			"configuration are printed to standard error.",
		Flags: agentClientFlags(&cli.BoolFlag{
			Name:  "yes",
			Usage: "reload even if the new keys cut off other nodes",
		}),
		Action: noArgs(func(c *cli.Context) error {
			agent, err := agentClientFromFlags(c)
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
