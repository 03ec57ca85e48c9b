package main

import (
	"fmt"

	"github.com/urfave/cli/v2"
)

func upgradeCommand() *cli.Command {
	return &cli.Command{
		Name: "upgrade", Usage: "switch the running agent to the installed binary without downtime",
		Description: "The agent starts the binary at its own path and hands over its sockets and " +
			"state, so no client has to wait. The old process exits after its last request, " +
			"however long that takes. If the new binary or the configuration is broken, the old " +
			"process keeps running.",
		Flags: agentClientFlags(jsonFlag()),
		Action: noArgs(func(c *cli.Context) error {
			agent, err := agentClientFromFlags(c)
			if err != nil {
				return err
			}
			result, err := agent.Upgrade(c.Context)
			if err != nil {
				return err
			}
			if c.Bool("json") {
				return printJSON(c.App.Writer, result)
			}
			fmt.Fprintf(c.App.Writer, "upgraded from %s to %s: the agent is now process %d\n",
				result.From, result.To, result.PID)
			if result.Requests > 0 {
				fmt.Fprintf(c.App.Writer, "process %d exits after its last request: %d in "+
					"flight\n", result.OldPID, result.Requests)
			}
			return nil
		}),
	}
}
