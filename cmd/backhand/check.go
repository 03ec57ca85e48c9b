package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/filecheck"
	"backhand/candidacy"
	"backhand/gossip/text/document"
)

func checkCommand() *cli.Command {
	return &cli.Command{
		Name: "check", Usage: "check a configuration file", ArgsUsage: "[FILE]",
		Description: "Prints every error with its line number and fix, and exits with 2 if there " +
			"are any. Warnings point out settings that are valid but probably unintended. If an " +
			"agent is running with this configuration, check also warns about routes that would " +
			"lose all their members, and about nodes that the keys or gossip.tls would cut off. " +
			"As root, it warns about files, Unix sockets and log paths that backhand.service " +
			"cannot use. While an agent of 1.10 is running, it names the lines to add before the upgrade.",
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
	Notes    []string `json:"notes,omitempty"`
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
	if err == nil {
		err = cfg.CheckNames()
	}
	if list, ok := errors.AsType[*document.Errors](err); ok && c.Bool("json") {
		for _, m := range *list {
			result.Errors = append(result.Errors, m.String())
		}
		return errors.Join(printJSON(c.App.Writer, result), exitCode(exitUsage))
	}
	if err != nil {
		return err
	}
	client := control.NewClient(cfg.Node.StateDir)
	if view, err := fetchView(c.Context, client); err == nil && strings.HasPrefix(view.Agent.Version, "v1.") {
		cfg, err = config.Load(result.File, candidacy.Builtin(), purpose, config.WithAdvice(), config.ForUpgrade())
		if err != nil {
			return err
		}
	}
	result.Valid, result.Summary, result.Notes = true, cfg.Summary(), cfg.UpgradeNotes
	result.Warnings = append(result.Warnings, fileWarnings(c.Context, cfg)...)
	result.Warnings = append(result.Warnings, keyWarnings(c.Context, client, cfg)...)
	if !c.Bool("announce") {
		result.Warnings = append(result.Warnings, filecheck.Warnings(c.Context, client, cfg)...)
	}
	var failure error
	if c.Bool("strict") && len(result.Warnings) > 0 {
		result.Valid, failure = false, exitCode(exitUsage)
	}
	if c.Bool("json") {
		return errors.Join(printJSON(c.App.Writer, result), failure)
	}
	for _, text := range result.Notes {
		fmt.Fprintf(c.App.Writer, "note: %s\n", text)
	}
	printWarnings(c.App.Writer, result.Warnings)
	if failure != nil {
		fmt.Fprintf(c.App.Writer, "%s has warnings, which --strict does not allow\n", result.File)
		return failure
	}
	fmt.Fprintf(c.App.Writer, "%s is good: %s\n", result.File, result.Summary)
	return nil
}

// fileWarnings returns the warnings that do not depend on a running agent.
func fileWarnings(ctx context.Context, cfg *config.Config) []string {
	return slices.Concat(cfg.Warnings, serviceAccessWarnings(ctx, cfg))
}

// keyWarnings warns about nodes that the keys or gossip.tls would cut off. It returns nothing if no
// agent is running, or if the agent is too old for this query.
func keyWarnings(ctx context.Context, client *control.Client, cfg *config.Config) []string {
	if text, err := client.CutOff(ctx, cfg); err == nil && text != "" {
		return []string{text}
	}
	return nil
}

func printWarnings(w io.Writer, warnings []string) {
	for _, text := range warnings {
		fmt.Fprintf(w, "warning: %s\n", text)
	}
}
