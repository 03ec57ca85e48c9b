package dnszone

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// newHook returns a solver that runs the given shell script as its hook, and the path of a file
// that the script can write to as $0.out. Tests that call it must not be parallel: a concurrent
// fork could keep the script open for writing, which prevents executing it.
func newHook(t *testing.T, script string) (s *Solver, out string) {
	file := filepath.Join(t.TempDir(), "hook;x")
	must(t, os.WriteFile(file, []byte("#!/bin/sh\n"+script+"\n"), 0o700))
	return &Solver{Provider: NewHook(file), Timeout: time.Minute}, file + ".out"
}

func TestHookArguments(t *testing.T) {
	t.Setenv("PROVIDER_TOKEN", "hunter2")
	s, out := newHook(t, `echo "$# $* $BACKHAND_DNS_ZONE $PROVIDER_TOKEN" >>"$0.out"`)
	r := Record{testRecord.Name, testRecord.Zone, "$HOME *"}
	must(t, s.Add(t.Context(), r))
	must(t, s.Remove(t.Context(), r))
	got, err := os.ReadFile(out)
	must(t, err)
	const rest = " _acme-challenge.example.test. $HOME * example.test. hunter2\n"
	if want := "3 present" + rest + "3 cleanup" + rest; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestHookOutputIsNotReported(t *testing.T) {
	s, _ := newHook(t, "echo hunter2; echo hunter2 >&2; exit 3")
	err := s.Add(t.Context(), testRecord)
	wantError(t, err, "exit status 3", "acme.dns.hook")
	if strings.Contains(fmt.Sprintf("%#v", err), "hunter2") {
		t.Errorf("the error has the hook's output: %v", err)
	}
}

func TestHookIsKilledWithItsChildren(t *testing.T) {
	s, out := newHook(t, `sleep 60 & echo $! >"$0.out"; wait`)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Add(ctx, testRecord) }()
	var pid int
	lab.Eventually(t, time.Minute, func() error {
		text, _ := os.ReadFile(out)
		_, err := fmt.Sscanf(string(text), "%d\n", &pid)
		return err
	})
	cancel()
	wantError(t, <-done, "killed", "")
	lab.Eventually(t, 30*time.Second, func() error {
		if stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)); err == nil && !strings.Contains(string(stat), ") Z ") {
			return fmt.Errorf("the hook's child is running: %s", stat)
		}
		return nil
	})
	s.Timeout = 10 * time.Millisecond
	wantError(t, s.Add(t.Context(), testRecord), "no result within acme.dns.timeout (10ms)", "")
}

func TestServiceSandboxAllowsHook(t *testing.T) {
	lab.Need(t, "systemd-analyze")
	unit, err := os.ReadFile("../../../../contrib/systemd/backhand.service")
	must(t, err)
	// These hold only the files of other users, which the manual tells a hook not to expect.
	unit = bytes.Replace(unit, []byte("\nInaccessiblePaths=-/root -/run/user\n"), []byte("\n"), 1)
	if m := regexp.MustCompile(`(?m)^(NoExecPaths|RootDirectory|TemporaryFileSystem|InaccessiblePaths|LimitNPROC|IPAddressDeny|SystemCallFilter=~).*`).Find(unit); m != nil {
		t.Errorf("%s may keep a hook from working", m)
	}
	allowed := strings.Fields(string(regexp.MustCompile(`(?m)^SystemCallFilter=(.*)`).FindSubmatch(unit)[1]))
	for i := 0; i < len(allowed); i++ {
		if allowed[i][0] != '@' {
			continue
		}
		out, err := exec.Command("systemd-analyze", "syscall-filter", allowed[i]).Output()
		must(t, err)
		for _, m := range regexp.MustCompile(`(?m)^\s+(@?[\w-]+)$`).FindAllStringSubmatch(string(out), -1) {
			if !slices.Contains(allowed, m[1]) {
				allowed = append(allowed, m[1])
			}
		}
	}
	for call := range strings.FieldsSeq("clone vfork execve setpgid prctl getppid dup3 pipe2 waitid wait4 kill") {
		if !slices.Contains(allowed, call) {
			t.Errorf("the unit does not allow %s", call)
		}
	}
}
