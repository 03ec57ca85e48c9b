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
	"backhand/agent/internal/component"
	"backhand/agent/internal/dns01"
	"backhand/status"
)

// compareInterval is the time between reads from all name servers, which replace one that lags.
const compareInterval = time.Minute

// recordSet is implemented by [dns01.AddressSet].
type recordSet interface {
	Read(context.Context) (dns01.Answer, error)
	ReadAll(context.Context) (dns01.Answer, error)
	IsReachable(context.Context) bool
	Replace(context.Context, dns01.Change) error
	CheckCredentials(context.Context, dns01.Answer) error
}

// keeper maintains the records of one name and IP version.
type keeper struct {
	name, ipVersion, node string
	settings              config.DNSFailover

	set       recordSet
	probeAll  func(context.Context, []*peer) []response
	condition func(name string) Condition
	addEvent  func(status.Event)

	comparedAt time.Time
	written    decision // the last one, until the name servers show it

	mu      sync.Mutex // not held during I/O
	history history
}

// newKeepers returns a keeper for each record set. The caller sets their functions.
func newKeepers(f config.DNSFailover, node string, solver *dns01.Solver) (all []*keeper) {
	for _, name := range f.Names {
		for _, version := range []string{"IPv4", "IPv6"} {
			k := &keeper{name: name, ipVersion: version, node: node, settings: f}
			h := &k.history
			for _, host := range slices.Sorted(maps.Keys(f.Hosts)) {
				h.ours = append(h.ours, f.Hosts[host]...)
				i := slices.IndexFunc(f.Hosts[host], func(a netip.Addr) bool { return a.Is4() == (version == "IPv4") })
				if i < 0 {
					continue
				}
				addr := f.Hosts[host][i]
				if k.set = dns01.NewAddressSet(solver, name, addr); host == node {
					h.own = addr // never probed, because NAT may not loop back
				} else {
					h.peers = append(h.peers, &peer{name: host, addr: addr})
				}
			}
			if h.began = time.Now(); k.set != nil {
				all = append(all, k)
			}
		}
	}
	return all
}

func (k *keeper) canWrite() bool { return k.settings.DNS.Provider != "" }

// run does not align its rounds with the clock, so that hosts seldom write at the same moment.
func (k *keeper) run(ctx context.Context) {
	for next := time.Now(); component.Sleep(ctx, time.Until(next)); {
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
	now, before, hadAnswer := time.Now(), h.answer.Addrs, h.hasAnswer
	h.recordRound(o, now)
	d := decide(h, now)
	k.mu.Unlock()
	if hadAnswer {
		k.reportChanges(before)
	}
	if k.canWrite() && mayWrite(h, d, now) {
		k.write(ctx, d)
	}
}

func (k *keeper) observe(ctx context.Context) (o observation) {
	h := &k.history
	o.responses = k.probeAll(ctx, h.peers)
	o.askedAll = h.hasAnswer && !h.answer.FromPrimary && time.Since(k.comparedAt) >= compareInterval ||
		h.self.Drained && !h.isOwnGone && !h.isPublished(h.own)
	if o.askedAll {
		k.comparedAt = time.Now()
		o.answer, o.err = k.set.ReadAll(ctx)
	} else {
		o.answer, o.err = k.set.Read(ctx)
	}
	// A host that has lost one IP version can still read and write the zone over the other.
	responded := slices.ContainsFunc(o.responses, func(r response) bool { return r.kind != silent })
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
	h.recordWrite(d, err, time.Now())
	k.mu.Unlock()
	if err == nil {
		k.written = d
		k.reportChange(d, k.node)
	}
}
