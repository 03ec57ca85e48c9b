package gossip

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/pace"
)

// Resolver looks up DNS names. [*net.Resolver] implements it.
type Resolver interface {
	// LookupNetIP returns the addresses of a host; network is "ip4" or "ip6".
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	// LookupSRV returns SRV records. It is called with the full name and no service or proto.
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, records []*net.SRV, err error)
}

const (
	// Names are resolved every lookupInterval ±10%. After an error, retries back off exponentially
	// from minLookupRetryDelay.
	lookupInterval      = 30 * time.Second
	minLookupRetryDelay = time.Second
	// lookupTimeout covers one peer, including all targets of its SRV records.
	lookupTimeout        = 10 * time.Second
	maxConcurrentLookups = 8
)

// peerResolver caches the addresses of unicast peers. One goroutine per name refreshes them.
type peerResolver struct {
	self        netip.AddrPort // excluded from the results; selects the address family
	resolver    Resolver
	log         *slog.Logger
	lookupSlots chan struct{} // semaphore for concurrent lookups

	cancel context.CancelFunc
	wg     sync.WaitGroup

	peers     []*resolvedPeer
	hasNames  bool // some peers are names
	addrs     atomic.Pointer[peerAddrs]
	mu        sync.Mutex // guards publishAddrs and the addrs of peers that are names
	truncated bool       // there are more than MaxPeers addresses, and this was logged
}

// peerAddrs is an immutable set of the addresses of all peers.
type peerAddrs struct {
	list     []netip.AddrPort
	contains map[netip.AddrPort]bool // also has this node, and the addresses beyond MaxPeers
}

// resolvedPeer is a peer with its last known addresses.
type resolvedPeer struct {
	Peer
	addrs []netip.AddrPort

	// Only the peer's refreshLoop uses these fields.
	targets   []lookupTarget          // the SRV targets, or just the host name itself
	hostAddrs map[string][]netip.Addr // by target host
	failures  int                     // consecutive failed lookups
}

type lookupTarget struct {
	host string
	port uint16
}

// newPeerResolver starts resolving peers, beginning with the results of previous, which may be nil.
func newPeerResolver(cfg *UnicastConfig, peers []Peer, previous *peerResolver) *peerResolver {
	ctx, cancel := context.WithCancel(context.Background())
	d := &peerResolver{
		self: cfg.Listen, resolver: cfg.Resolver, log: cfg.Log, lookupSlots: make(chan struct{}, maxConcurrentLookups), cancel: cancel,
	}
	for _, p := range peers {
		if d.findPeer(p) != nil {
			continue // duplicate
		}
		k := previous.findPeer(p)
		if k == nil {
			k = &resolvedPeer{Peer: p}
		}
		if a := p.AddrPort(); a.IsValid() && a.Addr().Is4() == d.self.Addr().Is4() {
			k.addrs = []netip.AddrPort{a}
		}
		d.peers = append(d.peers, k)
	}
	d.publishAddrs() // no other goroutine is running yet
	for _, k := range d.peers {
		if !k.AddrPort().IsValid() {
			d.hasNames = true
			d.wg.Go(func() { d.refreshLoop(ctx, k) })
		}
	}
	return d
}

// findPeer returns the entry for p, or nil. d may be nil.
func (d *peerResolver) findPeer(p Peer) *resolvedPeer {
	if d == nil {
		return nil
	}
	i := slices.IndexFunc(d.peers, func(k *resolvedPeer) bool { return k.Peer == p })
	if i < 0 {
		return nil
	}
	return d.peers[i]
}

func (d *peerResolver) hasSamePeers(peers []Peer) bool {
	return slices.EqualFunc(d.peers, peers, func(k *resolvedPeer, p Peer) bool { return k.Peer == p })
}

// close cancels all lookups and waits for them.
func (d *peerResolver) close() {
	d.cancel()
	d.wg.Wait()
}

// refreshLoop resolves a peer periodically until ctx is done.
func (d *peerResolver) refreshLoop(ctx context.Context, k *resolvedPeer) {
	for {
		select {
		case d.lookupSlots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		err := d.resolvePeer(ctx, k)
		<-d.lookupSlots
		if ctx.Err() != nil {
			return
		}
		d.recordLookupResult(k, err)
		delay := lookupInterval
		if k.failures > 0 {
			delay = min(minLookupRetryDelay<<min(k.failures-1, 10), lookupInterval)
		}
		if !pace.Sleep(ctx, time.Duration(float64(delay)*(0.9+0.2*rand.Float64()))) {
			return
		}
	}
}

// resolvePeer updates a peer's addresses. Names that fail keep their old ones and yield an error.
func (d *peerResolver) resolvePeer(ctx context.Context, k *resolvedPeer) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	firstErr := d.resolveTargets(ctx, k)
	hosts := make(map[string][]netip.Addr, len(k.targets))
	var addrs []netip.AddrPort
	for _, t := range k.targets {
		if _, done := hosts[t.host]; !done {
			found, err := d.resolveHost(ctx, t.host)
			if err != nil {
				found, firstErr = k.hostAddrs[t.host], cmp.Or(firstErr, err)
			}
			hosts[t.host] = found
		}
		for _, a := range hosts[t.host] {
			addrs = append(addrs, netip.AddrPortFrom(a, t.port))
		}
		if len(addrs) > MaxPeers {
			addrs = addrs[:MaxPeers+1] // publishAddrs drops the extra one and logs a warning
			break
		}
	}
	k.hostAddrs = hosts
	d.setPeerAddrs(k, addrs)
	return firstErr
}

// resolveTargets updates the peer's target hosts. On error it leaves them unchanged.
func (d *peerResolver) resolveTargets(ctx context.Context, k *resolvedPeer) error {
	if !k.IsSRV() {
		k.targets = []lookupTarget{{k.Host, k.Port}}
		return nil
	}
	targets, err := lookUpSRV(ctx, d.resolver, k.Host)
	if err == nil {
		k.targets = targets
	}
	return err
}

// lookUpSRV returns the targets of name's SRV records, at least one.
func lookUpSRV(ctx context.Context, resolver Resolver, name string) (targets []lookupTarget, err error) {
	_, records, err := resolver.LookupSRV(ctx, "", "", name)
	if err != nil {
		return nil, err
	}
	for _, r := range records[:min(len(records), MaxPeers)] {
		if r.Port != 0 && isHostName(r.Target) { // "." means that the service is unavailable
			targets = append(targets, lookupTarget{r.Target, r.Port})
		}
	}
	if targets == nil {
		return nil, fmt.Errorf("no SRV record of %s has a host and a port", name)
	}
	slices.SortFunc(targets, func(a, b lookupTarget) int { return cmp.Or(cmp.Compare(a.host, b.host), cmp.Compare(a.port, b.port)) })
	return targets, nil
}

// LookUp resolves p to at most limit addresses, following SRV records if necessary. It may return
// both addresses and an error if only some lookups fail.
func (p Peer) LookUp(ctx context.Context, resolver Resolver, limit int) (addrs []netip.AddrPort, err error) {
	if a := p.AddrPort(); a.IsValid() {
		return []netip.AddrPort{a}, nil
	}
	targets := []lookupTarget{{p.Host, p.Port}}
	if p.IsSRV() {
		targets, err = lookUpSRV(ctx, resolver, p.Host)
		if err != nil {
			return nil, err
		}
	}
	for _, t := range targets[:min(len(targets), limit)] {
		if len(addrs) == limit {
			break
		}
		found, hostErr := resolver.LookupNetIP(ctx, "ip", t.host)
		if hostErr != nil {
			err = hostErr
		}
		for _, a := range found[:min(len(found), limit-len(addrs))] {
			addrs = append(addrs, netip.AddrPortFrom(a.Unmap(), t.port))
		}
	}
	if addrs == nil && err == nil {
		err = fmt.Errorf("%s has no address", p.Host)
	}
	return addrs, err
}

// resolveHost returns the addresses of host that match the socket's address family.
func (d *peerResolver) resolveHost(ctx context.Context, host string) ([]netip.Addr, error) {
	is4 := d.self.Addr().Is4()
	network := "ip6"
	if is4 {
		network = "ip4"
	}
	all, err := d.resolver.LookupNetIP(ctx, network, host)
	if err != nil {
		return nil, err
	}
	var found []netip.Addr
	for _, a := range all {
		a = a.Unmap()
		if a.Is4() == is4 && IsHostAddr(a) {
			found = append(found, a)
		}
	}
	if found == nil {
		return nil, fmt.Errorf("%s has no %s address to match gossip.listen %v", host, familyName(is4),
			d.self)
	}
	slices.SortFunc(found, netip.Addr.Compare) // name servers rotate the order
	return found[:min(len(found), MaxPeers+1)], nil
}

// setPeerAddrs stores a peer's addresses and publishes them if they have changed.
func (d *peerResolver) setPeerAddrs(k *resolvedPeer, addrs []netip.AddrPort) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if slices.Equal(k.addrs, addrs) {
		return
	}
	k.addrs = addrs
	d.publishAddrs()
}

// recordLookupResult counts failures, and logs when a name stops or resumes resolving.
func (d *peerResolver) recordLookupResult(k *resolvedPeer, err error) {
	switch {
	case err != nil && k.failures == 0:
		d.log.Warn("cannot resolve a name in gossip.peers; keeping its last addresses and retrying",
			"name", k.Host, "addresses", len(k.addrs), "err", err)
	case err == nil && k.failures > 0:
		d.log.Info("a name in gossip.peers resolves again", "name", k.Host, "addresses", len(k.addrs))
	}
	k.failures++
	if err == nil {
		k.failures = 0
	}
}

// publishAddrs stores the union of all addresses. d.mu must be held, except during construction.
func (d *peerResolver) publishAddrs() {
	seen := map[netip.AddrPort]bool{d.self: true}
	addrs := []netip.AddrPort{}
	for _, k := range d.peers {
		for _, a := range k.addrs {
			if !seen[a] {
				seen[a] = true
				addrs = append(addrs, a)
			}
		}
	}
	truncated := len(addrs) > MaxPeers
	if truncated && !d.truncated {
		d.log.Warn("gossip.peers has too many addresses; those over the limit get no beats "+
			"from this node", "addresses", len(addrs),
			"limit", MaxPeers)
	}
	d.truncated = truncated
	d.addrs.Store(&peerAddrs{addrs[:min(len(addrs), MaxPeers)], seen})
}

func (d *peerResolver) currentAddrs() []netip.AddrPort { return d.addrs.Load().list }
