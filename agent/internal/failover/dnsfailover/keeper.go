package dnsfailover

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/failover/dnszone"
	"backhand/agent/internal/failover/outside"
	"backhand/gossip/pace"
	"backhand/status"
)

// compareInterval is the time between reads from all name servers, which replace one that lags.
const compareInterval = time.Minute

// recordSet is implemented by [dnszone.AddressSet].
type recordSet interface {
	Read(context.Context) (dnszone.Answer, error)
	ReadAll(context.Context) (dnszone.Answer, error)
	IsReachable(context.Context) bool
	Replace(context.Context, dnszone.Change) error
	CheckCredentials(context.Context, dnszone.Answer) error
}

// keeper maintains the records of one name and IP version.
type keeper struct {
	name, ipVersion string
	host            string // this host's key in settings.Hosts, or ""
	settings        config.DNSFailover

	set        recordSet
	probeAll   func(context.Context, []*peer) []response
	condition  func(name string) Condition
	addEvent   func(status.Event)
	localAddrs func() []netip.Addr
	memory     *memory
	names      *hostNames

	written decision // the last one, until the name servers show it

	mu      sync.Mutex // not held during I/O
	history history
}

// newKeepers returns a keeper for each record set. The caller sets their functions.
func newKeepers(f config.DNSFailover, self string, solver *dnszone.Solver) (all []*keeper) {
	for _, name := range f.Names {
		for _, version := range []string{"IPv4", "IPv6"} {
			k := &keeper{name: name, ipVersion: version, host: self, settings: f}
			h := &k.history
			for _, host := range slices.Sorted(maps.Keys(f.Hosts)) {
				h.ours = append(h.ours, f.Hosts[host]...)
				i := slices.IndexFunc(f.Hosts[host], func(a netip.Addr) bool { return a.Is4() == (version == "IPv4") })
				if i < 0 {
					continue
				}
				addr := f.Hosts[host][i]
				k.set = dnszone.NewAddressSet(solver, name, addr)
				if host == self {
					h.own = addr
				} else {
					h.peers = append(h.peers, &peer{name: host, addr: addr})
				}
			}
			h.began = time.Now()
			if k.set != nil {
				all = append(all, k)
			}
		}
	}
	return all
}

func (k *keeper) canWrite() bool { return k.settings.DNS.Provider != "" }

// run does not align its rounds with the clock, so that hosts seldom write at the same moment.
func (k *keeper) run(ctx context.Context) {
	for next := time.Now(); pace.Sleep(ctx, time.Until(next)); {
		next = time.Now().Add(roundInterval)
		k.runRound(ctx)
	}
}

func (k *keeper) runRound(ctx context.Context) {
	h, o := &k.history, k.observe(ctx)
	if ctx.Err() != nil {
		return
	}
	k.mu.Lock()
	now := time.Now()
	before := h.answer.Addrs
	wasReliable := h.hasAnswer && h.answer.PrimaryErr == nil
	h.recordRound(o, now)
	d := decide(h, now)
	k.mu.Unlock()
	if wasReliable && h.isCurrent() {
		k.reportChanges(before)
	}
	k.updateExpected()
	if k.canWrite() && mayWrite(h, d, now) {
		k.write(ctx, d)
	}
}

// updateExpected records which hosts are missing if they leave the set.
func (k *keeper) updateExpected() {
	h := &k.history
	for _, p := range h.peers {
		switch {
		case p.Kind == outside.Drained:
			k.memory.forget(func(addr netip.Addr) bool { return addr == p.addr })
		case h.isPublished(p.addr) && (p.responds() || !p.hasResponded):
			k.memory.expect(p.addr)
		}
	}
}

// locate returns the location of this host's address.
func (k *keeper) locate() location {
	own := k.history.own
	if !own.IsValid() || own.IsLoopback() {
		return onInterface
	}
	switch local := k.localAddrs(); {
	case slices.Contains(local, own):
		return onInterface
	case outside.HasPublicAddr(local, own):
		return elsewhere
	}
	return behindNAT
}

func (k *keeper) observe(ctx context.Context) (o observation) {
	h := &k.history
	o.location = k.locate()
	targets := h.peers
	if o.location == elsewhere { // the probe confirms a floating address if it arrives
		targets = append(slices.Clip(targets), &peer{name: k.host, addr: h.own})
	}
	o.responses = k.probeAll(ctx, targets)[:len(h.peers)]
	o.askedAll = h.needsComparison(time.Now())
	if o.askedAll {
		o.answer, o.err = k.set.ReadAll(ctx)
	} else {
		o.answer, o.err = k.set.Read(ctx)
	}
	// A host that has lost one IP version can still read and write the zone over the other.
	responded := slices.ContainsFunc(o.responses, func(r response) bool { return r.Kind != outside.Silent })
	if o.err == nil && h.own.IsValid() && !responded && !k.set.IsReachable(ctx) {
		o.err = errors.New("neither a name server nor another host responds over " + k.ipVersion)
	}
	o.self = k.condition(k.name)
	return o
}

func (k *keeper) write(ctx context.Context, d decision) {
	h := &k.history
	c := h.newChange(d, k.settings.TTL)
	if k.settings.DNS.Provider == "hook" { // it cannot be relied on to compare the old set
		if newest, err := k.set.ReadAll(ctx); err != nil || !slices.Equal(newest.Addrs, c.Old) {
			return
		}
	}
	err := k.set.Replace(ctx, c)
	k.mu.Lock()
	h.recordWrite(d, c, err, time.Now())
	k.mu.Unlock()
	if err == nil {
		k.written = d
		k.reportChange(d, k.names.of(k.host))
	}
}
