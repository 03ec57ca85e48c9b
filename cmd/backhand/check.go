package main

import (
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/candidacy"
)

func checkCommand() *cli.Command {
	return &cli.Command{
		Name: "check", Usage: "check a configuration file", ArgsUsage: "[FILE]",
		Description: "Prints every error with its line number and fix, and exits with 2 if there " +
			"are any. Warnings point out settings that are valid but probably unintended. If an " +
			"agent is running with this configuration, check also warns about nodes that the " +
			"configured keys would cut off from it.",
		Flags: []cli.Flag{
			configFlag(), &cli.BoolFlag{
				Name:  "announce",
				Usage: "check the configuration for 'backhand announce'",
			},
			&cli.BoolFlag{Name: "strict", Usage: "also exit with 2 if there are warnings"}, jsonFlag(),
		},
		Action: withArgs(0, 1, checkFile),
	}
}

// checked is what is found of a file.
type checked struct {
	File     string   `json:"file"`
	Good     bool     `json:"good"`
	Summary  string   `json:"summary,omitempty"`
	Mistakes []string `json:"mistakes"`
	Warnings []string `json:"warnings"`
}

func checkFile(c *cli.Context) error {
	found := checked{File: c.String("config"), Mistakes: []string{}, Warnings: []string{}}
	if c.Args().Present() {
		found.File = c.Args().First()
	}
	purpose := config.ForRun()
	if c.Bool("announce") {
		purpose = config.ForAnnounce()
	}
	cfg, err := config.Load(found.File, candidacy.Builtin(), purpose, config.WithAdvice())
	if list, ok := errors.AsType[*config.Errors](err); ok && c.Bool("json") {
		for _, m := range *list {
			found.Mistakes = append(found.Mistakes, m.String())
		}
		return errors.Join(printJSON(c.App.Writer, found), exitCode(exitUsage))
	}
	if err != nil {
		return err
	}
	found.Good, found.Summary, found.Warnings = true, cfg.Summary(), append(found.Warnings, cfg.Warnings...)
	// Without an agent that answers, or with one that does not know the question, there is nobody to be cut off.
	if text, err := agent.NewClient(cfg.Node.StateDir).CutOff(c.Context, cfg); err == nil && text != "" {
		found.Warnings = append(found.Warnings, text)
	}
	var failure error
	if c.Bool("strict") && len(found.Warnings) > 0 {
		found.Good, failure = false, exitCode(exitUsage)
	}
	if c.Bool("json") {
		return errors.Join(printJSON(c.App.Writer, found), failure)
	}
	for _, w := range found.Warnings {
		fmt.Fprintf(c.App.Writer, "warning: %s\n", w)
	}
	if failure != nil {
		fmt.Fprintf(c.App.Writer, "%s has warnings, which --strict does not allow\n", found.File)
		return failure
	}
	fmt.Fprintf(c.App.Writer, "%s is good: %s\n", found.File, found.Summary)
	return nil
}
