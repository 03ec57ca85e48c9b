package statedir

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

var discardLogger = slog.New(slog.DiscardHandler)

func openTestState(t *testing.T, dir string, now time.Time) *Dir {
	t.Helper()
	s, err := Open(dir, now, discardLogger)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func TestStateKeepsTheIDAndRaisesTheBootNumber(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "made", "for us")
	now := time.UnixMilli(1_800_000_000_000)
	first := openTestState(t, dir, now)
	first.Close()
	second := openTestState(t, dir, now.Add(time.Hour))
	second.Close()
	third := openTestState(t, dir, now.Add(-24*time.Hour)) // the clock was set back
	if second.id != first.id || third.id != first.id {
		t.Errorf("ids differ: %v, %v, %v", first.id, second.id, third.id)
	}
	if !(first.BootNumber() < second.BootNumber() && second.BootNumber() < third.BootNumber()) {
		t.Errorf("boot numbers do not increase: %d, %d, %d", first.BootNumber(), second.BootNumber(), third.BootNumber())
	}
}

func TestStateDirIsLockedByOneAgent(t *testing.T) {
	dir := t.TempDir()
	openTestState(t, dir, time.Now())
	_, err := Open(dir, time.Now(), discardLogger)
	if err == nil || !strings.Contains(err.Error(), "is in use by another agent (pid ") {
		t.Errorf("a second agent got %v, want an error that names the first", err)
	}
}

func TestStateRenamesCorruptFiles(t *testing.T) {
	for _, name := range []string{"id", "boot", "speed"} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, name), []byte("\x00garbage"), 0o600); err != nil {
				t.Fatal(err)
			}
			s := openTestState(t, dir, time.Now())
			if s.id == (node.ID{}) || s.BootNumber() == 0 {
				t.Errorf("id %v, boot %d: want fresh ones", s.id, s.BootNumber())
			}
			if _, ok := s.LoadSpeed(); ok {
				t.Error("a corrupt or missing speed counts as measured")
			}
			kept, err := os.ReadFile(filepath.Join(dir, name+".broken"))
			if err != nil || string(kept) != "\x00garbage" {
				t.Errorf("the corrupt file was not preserved: %q, %v", kept, err)
			}
		})
	}
}

func TestStateWithoutDirectoryIsNotPersisted(t *testing.T) {
	a, b := openTestState(t, "", time.Now()), openTestState(t, "", time.Now())
	if a.id == b.id || a.id.IsZero() {
		t.Errorf("ids %v and %v: want two fresh ones", a.id, b.id)
	}
	if a.IsAvailable() {
		t.Error("a directory is available although none is configured")
	}
}

func TestStateKeepsTheSpeed(t *testing.T) {
	dir := t.TempDir()
	s := openTestState(t, dir, time.Now())
	s.SaveSpeed(1234.5)
	if v, ok := s.LoadSpeed(); !ok || v != 1234.5 {
		t.Errorf("speed %v, %v: want 1234.5", v, ok)
	}
}

// The agent keeps running if the disk is full or the directory is read-only, and writes the state
// later.
func TestStateThatCannotBeWrittenIsWrittenLater(t *testing.T) {
	dir := t.TempDir()
	first := openTestState(t, dir, time.Now())
	first.Close()
	// Make the writes fail by putting a directory in each file's place. Unlike permissions, this
	// works even if the test runs as root.
	for _, name := range []string{"boot", "member"} {
		_ = os.Remove(filepath.Join(dir, name))
		if err := os.MkdirAll(filepath.Join(dir, name, "x"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	s := openTestState(t, dir, time.Now())
	s.SaveMemberState(node.Draining)
	if s.id != first.id || s.FlushUnsaved() == nil {
		t.Errorf("id %v, want %v; fault %v", s.id, first.id, s.FlushUnsaved())
	}
	for _, name := range []string{"boot", "member"} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.FlushUnsaved(); err != nil {
		t.Fatal(err)
	}
	s.Close()
	again := openTestState(t, dir, time.UnixMilli(1))
	if again.LoadMemberState() != node.Draining || again.BootNumber() <= s.BootNumber() {
		t.Errorf("after a restart: %v, boot %d, before %d", again.LoadMemberState(), again.BootNumber(), s.BootNumber())
	}
}

func TestStateDirCannotBeCreated(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s := openTestState(t, filepath.Join(file, "below"), time.Now())
	if s.id.IsZero() || s.IsAvailable() || s.FlushUnsaved() == nil {
		t.Errorf("id %v, available %v, fault %v", s.id, s.IsAvailable(), s.FlushUnsaved())
	}
}

func TestRemovedStateDirIsNotTakenFromAnotherAgent(t *testing.T) {
	dir, log := filepath.Join(t.TempDir(), "state"), slog.New(slog.DiscardHandler)
	first, err := Open(dir, time.Now(), log)
	if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	second, err := Open(dir, time.Now(), log)
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	_, err = first.Recreate()
	first.SaveMemberState(node.Draining)
	if err == nil || first.IsAvailable() || second.LoadMemberState() != node.Up {
		t.Errorf("the first agent uses the second agent's directory: %v", err)
	}
}
