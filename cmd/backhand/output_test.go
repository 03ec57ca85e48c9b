package main

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"backhand/gossip/gossiptest/lab"
)

func TestEscapeCodesGoOnlyToATerminalThatWantsThem(t *testing.T) {
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	if err := unix.IoctlSetWinsize(int(terminal.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: 80, Row: 24}); err != nil {
		t.Fatal(err)
	}
	for env, want := range map[[2]string]bool{{"xterm", ""}: true, {"xterm", "1"}: false, {"dumb", ""}: false} {
		t.Setenv("TERM", env[0])
		t.Setenv("NO_COLOR", env[1])
		if got := supportsEscapeCodes(terminal); got != want {
			t.Errorf("with TERM and NO_COLOR %q: supportsEscapeCodes = %v", env, got)
		}
	}
}

func TestExitCodesBySignals(t *testing.T) {
	for _, tt := range []struct {
		name, flag string
		signal     syscall.Signal
		want       int
	}{
		{"interrupted by Ctrl-C", "--verbose", syscall.SIGINT, 130},
		{"interrupted by SIGTERM", "--verbose", syscall.SIGTERM, 143},
		{"a command that runs until it is stopped", "--every=1m", syscall.SIGTERM, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			p := lab.Start(t, exec.Command("backhand", "send", "--only", tt.flag, "--timeout=1m",
				"--engine", startFakeAthena(t, 200, jsonType, "").URL, "--command", "echo begun >&2; exec sleep 60"))
			if err := p.WaitFor(t.Context(), "begun"); err != nil {
				t.Fatal(err)
			}
			if err := p.Signal(tt.signal); err != nil {
				t.Fatal(err)
			}
			<-p.Done()
			if p.ExitCode() != tt.want {
				t.Errorf("exit code %d, want %d", p.ExitCode(), tt.want)
			}
		})
	}
}
