package component

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
)

// teller is a component that records the calls that it receives.
type teller struct {
	Base
	name  string
	said  *[]string
	fails error
	heard time.Duration
}

func (p *teller) say(what string) { *p.said = append(*p.said, what+" "+p.name) }

func (p *teller) Prepare(_, _ *config.Config) (Change, error) {
	p.say("prepare")
	return Change{Commit: func(*Group) { p.say("commit") }, Undo: func() { p.say("undo") }}, p.fails
}

func (p *teller) Run(ctx context.Context) {
	<-ctx.Done()
	p.say("end")
}

func (p *teller) Leave(context.Context) time.Duration { return p.heard }

func TestComponentsStartInOrderAndStopInReverse(t *testing.T) {
	var said []string
	a, b, c := &teller{name: "a", said: &said}, &teller{name: "b", said: &said, heard: time.Second}, &teller{name: "c", said: &said}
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
	if got := list.Leave(t.Context()); got != b.heard {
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
	_, _ = NewList(&teller{name: "a", said: &calls}, panicker{}).Prepare(nil, nil)
}
