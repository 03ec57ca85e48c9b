package main

import (
	"math"

	"github.com/urfave/cli/v2"

	"backhand/cmd/backhand/internal/apply"
)

func applyCommand() *cli.Command {
	return &cli.Command{
		Name: "apply", Usage: "give all fronts this front's configuration", ArgsUsage: "[HOST...]",
		Description: "Shows the difference, checks the files on every front, and reloads one after another. " +
			"Files that you have deleted are deleted there too. Each host keeps its [node] and its [[serve]]. " +
			"If a reload fails or a site stops working, all fronts go back. HOST is the ssh destination of a " +
			"new front, whose agent it also starts. The exit code is 1 if a front was not updated.\n\n" + sshHelp,
		Flags: agentClientFlags(
			&cli.BoolFlag{Name: "dry-run", Aliases: []string{"n"}, Usage: "stop after the difference and the checks"},
			&cli.BoolFlag{Name: "force", Usage: "overwrite changes on other fronts, accept warnings, and do not test the sites"},
		),
		Action: withArgs(0, math.MaxInt, runApply),
	}
}

func runApply(c *cli.Context) error {
	network, err := newSSH(c)
	if err != nil {
		return err
	}
	cmd := &apply.Command{
		Network: network, Out: c.App.Writer, User: currentUserName(),
		Named: c.Args().Slice(), DryRun: c.Bool("dry-run"), Force: c.Bool("force"),
	}
	defer cmd.Close()
	if err := cmd.Connect(); err != nil {
		return err
	}
	return runInterruptible(c.Context, cmd.Run)
}
