package agent

import (
	"context"
	"errors"
	"net/url"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/health"
	"backhand/agent/internal/health/probes"
	"backhand/gossip/node"
)

// newVerifier returns the prober for members that have failed or were never contacted.
func (a *Agent) newVerifier() *probes.Verifier {
	return &probes.Verifier{
		Snapshot: a.snapshot.Load,
		Probe:    a.verifyMember,
		Unchecked: func(s *node.Snapshot) func(string) bool {
			isRouted, isChecked := a.routedFarmFilter(s), map[string]bool{}
			for _, f := range a.config.Load().Farm {
				isChecked[f.Name] = f.Check.On() && f.Check.Port == 0
			}
			return func(farm string) bool { return isRouted(farm) && !isChecked[farm] }
		},
	}
}

// probeSilentMember tests whether a request would reach a member whose beats are missing.
func (a *Agent) probeSilentMember(ctx context.Context, m *node.Member) error {
	if !probes.IsSafeToProbe(m) {
		return errors.New("its beats came from another address")
	}
	err := a.handler.Probe(ctx, m)
	if err == nil {
		a.gossip.Find(m.Node.ID, time.Now()) // keeps the node from expiring
	}
	return err
}

// verifyMember sends a probe request to an agent. To another server it connects as a TCP health
// check does, which includes the PROXY header and the TLS handshake.
func (a *Agent) verifyMember(ctx context.Context, m *node.Member) error {
	if m.Answers() || (m.Node != nil && !m.Node.TLS) {
		return a.handler.Probe(ctx, m)
	}
	cfg := a.config.Load()
	f, server := config.Farm{Name: m.Farm}, m.URL
	if m.Node != nil {
		f.Conns.Identity, server = cfg.Node.Identity, &url.URL{Scheme: "https", Host: m.HostPort()}
	}
	for i := range cfg.Farm {
		if m.Node == nil && cfg.Farm[i].Name == m.Farm {
			f.Conns = cfg.Farm[i].Conns
		}
	}
	// A server that is known by its address gets each request's host as the TLS server name, and
	// may reject a handshake without one. So only a failed connection shows that it is down.
	if _, isIP := m.Addr(); isIP && f.Conns.Identity.ServerName == "" &&
		m.Contact() == node.ContactUnverified {
		return a.probeMember(ctx, m)
	}
	f.Check = config.Check{Interval: probes.Timeout, Fall: 1, Rise: 1}
	physical := config.Physical{Name: m.Name, URL: server}
	return health.CheckOnce(ctx, &f, physical, m.Replica().Addr, a.dnsCache)
}
