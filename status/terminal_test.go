package status

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"pgregory.net/rapid"

	"backhand/gossip/finding"
	"backhand/gossip/text/tabular"
)

func TestTerminalOutputHasNoControlCharacters(t *testing.T) {
	v := injectionView()
	// Simulate JSON from an agent that does not sanitize strings.
	v.Cluster, v.Agent.Name, v.Rows[0].Name, v.Rows[0].Farm, v.Rows[0].Why = injectionName(), injectionName(), injectionName(), injectionName(), injectionName()
	v.Rows[0].Address, v.Rows[0].State = injectionName(), State(injectionName())
	v.States, v.Agent.Version, v.Note, v.Warnings = []Count{{injectionName(), 1}}, injectionName(), injectionName(), []string{injectionName()}
	v.Routes[0] = RouteView{Name: injectionName(), Farm: injectionName(), Chain: []string{injectionName()}, WhenEmpty: injectionName()}
	v.Rows[1].Stats, v.Rows[1].Labels = []Stat{{Name: injectionName()}}, map[string]string{injectionName(): injectionName()}
	v.Farms = []FarmView{{Name: injectionName(), State: State(injectionName()), Why: injectionName(), Forwards: &Forwards{Off: injectionName(), Down: injectionName()}}}
	v.Routes[0].FarmState = State(injectionName())
	v.Beats.Rejected = []Count{{injectionName(), 1}}
	v.Keys, v.Findings = &KeyView{Mode: injectionName(), Summary: []string{injectionName()}}, []finding.Finding{{Kind: injectionName(), Text: injectionName()}}
	v.Verdict.Text, v.Verdict.Causes[0].What, v.AllFarms[0].Name, v.Rows[0].Beats = injectionName(), injectionName(), injectionName(), injectionName()
	for _, width := range []int{0, 1, 40, 200} {
		var b bytes.Buffer
		if err := v.WriteTable(&b, width); err != nil {
			t.Fatal(err)
		}
		var more bytes.Buffer
		if err := v.WriteWatch(&more, width, width); err != nil {
			t.Fatal(err)
		}
		for i, r := range b.String() + more.String() + (Event{Member: injectionName(), Who: injectionName()}).Line(now) {
			if r != '\n' && !unicode.IsPrint(r) && r != utf8.RuneError {
				t.Fatalf("width %d: character %q at %d", width, r, i)
			}
		}
		if n := strings.Count(b.String(), "\n"); width == 0 && n != 48 {
			t.Errorf("got %d lines, want 48: a name may have added a line break", n)
		}
	}
}

func TestTheTableFitsTheTerminal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		width := rapid.IntRange(1, 250).Draw(t, "width")
		v := NewView(drawCluster(t), sampleInfo(), now)
		var b bytes.Buffer
		if err := v.WriteTable(&b, width); err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(b.String()) {
			if n := tabular.Width(strings.TrimSuffix(line, "\n")); n > max(width, 2) {
				t.Fatalf("%d characters in a terminal of %d: %q", n, width, line)
			}
		}
	})
}

func TestNarrowTerminalKeepsNameAndState(t *testing.T) {
	v := NewView(sampleCluster(), sampleInfo(), now)
	for _, width := range []int{60, 80, 120} {
		var b bytes.Buffer
		if err := v.WriteTable(&b, width); err != nil {
			t.Fatal(err)
		}
		for _, word := range []string{"HOSTNAME", "STATE", "IN FLIGHT", "www3", "silent", "2 d 23 h"} {
			if !strings.Contains(b.String(), word) {
				t.Errorf("width %d: no %q in\n%s", width, word, b.String())
			}
		}
	}
}

// brokenPipe is a writer that always fails.
type brokenPipe struct{}

var errPipe = errors.New("broken pipe")

func (brokenPipe) Write([]byte) (int, error) { return 0, errPipe }

func TestWriteTableReturnsWriteError(t *testing.T) {
	if err := NewView(sampleCluster(), sampleInfo(), now).WriteTable(brokenPipe{}, 80); !errors.Is(err, errPipe) {
		t.Errorf("got error %v, want errPipe", err)
	}
}

func TestWarningsAreWrappedRatherThanCut(t *testing.T) {
	info := sampleInfo()
	info.Warnings = []string{strings.Repeat("a warning of many words ", 10) + "and an end"}
	var b bytes.Buffer
	if err := NewView(sampleCluster(), info, now).WriteTable(&b, 40); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(b.String()), " ")
	if !strings.Contains(got, "warning: "+info.Warnings[0]) {
		t.Error(b.String())
	}
}
