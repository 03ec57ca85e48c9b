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
)

// Resolver looks names up. A [*net.Resolver] is one.
type Resolver interface {
	// LookupNetIP returns the addresses of a host; network is "ip4" or "ip6".
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	// LookupSRV returns SRV records; service and proto are empty, and name is the whole name.
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, records []*net.SRV, err error)
}

const (
	// A name is looked up again every lookupInterval, give or take a tenth; after an error sooner at first: the pause doubles
	// from lookupAgain.
	lookupInterval      = 30 * time.Second
	minLookupRetryDelay = time.Second
	// lookupTimeout is how long one may take, with all the hosts that its SRV records name.
	lookupTimeout = 10 * time.Second
	// maxConcurrentLookups is how many names are looked up at a time.
	maxConcurrentLookups = 8
)

// peerResolver knows the addresses of peers. Names are looked up in the background, each by a goroutine of its own; whoever
// wants the addresses gets those of last time.
type peerResolver struct {
	self        netip.AddrPort // left out of the addresses, which are of its family
	resolver    Resolver
	log         *slog.Logger
	lookupSlots chan struct{} // one for each lookup under way

	cancel context.CancelFunc
	wg     sync.WaitGroup

	peers     []*resolvedPeer
	addrs     atomic.Pointer[[]netip.AddrPort]
	mu        sync.Mutex // of publish, and of the addrs of those peers that are names
	truncated bool       // there are more than MaxPeers, which was said
}

// resolvedPeer is a peer with the addresses that were found last.
type resolvedPeer struct {
	Peer
	addrs []netip.AddrPort

	// Only the goroutine of the name uses these.
	targets   []lookupTarget          // that its addresses are of; of a host name it is itself the only one
	hostAddrs map[string][]netip.Addr // of the targets
	failures  int                     // lookups in a row
}

type lookupTarget struct {
	host string
	port uint16
}

// newPeerResolver starts to look up the names. What the one before, if there was one, knows of them holds until more is known.
func newPeerResolver(cfg *UnicastConfig, peers []Peer, previous *peerResolver) *peerResolver {
	ctx, cancel := context.WithCancel(context.Background())
	d := &peerResolver{
		self: cfg.Listen, resolver: cfg.Resolver, log: cfg.Log, lookupSlots: make(chan struct{}, maxConcurrentLookups), cancel: cancel,
	}
	for _, p := range peers {
		if d.findPeer(p) != nil {
			continue // it is there twice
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
	d.publishAddrs() // before anybody else can
	for _, k := range d.peers {
		if !k.AddrPort().IsValid() {
			d.wg.Go(func() { d.refreshLoop(ctx, k) })
		}
	}
	return d
}

// findPeer returns what the directory knows of a peer, or nil.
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

// hasSamePeers reports whether the directory is that of these peers.
func (d *peerResolver) hasSamePeers(peers []Peer) bool {
	return slices.EqualFunc(d.peers, peers, func(k *resolvedPeer, p Peer) bool { return k.Peer == p })
}

// close ends all lookups, and returns when they have ended.
func (d *peerResolver) close() {
	d.cancel()
	d.wg.Wait()
}

// refreshLoop looks a name up again and again until the context ends.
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
		if !sleepContext(ctx, time.Duration(float64(delay)*(0.9+0.2*rand.Float64()))) {
			return
		}
	}
}

// resolvePeer learns the addresses of a peer. Those that could not be looked up now stay as they were; then there is an error.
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
			addrs = addrs[:MaxPeers+1] // of which publish cuts the last one, and says so
			break
		}
	}
	k.hostAddrs = hosts
	d.setPeerAddrs(k, addrs)
	return firstErr
}

// resolveTargets learns the hosts that a peer stands for. If it cannot, they stay as they were.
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

// lookUpSRV returns the hosts that the SRV records of a name stand for, at least one.
func lookUpSRV(ctx context.Context, resolver Resolver, name string) (targets []lookupTarget, err error) {
	_, records, err := resolver.LookupSRV(ctx, "", "", name)
	if err != nil {
		return nil, err
	}
	for _, r := range records[:min(len(records), MaxPeers)] {
		if r.Port != 0 && isHostName(r.Target) { // "." says that there is no such service
			targets = append(targets, lookupTarget{r.Target, r.Port})
		}
	}
	if targets == nil {
		return nil, fmt.Errorf("no SRV record of %s has a host and a port", name)
	}
	slices.SortFunc(targets, func(a, b lookupTarget) int { return cmp.Or(cmp.Compare(a.host, b.host), cmp.Compare(a.port, b.port)) })
	return targets, nil
}

// LookUp returns the addresses that a peer stands for, at most that many: its own, those of its name, or those of the hosts that
// its SRV records name. An error says what could not be looked up; there may be addresses all the same.
func (p Peer) LookUp(ctx context.Context, resolver Resolver, limit int) (addrs []netip.AddrPort, err error) {
	if a := p.AddrPort(); a.IsValid() {
		return []netip.AddrPort{a}, nil
	}
	targets := []lookupTarget{{p.Host, p.Port}}
	if p.IsSRV() {
		if targets, err = lookUpSRV(ctx, resolver, p.Host); err != nil {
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

// resolveHost returns the addresses of a host to which our socket can send.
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
		if a = a.Unmap(); a.Is4() == is4 && IsHostAddr(a) {
			found = append(found, a)
		}
	}
	if found == nil {
		return nil, fmt.Errorf("%s has no %s address to match gossip.listen %v", host, familyName(is4),
			d.self)
	}
	slices.SortFunc(found, netip.Addr.Compare) // name servers tell them in ever another order
	return found[:min(len(found), MaxPeers+1)], nil
}

// setPeerAddrs takes over the addresses of a peer.
func (d *peerResolver) setPeerAddrs(k *resolvedPeer, addrs []netip.AddrPort) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if slices.Equal(k.addrs, addrs) {
		return
	}
	k.addrs = addrs
	d.publishAddrs()
}

// recordLookupResult says it once when a name cannot be looked up any more, and once when it can be again.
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

// publishAddrs puts together the addresses of all peers, each once. It is called with mu held, but for the first time.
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
	addrs = addrs[:min(len(addrs), MaxPeers)]
	d.addrs.Store(&addrs)
}

// currentAddrs returns the addresses that are known at the moment.
func (d *peerResolver) currentAddrs() []netip.AddrPort { return *d.addrs.Load() }
