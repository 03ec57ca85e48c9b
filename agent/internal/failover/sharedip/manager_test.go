package sharedip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
)

// simNetwork simulates hosts and their network in memory. The hosts run the real code that manages
// shared addresses.
type simNetwork struct {
	t            *testing.T
	hosts        []*host
	settings     Settings
	noNotes      bool
	acquisitions int

	gatewayReply Reply
	solicits     map[netip.Addr]int
}

type host struct {
	*simNetwork
	name            string
	manager         Manager
	claims          ClaimTable
	readiness       Readiness
	side            int // of a partition
	frozen, noAgent bool
	linkErr         error
	expiry          map[netip.Addr]time.Time
	other           map[netip.Addr]string

	noMembers bool
	segment   int  // of the clients' network; only 0 has the real gateway
	noBeats   bool // its private network is down
	released  bool // it has no link monitor, and always claims that it can serve
	requested map[netip.Addr]bool
	replies   map[netip.Addr]Reply

	isDeaf       bool      // it sends notes, but receives none
	clientsUntil time.Time // when its last request finishes
	lingersUntil time.Time // when the connections of the last rehearsal end
	isDeferring  bool
	resets       int // of unfinished requests
	deferrals    int

	patience        time.Duration
	hasTunnel       bool
	hasOtherProgram bool // its requests are not the agent's
}

func newSimNetwork(t *testing.T, addresses int) *simNetwork {
	w := &simNetwork{t: t, settings: Settings{Spread: 30 * time.Second}, gatewayReply: PingReply, solicits: map[netip.Addr]int{}}
	for i := range addresses {
		w.settings.Shared = append(w.settings.Shared, netip.AddrFrom4([4]byte{10, 58, 4, byte(100 + i)}))
	}
	for _, name := range []string{"a", "b", "c"} {
		h := &host{simNetwork: w, name: name, expiry: map[netip.Addr]time.Time{}, other: map[netip.Addr]string{}}
		h.requested, h.replies = map[netip.Addr]bool{}, map[netip.Addr]Reply{}
		h.manager = Manager{LoadSettings: func() (Settings, error) { return w.settings, nil }, SendReport: h.clusterView, Network: h, Log: slog.New(slog.DiscardHandler)}
		w.hosts = append(w.hosts, h)
	}
	w.advance(5 * time.Second)
	w.acquisitions = 0
	return w
}

func (h *host) reachablePeers() (all []*host) {
	for _, o := range h.hosts {
		if o != h && o.side == h.side {
			all = append(all, o)
		}
	}
	return all
}

func (h *host) clusterView(_ context.Context, r Report) (ClusterView, error) {
	if h.noAgent {
		return ClusterView{}, errors.New("no agent")
	}
	if h.released {
		r = Report{Able: r.Able, Holds: r.Holds}
	}
	state := AgentState{node.ID{h.name[0]}, h.readiness, h.noMembers && !h.released, len(h.reachablePeers())}
	news, note := h.claims.Update(r, state, time.Now())
	for _, o := range h.reachablePeers() {
		if note != nil && !h.noNotes && !h.noBeats && !o.noBeats && !o.isDeaf {
			if err := o.claims.Receive(news.Self.ID, note, time.Now()); err != nil {
				h.t.Fatal(err)
			}
		}
	}
	news.Shared, news.File = h.settings.Shared, uint64(1+len(h.settings.Shared))
	news.Patience = h.patience
	if len(r.Rehearse) > 0 && !h.hasOtherProgram {
		h.lingersUntil = h.clientsUntil
	}
	if time.Now().Before(h.lingersUntil) {
		news.Lingering = r.Await
	}
	if h.hasTunnel {
		news.Tunneled = r.Await
	}
	return news, nil
}

func (h *host) hasAddr(a netip.Addr) bool        { return time.Now().Before(h.expiry[a]) }
func (h *host) Prepare(netip.Addr, string) error { return h.linkErr }
func (h *host) Drop(a netip.Addr) error          { delete(h.expiry, a); return nil }

func (h *host) Hold(a netip.Addr) error {
	if !h.hasAddr(a) {
		h.acquisitions++
	}
	h.expiry[a] = time.Now().Add(addrLifetime)
	return nil
}

func (h *host) Probe(a netip.Addr, canServe bool) error {
	for _, o := range h.onLink() {
		if o.hasAddr(a) {
			h.other[a], o.requested[a] = o.name, o.requested[a] || canServe
		}
	}
	return nil
}

func (h *host) Announce(a netip.Addr) error {
	for _, o := range h.onLink() {
		o.other[a] = h.name
	}
	return nil
}

func (h *host) Conflict(a netip.Addr) (string, bool) {
	defer delete(h.other, a)
	return h.other[a], h.other[a] < h.name
}

func (w *simNetwork) advance(d time.Duration) {
	for range d / RoundInterval {
		time.Sleep(RoundInterval)
		for _, h := range w.hosts {
			if !h.frozen {
				h.manager.step(w.t.Context())
			}
		}
	}
}

// holders returns, for each shared address, the concatenated names of the hosts that have it.
func (w *simNetwork) holders() []string {
	words := make([]string, len(w.settings.Shared))
	for i, a := range w.settings.Shared {
		for _, h := range w.hosts {
			if h.hasAddr(a) {
				words[i] += h.name
			}
		}
	}
	return words
}

func (w *simNetwork) wantHoldersAfter(seconds float64, want string) {
	w.t.Helper()
	w.advance(time.Duration(seconds * float64(time.Second)))
	if got := strings.Join(w.holders(), " "); got != want {
		w.t.Fatalf("after %v s the holders are %q, want %q", seconds, got, want)
	}
}

func (h *host) wantFinding(want string) {
	h.t.Helper()
	if got := h.claims.Status(h.settings.Shared[0], time.Now()).Fault(); !strings.Contains(got, want) || (want == "" && got != "") {
		h.t.Errorf("%s finds %q, want %q", h.name, got, want)
	}
}

func TestAssignmentOfTwoAddresses(t *testing.T) {
	for _, tt := range []struct {
		name  string
		takes int
		story func(w *simNetwork, a, b, c *host)
	}{
		{"they are spread, and stay", 0, func(w *simNetwork, a, _, _ *host) {
			w.wantHoldersAfter(60, "a b")
			a.wantFinding("")
		}},
		{"who drains hands over, and gets nothing back", 1, func(w *simNetwork, a, _, _ *host) {
			a.readiness = Standby
			w.wantHoldersAfter(0.5, "c b")
			a.readiness = Ready
			w.wantHoldersAfter(60, "c b")
		}},
		{"the last one keeps them while it leaves", 1, func(w *simNetwork, a, b, c *host) {
			b.noAgent, c.noAgent = true, true
			w.wantHoldersAfter(2.5, "a a")
			a.readiness = Standby
			w.wantHoldersAfter(10, "a a")
			a.wantFinding("has no standby")
			a.readiness = Leaving
			w.wantHoldersAfter(10, "a a")
			a.noAgent = true
			w.wantHoldersAfter(1, " ")
			a.wantFinding("no node holds")
		}},
		{"an agent that is away for a moment moves nothing", 0, func(w *simNetwork, a, _, _ *host) {
			a.noAgent = true
			w.wantHoldersAfter(0.9, "a b")
			a.noAgent = false
			w.wantHoldersAfter(5, "a b")
		}},
		{"a frozen keeper loses it, and does not take it back", 1, func(w *simNetwork, a, _, _ *host) {
			a.frozen = true
			w.wantHoldersAfter(4.5, "c b")
			a.frozen = false
			w.wantHoldersAfter(5, "c b")
		}},
		{"lost notes move nothing", 0, func(w *simNetwork, _, _, c *host) {
			w.noNotes = true
			w.wantHoldersAfter(60, "a b")
			c.wantFinding("in use by a,")
		}},
		{"after a partition the larger side keeps them", 2, func(w *simNetwork, a, _, _ *host) {
			a.side = 1
			w.wantHoldersAfter(5, "ac ab")
			a.side = 0
			w.wantHoldersAfter(0.4, "c b")
		}},
		{"without notes the lower hardware address does", 2, func(w *simNetwork, a, _, _ *host) {
			a.side = 1
			w.wantHoldersAfter(5, "ac ab")
			a.side, w.noNotes = 0, true
			w.wantHoldersAfter(11, "a a")
		}},
		{"who is back gets its share after a while", 2, func(w *simNetwork, _, b, c *host) {
			b.linkErr, c.noAgent = errors.New("no carrier"), true
			w.wantHoldersAfter(3, "a a")
			b.wantFinding("no carrier")
			b.linkErr = nil
			w.wantHoldersAfter(29, "a a")
			w.wantHoldersAfter(3, "b a")
		}},
		{"one that leaves the file is dropped", 0, func(w *simNetwork, _, b, _ *host) {
			w.settings.Shared = w.settings.Shared[:1]
			w.wantHoldersAfter(0.1, "a")
			if len(b.expiry) > 0 {
				w.t.Error("b keeps it")
			}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newSimNetwork(t, 2)
				tt.story(w, w.hosts[0], w.hosts[1], w.hosts[2])
				if w.acquisitions != tt.takes {
					t.Errorf("addresses were acquired %d times, want %d", w.acquisitions, tt.takes)
				}
			})
		})
	}
}

func TestEachAddressHasOneHolderAfterAnyFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(60) {
			w, r := newSimNetwork(t, 4), rand.New(rand.NewPCG(seed, 0))
			for range 10 {
				h := w.hosts[r.IntN(3)]
				h.noMembers, h.noBeats, h.segment = r.IntN(3) == 0, r.IntN(4) == 0, r.IntN(4)/3
				h.side, h.readiness, h.frozen, h.noAgent, w.noNotes = r.IntN(2), Readiness(r.IntN(3)), r.IntN(4) == 0, r.IntN(4) == 0, r.IntN(4) == 0
				w.advance(time.Duration(r.IntN(40)) * RoundInterval)
			}
			for _, h := range w.hosts {
				h.side, h.readiness, h.frozen, h.noAgent, w.noNotes = 0, Ready, false, false, false
				h.noMembers, h.noBeats, h.segment = false, false, 0
			}
			w.advance(3 * time.Second)
			for _, h := range w.hosts {
				if h.isDeferring {
					t.Fatalf("seed %d: %s ignores new clients", seed, h.name)
				}
			}
			for _, holders := range w.holders() {
				if len(holders) != 1 {
					t.Fatalf("seed %d: %q", seed, w.holders())
				}
			}
		}
	})
}

func FuzzClaim(f *testing.F) {
	both := []netip.Addr{netip.MustParseAddr("10.58.4.100"), netip.MustParseAddr("fd00::1")}
	note := Claim{Will: Standby, Hears: 3, Able: both, Holds: both[:1]}.marshal()
	const golden = "0110002601000302" + "0100000000000000000000ffff0a3a0464" + "00fd000000000000000000000000000001"
	if got := fmt.Sprintf("%x", note); got != golden {
		f.Errorf("the format has changed: %s", got)
	}
	f.Add(note)
	extended := Claim{Able: both, CannotServe: true, LinkReport: LinkReport{true, both[:1], both}}
	if got, err := parseNote(node.ID{}, extended.marshal()); err != nil || !reflect.DeepEqual(got, extended) {
		f.Errorf("%+v comes back as %+v, %v", extended, got, err)
	}
	f.Add(extended.marshal())
	f.Add(note[:20])
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := parseNote(node.ID{1}, b)
		if err != nil {
			return
		}
		if again, err := parseNote(c.ID, c.marshal()); err != nil || !reflect.DeepEqual(again.marshal(), c.marshal()) {
			t.Errorf("%+v comes back as %+v, %v", c, again, err)
		}
	})
}
