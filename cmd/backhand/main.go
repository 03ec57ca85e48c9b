// Command backhand is the agent, and the commands that talk to it. 'backhand help' lists them.
//
// It exits with 0 if all went well, with 1 if something did not, with 2 for a mistake in the command line or in the
// configuration file, and with 128 and the signal's number if a signal cut it short. 'backhand monitor' has the codes
// of a plugin of Nagios.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/candidacy/sim"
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

// run runs one command and returns the exit code. All that a person is to read of an error is printed here.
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

// errorText is what a person reads: the mistakes of a file stand for themselves, a line each; anything else is ours.
func errorText(err error) string {
	if isConfigError(err) {
		return err.Error()
	}
	return "backhand: " + err.Error()
}

// isConfigError reports whether the error is the mistakes of a file, read here or by the agent.
func isConfigError(err error) bool {
	return errors.As(err, new(*config.Errors)) || errors.As(err, new(*agent.MistakesError)) || errors.As(err, new(*sim.Mistakes))
}

// usageError is a mistake in the command line.
type usageError struct{ text string }

func (e *usageError) Error() string { return e.text }

func usagef(format string, args ...any) error { return &usageError{fmt.Sprintf(format, args...)} }

// exitCode is the end of a command that has said all there is to say.
type exitCode int

// Error returns it; nobody shows it.
func (e exitCode) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// newApp returns what runs a command line that is spelled out. The library prints nothing itself.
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
