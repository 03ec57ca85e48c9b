package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/filecheck"
	"backhand/candidacy"
	"backhand/gossip/finding"
	"backhand/status"
)

func reloadCommand() *cli.Command {
	return &cli.Command{
		Name: "reload", Usage: "reload the agent's configuration",
		Description: "Applies the whole configuration file. If it has errors, they are printed " +
			"and the agent keeps the old configuration. The reload is also rejected if the new " +
			"keys would cut this agent off from other nodes in either direction. Those nodes are " +
			"listed; use --yes to reload anyway. Warnings, such as about a route that loses all " +
			"its members, a new origin that does not work, or a gossip.accept that excludes a node " +
			"in use, are printed to standard error.",
		Flags: agentClientFlags(
			&cli.BoolFlag{Name: "yes", Usage: "reload even if the change cuts this host off"},
			&cli.BoolFlag{Name: "strict", Usage: "do not reload, and exit with 2, if there are warnings"},
		),
		Action: noArgs(runReload),
	}
}

func runReload(c *cli.Context) error {
	client, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	// In a container, this process shares the agent's memory limit.
	defer debug.SetGCPercent(debug.SetGCPercent(25))
	var warnings []string
	if c.Bool("strict") {
		if err := refuseWarnings(c, client); err != nil {
			return err
		}
	} else if cfg, err := loadAgentConfig(c, client, config.Lenient()); err == nil {
		// The agent reports errors itself. It may have files and variables that this process lacks.
		warnings = filecheck.Warnings(c.Context, client, cfg)
	}
	debug.FreeOSMemory()
	cutOff, err := client.Reload(c.Context, c.Bool("yes"), c.Bool("strict"))
	if err != nil {
		return err
	}
	fmt.Fprintln(c.App.Writer, "reloaded")
	printWarnings(c.App.ErrWriter, slices.Concat(agentWarnings(c.Context, client), warnings, cutOff))
	return nil
}

// refuseWarnings returns an error if the agent's file would not pass check --strict.
func refuseWarnings(c *cli.Context, client *control.Client) error {
	cfg, err := loadAgentConfig(c, client, config.WithAdvice())
	if err != nil {
		return err
	}
	warnings := slices.Concat(fileWarnings(c.Context, cfg), filecheck.Warnings(c.Context, client, cfg))
	if !c.Bool("yes") {
		warnings = append(warnings, keyWarnings(c.Context, client, cfg)...)
	}
	if len(warnings) == 0 {
		return nil
	}
	printWarnings(c.App.ErrWriter, warnings)
	fmt.Fprintf(c.App.ErrWriter, "%s has warnings, which --strict does not allow; nothing was reloaded\n", cfg.Path)
	return exitCode(exitUsage)
}

// loadAgentConfig loads the file that the running agent would reload.
func loadAgentConfig(c *cli.Context, client *control.Client, option config.Option) (*config.Config, error) {
	view, err := fetchView(c.Context, client)
	if err != nil {
		return nil, err
	}
	// A relative path begins at the agent's working directory, and an agent in a container may have
	// a path that does not exist here.
	file := view.Agent.ConfigPath
	if _, err := os.Stat(file); err != nil || (!filepath.IsAbs(file) && c.IsSet("config")) {
		if !c.IsSet("config") && c.IsSet("state-dir") {
			return nil, fmt.Errorf("cannot find the agent's configuration file %s: name it with --config", file)
		}
		file = c.String("config")
	}
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("cannot check %s, because it is not a regular file", file)
	}
	purpose := config.ForRun()
	if slices.ContainsFunc(view.Rows, func(r status.Row) bool { return r.Self && r.Direct }) {
		purpose = config.ForAnnounce()
	}
	return config.Load(file, candidacy.Builtin(), purpose, option)
}

func fetchView(ctx context.Context, client *control.Client) (status.View, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return client.View(ctx)
}

// agentWarnings returns the agent's configuration warnings, or nothing if it does not respond. The
// agent reports those about access rules as findings.
func agentWarnings(ctx context.Context, client *control.Client) []string {
	view, err := fetchView(ctx, client)
	if err != nil {
		return nil
	}
	for _, f := range view.Findings {
		if f.Kind == finding.Access.Name {
			view.Warnings = append(view.Warnings, f.Text)
		}
	}
	return view.Warnings
}
