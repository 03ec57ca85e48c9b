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
			"configured keys would cut off from it. As root, it warns about files that the user " +
			"of backhand.service cannot read.",
		Flags: []cli.Flag{
			configFlag(), &cli.BoolFlag{
				Name:  "announce",
				Usage: "check the configuration for 'backhand announce'",
			},
			&cli.BoolFlag{Name: "strict", Usage: "also exit with 2 if there are warnings"}, jsonFlag(),
		},
		Action: withArgs(0, 1, runCheck),
	}
}

type checkResult struct {
	File     string   `json:"file"`
	Valid    bool     `json:"good"`
	Summary  string   `json:"summary,omitempty"`
	Errors   []string `json:"mistakes"`
	Warnings []string `json:"warnings"`
}

func runCheck(c *cli.Context) error {
	result := checkResult{File: c.String("config"), Errors: []string{}, Warnings: []string{}}
	if c.Args().Present() {
		result.File = c.Args().First()
	}
	purpose := config.ForRun()
	if c.Bool("announce") {
		purpose = config.ForAnnounce()
	}
	cfg, err := config.Load(result.File, candidacy.Builtin(), purpose, config.WithAdvice())
	if list, ok := errors.AsType[*config.Errors](err); ok && c.Bool("json") {
		for _, m := range *list {
			result.Errors = append(result.Errors, m.String())
		}
		return errors.Join(printJSON(c.App.Writer, result), exitCode(exitUsage))
	}
	if err != nil {
		return err
	}
	result.Valid, result.Summary, result.Warnings = true, cfg.Summary(), append(result.Warnings, cfg.Warnings...)
	// Ignore errors: if no agent is running, or it is too old for this query, skip the warning.
	if text, err := agent.NewClient(cfg.Node.StateDir).CutOff(c.Context, cfg); err == nil && text != "" {
		result.Warnings = append(result.Warnings, text)
	}
	result.Warnings = append(result.Warnings, serviceAccessWarnings(c.Context, cfg)...)
	var failure error
	if c.Bool("strict") && len(result.Warnings) > 0 {
		result.Valid, failure = false, exitCode(exitUsage)
	}
	if c.Bool("json") {
		return errors.Join(printJSON(c.App.Writer, result), failure)
	}
	for _, w := range result.Warnings {
		fmt.Fprintf(c.App.Writer, "warning: %s\n", w)
	}
	if failure != nil {
		fmt.Fprintf(c.App.Writer, "%s has warnings, which --strict does not allow\n", result.File)
		return failure
	}
	fmt.Fprintf(c.App.Writer, "%s is good: %s\n", result.File, result.Summary)
	return nil
}
