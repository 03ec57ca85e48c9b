package dnsfailover

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"backhand/agent/internal/failover/outside"
)

// response is the result of a probe.
type response struct {
	outside.Response
	sendsBeats  bool
	isWatchOnly bool // it is in the list of hosts, but is not meant to be in DNS
}

// responds reports whether the host itself has responded. The kernel accepts connections for a
// frozen agent too, and another server may have the address, but neither sends beats.
func (r response) responds() bool {
	switch r.Kind {
	case outside.Silent, outside.Foreign:
		return false
	case outside.Connected, outside.OtherSite:
		return r.sendsBeats
	}
	return true
}

// sendsProbes reports whether the host takes part in DNS failover.
func (r response) sendsProbes() bool {
	return r.Kind == outside.Serving || r.Kind == outside.Drained || r.Kind == outside.Unable
}

// prober probes the hosts for one name.
type prober struct {
	*outside.Prober
	port       uint16
	useTLS     bool
	sendsBeats func(host string) (sends, isWatchOnly bool)
}

func (p prober) probeAll(ctx context.Context, peers []*peer) []response {
	ctx, cancel := context.WithTimeout(ctx, roundInterval)
	defer cancel()
	responses := make([]response, len(peers))
	var wg sync.WaitGroup
	for i, peer := range peers {
		wg.Go(func() {
			r := &responses[i]
			r.Response = p.Probe(ctx, netip.AddrPortFrom(peer.addr, p.port), p.useTLS)
			r.sendsBeats, r.isWatchOnly = p.sendsBeats(peer.name)
		})
	}
	wg.Wait()
	return responses
}

// AnswerProbe returns the response to a probe, if this host manages that address of name.
func (c *Component) AnswerProbe(name string, addr netip.Addr) (_ outside.Response, ok bool) {
	for _, k := range c.listKeepers() {
		if k.name == name && addr.IsValid() && k.history.own == addr {
			return k.answerProbe(k.condition(name)), true
		}
	}
	return outside.Response{}, false
}

func (k *keeper) answerProbe(c Condition) outside.Response {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.history.isOwnConfirmed, k.history.probedAt = true, time.Now()
	return c.response()
}

func (c Condition) response() outside.Response {
	r := outside.Response{Kind: outside.Serving, MissingCertificates: c.MissingCertificates}
	if c.Drained {
		r.Kind = outside.Drained
	} else if !c.isAble() {
		r.Kind = outside.Unable
	}
	return r
}

// Listed returns the last result for each address of the first name.
func (c *Component) Listed() map[netip.Addr]outside.Listed {
	all, keepers := map[netip.Addr]outside.Listed{}, c.listKeepers()
	for _, k := range keepers {
		if k.name == keepers[0].name {
			k.addListed(all)
		}
	}
	return all
}

func (k *keeper) addListed(all map[netip.Addr]outside.Listed) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h := &k.history
	if !h.hasAnswer {
		return
	}
	if h.own.IsValid() && !h.isOwnLost(time.Now()) {
		all[h.own] = outside.Listed{Response: h.self.response(), Host: k.names.of(k.host), IsSelf: true}
	}
	for _, p := range h.peers {
		all[p.addr] = outside.Listed{Response: p.Response, Host: k.names.of(p.name)}
	}
}
