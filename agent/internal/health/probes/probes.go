// Package probes detects nodes whose beats arrive but which requests cannot reach, for example
// because a firewall passes only UDP, node.address is wrong, or gossip.accept excludes this host.
// Clients do not notice this while other members take the requests. It also determines whether this
// host reaches any member at all.
package probes

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"backhand/agent/internal/process/component"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/proxy"
	"backhand/status"
)

const (
	probeInterval = 10 * time.Second // per probe, regardless of cluster size
	confirmBeats  = 3                // before a retry; a new node does not know its peers yet
	maxFindings   = 4

	// Timeout limits one probe. It allows for one or two lost SYNs.
	Timeout = 4 * time.Second
)

// Prober is the component that probes, in turn, the nodes that this host may send requests to.
type Prober struct {
	component.Base
	Members  func() []*node.Member // see [Nodes]
	Probe    func(context.Context, *node.Member) error
	Interval func() time.Duration // this node's beat interval
	Verifier *Verifier            // runs with the Prober; may be nil

	mu     sync.Mutex
	failed map[node.ID]finding.Finding
}

// Nodes returns one member for each live peer in the selected farms that is safe to probe.
func Nodes(s *node.Snapshot, now time.Time, of func(farm string) bool) (all []*node.Member) {
	seen := map[node.ID]bool{s.Self: true}
	for _, f := range s.Farms {
		if !of(f.Name) {
			continue
		}
		for _, m := range f.Candidates {
			n := m.Node
			if n != nil && !seen[n.ID] && n.Age(s.Clock(now)) <= n.Beats(confirmBeats) && IsSafeToProbe(m) {
				seen[n.ID], all = true, append(all, m)
			}
		}
	}
	return all
}

// IsSafeToProbe reports whether m's address is trustworthy. An unauthenticated beat can claim any
// address, so it counts only if it came from that address.
func IsSafeToProbe(m *node.Member) bool {
	n := m.Node
	return n == nil || n.Key != 0 || n.From.Unmap() == n.Addr.Addr()
}

// Run implements [component.Component].
func (p *Prober) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	if p.Verifier != nil {
		wg.Go(func() { p.Verifier.Run(ctx) })
	}
	for round, turn := 0, 0; pace.Sleep(ctx, probeInterval); round++ {
		members := p.Members()
		suspects := p.suspects(members)
		switch {
		case len(suspects) > 0 && round%2 == 0:
			// One fix often repairs all nodes, so continue while they recover.
			for i := range suspects {
				if m := suspects[(round/2+i)%len(suspects)]; !p.checkNode(ctx, m) {
					break
				}
			}
		case len(members) > 0:
			p.checkNode(ctx, members[turn%len(members)])
			turn++
		}
	}
}

// suspects returns the members that failed a probe or a recent connection. It forgets failures of
// nodes that are no longer members.
func (p *Prober) suspects(members []*node.Member) (all []*node.Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	still := map[node.ID]finding.Finding{}
	for _, m := range members {
		f, failed := p.failed[m.Node.ID]
		if failed {
			still[m.Node.ID] = f
		}
		if failed || m.Live.Unreachable(time.Now()) {
			all = append(all, m)
		}
	}
	p.failed = still
	return all
}

// checkNode probes a node, updates its finding, and reports whether the node has recovered.
func (p *Prober) checkNode(ctx context.Context, m *node.Member) (recovered bool) {
	id := m.Node.ID
	since := time.Now()
	err := p.probe(ctx, m)
	p.mu.Lock()
	before, failed := p.failed[id]
	p.mu.Unlock()
	if failed {
		since = before.Since
	} else if err != nil && pace.Sleep(ctx, node.Beats(p.Interval(), confirmBeats)) {
		err = p.probe(ctx, m)
	}
	present := err != nil && slices.ContainsFunc(p.Members(), func(o *node.Member) bool { return o.Node.ID == id })
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.failed, id)
	if present && ctx.Err() == nil { // a dead node is reported elsewhere
		m.Live.SetContact(node.ContactFailed)
		problem, remedy := Explain(m, err)
		p.failed[id] = finding.New(finding.Hop, problem, remedy, since)
	}
	return failed && err == nil
}

func (p *Prober) probe(ctx context.Context, m *node.Member) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	return p.Probe(ctx, m)
}

// AddStatus implements [component.Component].
func (p *Prober) AddStatus(info *status.Info, _ time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := slices.SortedFunc(maps.Values(p.failed), func(a, b finding.Finding) int { return a.Since.Compare(b.Since) })
	info.Findings = append(info.Findings, all[:min(len(all), maxFindings)]...)
}

// AgentTLSRemedy is the fix for [RefusesAgentTLS].
const AgentTLSRemedy = "gossip.tls requires that the node's gossip.accept and listen.peers admit this host"

// RefusesAgentTLS reports whether err means that n responded in clear text to gossip.tls.
func RefusesAgentTLS(n *node.Node, err error) bool {
	return !n.TLS && errors.As(err, new(tls.RecordHeaderError))
}

// Explain describes a failed probe and how to fix it.
func Explain(m *node.Member, err error) (problem, remedy string) {
	reason, remedy := err.Error(), "check that the node's node.address points to its agent (with "+
		"https:// if it uses TLS) and that node.ca on this host trusts its certificate"
	timeout, _ := errors.AsType[net.Error](err)
	switch {
	case errors.Is(err, proxy.ErrHopRefused):
		remedy = "check that the node lists this host in gossip.accept, " +
			"receives this host's beats, and has the same gossip.keys"
	case m.Answers() && RefusesAgentTLS(m.Node, err):
		reason, remedy = "it does not accept TLS from this host", AgentTLSRemedy
	case errors.Is(err, proxy.ErrHopUnproved),
		m.Answers() && !m.Node.TLS && errors.As(err, new(*tls.CertificateVerificationError)):
		remedy = "give both nodes the same gossip.keys"
	case errors.Is(err, syscall.ECONNREFUSED):
		reason, remedy = "connection refused", "check that the node has a [[listen]] on the port of "+
			"its node.address and that no firewall rejects it"
	case timeout != nil && timeout.Timeout(), errors.Is(err, syscall.EHOSTUNREACH):
		reason, remedy = "no response", "allow TCP to that port in the firewalls between the two hosts"
	}
	return fmt.Sprintf("beats from %s arrive, but requests to %s fail (%s)",
		m.Name, m.HostPort(), reason), remedy
}
