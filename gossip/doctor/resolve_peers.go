package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"backhand/gossip"
)

const (
	lookupTimeout    = 3 * time.Second
	seedDialTimeout  = 2 * time.Second
	maxResolvedPeers = 64
	maxAddrsPerPeer  = 64
	maxSeedDials     = 16
)

// resolvePeers resolves configured peers or seeds. self identifies this host among them.
func (ex *examination) resolvePeers(ctx context.Context, peers []gossip.Peer, self netip.AddrPort) []Place {
	peers = peers[:min(len(peers), maxResolvedPeers)]
	places := make([]Place, len(peers))
	slots := make(chan struct{}, maxConcurrency)
	var wg sync.WaitGroup
	for i, p := range peers {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			places[i] = ex.resolvePeer(ctx, p)
			places[i].Self = slices.Contains(places[i].Addrs, self)
		})
	}
	wg.Wait()
	return places
}

func (ex *examination) resolvePeer(ctx context.Context, p gossip.Peer) Place {
	out := Place{Name: p.String()}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var err error
	out.Addrs, err = p.LookUp(ctx, ex.sys.resolver, maxAddrsPerPeer)
	if len(out.Addrs) == 0 {
		out.Error = lookupErrorText(err)
	}
	return out
}

func lookupErrorText(err error) string {
	if e, isDNS := errors.AsType[*net.DNSError](err); isDNS {
		if e.IsTimeout {
			return "the DNS lookup timed out"
		}
		return e.Err
	}
	return err.Error()
}

// dialSeeds connects to the seeds' addresses and records the results in Place.Doors.
func (ex *examination) dialSeeds(ctx context.Context, places []Place) []Place {
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxConcurrency)
	var mu sync.Mutex
	n := 0
	for i := range places {
		p := &places[i]
		p.Doors = map[string]string{}
		for _, a := range p.Addrs {
			n++
			if n > maxSeedDials || a == ex.facts.Advertise {
				continue
			}
			slots <- struct{}{}
			wg.Go(func() {
				defer func() { <-slots }()
				reason := ex.dialSeed(ctx, a)
				mu.Lock()
				defer mu.Unlock()
				p.Doors[a.String()] = reason
			})
		}
	}
	wg.Wait()
	return places
}

// dialSeed connects to a over TCP and returns the reason for failure, or "" on success.
func (ex *examination) dialSeed(ctx context.Context, a netip.AddrPort) string {
	ctx, cancel := context.WithTimeout(ctx, seedDialTimeout)
	defer cancel()
	c, err := ex.sys.dial(ctx, "tcp", a.String())
	if err == nil {
		_ = c.Close()
		return ""
	}
	if ctx.Err() != nil {
		return fmt.Sprintf("no response within %v", seedDialTimeout)
	}
	return shortErrorText(err)
}
