package outside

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
	"backhand/agent/internal/failover/dnszone"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/hostnet"
	"backhand/agent/internal/process/statedir"
	"backhand/gossip/node"
	"backhand/status"
)

const publishedAddressesFile, publishedNamesFile = "published.json", "published_names.json"

// Options holds what a [Component] needs from its agent.
type Options struct {
	Announce  bool // the agent accepts no clients
	Dir       *statedir.Dir
	Network   hostnet.Network
	Config    func() *config.Config
	Snapshot  func() *node.Snapshot
	NewSolver func(config.ACMEDNS) *dnszone.Solver
	// Listed returns the addresses that DNS failover probes.
	Listed func() map[netip.Addr]Listed
	// AnswerForFailover returns the response to a probe, if DNS failover covers the name.
	AnswerForFailover func(name string, addr netip.Addr) (Response, bool)
	// HasCertificate reports whether a name's automatic certificate has been issued.
	HasCertificate func(name string) bool
	// SeemsAble reports whether the agent could serve clients when it last checked.
	SeemsAble func() bool
}

// Component checks the site's names as a visitor sees them. It also responds to the probes of other
// agents.
type Component struct {
	component.Base
	Checker *Checker

	opt  Options
	isOn atomic.Bool

	seed      maphash.Seed
	liveNodes uint64 // a hash of their IDs and addresses
}

// NewComponent returns a component that checks nothing until it is configured.
func NewComponent(opt Options) *Component {
	return &Component{opt: opt, seed: maphash.MakeSeed(), Checker: New(Config{
		Dial: opt.Network.Dial, LocalAddrs: opt.Network.LocalAddrs, LookUp: net.DefaultResolver.LookupNetIP,
		Listed:          opt.Listed,
		FindNode:        func(addr netip.Addr) string { return cluster.FindLiveNode(opt.Snapshot(), addr) },
		Remembered:      statedir.ReadJSON[[]netip.Addr](opt.Dir, publishedAddressesFile),
		Remember:        func(addrs []netip.Addr) { statedir.SaveJSON(opt.Dir, publishedAddressesFile, addrs) },
		RememberedNames: statedir.ReadJSON[[]string](opt.Dir, publishedNamesFile),
		RememberNames:   func(names []string) { statedir.SaveJSON(opt.Dir, publishedNamesFile, names) },
	})}
}

// PublishedNames returns the names that have DNS failover or an automatic certificate. A wildcard
// has no addresses, but the hosts that it covers do.
func PublishedNames(cfg *config.Config) []string {
	names := slices.Clone(cfg.DNSFailover.Names)
	for _, name := range slices.Concat(cfg.ACME.Names, cfg.ACME.DNS.Covered) {
		if !strings.HasPrefix(name, "*.") && !slices.Contains(cfg.DNSFailover.Names, name) {
			names = append(names, name)
		}
	}
	return names
}

// Prepare implements [component.Component].
func (c *Component) Prepare(_, cfg *config.Config) (component.Change, error) {
	s := Settings{FailoverNames: cfg.DNSFailover.Names, Port: cfg.DNSFailover.Port, TLS: cfg.DNSFailover.TLS}
	for _, l := range cfg.Listen {
		_, text, _ := net.SplitHostPort(l.Address) // a Unix socket has no port
		port, _ := net.LookupPort("tcp", text)
		s.ListensOn80 = s.ListensOn80 || port == 80
		if l.Auto && (!s.TLS || port == 443) && port != 0 {
			s.Port, s.TLS = uint16(port), true
		}
	}
	if !cfg.Status.NoOutsideCheck && !c.opt.Announce && s.Port != 0 {
		s.Names = PublishedNames(cfg)
	}
	resolvers := slices.Concat(cfg.ACME.DNS.Resolvers, cfg.DNSFailover.DNS.Resolvers)
	solver := c.opt.NewSolver(config.ACMEDNS{Resolvers: resolvers})
	s.NewZone = func(name string) Zone { return dnszone.NewPublicName(solver, name) }
	return component.Change{Commit: func(*component.Group) {
		c.Checker.Configure(s)
		c.isOn.Store(len(s.Names) > 0)
	}}, nil
}

// Run implements [component.Component].
func (c *Component) Run(ctx context.Context) { c.Checker.Run(ctx) }

// Repair checks again when a node goes silent, returns or changes its address.
func (c *Component) Repair(*component.Group) {
	if !c.isOn.Load() {
		return
	}
	type identity struct {
		id   node.ID
		addr netip.AddrPort
	}
	var hash uint64
	now := time.Now()
	for _, n := range c.opt.Snapshot().Nodes {
		if !n.IsSilent(now) { // a node that is leaving still serves
			hash ^= maphash.Comparable(c.seed, identity{n.ID, n.Addr})
		}
	}
	if hash != c.liveNodes {
		c.liveNodes = hash
		c.Checker.Recheck()
	}
}

// AddStatus implements [component.Component].
func (c *Component) AddStatus(info *status.Info, _ time.Time) { c.Checker.AddStatus(info) }

// ServeHTTP responds to a probe.
func (c *Component) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	cfg := c.opt.Config()
	addr, _ := netip.ParseAddr(r.Header.Get(ProbeHeader)) // an invalid one matches nothing
	response, ok := c.opt.AnswerForFailover(r.Host, addr)
	isAutomatic := slices.Contains(cfg.ACME.Names, r.Host) || slices.Contains(cfg.ACME.DNS.Covered, r.Host)
	switch {
	case ok:
	case !isAutomatic && !slices.Contains(cfg.DNSFailover.Names, r.Host):
		response.Kind = OtherSite
	case isAutomatic && !c.opt.HasCertificate(r.Host), !c.opt.SeemsAble():
		response.Kind = Down
	default:
		response.Kind = Up
	}
	response.Process = c.Checker.Process()
	w.Header().Set(ProbeHeader, response.String())
}
