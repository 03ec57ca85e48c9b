package farmstore

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

var start = time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)

func id(n uint64) (id node.ID) {
	binary.BigEndian.PutUint64(id[:], n)
	return id
}

// twoFarms returns a layout with two farms. Farm reports expects statistics from app01 every 10
// seconds and from app02 every 30. Farm jobs has app01 and expects none.
func twoFarms() Layout {
	return Layout{Farms: []FarmEntry{
		{Name: "reports", ExpectUpdate: 10 * time.Second, Members: []MemberEntry{
			{Name: "app01"}, {Name: "app02", ExpectUpdate: 30 * time.Second},
		}},
		{Name: "jobs", Members: []MemberEntry{{Name: "app01"}}},
	}}
}

// manyPhysicals returns a layout with one farm of the given size that expects no statistics.
func manyPhysicals(n int) Layout {
	f := FarmEntry{Name: "reports"}
	for i := range n {
		f.Members = append(f.Members, MemberEntry{Name: fmt.Sprintf("app%04d", i)})
	}
	return Layout{Farms: []FarmEntry{f}}
}

func newStore(t testing.TB, self uint64, l Layout) *Store {
	t.Helper()
	return newStoreOf(t, Config{Self: id(self), Layout: l, Start: start})
}

func newStoreOf(t testing.TB, cfg Config) *Store {
	t.Helper()
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *Store) mustUpdate(t testing.TB, now time.Time, updates ...node.Update) {
	t.Helper()
	if err := s.Update(now, "10.58.4.9", updates); err != nil {
		t.Fatal(err)
	}
}

func stats(pairs ...any) (all []node.Stat) {
	for i := 0; i < len(pairs); i += 2 {
		all = append(all, node.Stat{Name: pairs[i].(string), Value: pairs[i+1].(float64)})
	}
	return all
}

func statsUpdate(name string, pairs ...any) node.Update {
	return node.Update{Name: name, Stats: stats(pairs...)}
}

// parseUpdate builds an update from a description. For example, "physical app01 off, up: on
// fire" marks the static server app01 as off and up, with the reason "on fire".
func parseUpdate(text string) (u node.Update) {
	text, u.Why, _ = strings.Cut(text, ": ")
	words := strings.Fields(strings.ReplaceAll(text, ",", ""))
	u.Farm, u.Name = words[0] == "farm", words[1]
	for _, w := range words[2:] {
		switch w {
		case "on", "off":
			u.Off = new(w == "off")
		case "drain":
			u.Drain = new(true)
		case "up", "down":
			u.Down = new(w == "down")
		default:
			panic(w)
		}
	}
	return u
}

// snapshotServer returns a static server of a farm as the store would write it to a snapshot.
func (s *Store) snapshotServer(farm, name string, now time.Time) node.Physical {
	p := []node.Physical{{Farm: farm, Name: name, URL: &url.URL{Scheme: "http", Host: name + ":80"}}}
	s.Fill(p, now)
	return p[0]
}

// stateText formats a static server's three states, followed by the reason given for the
// states, as in "off up in: on fire".
func (s *Store) stateText(farm, name string, now time.Time) string {
	return formatStates(s.snapshotServer(farm, name, now).Standing)
}

func formatStates(st node.Standing) string {
	first := state{disabled: st.Off, drain: st.Drain}
	text := first.stateName(onOff) + " " + upDown.stateName(st.Down) + " " + map[bool]string{true: "out", false: "in"}[st.Out]
	if st.Why != "" {
		text += ": " + st.Why
	}
	return text
}

// statsText formats a static server's statistics, as in "load=0.5 sessions=12".
func (s *Store) statsText(name string, now time.Time) string {
	var all []string
	for _, st := range s.snapshotServer("reports", name, now).Stats {
		all = append(all, fmt.Sprintf("%s=%v", st.Name, st.Value))
	}
	return strings.Join(all, " ")
}

// isSignaled reports whether the channel has a pending signal.
func isSignaled(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// exchangeNotes lets the stores exchange gossip messages for the given duration of simulated time,
// and returns the time at the end.
func exchangeNotes(t testing.TB, now time.Time, long time.Duration, stores ...*Store) time.Time {
	t.Helper()
	for end := now.Add(long); now.Before(end); now = now.Add(minSendInterval) {
		for _, from := range stores {
			notes, _ := from.Notes(now)
			for _, n := range notes {
				receiveAll(t, from, n, now, stores)
			}
		}
	}
	return now
}

func receiveAll(t testing.TB, from *Store, note []byte, now time.Time, stores []*Store) {
	t.Helper()
	if len(note) == 0 || len(note) > MaxNote {
		t.Fatalf("a note has %d bytes, want 1 to MaxNote", len(note))
	}
	for _, to := range stores {
		if to == from {
			continue
		}
		if err := to.Hear(from.self, note, now); err != nil {
			t.Fatal(err)
		}
	}
}
