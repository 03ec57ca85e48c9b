package agent

import (
	"context"
	"hash/maphash"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/component"
	"backhand/agent/internal/dns01"
	"backhand/agent/internal/outside"
	"backhand/agent/internal/statedir"
	"backhand/gossip/node"
	"backhand/status"
)

const publishedAddressesFile, publishedNamesFile = "published.json", "published_names.json"

// outsideCheck is the component that checks the site's names as a visitor sees them. It also
// responds to the probes of other agents.
type outsideCheck struct {
	component.Base
	agent   *Agent
	checker *outside.Checker
	isOn    atomic.Bool

	seed      maphash.Seed
	liveNodes uint64 // a hash of their IDs and addresses
}

func (a *Agent) newOutsideCheck() *outsideCheck {
	return &outsideCheck{agent: a, seed: maphash.MakeSeed(), checker: outside.New(outside.Config{
		Dial: a.network.Dial, LocalAddrs: a.network.LocalAddrs, LookUp: net.DefaultResolver.LookupNetIP,
		Listed:          a.dnsFailover.Listed,
		FindNode:        func(addr netip.Addr) string { return cluster.FindLiveNode(a.snapshot.Load(), addr) },
		Remembered:      statedir.ReadJSON[[]netip.Addr](a.state, publishedAddressesFile),
		Remember:        func(addrs []netip.Addr) { statedir.SaveJSON(a.state, publishedAddressesFile, addrs) },
		RememberedNames: statedir.ReadJSON[[]string](a.state, publishedNamesFile),
		RememberNames:   func(names []string) { statedir.SaveJSON(a.state, publishedNamesFile, names) },
	})}
}

// publishedNames returns the names that have DNS failover or an automatic certificate. A wildcard
// has no addresses, but the hosts that it covers do.
func publishedNames(cfg *config.Config) []string {
	names := slices.Clone(cfg.DNSFailover.Names)
	for _, name := range slices.Concat(cfg.ACME.Names, cfg.ACME.DNS.Covered) {
		if !strings.HasPrefix(name, "*.") && !slices.Contains(cfg.DNSFailover.Names, name) {
			names = append(names, name)
		}
	}
	return names
}

func (o *outsideCheck) Prepare(_, cfg *config.Config) (component.Change, error) {
	s := outside.Settings{FailoverNames: cfg.DNSFailover.Names, Port: cfg.DNSFailover.Port, TLS: cfg.DNSFailover.TLS}
	for _, l := range cfg.Listen {
		_, text, _ := net.SplitHostPort(l.Address) // a Unix socket has no port
		port, _ := net.LookupPort("tcp", text)
		s.ListensOn80 = s.ListensOn80 || port == 80
		if l.Auto && (!s.TLS || port == 443) && port != 0 {
			s.Port, s.TLS = uint16(port), true
		}
	}
	if !cfg.Status.NoOutsideCheck && !o.agent.opt.Announce && s.Port != 0 {
		s.Names = publishedNames(cfg)
	}
	resolvers := slices.Concat(cfg.ACME.DNS.Resolvers, cfg.DNSFailover.DNS.Resolvers)
	solver := newDNSSolver(config.ACMEDNS{Resolvers: resolvers}, o.agent.network)
	s.NewZone = func(name string) outside.Zone { return dns01.NewPublicName(solver, name) }
	return component.Change{Commit: func(*component.Group) {
		o.checker.Configure(s)
		o.isOn.Store(len(s.Names) > 0)
	}}, nil
}

func (o *outsideCheck) Run(ctx context.Context) { o.checker.Run(ctx) }

// Repair checks again when a node goes silent, returns or changes its address.
func (o *outsideCheck) Repair(*component.Group) {
	if !o.isOn.Load() {
		return
	}
	type identity struct {
		id   node.ID
		addr netip.AddrPort
	}
	var hash uint64
	now := time.Now()
	for _, n := range o.agent.snapshot.Load().Nodes {
		if !n.IsSilent(now) { // a node that is leaving still serves
			hash ^= maphash.Comparable(o.seed, identity{n.ID, n.Addr})
		}
	}
	if hash != o.liveNodes {
		o.liveNodes = hash
		o.checker.Recheck()
	}
}

func (o *outsideCheck) AddStatus(info *status.Info, _ time.Time) { o.checker.AddStatus(info) }

// ServeHTTP responds to a probe.
func (o *outsideCheck) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a, cfg := o.agent, o.agent.config.Load()
	addr, _ := netip.ParseAddr(r.Header.Get(outside.ProbeHeader)) // an invalid one matches nothing
	response, ok := a.dnsFailover.AnswerProbe(r.Host, addr)
	isAutomatic := slices.Contains(cfg.ACME.Names, r.Host) || slices.Contains(cfg.ACME.DNS.Covered, r.Host)
	switch {
	case ok:
	case !isAutomatic && !slices.Contains(cfg.DNSFailover.Names, r.Host):
		response.Kind = outside.OtherSite
	case isAutomatic && !a.certs.hasCertificate(r.Host), !a.readiness.seemsAble():
		response.Kind = outside.Down
	default:
		response.Kind = outside.Up
	}
	response.Process = o.checker.Process()
	w.Header().Set(outside.ProbeHeader, response.String())
}
