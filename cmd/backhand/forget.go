package main

import (
	"fmt"

	"github.com/urfave/cli/v2"
)

func forgetCommand() *cli.Command {
	return &cli.Command{
		Name: "forget", Usage: "remove a silent node from the status page and alerts", ArgsUsage: "NODE",
		Description: "Agents list a silent node for an hour. Use this command if the host is gone for " +
			"good. NODE is a name, address or id, and selects all silent nodes that have it. A live " +
			"node is never removed, and a forgotten one returns with its next beat.\n\n" +
			"If keys are enforced, the command reaches all agents of the cluster. Otherwise it " +
			"affects only the local agent, so run it on each host.",
		Flags: agentClientFlags(),
		Action: withArgs(1, 1, func(c *cli.Context) error {
			if c.Args().First() == "" {
				return usagef("forget: NODE is empty, want a name, address or id")
			}
			client, err := agentClientFromFlags(c)
			if err != nil {
				return err
			}
			report, err := client.Forget(c.Context, c.Args().First(), currentUserName())
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(c.App.Writer, report)
			return err
		}),
	}
}
