package overload

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestReputation(t *testing.T) {
	for _, tc := range []struct {
		name, paths string
		pause       time.Duration
		want        []Reputation
	}{
		{"a visitor", "/a /style.css /b", 0, []Reputation{Stranger, Regular, Regular}},
		{"a search engine", "/a /b /c /d", 9 * time.Minute, []Reputation{Stranger, Stranger, Regular, Regular}},
		{"a reload", "/a /a /b", 0, []Reputation{Stranger, Repeating, Regular}},
		{"another query", "/a?1 /a?2", 0, []Reputation{Stranger, Stranger}},
		{"a file alone", "/a.pdf", 0, []Reputation{Stranger}},
		{"a rarely used address", "/a /a /a.css /b", 2 * historyPeriod, []Reputation{Stranger, Stranger, Stranger, Stranger}},
	} {
		h, uptime := new(History), 254*historyPeriod // the number of the period soon overflows
		var got []Reputation
		for target := range strings.FieldsSeq(tc.paths) {
			path, _, _ := strings.Cut(target, "?")
			got = append(got, h.Record(uptime, 1, []byte(target), path))
			uptime += tc.pause
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestStrangersDoNotDisplaceARegular(t *testing.T) {
	const strangers = 1_000_000
	h, target := new(History), []byte("/")
	for range regularRequests {
		h.Record(0, 0, target, "/")
	}
	mistaken := 0
	for client := range uint64(strangers) {
		if h.Record(time.Minute, 1+client, target, "/") != Stranger {
			mistaken++
		}
	}
	if mistaken > 5 { // the hashes have 24 bits
		t.Errorf("%d of %d new addresses were taken for known ones", mistaken, strangers)
	}
	if got := h.Record(historyPeriod, 0, target, "/"); got != Regular {
		t.Errorf("after the flood, the regular has the reputation %v", got)
	}
	if got := h.Record(3*historyPeriod, 0, target, "/"); got != Stranger {
		t.Errorf("after a long pause, the regular has the reputation %v", got)
	}
}
