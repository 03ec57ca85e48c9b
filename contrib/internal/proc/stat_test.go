package proc

import (
	"strings"
	"testing"
)

func TestParseStat(t *testing.T) {
	const text = "42 (a (b) c) S 7 40 39 0 -1 4194304 100 0 0 0 150 50 25 5 20 0 3 0 987654 1000 200\n"
	got, err := ParseStat([]byte(text))
	want := Stat{State: 'S', Parent: 7, Group: 40, Session: 39, User: 1.75, System: .55, StartTicks: 987654}
	if err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	for _, bad := range []string{"", "42 (x) S 7", strings.Replace(text, " 150 ", " x ", 1)} {
		if _, err := ParseStat([]byte(bad)); err == nil {
			t.Errorf("%q: no error", bad)
		}
	}
}

func FuzzParseStat(f *testing.F) {
	f.Add([]byte("42 (a (b) c) S 7 40 39 0 -1 4194304 100 0 0 0 150 50 25 5 20 0 3 0 987654 1000 200\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := ParseStat(b); err == nil && (s.User < 0 || s.System < 0) {
			t.Errorf("%q: got negative CPU time: %+v", b, s)
		}
	})
}
