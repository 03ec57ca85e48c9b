package farm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"backhand/gossip/node"
)

// world simulates three agents with separate clocks, and the gossip messages (notes) in transit
// between them.
type world struct {
	stores []*Store
	clocks []time.Duration // each agent's clock offset
	now    time.Time
	way    []letter
	newest map[key]state // the newest of all updates so far
}

type letter struct {
	from, to int
	note     []byte
}

type key struct {
	farm bool
	name string
	pair stateAxis
}

func newWorld(rt *rapid.T, t *testing.T) *world {
	w := &world{now: start, newest: map[key]state{}}
	for i := range 3 {
		w.clocks = append(w.clocks, time.Duration(rapid.IntRange(-5000, 5000).Draw(rt, "clock"))*time.Millisecond)
		w.stores = append(w.stores, newStoreOf(t, Config{Self: id(uint64(i + 1)), Layout: twoFarms(), Start: w.clock(i)}))
	}
	return w
}

func (w *world) clock(i int) time.Time { return w.now.Add(w.clocks[i]) }

// pass advances the simulated time.
func (w *world) pass(rt *rapid.T) {
	w.now = w.now.Add(time.Duration(rapid.IntRange(0, 3000).Draw(rt, "ms")) * time.Millisecond)
}

// say applies a random update to a random agent.
func (w *world) say(rt *rapid.T, t *testing.T) {
	i := rapid.IntRange(0, 2).Draw(rt, "agent")
	u := node.Update{Name: "app01", Why: rapid.SampledFrom([]string{"", "a", "b"}).Draw(rt, "why")}
	if u.Farm = rapid.Bool().Draw(rt, "farm"); u.Farm {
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
	w.stores[i].must(t, w.clock(i), u)
	k := key{u.Farm, u.Name, p}
	v := w.stores[i].entities[kindIndex(u.Farm)][u.Name].states[p]
	if before := w.newest[k]; v.newerThan(&before) {
		w.newest[k] = v
	}
}

// tell sends a random agent's pending gossip messages to the other agents. Some messages may be
// lost.
func (w *world) tell(rt *rapid.T) {
	i := rapid.IntRange(0, 2).Draw(rt, "agent")
	notes, _ := w.stores[i].Notes(w.clock(i))
	for _, n := range notes {
		for to := range w.stores {
			if to != i && !rapid.Bool().Draw(rt, "lost") {
				w.way = append(w.way, letter{i, to, n})
			}
		}
	}
}

// arrive delivers a randomly chosen message that is in transit. The message may stay in transit to
// be delivered again, which simulates duplication.
func (w *world) arrive(rt *rapid.T, t *testing.T) {
	if len(w.way) == 0 {
		return
	}
	k := rapid.IntRange(0, len(w.way)-1).Draw(rt, "letter")
	l := w.way[k]
	if !rapid.Bool().Draw(rt, "again") {
		w.way = slices.Delete(w.way, k, k+1)
	}
	if err := w.stores[l.to].Hear(id(uint64(l.from+1)), l.note, w.clock(l.to)); err != nil {
		t.Fatal(err)
	}
}

// restart restarts a random agent from its saved state.
func (w *world) restart(rt *rapid.T, t *testing.T) {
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
		w := newWorld(rt, t)
		rt.Repeat(map[string]func(*rapid.T){
			"time":    w.pass,
			"say":     func(rt *rapid.T) { w.say(rt, t) },
			"tell":    w.tell,
			"arrive":  func(rt *rapid.T) { w.arrive(rt, t) },
			"restart": func(rt *rapid.T) { w.restart(rt, t) },
			"":        func(rt *rapid.T) { w.neverAhead(rt) },
		})
		w.settle(t)
		for i, s := range w.stores {
			if got, want := w.knows(s), w.truth(); got != want {
				rt.Fatalf("agent %d knows %s, want %s", i+1, got, want)
			}
		}
	})
}

// neverAhead checks that no agent has a state newer than the newest update.
func (w *world) neverAhead(rt *rapid.T) {
	for i, s := range w.stores {
		for k, newest := range w.newest {
			if v := s.entities[kindIndex(k.farm)][k.name].states[k.pair]; v.newerThan(&newest) {
				rt.Fatalf("agent %d knows %+v of %+v, and the newest is %+v", i+1, v, k, newest)
			}
		}
	}
}

// settle lets the agents communicate for ten seconds, long enough for each to resend all its data.
func (w *world) settle(t *testing.T) {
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

func (w *world) truth() string {
	return w.text(func(k key) state { return w.newest[k] })
}

func (w *world) knows(s *Store) string {
	return w.text(func(k key) state { return s.entities[kindIndex(k.farm)][k.name].states[k.pair] })
}

func (w *world) text(of func(key) state) (text string) {
	for _, name := range []string{"app01", "jobs"} {
		for p := range stateAxis(numAxes) {
			v := of(key{name == "jobs", name, p})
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
