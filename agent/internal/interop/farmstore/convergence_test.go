package farmstore

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"backhand/gossip/node"
)

// simCluster simulates three agents with separate clocks, and the gossip messages (notes) in
// transit between them.
type simCluster struct {
	stores   []*Store
	clocks   []time.Duration // each agent's clock offset
	now      time.Time
	inFlight []pendingNote
	newest   map[stateKey]state // the newest of all updates so far
}

type pendingNote struct {
	from, to int
	note     []byte
}

type stateKey struct {
	farm bool
	name string
	axis stateAxis
}

func newSimCluster(rt *rapid.T, t *testing.T) *simCluster {
	w := &simCluster{now: start, newest: map[stateKey]state{}}
	for i := range 3 {
		w.clocks = append(w.clocks, time.Duration(rapid.IntRange(-5000, 5000).Draw(rt, "clock"))*time.Millisecond)
		w.stores = append(w.stores, newStoreOf(t, Config{Self: id(uint64(i + 1)), Layout: twoFarms(), Start: w.clock(i)}))
	}
	return w
}

func (w *simCluster) clock(i int) time.Time { return w.now.Add(w.clocks[i]) }

// advance advances the simulated time.
func (w *simCluster) advance(rt *rapid.T) {
	w.now = w.now.Add(time.Duration(rapid.IntRange(0, 3000).Draw(rt, "ms")) * time.Millisecond)
}

// applyRandomUpdate applies a random update to a random agent.
func (w *simCluster) applyRandomUpdate(rt *rapid.T, t *testing.T) {
	i := rapid.IntRange(0, 2).Draw(rt, "agent")
	u := node.Update{Name: "app01", Why: rapid.SampledFrom([]string{"", "a", "b"}).Draw(rt, "why")}
	u.Farm = rapid.Bool().Draw(rt, "farm")
	if u.Farm {
		u.Name = "jobs"
	}
	p, set := stateAxis(rapid.IntRange(0, 1).Draw(rt, "pair")), rapid.Bool().Draw(rt, "set")
	switch {
	case p == onOff && !u.Farm && rapid.Bool().Draw(rt, "drain"):
		u.Drain = new(true)
	case p == onOff:
		u.Off = new(set)
	default:
		u.Down = new(set)
	}
	w.stores[i].mustUpdate(t, w.clock(i), u)
	k := stateKey{u.Farm, u.Name, p}
	v := w.stores[i].entities[kindIndex(u.Farm)][u.Name].states[p]
	if before := w.newest[k]; v.newerThan(&before) {
		w.newest[k] = v
	}
}

// sendNotes sends a random agent's pending gossip messages to the other agents. Some messages may
// be lost.
func (w *simCluster) sendNotes(rt *rapid.T) {
	i := rapid.IntRange(0, 2).Draw(rt, "agent")
	notes, _ := w.stores[i].Notes(w.clock(i))
	for _, n := range notes {
		for to := range w.stores {
			if to != i && !rapid.Bool().Draw(rt, "lost") {
				w.inFlight = append(w.inFlight, pendingNote{i, to, n})
			}
		}
	}
}

// deliverNote delivers a randomly chosen message that is in transit. The message may stay in
// transit to be delivered again, which simulates duplication.
func (w *simCluster) deliverNote(rt *rapid.T, t *testing.T) {
	if len(w.inFlight) == 0 {
		return
	}
	k := rapid.IntRange(0, len(w.inFlight)-1).Draw(rt, "letter")
	l := w.inFlight[k]
	if !rapid.Bool().Draw(rt, "again") {
		w.inFlight = slices.Delete(w.inFlight, k, k+1)
	}
	if err := w.stores[l.to].Hear(id(uint64(l.from+1)), l.note, w.clock(l.to)); err != nil {
		t.Fatal(err)
	}
}

// restart restarts a random agent from its saved state.
func (w *simCluster) restart(rt *rapid.T, t *testing.T) {
	i := rapid.IntRange(0, 2).Draw(rt, "agent")
	f := w.stores[i].snapshotStates()
	text, err := encodeFile(&f)
	if err != nil {
		t.Fatal(err)
	}
	w.stores[i] = newStoreOf(t, Config{Self: id(uint64(i + 1)), Layout: twoFarms(), Start: w.clock(i)})
	if err := w.stores[i].restoreStates(text, w.clock(i)); err != nil {
		t.Fatal(err)
	}
}

// All agents must learn the newest updates once they can communicate, despite clock skew, restarts,
// and lost, duplicated or delayed messages.
func TestAgentsConverge(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newSimCluster(rt, t)
		rt.Repeat(map[string]func(*rapid.T){
			"time":    w.advance,
			"say":     func(rt *rapid.T) { w.applyRandomUpdate(rt, t) },
			"tell":    w.sendNotes,
			"arrive":  func(rt *rapid.T) { w.deliverNote(rt, t) },
			"restart": func(rt *rapid.T) { w.restart(rt, t) },
			"":        func(rt *rapid.T) { w.checkNotAhead(rt) },
		})
		w.settle(t)
		for i, s := range w.stores {
			if got, want := w.statesOf(s), w.expectedStates(); got != want {
				rt.Fatalf("agent %d knows %s, want %s", i+1, got, want)
			}
		}
	})
}

// checkNotAhead checks that no agent has a state newer than the newest update.
func (w *simCluster) checkNotAhead(rt *rapid.T) {
	for i, s := range w.stores {
		for k, newest := range w.newest {
			if v := s.entities[kindIndex(k.farm)][k.name].states[k.axis]; v.newerThan(&newest) {
				rt.Fatalf("agent %d knows %+v of %+v, and the newest is %+v", i+1, v, k, newest)
			}
		}
	}
}

// settle lets the agents communicate for ten seconds, long enough for each to resend all its data.
func (w *simCluster) settle(t *testing.T) {
	for end := w.now.Add(10 * time.Second); w.now.Before(end); w.now = w.now.Add(minSendInterval) {
		for i, from := range w.stores {
			notes, _ := from.Notes(w.clock(i))
			for _, n := range notes {
				for to, s := range w.stores {
					if to == i {
						continue
					}
					if err := s.Hear(id(uint64(i+1)), n, w.clock(to)); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
	}
}

func (w *simCluster) expectedStates() string {
	return w.formatStates(func(k stateKey) state { return w.newest[k] })
}

func (w *simCluster) statesOf(s *Store) string {
	return w.formatStates(func(k stateKey) state { return s.entities[kindIndex(k.farm)][k.name].states[k.axis] })
}

func (w *simCluster) formatStates(of func(stateKey) state) (text string) {
	for _, name := range []string{"app01", "jobs"} {
		for p := range stateAxis(numAxes) {
			v := of(stateKey{name == "jobs", name, p})
			text += fmt.Sprintf("%s %s (%q, %d by %s), ", name, v.stateName(p), v.reason, v.version.counter, v.version.node.Short())
		}
	}
	return text
}

// Two different states can have the same version if one is forged. newerThan must still order them
// consistently, so that all agents pick the same one.
func TestStatesWithEqualVersionsAreOrdered(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		draw := func(label string) state {
			return state{
				disabled: rapid.Bool().Draw(rt, label), reason: rapid.StringN(0, 1, 1).Draw(rt, label),
				author:  rapid.StringN(0, 1, 1).Draw(rt, label),
				version: version{rapid.Uint64Range(1, 2).Draw(rt, label), id(rapid.Uint64Range(1, 2).Draw(rt, label))},
			}
		}
		a, b, c := draw("a"), draw("b"), draw("c")
		if a != b && a.newerThan(&b) == b.newerThan(&a) {
			rt.Fatalf("neither or both are newer: %+v, %+v", a, b)
		}
		if a.newerThan(&b) && b.newerThan(&c) && !a.newerThan(&c) {
			rt.Fatalf("the order is not transitive: %+v, %+v, %+v", a, b, c)
		}
	})
}
