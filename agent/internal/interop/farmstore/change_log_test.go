package farmstore

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

// newLoggingStore returns a store and the buffer that receives its log lines, which have no
// timestamps.
func newLoggingStore(t *testing.T, self uint64, l Layout) (*Store, *bytes.Buffer) {
	t.Helper()
	out := new(bytes.Buffer)
	log := slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}))
	return newStoreOf(t, Config{Self: id(self), Layout: l, Start: start, Log: log}), out
}

func TestChangesAreLoggedOnce(t *testing.T) {
	s, out := newLoggingStore(t, 1, twoFarms())
	other, third := newStore(t, 2, twoFarms()), newStore(t, 3, twoFarms())
	now := start
	fill := func(s *Store, now time.Time) {
		s.snapshotServer("reports", "app01", now)
		s.snapshotServer("reports", "app02", now)
		s.snapshotServer("jobs", "app01", now)
	}
	for _, tc := range []struct {
		name string
		do   func()
		want string
	}{
		{"nothing at startup", func() { fill(s, now) }, ""},
		{
			"a state", func() { s.mustUpdate(t, now, parseUpdate("physical app01 off: disk")) },
			`level=INFO msg="state changed" physical=app01 from=on to=off by=10.58.4.9 why=disk`,
		},
		{"the same again", func() { s.mustUpdate(t, now, parseUpdate("physical app01 off: disk")) }, ""},
		{
			"another reason", func() { s.mustUpdate(t, now, parseUpdate("physical app01 off: fan")) },
			`level=INFO msg="state changed" physical=app01 from=off to=off by=10.58.4.9 why=fan`,
		},
		{
			"back on, with a reason", func() { s.mustUpdate(t, now, parseUpdate("physical app01 on: repaired")) },
			`level=INFO msg="state changed" physical=app01 from=off to=on by=10.58.4.9 why=repaired`,
		},
		{
			"draining", func() { s.mustUpdate(t, now, parseUpdate("physical app01 drain: update")) },
			`level=INFO msg="state changed" physical=app01 from=on to=drain by=10.58.4.9 why=update`,
		},
		{"still draining", func() { s.mustUpdate(t, now, parseUpdate("physical app01 drain: update")) }, ""},
		{
			"off after draining", func() { s.mustUpdate(t, now, parseUpdate("physical app01 off: update")) },
			`level=INFO msg="state changed" physical=app01 from=drain to=off by=10.58.4.9 why=update`,
		},
		{
			"on again", func() { s.mustUpdate(t, now, parseUpdate("physical app01 on")) },
			`level=INFO msg="state changed" physical=app01 from=off to=on by=10.58.4.9 why=""`,
		},
		{"an unchanged state", func() { s.mustUpdate(t, now, parseUpdate("physical app01 on")) }, ""},
		{"a default state", func() { s.mustUpdate(t, now, parseUpdate("physical app02 on, up")) }, ""},
		{"two farm states from an author who forges log lines", func() {
			_ = s.Update(now, "x\nlevel=INFO msg=forged", []node.Update{parseUpdate("farm jobs off, down: a\nb")})
		}, `level=INFO msg="state changed" farm=jobs from=on to=off by="x level=INFO msg=forged" why="a b"` + "\n" +
			`level=INFO msg="state changed" farm=jobs from=up to=down by="x level=INFO msg=forged" why="a b"`},
		{"statistics", func() { s.mustUpdate(t, now, statsUpdate("app02", "load", 1.0)) }, ""},
		{"a state from another agent", func() {
			other.mustUpdate(t, now.Add(time.Second), parseUpdate("physical app02 down: swapping"))
			exchangeNotes(t, now.Add(time.Second), 20*time.Second, s, other)
		}, `level=INFO msg="state changed" physical=app02 from=up to=down by=10.58.4.9 why=swapping heard_from=00000000`},
		{"a mirrored state, regardless of its claimed author", func() {
			third.mustUpdate(t, now.Add(2*time.Second), parseUpdate("physical app02 up"))
			third.mustUpdate(t, now.Add(3*time.Second), parseUpdate("physical app02 down: on fire"))
			third.mirrorTo(t, s, now.Add(3*time.Second))
		}, `level=INFO msg="state changed" physical=app02 from=down to=down by=10.58.4.9 why="on fire" mirrored_by=10.58.4.2`},
		{
			"a failed health check", func() { s.Check("jobs", "app01", errors.New("refused"), now) },
			`level=INFO msg="state changed" physical=app01 farm=jobs from=up to=down by=check why=refused`,
		},
		{"a failed health check with another reason", func() { s.Check("jobs", "app01", errors.New("time-out"), now) }, ""},
		{
			"a passed health check", func() { s.Check("jobs", "app01", nil, now) },
			`level=INFO msg="state changed" physical=app01 farm=jobs from=down to=up by=check why=""`,
		},
		{
			"a member goes out, except in a farm that expects no statistics", func() { fill(s, now.Add(15*time.Second)) },
			`level=INFO msg="states changed" physicals=1 among_them=reports/app01 from=in to=out by=expect_update ` +
				`why="no statistics received within expect_update"`,
		},
		{"while it stays out", func() { fill(s, now.Add(16*time.Second)) }, ""},
		{
			"the member is in again", func() {
				s.mustUpdate(t, now.Add(17*time.Second), statsUpdate("app01"))
				fill(s, now.Add(17*time.Second))
			},
			`level=INFO msg="states changed" physicals=1 among_them=reports/app01 from=out to=in by=expect_update ` +
				`why="statistics received"`,
		},
	} {
		out.Reset()
		tc.do()
		if diff := cmp.Diff(tc.want, strings.TrimSpace(out.String())); diff != "" {
			t.Errorf("%s: -want +got\n%s", tc.name, diff)
		}
	}
}

func TestManyExpiredPhysicalsLogOneLine(t *testing.T) {
	l := manyPhysicals(1000)
	l.Farms[0].ExpectUpdate = time.Second
	s, out := newLoggingStore(t, 1, l)
	var all []node.Physical
	for _, m := range l.Farms[0].Members {
		all = append(all, node.Physical{Farm: "reports", Name: m.Name})
	}
	s.Fill(all, start.Add(time.Second))
	if n := strings.Count(out.String(), "\n"); n != 1 || !strings.Contains(out.String(), "physicals=1000") {
		t.Errorf("%d lines: %.200s", n, out)
	}
}

// A client that may send updates must not be able to fill the disk with log lines.
func TestChangeLogIsRateLimited(t *testing.T) {
	s, out := newLoggingStore(t, 1, twoFarms())
	now := start
	for i := range 5000 {
		now = now.Add(time.Millisecond)
		s.mustUpdate(t, now, parseUpdate(fmt.Sprintf("physical app01 off: %d", i)))
	}
	if n := strings.Count(out.String(), "\n"); n != maxLogLines {
		t.Errorf("%d lines in five seconds, want %d", n, maxLogLines)
	}
	out.Reset()
	s.mustUpdate(t, start.Add(logLimitWindow+time.Second), parseUpdate("physical app01 on"))
	if got := out.String(); !strings.Contains(got, "to=on") || !strings.Contains(got, "other_changes=4000") {
		t.Errorf("the next line lacks the number of suppressed changes: %q", got)
	}
}

func TestStateAuthorIsReportedOnEveryAgent(t *testing.T) {
	var told []string
	said := func(_ bool, name, state, why, by string) { told = append(told, name+" "+state+" "+why+" "+by) }
	here := newStoreOf(t, Config{Self: id(1), Layout: twoFarms(), Start: start, Log: slog.New(slog.DiscardHandler), OnChange: said})
	there := newStore(t, 2, twoFarms())
	here.mustUpdate(t, start, parseUpdate("physical app01 off: disk"))
	here.mustUpdate(t, start, parseUpdate("physical app01 off: another reason"))
	there.mustUpdate(t, start, parseUpdate("physical app02 drain: update"))
	exchangeNotes(t, start, 5*time.Second, here, there)
	if got := strings.Join(told, "; "); got != "app01 off disk 10.58.4.9; app02 drain update 10.58.4.9" {
		t.Error(got)
	}
}
