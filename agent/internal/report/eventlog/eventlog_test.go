package eventlog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/text/human"
	"backhand/status"
	"backhand/status/term"
)

var epoch = time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)

// The event helper returns an event whose start (at) and end (until) are given in seconds after the
// test's epoch. If until is negative, the event has not ended.
func event(id uint64, state string, at, until int) status.Event {
	e := status.Event{ID: id, State: state, At: epoch.Add(time.Duration(at) * time.Second)}
	if until >= 0 {
		e.Until = epoch.Add(time.Duration(until) * time.Second)
	}
	return e
}

func summarize(c Contents) string {
	var all []string
	for _, e := range c.Events {
		_, text, _ := strings.Cut(term.EventLine(e, epoch), "  ")
		all = append(all, text)
	}
	return strings.Join(all, "; ")
}

func newStore(dir string) *Store { return NewStore(dir, func() bool { return true }) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func checkFile(t *testing.T, dir, want string) {
	t.Helper()
	if c, err := ReadFile(filepath.Join(dir, FileName)); err != nil || summarize(c) != want {
		t.Errorf("the file has %q (%v), want %q", summarize(c), err, want)
	}
}

func checkFinding(t *testing.T, s *Store, want string) {
	t.Helper()
	all := s.Findings(time.Now())
	if (want == "") != (all == nil) || !strings.Contains(fmt.Sprint(all), want) {
		t.Errorf("got the findings %v, want %q", all, want)
	}
}

// storeTest runs f with a fake clock, so that a slow disk cannot make Flush return early.
func storeTest(t *testing.T, f func(t *testing.T, dir string)) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) { f(t, dir) })
}

func TestEventsSurviveACrash(t *testing.T) {
	storeTest(t, func(t *testing.T, dir string) {
		s := newStore(dir)
		go s.Run(t.Context())
		for _, e := range []status.Event{
			event(1, Started, 0, 0), event(2, "down", 5, -1), event(3, "errors", 6, -1),
			event(3, "errors", 6, 25), event(4, "stale", 25, -1),
		} {
			s.Put(e)
			synctest.Sleep(minWriteInterval)
		}
		c := newStore(dir).Load()
		want := "started; down (for at least 20 s); errors (for 19 s); silent (end unknown)"
		if got := summarize(c); got != want || !c.EndedUncleanly() {
			t.Errorf("got %q, unclean: %v", got, c.EndedUncleanly())
		}
	})
}

func TestEndedUncleanly(t *testing.T) {
	for states, want := range map[string]bool{
		"": false, "started,stopped": false, "started,upgrading,down": false,
		"down": true, "stopped,started": true, "upgrading,upgrade failed": true, "upgrading,started": true,
	} {
		var c Contents
		for state := range strings.FieldsFuncSeq(states, func(r rune) bool { return r == ',' }) {
			c.Events = append(c.Events, status.Event{State: state})
		}
		if c.EndedUncleanly() != want {
			t.Errorf("%s: want %v", states, want)
		}
	}
}

func TestNothingIsWrittenWithoutAChange(t *testing.T) {
	storeTest(t, func(t *testing.T, dir string) {
		s, path := newStore(dir), filepath.Join(dir, FileName)
		s.Put(event(1, Started, 0, 0))
		s.Flush()
		must(t, os.Chtimes(path, epoch, epoch))
		s.Flush()
		if info, err := os.Stat(path); err != nil || !info.ModTime().Equal(epoch) {
			t.Errorf("the file was written again: %v", err)
		}
	})
}

func TestStoreRecoversFromDiskErrors(t *testing.T) {
	storeTest(t, func(t *testing.T, dir string) {
		s := newStore(dir)
		s.Put(event(1, Started, 0, 0))
		s.Flush()
		must(t, os.RemoveAll(dir))
		s.Put(event(2, "down", 1, 2))
		s.Flush()
		checkFinding(t, s, "cannot save events")
		must(t, os.Mkdir(dir, 0o700))
		s.Flush()
		checkFinding(t, s, "")
		checkFile(t, dir, "started; down (for 1 s)")
	})
}

func TestHangingDiskBlocksNothing(t *testing.T) {
	storeTest(t, func(t *testing.T, dir string) {
		disk := make(chan struct{})
		old := NewStore(dir, func() bool { <-disk; return true })
		go old.Run(t.Context())
		old.Put(event(1, Started, 0, 0))
		time.Sleep(hangTimeout)
		old.Put(event(2, Upgrading, 9, 9))
		checkFinding(t, old, "does not respond")
		old.Pause()
		next := newStore(dir)
		next.TakeOver(old.Handover())
		next.Put(event(3, Started, 9, 9))
		next.Flush()
		close(disk) // the late write must not replace the new process's file
		synctest.Wait()
		checkFile(t, dir, "started; upgrading; started")

		old.Put(event(3, UpgradeFailed, 9, 9))
		old.Resume()
		old.Flush()
		checkFile(t, dir, "started; upgrading; upgrade failed")
		checkFinding(t, old, "")
	})
}

func TestUnreadableFilesAreKept(t *testing.T) {
	head, first, second := string(encodeLine(header{Version: 1})),
		string(encodeLine(event(1, Started, 0, 0))), string(encodeLine(event(2, Stopped, 1, 1)))
	for name, tc := range map[string]struct{ text, events, suffix, finding string }{
		"damaged":    {head + first + "\x00\x00{\n" + second, "started; stopped", ".broken", "at line 3"},
		"no events":  {"hello", "", ".broken", "at line 1"},
		"huge ID":    {head + string(encodeLine(event(1<<64-1, Started, 0, 0))), "", ".broken", "at line 2"},
		"newer":      {`{"backhand_events":2}` + "\n" + first, "", ".newer", "format version 2"},
		"torn write": {head + first + second[:20], "started", "", ""},
		"edited":     {"\ufeff" + strings.ReplaceAll(head+first, "\n", "\r\n\r\n"), "started", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			storeTest(t, func(t *testing.T, dir string) {
				path := filepath.Join(dir, FileName)
				must(t, os.WriteFile(path, []byte(tc.text), 0o600))
				s := newStore(dir)
				s.Load()
				s.Flush()
				checkFile(t, dir, tc.events)
				checkFinding(t, s, tc.finding)
				if kept, _ := os.ReadFile(path + tc.suffix); tc.suffix != "" && string(kept) != tc.text {
					t.Errorf("kept %q", kept)
				}
				time.Sleep(damageReportDuration)
				checkFinding(t, s, "")
			})
		})
	}
}

func TestStoreHoldsTwelveHoursOfFlapping(t *testing.T) {
	const period, count = 7, 12000 // a member that fails sooner continues its event
	s := newStore("")
	s.Put(event(1, Started, 0, 0))
	s.Put(event(2, "stale", 0, -1))
	for i := range count {
		e := event(uint64(3+i), "down", period*i, period*i+1)
		e.At, e.Until = e.At.Add(123456789), e.Until.Add(123456789)
		e.Farm, e.Member, e.Why = "web", "www1.example.com", "origin down: GET /health: 503, want 200"
		s.Put(e)
	}
	if s.size > maxStoredBytes || s.records[0].id != 1 || s.records[1].id != 2 {
		t.Errorf("%d bytes, starting with %s%s", s.size, s.records[0].line, s.records[1].line)
	}
	if kept := epoch.Add(period * count * time.Second).Sub(s.droppedUntil); s.droppedUntil.IsZero() || kept < 12*time.Hour {
		t.Errorf("dropped events until %v", s.droppedUntil)
	}
}

func TestOperatorActionOutlastsOtherEvents(t *testing.T) {
	s, action := newStore(""), event(1, "split", 0, 0)
	action.Who = "ann@lb"
	s.Put(action)
	for i := range 20 {
		e := event(uint64(2+i), "down", i, i+1)
		e.Why = strings.Repeat("x", maxStoredBytes/16)
		s.Put(e)
	}
	if first, second := s.records[0].id, s.records[1].id; first != 1 || second == 2 {
		t.Errorf("the oldest events are %d and %d, want 1 to be kept and 2 to be dropped", first, second)
	}
}

func TestFileIsBounded(t *testing.T) {
	storeTest(t, func(t *testing.T, dir string) {
		s, e := newStore(dir), event(1, "down", 0, -1)
		e.Why = strings.Repeat("x", maxFileBytes/3)
		for range 3 {
			s.Put(e)
			s.Flush()
		}
		if info, err := os.Stat(filepath.Join(dir, FileName)); err != nil || info.Size() > maxFileBytes {
			t.Errorf("the file is too large, or %v", err)
		}
	})
}

func TestLogger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := NewLogger(slog.New(slog.NewTextHandler(&out, nil)))
		check := func(lines int, want string) {
			t.Helper()
			if got := out.String(); strings.Count(got, "\n") != lines || !strings.Contains(got, want) {
				t.Errorf("want %d lines with %q, got:\n%s", lines, want, got)
			}
			out.Reset()
		}
		l.Record(event(1, "down", 0, -1), true)
		l.Record(event(1, "down", 0, 5), true)
		check(0, "")
		l.Record(event(2, "unreachable", 0, -1), false)
		l.Record(event(2, "stale", 0, -1), true)
		check(1, `level=WARN msg="event began" event=2 state=unreachable`)
		l.Record(event(2, "stale", 0, 9), true)
		check(1, `level=INFO msg="event ended" event=2 state=stale lasted=9s`)
		for id := range uint64(100) {
			l.Record(event(3+id, "failing", 0, -1), false)
		}
		l.Record(event(200, "errors", 0, -1), false)
		l.ReportSuppressed(false)
		check(maxLogLines-1, "state=errors")
		time.Sleep(logWindow)
		l.ReportSuppressed(false)
		check(1, "suppressed=82")
	})
}

// Release 2.0 has written these lines.
func TestStoredOverloadGetsItsDiagnosis(t *testing.T) {
	for rest, want := range map[string]string{
		`"state":"overload","why":"requests to web rose from 6/s to 60/s, and some waited in a queue"`:       "overload",
		`"state":"slow","why":"pages of web took 2.0 s instead of 50 ms, as requests rose from 6/s to 60/s"`: "overload",
		`"state":"slow","why":"pages of web took 2.0 s instead of 50 ms, but only on www1"`:                  "",
	} {
		if e, ok := parseEvent([]byte(`{"id":1,"at":"2026-12-01T10:00:00Z","farm":"web",` + rest + "}")); !ok || e.Diagnosis != want {
			t.Errorf("%s gives %+v", rest, e)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(append(encodeLine(header{1, epoch}), encodeLine(event(1, "down\x1b[2J", 0, -1))...))
	f.Add([]byte(`{"id":1,"at":"2026-11-01T12:00:00+24:00","state":"down"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		c, _ := Parse(text)
		c.Interrupt()
		for i, e := range c.Events {
			all := e.Member + e.Farm + e.State + e.Why + e.Who
			if _, err := json.Marshal(e); err != nil || all != human.Printable(all) || (i > 0 && e.ID <= c.Events[i-1].ID) {
				t.Errorf("%+v: %v", e, err)
			}
		}
	})
}
