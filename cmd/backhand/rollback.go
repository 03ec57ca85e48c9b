package main

import (
	"context"

	"github.com/urfave/cli/v2"

	"backhand/cmd/backhand/internal/releases"
)

func rollbackCommand() *cli.Command {
	return &cli.Command{
		Name: "rollback", Usage: "return the hosts that have the newest release to the one before",
		Description: "Deploys the previous release again, with the command and the flags that installed it. " +
			"It does not undo a migration. Each further rollback goes back one more release.\n\n" + sshHelp,
		Flags: agentClientFlags(
			&cli.StringFlag{Name: "farm", Usage: "go back in the farm `NAME`, which was deployed with --farm"},
			&cli.BoolFlag{Name: "dry-run", Aliases: []string{"n"}, Usage: "only show the hosts, the release and its command"},
			&cli.BoolFlag{Name: "force", Usage: "go back even if no other member works"},
			&cli.DurationFlag{Name: "timeout", Usage: "give up after waiting `DURATION` for a turn; 0s waits forever"},
		),
		Action: noArgs(func(c *cli.Context) error {
			if c.IsSet("farm") && c.String("farm") == "" {
				return usagef("rollback: --farm is empty")
			}
			settings := releases.Job{User: currentUserName(), Force: c.Bool("force"), TurnTimeout: c.Duration("timeout")}
			return withMembers(c, c.String("farm"), func(ctx context.Context, members *releases.Cluster) error {
				return members.Rollback(ctx, settings, c.Bool("dry-run"))
			})
		}),
	}
}
