// Command backhand runs the agent and the tools that control it. Run 'backhand help' for a list.
//
// The exit code is 0 on success, 1 on failure, 2 for a usage or configuration error, and 128 plus
// the signal number if interrupted. 'backhand monitor' uses the Nagios plugin exit codes.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"backhand/agent/control"
	"backhand/gossip/text/document"
)

// Exit codes.
const (
	exitOK    = 0
	exitError = 1
	exitUsage = 2
)

func main() {
	trimEnvVars()
	os.Exit(run(context.Background(), os.Args, os.Stdout, os.Stderr))
}

// run runs one command, prints any error that it returns, and returns the exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	if last := len(args) - 1; last > 0 && args[last] == completeFlag {
		for _, word := range completeArgs(ctx, args[1:last]) {
			fmt.Fprintln(stdout, word)
		}
		return exitOK
	}
	words, err := normalizeArgs(args[1:])
	if err == nil {
		err = newApp(stdout, stderr).RunContext(ctx, append(args[:1:1], words...))
	}
	if err == nil {
		return exitOK
	}
	if code, ok := errors.AsType[exitCode](err); ok {
		return int(code)
	}
	if isMonitorCommand(args) {
		return reportMonitorError(stdout, err)
	}
	fmt.Fprintln(stderr, errorText(err))
	if errors.As(err, new(*usageError)) || isConfigError(err) {
		return exitUsage
	}
	return exitError
}

// errorText prefixes err with "backhand: ", except for configuration errors, which name their file.
func errorText(err error) string {
	if isConfigError(err) {
		return err.Error()
	}
	return "backhand: " + err.Error()
}

// isConfigError reports whether err lists errors in a file, found by this process or by the agent.
func isConfigError(err error) bool {
	return errors.As(err, new(*document.Errors)) || errors.As(err, new(*control.ConfigError))
}

// usageError is an error in the command line.
type usageError struct{ text string }

func (e *usageError) Error() string { return e.text }

func usagef(format string, args ...any) error { return &usageError{fmt.Sprintf(format, args...)} }

// exitCode is an error that only sets the exit code. The command has already printed its output.
type exitCode int

// Error implements the error interface. The text is never shown.
func (e exitCode) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// newApp returns the app that runs the output of normalizeArgs. Package cli's own output is off.
func newApp(stdout, stderr io.Writer) *cli.App {
	app := &cli.App{
		Name: "backhand", Commands: commands(), Writer: stdout, ErrWriter: stderr, HideHelp: true, HideVersion: true,
		ExitErrHandler: func(*cli.Context, error) {},
	}
	for _, cmd := range app.Commands {
		cmd.HideHelp = true
		cmd.OnUsageError = func(_ *cli.Context, err error, _ bool) error { return usagef("%s: %v", cmd.Name, err) }
	}
	return app
}
