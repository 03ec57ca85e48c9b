package status_test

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
	"backhand/status"
	"backhand/status/term"
)

func TestTerminalOutputHasNoControlCharacters(t *testing.T) {
	v := injectionView()
	// Simulate JSON from an agent that does not sanitize strings.
	v.Cluster, v.Agent.Name, v.Rows[0].Name, v.Rows[0].Farm, v.Rows[0].Why = status.InjectionName(), status.InjectionName(), status.InjectionName(), status.InjectionName(), status.InjectionName()
	v.Rows[0].Address, v.Rows[0].State = status.InjectionName(), status.State(status.InjectionName())
	v.States, v.Agent.Version, v.Note, v.Warnings = []status.Count{{status.InjectionName(), 1}}, status.InjectionName(), status.InjectionName(), []string{status.InjectionName()}
	v.Routes[0] = status.RouteView{Name: status.InjectionName(), Farm: status.InjectionName(), Chain: []string{status.InjectionName()}, WhenEmpty: status.InjectionName()}
	v.Rows[1].Stats, v.Rows[1].Labels = []status.Stat{{Name: status.InjectionName()}}, map[string]string{status.InjectionName(): status.InjectionName()}
	v.Farms = []status.FarmView{{Name: status.InjectionName(), State: status.State(status.InjectionName()), Why: status.InjectionName(), Forwards: &status.Forwards{Off: status.InjectionName(), Down: status.InjectionName()}}}
	v.Routes[0].FarmState = status.State(status.InjectionName())
	v.Beats.Rejected = []status.Count{{status.InjectionName(), 1}}
	v.Keys, v.Findings = &status.KeyView{Mode: status.InjectionName(), Summary: []string{status.InjectionName()}}, []finding.Finding{{Kind: status.InjectionName(), Text: status.InjectionName()}}
	v.Verdict.Text, v.Verdict.Causes[0].What, v.AllFarms[0].Name, v.Rows[0].Beats = status.InjectionName(), status.InjectionName(), status.InjectionName(), status.InjectionName()
	for _, width := range []int{0, 1, 40, 200} {
		var b bytes.Buffer
		if err := term.WriteTable(v, &b, width); err != nil {
			t.Fatal(err)
		}
		var more bytes.Buffer
		if err := term.WriteWatch(v, &more, width, width); err != nil {
			t.Fatal(err)
		}
		for i, r := range b.String() + more.String() + term.EventLine(status.Event{Member: status.InjectionName(), Who: status.InjectionName()}, status.Now) {
			if r != '\n' && !unicode.IsPrint(r) && r != utf8.RuneError {
				t.Fatalf("width %d: character %q at %d", width, r, i)
			}
		}
		if n := strings.Count(b.String(), "\n"); width == 0 && n != 49 {
			t.Errorf("got %d lines, want 49: a name may have added a line break", n)
		}
	}
}

func TestTheTableFitsTheTerminal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		width := rapid.IntRange(1, 250).Draw(t, "width")
		v := status.NewView(status.DrawCluster(t), status.SampleInfo(), status.Now)
		var b bytes.Buffer
		if err := term.WriteTable(v, &b, width); err != nil {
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
	v := status.NewView(status.SampleCluster(), status.SampleInfo(), status.Now)
	for _, width := range []int{60, 80, 120} {
		var b bytes.Buffer
		if err := term.WriteTable(v, &b, width); err != nil {
			t.Fatal(err)
		}
		for _, word := range []string{"HOSTNAME", "STATE", "BUSY", "P50", "www3", "silent", "2 d 23 h"} {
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
	if err := term.WriteTable(status.NewView(status.SampleCluster(), status.SampleInfo(), status.Now), brokenPipe{}, 80); !errors.Is(err, errPipe) {
		t.Errorf("got error %v, want errPipe", err)
	}
}

func TestWarningsAreWrappedRatherThanCut(t *testing.T) {
	info := status.SampleInfo()
	info.Warnings = []string{strings.Repeat("a warning of many words ", 10) + "and an end"}
	var b bytes.Buffer
	if err := term.WriteTable(status.NewView(status.SampleCluster(), info, status.Now), &b, 40); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(b.String()), " ")
	if !strings.Contains(got, "warning: "+info.Warnings[0]) {
		t.Error(b.String())
	}
}
