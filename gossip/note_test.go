package gossip_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip"
	"backhand/gossip/gossiptest"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// An inbox collects the one-off messages (notes) that an agent receives from its peers.
type inbox struct {
	mu       sync.Mutex
	received []string // "PAYLOAD by N", where N is the last byte of the sender's ID
	err      error    // returned by told
}

func (e *inbox) receive(from node.ID, payload []byte, _ time.Time) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.received = append(e.received, fmt.Sprintf("%s by %d", payload, from[15]))
	return e.err
}

// The notes method returns the messages that the inbox has received so far, in order.
func (e *inbox) notes() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.received)
}

// mustReceive waits until all goroutines are blocked, and then checks that the inbox holds the
// wanted messages.
func (e *inbox) mustReceive(t *testing.T, when string, want ...string) {
	t.Helper()
	synctest.Wait()
	if got := e.notes(); !slices.Equal(got, want) {
		t.Errorf("%s: received %q, want %q", when, got, want)
	}
}

// A noteAgent is an agent that collects the one-off messages from its peers in an inbox.
type noteAgent struct {
	*agent
	inbox inbox
}

// startNoteAgent starts agent n with an inbox and the given keys.
func startNoteAgent(t *testing.T, n byte, keys *wire.Keyring, transports ...gossip.Transport) *noteAgent {
	t.Helper()
	l := &noteAgent{agent: &agent{}}
	cfg := l.config(n, transports...)
	cfg.Keys, cfg.OnNote = keys, l.inbox.receive
	l.run(t, cfg)
	return l
}

func (l *noteAgent) sendNote(t *testing.T, text string) {
	t.Helper()
	if err := l.SendNote([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

func webKeyring(t *testing.T, mode wire.Mode, keys ...wire.Key) *wire.Keyring {
	t.Helper()
	k, err := wire.NewKeyring("web", keys, mode)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestNoteReachesAllPeers(t *testing.T) {
	one := wire.NewKey(1)
	for name, keys := range map[string]*wire.Keyring{
		"without keys": nil, "sealed": webKeyring(t, wire.Enforce, one), "in mode receive-only": webKeyring(t, wire.ReceiveOnly, one),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := gossiptest.NewNetwork(1)
				var all []*noteAgent
				for n := range byte(3) {
					all = append(all, startNoteAgent(t, n+1, keys, network.Transport(address(n+1))))
				}
				time.Sleep(2 * time.Second)
				before := all[0].Counters().Sent
				all[0].sendNote(t, "app01 is down")
				all[0].sendNote(t, "app02 is off")
				if sent := all[0].Counters().Sent - before; sent != 2 {
					t.Errorf("sent %d datagrams, want 2", sent)
				}
				all[0].inbox.mustReceive(t, "sender")
				all[1].sendNote(t, strings.Repeat("x", gossip.MaxNote))
				all[2].inbox.mustReceive(t, "third agent", "app01 is down by 1", "app02 is off by 1", strings.Repeat("x", gossip.MaxNote)+" by 2")
				all[1].inbox.mustReceive(t, "second agent", "app01 is down by 1", "app02 is off by 1")
				for _, l := range all {
					if c := l.Counters(); c.Dropped != [gossip.Reasons]uint64{} || c.SendErrors != 0 || len(l.log.linesWith("")) != 0 {
						t.Errorf("got counters %+v and log %q, want no drops, errors or log lines", c, l.log.linesWith(""))
					}
				}
			})
		})
	}
}

// A fanOutTransport wraps a transport and reports a configurable number of destinations per
// datagram.
type fanOutTransport struct {
	gossip.Transport
	copies int
}

func (c fanOutTransport) Fanout() int { return c.copies }

func TestAudienceCountsDatagrams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		red, blue := gossiptest.NewNetwork(1), gossiptest.NewNetwork(2)
		a := startNoteAgent(t, 1, nil, red.Transport(address(1)), fanOutTransport{blue.Transport(address(1)), 7})
		if nodes, datagrams := a.Audience(); nodes != 1 || datagrams != 8 {
			t.Errorf("alone: %d nodes, %d datagrams, want 1 and 8: one for the group, 7 copies", nodes, datagrams)
		}
		startNoteAgent(t, 2, nil, red.Transport(address(2)))
		startNoteAgent(t, 3, nil, blue.Transport(address(3)))
		time.Sleep(2 * time.Second)
		if nodes, datagrams := a.Audience(); nodes != 3 || datagrams != 8 {
			t.Errorf("with two others: %d nodes, %d datagrams, want 3 and 8", nodes, datagrams)
		}
	})
}

// Each message sent with SendNote must be delivered exactly once. The test sends over two networks that
// both duplicate, delay and reorder datagrams. One of the networks also drops half of the
// datagrams.
func TestDuplicateNoteIsDeliveredOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		red, blue := gossiptest.NewNetwork(1), gossiptest.NewNetwork(2)
		a := startNoteAgent(t, 1, nil, red.Transport(address(1)), blue.Transport(address(1)))
		b := startNoteAgent(t, 2, nil, red.Transport(address(2)), blue.Transport(address(2)))
		time.Sleep(2 * time.Second)
		red.Set(gossiptest.Conditions{Loss: 0.5, Duplicate: 0.2, Delay: 100 * time.Millisecond, Jitter: 100 * time.Millisecond})
		blue.Set(gossiptest.Conditions{Duplicate: 0.5, Jitter: 300 * time.Millisecond})
		want := map[string]int{}
		for i := range 200 {
			text := fmt.Sprintf("note %d", i)
			want[text+" by 1"] = 1
			a.sendNote(t, text)
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Second)
		got := map[string]int{}
		for _, text := range b.inbox.notes() {
			got[text]++
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("notes mismatch (-sent +received):\n%s", diff)
		}
		if c := b.Counters(); c.Dropped[gossip.DropReplay] < 100 {
			t.Errorf("got %d replays, want at least 100", c.Dropped[gossip.DropReplay])
		}
	})
}

func TestTellRejects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a := startNoteAgent(t, 1, nil, network.Transport(address(1)))
		for _, size := range []int{0, gossip.MaxNote + 1} {
			if err := a.SendNote(make([]byte, size)); err == nil || !strings.Contains(err.Error(), fmt.Sprint(size)) {
				t.Errorf("%d bytes: got %v, want an error with the size", size, err)
			}
		}
		a.SetKeys(func() *wire.Keyring {
			k, err := wire.NewKeyring("another", []wire.Key{wire.NewKey(1)}, wire.Enforce)
			if err != nil {
				t.Fatal(err)
			}
			return k
		}())
		if err := a.SendNote([]byte("x")); err == nil || !strings.Contains(err.Error(), "different cluster") {
			t.Errorf("with another cluster's keys: got %v, want a cluster mismatch error", err)
		}
	})
}

func TestTellDoesNotRetainPayload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a, b := startNoteAgent(t, 1, nil, network.Transport(address(1))), startNoteAgent(t, 2, nil, network.Transport(address(2)))
		time.Sleep(time.Second)
		network.Set(gossiptest.Conditions{Delay: 100 * time.Millisecond})
		payload := []byte("app01 is down")
		if err := a.SendNote(payload); err != nil {
			t.Fatal(err)
		}
		clear(payload)
		time.Sleep(200 * time.Millisecond)
		b.inbox.mustReceive(t, "after the delay", "app01 is down by 1")
	})
}

// SendNote must return an error only if all transports fail. SendNote must not log the failure, because the
// code that sends beats already logs it.
func TestTellWithNetworkDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		red, blue := gossiptest.NewNetwork(1), gossiptest.NewNetwork(2)
		links := []*failingTransport{{Transport: red.Transport(address(1))}, {Transport: blue.Transport(address(1))}}
		a, b := startNoteAgent(t, 1, nil, links[0], links[1]), startNoteAgent(t, 2, nil, red.Transport(address(2)), blue.Transport(address(2)))
		time.Sleep(2 * time.Second)
		before := a.Counters()
		links[0].send.Store(true)
		a.sendNote(t, "by one of two")
		b.inbox.mustReceive(t, "one transport down", "by one of two by 1")
		links[1].send.Store(true)
		if err := a.SendNote([]byte("by none")); !errors.Is(err, errDown) {
			t.Errorf("both transports down: got %v, want errDown", err)
		}
		if c := a.Counters(); c.SendErrors != before.SendErrors+3 || c.Sent != before.Sent+1 {
			t.Errorf("got counters %+v, want 3 more send errors and 1 more sent than %+v", c, before)
		}
		if lines := a.log.linesWith(""); len(lines) != 0 {
			t.Errorf("logged %q, want nothing", lines)
		}
	})
}

func TestTellWithoutListeners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		early, err := gossip.New(new(agent).config(1, network.Transport(address(1))))
		if err != nil {
			t.Fatal(err)
		}
		alone := startNoteAgent(t, 2, nil)
		synctest.Wait()
		for when, g := range map[string]*gossip.Gossiper{"before Run": early, "without transports": alone.Gossiper} {
			if err := g.SendNote([]byte("x")); err != nil || g.Counters() != (gossip.Counters{}) {
				t.Errorf("%s: got error %v, counters %+v; want nil and zeros", when, err, g.Counters())
			}
		}
		early.SetTransports(nil)
		a := startNoteAgent(t, 3, nil, network.Transport(address(3)))
		time.Sleep(time.Second)
		a.stop()
		before := a.Counters()
		if err := a.SendNote([]byte("x")); err != nil || a.Counters() != before {
			t.Errorf("after Run: got error %v, counters %+v; want nil and no change", err, a.Counters())
		}
	})
}

func TestNotesWithoutCallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a, b := startNoteAgent(t, 1, nil, network.Transport(address(1))), startAgent(t, network, 2)
		time.Sleep(time.Second)
		a.sendNote(t, "x")
		synctest.Wait()
		if c := b.Counters(); c.Dropped != [gossip.Reasons]uint64{} || len(b.log.linesWith("")) != 0 {
			t.Errorf("got counters %+v and log %q, want no drops or log lines", c, b.log.linesWith(""))
		}
	})
}

// Errors from the OnNote callback must be counted. They are logged at most once a minute, with line
// breaks escaped.
func TestInvalidNotePayload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a, b := startNoteAgent(t, 1, nil, network.Transport(address(1))), startNoteAgent(t, 2, nil, network.Transport(address(2)))
		b.inbox.err = errors.New("no word of it\nlevel=ERROR")
		time.Sleep(time.Second)
		for range 10 {
			a.sendNote(t, "x")
		}
		synctest.Wait()
		if c := b.Counters(); c.Dropped[gossip.DropMalformed] != 10 || len(b.inbox.notes()) != 10 {
			t.Errorf("got counters %+v, want 10 notes delivered and counted as malformed", c)
		}
		if lines := b.log.linesWith(""); len(lines) != 1 || !strings.Contains(lines[0], `note from node 00000000: no word of it\nlevel`) {
			t.Errorf("logged %q, want one line with the escaped error", lines)
		}
	})
}

func TestNotesAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a, b := startNoteAgent(t, 1, nil, network.Transport(address(1))), startNoteAgent(t, 2, nil, network.Transport(address(2)))
		time.Sleep(time.Second)
		for i := range 70 {
			a.sendNote(t, fmt.Sprint(i))
		}
		a.stop()
		again := &agent{}
		cfg := again.config(1, network.Transport(address(1)))
		cfg.Boot = 2000
		again.run(t, cfg)
		time.Sleep(time.Second)
		if err := again.SendNote([]byte("I am back")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if notes := b.inbox.notes(); len(notes) != 71 || notes[70] != "I am back by 1" {
			t.Errorf("received %d notes, the last %q; want 71, the last from the restarted agent", len(notes), notes[len(notes)-1])
		}
	})
}

// It must be safe to call SendNote from several goroutines while keys are reloaded and beats are sent.
func TestTellConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a, b := startNoteAgent(t, 1, nil, network.Transport(address(1))), startNoteAgent(t, 2, nil, network.Transport(address(2)))
		time.Sleep(2 * time.Second)
		var wg sync.WaitGroup
		want := map[string]bool{}
		for i := range 4 {
			for j := range 50 {
				want[fmt.Sprintf("%d/%d by 1", i, j)] = true
			}
			wg.Go(func() {
				for j := range 50 {
					if err := a.SendNote(fmt.Appendf(nil, "%d/%d", i, j)); err != nil {
						t.Error(err)
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
		wg.Go(func() {
			for range 10 {
				a.SetKeys(nil)
				a.Beat()
				time.Sleep(3 * time.Millisecond)
			}
		})
		wg.Wait()
		synctest.Wait()
		got := map[string]bool{}
		for _, text := range b.inbox.notes() {
			got[text] = true
		}
		if !maps.Equal(want, got) || len(b.inbox.notes()) != len(want) {
			t.Errorf("received %d distinct notes of %d, want %d of each", len(got), len(b.inbox.notes()), len(want))
		}
	})
}

// Statistics that are pushed for a farm must reach the peers, and so must later changes and
// removals.
func TestPushedStatisticsArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a, b := startAgent(t, network, 1), &agent{}
		cfg := b.config(2, network.Transport(address(2)))
		describe := cfg.Describe
		var mu sync.Mutex
		var pushed []node.Stat
		cfg.Describe = func(now time.Time) node.Node {
			mu.Lock()
			defer mu.Unlock()
			n := describe(now)
			n.Services = append(n.Services, node.Service{Farm: "jobs", Pushed: pushed})
			return n
		}
		b.run(t, cfg)
		for _, want := range [][]node.Stat{
			nil, {{Name: "queue", Value: 12.5}}, {{Name: "queue", Value: 3e20}, {Name: "temp", Value: 0}}, {{Name: "temp", Value: 1}}, nil,
		} {
			mu.Lock()
			pushed = want
			mu.Unlock()
			time.Sleep(1200 * time.Millisecond)
			services := a.Nodes(time.Now())[0].Services
			if services[0].Pushed != nil || !slices.Equal(services[1].Pushed, want) {
				t.Errorf("got services %+v, want %+v only in the second farm", services, want)
			}
		}
	})
}

// Peers would drop a note that overtakes the first beat, and log that.
func TestNoNotePrecedesTheFirstBeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &noteAgent{agent: &agent{}}
		cfg := a.config(1, gossiptest.NewNetwork(1).Transport(address(1)))
		describe, isDescribing := cfg.Describe, make(chan struct{}, 100)
		cfg.Describe = func(now time.Time) node.Node {
			isDescribing <- struct{}{}
			time.Sleep(time.Millisecond)
			return describe(now)
		}
		a.run(t, cfg)
		<-isDescribing
		a.sendNote(t, "early")
		if a.Counters().Sent != 0 {
			t.Error("the note was sent")
		}
	})
}
