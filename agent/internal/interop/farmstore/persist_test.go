package farmstore

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// newPersistentStore returns a store that saves its states in dir.
func newPersistentStore(t testing.TB, self uint64, dir string, log *slog.Logger) *Store {
	t.Helper()
	return newStoreOf(t, Config{Self: id(self), Layout: twoFarms(), Start: start, Dir: dir, Log: log})
}

func (s *Store) saveNow() {
	failing := false
	s.saveIfDirty(&failing)
}

func TestStatesSurviveRestart(t *testing.T) {
	dir := t.TempDir()
	s := newPersistentStore(t, 1, dir, nil)
	s.mustUpdate(t, start.Add(-time.Hour), parseUpdate("physical app01 off: disk"), parseUpdate("physical app02 down, drain: update"))
	s.mustUpdate(t, start.Add(-time.Hour), parseUpdate("farm jobs off: holiday"))
	s.mustUpdate(t, start, statsUpdate("app01", "load", 1.0))
	s.Check("reports", "app02", errors.New("refused"), start)
	s.saveNow()

	again := newPersistentStore(t, 1, dir, nil)
	for name, want := range map[string]string{"app01": "off up in: disk", "app02": "drain down in: update"} {
		if got := again.stateText("reports", name, start); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	if diff := cmp.Diff(s.Farms(start), again.Farms(start)); diff != "" {
		t.Errorf("farms: -before +after\n%s", diff)
	}
	if got := again.statsText("app01", start); got != "" {
		t.Errorf("statistics %q were persisted, want none", got)
	}
	if got := again.stateText("reports", "app01", start.Add(10*time.Second)); got != "off up out: disk" {
		t.Errorf("got %s, want the member out one expect_update after the restart", got)
	}
}

// A restarted agent must accept states that changed while it was down, and reject states older than
// those it saved.
func TestVersionsSurviveRestart(t *testing.T) {
	dir := t.TempDir()
	s, other := newPersistentStore(t, 1, dir, nil), newStore(t, 2, twoFarms())
	other.mustUpdate(t, start, parseUpdate("physical app01 off: old"))
	old, _ := other.Notes(start)
	s.mustUpdate(t, start.Add(-time.Hour), parseUpdate("physical app01 off: older"))
	receiveAll(t, other, old[0], start, []*Store{s})
	s.mustUpdate(t, start.Add(-time.Hour), parseUpdate("physical app01 on")) // its clock is an hour behind
	s.saveNow()

	again := newPersistentStore(t, 1, dir, nil)
	receiveAll(t, other, old[0], start, []*Store{again})
	if got := again.stateText("reports", "app01", start); got != "on up in" {
		t.Errorf("got %s: a repeat from before the restart won", got)
	}
	exchangeNotes(t, start, 10*time.Second, again, other)
	if got := other.stateText("reports", "app01", start); got != "on up in" {
		t.Errorf("the other agent has %s, want on up in", got)
	}
}

func TestStateFileFormat(t *testing.T) {
	dir := t.TempDir()
	s := newPersistentStore(t, 1, dir, nil)
	s.mustUpdate(t, start, parseUpdate("physical app01 off: disk"))
	s.saveNow()
	text, err := os.ReadFile(filepath.Join(dir, "states.json"))
	if err != nil {
		t.Fatal(err)
	}
	want := `{
  "farms": null,
  "physicals": [
    {
      "name": "app01",
      "on_off": {
        "state": "off",
        "why": "disk",
        "by": "10.58.4.9",
        "since": "2026-11-22T12:00:00Z",
        "counter": 1795348800000,
        "node": "00000000000000010000000000000000"
      }
    }
  ]
}
`
	if diff := cmp.Diff(want, string(text)); diff != "" {
		t.Errorf("-want +got\n%s", diff)
	}
	info, err := os.Stat(filepath.Join(dir, "states.json"))
	if err != nil || info.Mode().Perm()&0o007 != 0 {
		t.Errorf("mode %v, %v: want no access for others", info.Mode(), err)
	}
}

func TestCorruptStateFileIsRenamed(t *testing.T) {
	whole := `{"physicals":[{"name":"app01","on_off":{"state":"off","why":"","by":"","since":"2026-11-22T11:00:00Z","counter":7,` +
		`"node":"00000000000000010000000000000000"}}]}`
	if s := newStore(t, 1, twoFarms()); s.restoreStates([]byte(whole), start) != nil || s.stateText("reports", "app01", start) != "off up in" {
		t.Fatal("the unmodified file was not restored")
	}
	for name, text := range map[string]string{
		"empty":                            "",
		"truncated":                        whole[:len(whole)-1],
		"with trailing data":               whole + "x",
		"filled with zeros":                strings.Repeat("\x00", 100),
		"with an unknown state":            strings.Replace(whole, `"off"`, `"out"`, 1),
		"with a state of the other pair":   strings.Replace(whole, `"off"`, `"down"`, 1),
		"with drain as the up/down state":  strings.NewReplacer(`"off"`, `"drain"`, "on_off", "up_down").Replace(whole),
		"with a draining farm":             strings.NewReplacer(`"off"`, `"drain"`, "physicals", "farms", "app01", "jobs").Replace(whole),
		"with a counter of zero":           strings.Replace(whole, `:7`, `:0`, 1),
		"with a negative counter":          strings.Replace(whole, `:7`, `:-1`, 1),
		"with a counter far in the future": strings.Replace(whole, `:7`, `:18446744073709551615`, 1),
		"with half a node id":              strings.Replace(whole, `00000001`, ``, 1),
		"with no node id":                  strings.Replace(whole, `00000001`, `00000000`, 1),
		"with no time":                     strings.Replace(whole, `2026-11-22T11:00:00Z`, `yesterday`, 1),
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, FileName)
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			var out bytes.Buffer
			s := newPersistentStore(t, 1, dir, slog.New(slog.NewTextHandler(&out, nil)))
			if got := s.stateText("reports", "app01", start); got != "on up in" {
				t.Errorf("the state %s was restored from a corrupt file", got)
			}
			if aside, err := os.ReadFile(file + ".broken"); err != nil || string(aside) != text {
				t.Errorf("the corrupt file was not preserved: %q, %v", aside, err)
			}
			if !strings.Contains(out.String(), "renamed a corrupt file") {
				t.Errorf("the log does not mention the renamed file: %q", &out)
			}
			s.mustUpdate(t, start, parseUpdate("physical app01 off"))
			s.saveNow()
			if again := newPersistentStore(t, 1, dir, nil); again.stateText("reports", "app01", start) != "off up in" {
				t.Error("later states are not persisted")
			}
		})
	}
}

func TestUnreadableStateFileCountsAsAbsent(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, FileName), 0o700); err != nil {
		t.Fatal(err)
	}
	s := newPersistentStore(t, 1, dir, nil)
	s.mustUpdate(t, start, parseUpdate("physical app01 off"))
	s.saveNow()
	if again := newPersistentStore(t, 1, dir, nil); again.stateText("reports", "app01", start) != "off up in" {
		t.Error("later states are not persisted")
	}
}

func TestUnconfiguredEntitiesAreNotSaved(t *testing.T) {
	dir := t.TempDir()
	s := newPersistentStore(t, 1, dir, nil)
	s.mustUpdate(t, start, parseUpdate("physical app01 off"), parseUpdate("physical app02 off"))
	s.saveNow()
	s.SetLayout(Layout{Farms: []FarmEntry{{Name: "reports", Members: []MemberEntry{{Name: "app02"}}}}}, start)
	if !isSignaled(s.saveNeeded) {
		t.Error("the file is not rewritten")
	}
	s.saveNow()
	again := newPersistentStore(t, 1, dir, nil)
	if a, b := again.stateText("reports", "app01", start), again.stateText("reports", "app02", start); a != "on up in" || b != "off up in" {
		t.Errorf("%s and %s", a, b)
	}
}

// startStore starts a store whose file writes are simulated. It must be called in a synctest
// bubble. The writes result records the time of each write. While the full result is set to true,
// writes fail as on a full disk.
func startStore(t *testing.T, log *bytes.Buffer) (s *Store, writes *[]time.Duration, full *atomic.Bool, stop func()) {
	begun := time.Now()
	writes, full = new([]time.Duration), new(atomic.Bool)
	s = newStoreOf(t, Config{
		Self: id(1), Layout: twoFarms(), Start: begun, Dir: t.TempDir(),
		Log: slog.New(slog.NewTextHandler(log, nil)),
	})
	s.writeFile = func(string, []byte) error {
		*writes = append(*writes, time.Since(begun))
		if full.Load() {
			return errors.New("no space left on device")
		}
		return nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.Run(ctx)
	}()
	return s, writes, full, func() {
		cancel()
		<-done
	}
}

func TestRunWritesAtMostOnceASecondAndAtTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, writes, _, stop := startStore(t, new(bytes.Buffer))
		for i := range 30 { // changes for three seconds
			s.mustUpdate(t, time.Now(), parseUpdate([]string{"physical app01 off", "physical app01 on"}[i%2]))
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)
		s.mustUpdate(t, time.Now(), parseUpdate("physical app01 off"))
		time.Sleep(100 * time.Millisecond)
		s.mustUpdate(t, time.Now(), parseUpdate("physical app01 on"))
		time.Sleep(100 * time.Millisecond)
		stop()
		want := []time.Duration{0, 1e9, 2e9, 3e9, 13e9, 13.2e9}
		if diff := cmp.Diff(want, *writes); diff != "" {
			t.Errorf("-want +got\n%s", diff)
		}
	})
}

func TestRunSavesReassertedStatesOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, writes, _, stop := startStore(t, new(bytes.Buffer))
		time.Sleep(time.Millisecond)
		s.mustUpdate(t, time.Now(), parseUpdate("physical app01 off"))
		for range 90 {
			time.Sleep(time.Second)
			s.mustUpdate(t, time.Now(), parseUpdate("physical app01 off"))
		}
		stop()
		want := []time.Duration{1e6, 60e9, 90e9 + 1e6}
		if diff := cmp.Diff(want, *writes); diff != "" {
			t.Errorf("-want +got\n%s", diff)
		}
	})
}

func TestRunDoesNotSaveStatistics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, writes, _, stop := startStore(t, new(bytes.Buffer))
		s.mustUpdate(t, time.Now(), statsUpdate("app01", "load", 1.0))
		time.Sleep(time.Hour)
		stop()
		if len(*writes) > 0 {
			t.Errorf("the file was written after %v, want no writes", *writes)
		}
	})
}

func TestRunLogsSaveFailureOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		s, writes, full, stop := startStore(t, &out)
		full.Store(true)
		s.mustUpdate(t, time.Now(), parseUpdate("physical app01 off"))
		time.Sleep(2*periodicSaveInterval + time.Second)
		full.Store(false)
		time.Sleep(2 * periodicSaveInterval)
		stop()
		if len(*writes) != 4 {
			t.Errorf("written %d times, want at once, twice in vain, and then for good", len(*writes))
		}
		for _, line := range []string{"no space left on device", "works again"} {
			if n := strings.Count(out.String(), line); n != 1 {
				t.Errorf("%q was logged %d times, want once", line, n)
			}
		}
	})
}

func TestRunWithoutADirectoryWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, 1, twoFarms())
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.Run(ctx)
		}()
		s.mustUpdate(t, time.Now(), parseUpdate("physical app01 off"))
		synctest.Wait()
		select {
		case <-done:
			t.Error("Run returned early")
		default:
		}
		cancel()
		<-done
	})
}

// FuzzRestore checks that any file is restored entirely or not at all, and that restored states
// survive another save.
func FuzzRestore(f *testing.F) {
	s := newStore(f, 1, twoFarms())
	s.mustUpdate(f, start, parseUpdate("physical app01 off, down: disk"), parseUpdate("physical app02 drain: update"), parseUpdate("farm jobs down: holiday"))
	file := s.snapshotStates()
	text, err := encodeFile(&file)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(text)
	f.Add([]byte(`{}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		s := newStore(t, 1, twoFarms())
		before := s.snapshotStates()
		err := s.restoreStates(text, start)
		taken := s.snapshotStates()
		if err != nil {
			if diff := cmp.Diff(before, taken); diff != "" {
				t.Fatalf("a corrupt file was partly restored: %s", diff)
			}
			return
		}
		text, err = encodeFile(&taken)
		if err != nil {
			t.Fatal(err)
		}
		again := newStore(t, 1, twoFarms())
		if err := again.restoreStates(text, start); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(taken, again.snapshotStates()); diff != "" {
			t.Fatalf("-first +again\n%s", diff)
		}
	})
}
