//go:build long

package e2e

import (
	"os/exec"
	"strings"
	"testing"

	"backhand/agent/agenttest"
)

// The documented exit codes.
const (
	exitOK    = 0
	exitError = 1
	exitUsage = 2
)

// runBackhand runs a command of the binary under test, and returns its exit code and output.
func runBackhand(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	cmd := exec.CommandContext(t.Context(), agenttest.BuildAgent(t), args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	if cmd.ProcessState == nil { // it has not started
		return -1, "", err.Error()
	}
	return cmd.ProcessState.ExitCode(), out.String(), errs.String()
}

// sourceVersion returns the version of the binary under test, such as "1.9.0".
func sourceVersion(t *testing.T) string {
	t.Helper()
	_, out, errs := runBackhand(t, "version")
	rest, ok := strings.CutPrefix(out, "backhand v")
	if !ok {
		t.Fatalf("backhand version printed %q and %q", out, errs)
	}
	return strings.Fields(rest)[0]
}
