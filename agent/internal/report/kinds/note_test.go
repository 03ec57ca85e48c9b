package kinds

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"backhand/gossip/wire"
	"backhand/status/history"
)

func TestEntriesSurviveTheirNotes(t *testing.T) {
	long := strings.Repeat("x", maxTextBytes)
	want := []entry{{source{history.Kind{Farm: long, Site: long, Name: long}, long}, Times{1, 2, -3, 9}, false}}
	for i := range 50 {
		want = append(want, entry{source{history.Kind{Farm: "web", Name: fmt.Sprint("/", i)}, ""}, Times{4, 0.5, -8, 16}, true})
	}
	var got []entry
	for _, note := range marshalNotes(want) {
		all, err := parseNote(note)
		if err != nil || !IsNote(note) || len(note) > wire.MaxNote {
			t.Fatalf("a note of %d bytes: %v", len(note), err)
		}
		got = append(got, all...)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}

func FuzzParseNote(f *testing.F) {
	f.Add(marshalNotes([]entry{{source{history.Kind{Farm: "web", Name: "/"}, "m"}, Times{4, 0.5, -8, 16}, true}})[0])
	f.Fuzz(func(t *testing.T, note []byte) {
		all, _ := parseNote(note)
		for _, e := range all {
			if !(e.Mean() >= 0 && e.Mean() <= maxSum) || strings.ContainsAny(e.Name+e.member, "\n\x1b") {
				t.Errorf("accepted %+v", e)
			}
		}
	})
}
