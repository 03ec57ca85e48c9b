package health

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/internal/health/dnsmembers"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

const (
	// maxLookupWait limits how long startup and reload wait for the first records of names.
	maxLookupWait      = 500 * time.Millisecond
	lookupPollInterval = 5 * time.Millisecond
	// The address families of a dual-stack name are probed at most this often while none works,
	// and while IPv6 is in use only because IPv4 failed.
	familyRetryInterval   = 5 * time.Second
	familyRecheckInterval = 30 * time.Second
)

// nameState is the state of a physical's host name.
type nameState struct {
	replicas  dnsmembers.Set
	version   uint64 // of the DNS answer that replicas reflects
	probing   bool   // probeFamilies is running
	lastProbe time.Time
}

// ExpandReplicas replaces each physical that has replicas with one physical per replica.
func (cs *Checker) ExpandReplicas(listed []node.Physical) []node.Physical {
	if !slices.ContainsFunc(listed, func(p node.Physical) bool { return dnsmembers.HasHostName(p.URL) }) {
		return listed
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	out := make([]node.Physical, 0, len(listed))
	for i := range listed {
		p, set := &listed[i], new(dnsmembers.Set)
		// During a reload, listed may be ahead of cs.members.
		if m := cs.members[physicalID{p.Farm, p.Name}]; m != nil && *m.url == *p.URL {
			set = &m.replicas
		} else if dnsmembers.IsSRV(p.URL) && cs.group != nil {
			set.SetServices(cs.DNSCache.Follow(p.URL.Hostname(), true).Services, time.Now())
		}
		out = set.Expand(out, p)
	}
	return out
}

// awaitSRVRecords looks up the SRV names of a new configuration, whose members are down without.
func (cs *Checker) awaitSRVRecords(members map[physicalID]*monitoredMember) {
	pollLookups(context.Background(), func() (pending bool) {
		for _, m := range members {
			if dnsmembers.IsSRV(m.url) && cs.DNSCache.Follow(m.url.Hostname(), true).Pending {
				pending = true
			}
		}
		return pending
	})
}

// pollLookups waits up to maxLookupWait for pending to return false.
func pollLookups(ctx context.Context, pending func() bool) {
	ctx, cancel := context.WithTimeout(ctx, maxLookupWait)
	defer cancel()
	for pending() && pace.Sleep(ctx, lookupPollInterval) {
	}
}

// startFollowing keeps the replicas current in the background, if any member has a host name. At
// startup it first waits for them, because otherwise the first requests could lose their sessions.
func (cs *Checker) startFollowing(g *component.Group, isStartup bool) {
	if cs.stopFollowing != nil {
		cs.stopFollowing()
		cs.stopFollowing = nil
	}
	var named []*monitoredMember
	for _, m := range cs.members {
		if dnsmembers.HasHostName(m.url) {
			named = append(named, m)
		}
	}
	if named == nil {
		return
	}
	if isStartup {
		pollLookups(g.Context(), func() bool { return cs.refreshNames(named) })
		cs.WaitForSnapshot()
	}
	cs.stopFollowing = g.Go(func(ctx context.Context) {
		for ctx.Err() == nil {
			cs.refreshNames(named)
			select {
			case <-ctx.Done():
			case <-time.After(pace.UntilTick(time.Second)):
			case <-cs.DNSCache.Changed():
			}
		}
	})
}

// refreshNames applies the current DNS records, and reports whether a first lookup or a probe is
// still running.
func (cs *Checker) refreshNames(members []*monitoredMember) (pending bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, m := range members {
		if cs.refreshName(m) {
			pending = true
		}
	}
	return pending
}

func (cs *Checker) refreshName(m *monitoredMember) (pending bool) {
	if cs.members[physicalID{m.key.farm, m.key.name}] != m {
		return false // replaced by a reload
	}
	isSRV := dnsmembers.IsSRV(m.url)
	answer := cs.DNSCache.Follow(m.url.Hostname(), isSRV)
	now := time.Now()
	changed := m.replicas.Expire(now, func(addr string) bool { return cs.isUnreachable(m, addr) })
	if answer.Version != 0 && (changed || answer.Version != m.version) {
		m.version, changed = answer.Version, true
		if isSRV {
			m.replicas.SetServices(answer.Services, now)
		} else {
			m.replicas.SetAddrs(answer.Addrs, m.url.Port(), now)
		}
	}
	if changed {
		cs.syncChecks(m)
		cs.RequestSnapshot()
	}
	allFail := len(m.replicas.Replicas) > 0 && cs.allReplicasFail(m)
	if allFail {
		cs.DNSCache.Refresh(m.url.Hostname(), isSRV)
	}
	if !m.probing && dnsmembers.NeedsFamily(answer.Addrs) && m.isFamilyProbeDue(allFail) {
		m.probing = true
		cs.group.Go(func(ctx context.Context) { cs.probeFamilies(ctx, m, answer.Addrs) })
	}
	return answer.Pending || m.probing
}

// isUnreachable reports whether a request has recently failed to connect to a replica of m.
func (cs *Checker) isUnreachable(m *monitoredMember, addr string) bool {
	f := cs.Snapshot().Farm(m.key.farm)
	return f != nil && slices.ContainsFunc(f.Members, func(o *node.Member) bool {
		return o.Name == m.key.name && o.Replica().Addr == addr && o.Live.Unreachable(time.Now())
	})
}

// allReplicasFail reports whether each listed replica of m is down or was recently unreachable.
func (cs *Checker) allReplicasFail(m *monitoredMember) bool {
	f, now := cs.Snapshot().Farm(m.key.farm), time.Now()
	return f != nil && !slices.ContainsFunc(f.Members, func(o *node.Member) bool {
		return o.Physical != nil && o.Name == m.key.name && !o.Physical.Standing.Down &&
			!o.Live.Unreachable(now) && !dnsmembers.IsMissing(o)
	})
}

// isFamilyProbeDue reports whether to find out which address family of m works.
func (m *monitoredMember) isFamilyProbeDue(allFail bool) bool {
	age := time.Since(m.lastProbe)
	if allFail || m.replicas.Family == dnsmembers.Undecided {
		return age >= familyRetryInterval
	}
	return m.replicas.Family == dnsmembers.IPv6 && age >= familyRecheckInterval
}

// probeFamilies selects IPv4 if one of its addresses passes the member's health check or, without a
// check, accepts a connection. Otherwise it tries IPv6. The fixed order makes agents agree.
func (cs *Checker) probeFamilies(ctx context.Context, m *monitoredMember, addrs []netip.Addr) {
	working := dnsmembers.Undecided
	for _, family := range []dnsmembers.Family{dnsmembers.IPv4, dnsmembers.IPv6} {
		if m.anyPasses(ctx, family.Filter(addrs)) {
			working = family
			break
		}
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	m.probing, m.lastProbe = false, time.Now()
	if working != dnsmembers.Undecided && working != m.replicas.Family && ctx.Err() == nil {
		m.replicas.Family, m.version = working, 0
		cs.refreshName(m)
	}
}

// anyPasses checks all addresses once, and reports whether one of them is healthy.
func (m *monitoredMember) anyPasses(ctx context.Context, addrs []netip.Addr) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var passed atomic.Bool
	var wg sync.WaitGroup
	for _, a := range addrs {
		wg.Go(func() {
			origin, err := m.newOrigin(net.JoinHostPort(a.String(), m.url.Port()))
			if err != nil {
				return // Prepare has validated the settings
			}
			origin.Probe(ctx)
			if ready, _ := origin.Ready(); ready {
				passed.Store(true)
				cancel()
			}
		})
	}
	wg.Wait()
	return passed.Load()
}

// savedReplicas passes the replicas of a physical to the new process in an upgrade. Its JSON keys
// are part of the protocol.
type savedReplicas struct {
	Farm string         `json:"Farm"`
	Name string         `json:"Name"`
	URL  string         `json:"URL"`
	Set  dnsmembers.Set `json:"Set"`
}

// HandOver implements [component.Component].
func (cs *Checker) HandOver(e *upgrade.Handover) (resume func()) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	var all []savedReplicas
	for id, m := range cs.members {
		if len(m.replicas.Replicas) > 0 {
			all = append(all, savedReplicas{id.farm, id.name, m.key.url, m.replicas.Clone()})
		}
	}
	e.Put("replicas", all)
	return nil
}

// TakeOver implements [component.Component].
func (cs *Checker) TakeOver(e *upgrade.Handover) { e.Get("replicas", &cs.inherited) }

// restoreReplicas applies the replicas from the old process to members with an unchanged URL.
func (cs *Checker) restoreReplicas() {
	for _, saved := range cs.inherited {
		if m := cs.members[physicalID{saved.Farm, saved.Name}]; m != nil && m.key.url == saved.URL {
			m.replicas = saved.Set
			if !m.isChecked() {
				m.replicas.ForgetResults()
			}
		}
	}
	cs.inherited = nil
}
