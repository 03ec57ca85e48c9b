package component

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
)

// recordingComponent is a component that records the calls that it receives.
type recordingComponent struct {
	Base
	name     string
	calls    *[]string
	fails    error
	received time.Duration
}

func (p *recordingComponent) record(what string) { *p.calls = append(*p.calls, what+" "+p.name) }

func (p *recordingComponent) Prepare(_, _ *config.Config) (Change, error) {
	p.record("prepare")
	return Change{Commit: func(*Group) { p.record("commit") }, Undo: func() { p.record("undo") }}, p.fails
}

func (p *recordingComponent) Run(ctx context.Context) {
	<-ctx.Done()
	p.record("end")
}

func (p *recordingComponent) Leave(context.Context) time.Duration { return p.received }

func TestComponentsStartInOrderAndStopInReverse(t *testing.T) {
	var said []string
	a, b, c := &recordingComponent{name: "a", calls: &said}, &recordingComponent{name: "b", calls: &said, received: time.Second}, &recordingComponent{name: "c", calls: &said}
	list := NewList(a, b, c)
	did := func(what, want string) {
		t.Helper()
		if got := strings.Join(said, ", "); got != want {
			t.Errorf("%s: %s; want %s", what, got, want)
		}
		said = nil
	}
	for _, what := range []string{"a start", "a reload"} {
		commit, err := list.Prepare(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		commit()
		did(what, "prepare a, prepare b, prepare c, commit a, commit b, commit c")
	}
	c.fails = errors.New("no")
	if _, err := list.Prepare(nil, nil); !errors.Is(err, c.fails) {
		t.Errorf("got %v", err)
	}
	did("a reload that fails", "prepare a, prepare b, prepare c, undo b, undo a")
	if got := list.Leave(t.Context()); got != b.received {
		t.Errorf("leaving took %v, want the time of the slowest component", got)
	}
	list.Stop()
	did("each component stops once", "end c, end b, end a")
}

// panicker is a component whose Prepare panics.
type panicker struct{ Base }

func (panicker) Prepare(_, _ *config.Config) (Change, error) { panic("test") }

func TestPanicInPrepareUndoesEarlierComponents(t *testing.T) {
	var calls []string
	defer func() {
		if got := strings.Join(calls, ", "); recover() == nil || got != "prepare a, undo a" {
			t.Errorf("got %q, want a panic after prepare and undo", got)
		}
	}()
	_, _ = NewList(&recordingComponent{name: "a", calls: &calls}, panicker{}).Prepare(nil, nil)
}
