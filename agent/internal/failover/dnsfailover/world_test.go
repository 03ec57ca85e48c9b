package dnsfailover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/failover/dnszone"
	"backhand/agent/internal/failover/outside"
	"backhand/status"
)

var foreignAddr = netip.MustParseAddr("203.0.113.9")

// world runs real keepers against a model of the network and the zone, in a synctest bubble. The
// test holds mu except while it waits. Every write is checked against the safety rules.
type world struct {
	t        *testing.T
	settings config.DNSFailover
	hosts    []*host
	wg       sync.WaitGroup

	mu            sync.Mutex
	versions      []zoneVersion
	template      dnszone.Answer // all but the addresses
	maxWriteDelay time.Duration
	providerErr   error
	ignoresWrites bool
	isAnycast     bool         // each read has its own lag, up to host.lag
	stuck         []netip.Addr // the records of a public server that gets no updates, if not nil
	primaryErr    error
	newest        []netip.Addr // if not nil, only a read of all servers finds it
	writes        int
	log           []string
}

type zoneVersion struct {
	at    time.Time
	addrs []netip.Addr
}

type host struct {
	*world
	Condition
	name   string
	addr   netip.Addr
	rand   *rand.Rand
	keeper *keeper // nil while the host is down
	cancel func()

	side         int           // of a partition
	lag          time.Duration // of the secondary that it reads
	stall        time.Duration // pauses its next round, whose probes all fail
	isFirewalled bool          // probes do not arrive, but beats do
	isOffline    bool          // its public network is down, but it can still read and write the zone
	cannotRead   bool
	local        []netip.Addr // of its interfaces
	successor    outside.Kind // of another server that has its address
	memory       *memory
	events       int
}

func newWorld(t *testing.T, provider string, hosts int, seed uint64) *world {
	w := &world{t: t, template: dnszone.Answer{TTL: time.Minute, FromPrimary: provider == "rfc2136"}}
	w.settings = config.DNSFailover{
		Names: []string{"example.com"}, Hosts: map[string][]netip.Addr{}, TTL: time.Minute, Port: 443,
		DNS: config.ACMEDNS{Provider: provider},
	}
	w.versions = []zoneVersion{{}}
	for i := range hosts {
		h := &host{
			world: w, CanServe: true, name: fmt.Sprint("www", i+1),
			addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), rand: rand.New(rand.NewPCG(seed, uint64(i+1))),
		}
		h.local, h.memory = []netip.Addr{h.addr}, &memory{save: func(Saved) {}}
		w.hosts, w.settings.Hosts[h.name] = append(w.hosts, h), []netip.Addr{h.addr}
		w.versions[0].addrs = append(w.versions[0].addrs, h.addr)
	}
	w.mu.Lock()
	t.Cleanup(func() {
		w.mu.Unlock()
		w.wg.Wait()
		if t.Failed() {
			t.Log("\n" + strings.Join(w.log, "\n"))
		}
	})
	return w
}

func (w *world) wait(d time.Duration) {
	w.mu.Unlock()
	time.Sleep(d)
	w.mu.Lock()
}

func (w *world) logf(format string, args ...any) {
	w.log = append(w.log, time.Now().UTC().Format("15:04:05 ")+fmt.Sprintf(format, args...))
}

func (w *world) setZone(addrs ...netip.Addr) {
	w.versions = append(w.versions, zoneVersion{time.Now(), addrs})
}

// zone returns the record set as it was some time ago.
func (w *world) zone(ago time.Duration) []netip.Addr {
	i, at := len(w.versions)-1, time.Now().Add(-ago)
	for w.versions[i].at.After(at) {
		i--
	}
	return w.versions[i].addrs
}

func (h *host) isPublished() bool { return slices.Contains(h.zone(0), h.addr) }

func (h *host) stop() {
	if h.keeper != nil {
		h.cancel()
		h.keeper = nil
	}
}

func (h *host) start() {
	h.stop()
	ctx, cancel := context.WithCancel(h.t.Context())
	k := newKeepers(h.settings, h.name, &dnszone.Solver{})[0]
	k.set, k.probeAll, k.memory = &modelSet{host: h}, h.probeAll, h.memory
	k.localAddrs = func() []netip.Addr {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.local
	}
	k.condition = func(string) Condition {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.Condition
	}
	k.addEvent = func(e status.Event) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.events++
		h.logf("%s reports: %s", h.name, e.Why)
	}
	h.keeper, h.cancel = k, cancel
	offset := randomDuration(h.rand, roundInterval) // no two goroutines ever wake together
	h.wg.Go(func() {
		time.Sleep(offset)
		k.run(ctx)
	})
}

func randomDuration(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit) + 1))
}

func (h *host) progress() Progress {
	h.mu.Unlock()
	defer h.mu.Lock()
	return describeProgress([]*keeper{h.keeper}, time.Now())
}

func (h *host) probeAll(_ context.Context, peers []*peer) []response {
	h.mu.Lock()
	defer h.mu.Unlock()
	responses := make([]response, len(peers))
	if stall := h.stall; stall > 0 {
		h.stall = 0
		h.wait(stall)
		return responses
	}
	var delay time.Duration
	for i, p := range peers {
		to := h.hosts[p.addr.As4()[3]-1]
		responses[i].sendsBeats = to.keeper != nil && to.side == h.side
		if to.successor != outside.Silent {
			responses[i].Kind = to.successor
			continue
		}
		if !responses[i].sendsBeats || to.isFirewalled || to.isOffline || h.isOffline {
			delay = roundInterval
			continue
		}
		responses[i].Response = to.keeper.answerProbe(to.Condition)
	}
	h.wait(delay)
	return responses
}

// modelSet is the zone as one process sees it.
type modelSet struct {
	*host
	writeTimes []time.Time
}

func (s *modelSet) Read(context.Context) (dnszone.Answer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.template
	if s.cannotRead {
		return dnszone.Answer{}, errors.New("the name server does not respond")
	}
	switch {
	case s.primaryErr != nil:
		a.Addrs, a.FromPrimary, a.PrimaryErr = s.zone(s.lag), false, s.primaryErr
	case a.FromPrimary:
		a.Addrs = s.zone(0)
	case s.isAnycast:
		a.Addrs = s.zone(randomDuration(s.rand, s.lag))
	default:
		a.Addrs = s.zone(s.lag)
	}
	return a, nil
}

// ReadAll finds no newer server, as with providers whose serial numbers never change.
func (s *modelSet) ReadAll(ctx context.Context) (dnszone.Answer, error) {
	a, err := s.Read(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	a.ByServer = map[string][]netip.Addr{"stuck": s.stuck}
	for _, h := range s.hosts {
		a.ByServer["near "+h.name] = s.zone(h.lag)
	}
	if s.newest != nil {
		a.Addrs = s.newest
	}
	return a, err
}

func (s *modelSet) IsReachable(context.Context) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.isOffline
}

func (s *modelSet) CheckCredentials(context.Context, dnszone.Answer) error { return s.providerErr }

// Replace takes effect even if the host crashes meanwhile. A hook overwrites other changes.
func (s *modelSet) Replace(_ context.Context, c dnszone.Change) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	if s.primaryErr != nil {
		s.t.Errorf("%s writes on the strength of a secondary's answer", s.name)
	}
	s.writeTimes = append(s.writeTimes, time.Now())
	if n := len(s.writeTimes); n > 8 && time.Since(s.writeTimes[n-9]) < 5*time.Minute {
		s.t.Errorf("%s writes for the ninth time in five minutes", s.name)
	}
	for _, a := range c.New {
		if !slices.Contains(c.Old, a) && (a != s.addr || (!s.CanServe && len(c.Old) > 0)) {
			s.t.Errorf("%s adds %v in the condition %+v", s.name, a, s.Condition)
		}
	}
	s.wait(randomDuration(s.rand, s.maxWriteDelay))
	before := s.zone(0)
	switch {
	case s.providerErr != nil || s.ignoresWrites:
		return s.providerErr
	case s.settings.DNS.Provider != "hook" && !slices.Equal(before, c.Old):
		return dnszone.ErrConflict
	}
	s.setZone(c.New...)
	s.logf("%s writes %v", s.name, c.New)
	if !slices.ContainsFunc(c.New, func(a netip.Addr) bool { return a != foreignAddr }) {
		s.t.Errorf("%s leaves no host published", s.name)
	}
	if had := slices.Contains(before, foreignAddr); had != slices.Contains(c.New, foreignAddr) ||
		slices.Contains(c.Own, foreignAddr) || (had && c.TTL != s.template.TTL) {
		s.t.Errorf("%s changes the foreign record: %+v", s.name, c)
	}
	return nil
}
