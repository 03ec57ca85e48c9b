package agent

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/certs/acme"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/cluster/channel"
	"backhand/agent/internal/failover/dnszone"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/hostnet"
	"backhand/agent/internal/process/upgrade"
	"backhand/agent/internal/report/diagnose"
	"backhand/gossip"
	"backhand/gossip/doctor"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/status"
)

// acmeComponent obtains certificates from a CA and shares them with the other fronts.
type acmeComponent struct {
	component.Base
	agent   *Agent
	manager *acme.Manager
	fileErr atomic.Value // string; from the last reload of the certificate files
}

func (a *Agent) newCertificates() *acmeComponent {
	const message = "certificates"
	c := &acmeComponent{agent: a}
	cfg := acme.Config{
		Self: a.state.ID(), Log: a.log, ReadFile: readCertificateFile,
		AbsentPeers: c.absentPeers, Lookup: net.DefaultResolver.LookupNetIP,
		Peers: func() ([]*node.Node, bool) {
			if !a.channel.Enabled() {
				return nil, false
			}
			return c.acmePeers(), !c.hasSilentPeer()
		},
		Send: func(ctx context.Context, to *node.Node, sealed []byte) (response []byte, err error) {
			err = a.channel.Call(ctx, to, message, sealed, &response)
			return response, err
		},
	}
	if a.state.Path() != "" {
		cfg.Dir = filepath.Join(a.state.Path(), "acme")
	}
	c.manager = acme.New(cfg)
	channel.Handle(a.channel, message, func(*node.Node) error {
		if !c.manager.SharingEnabled() {
			return acme.ErrNotShared
		}
		return nil
	}, c.manager.HandleSync)
	return c
}

// ordersCertificates reports whether this agent orders certificates through ACME.
func (a *Agent) ordersCertificates(cfg *config.Config) bool {
	return len(cfg.ACME.Names) > 0 && !cfg.ACME.Idle && !a.opt.Announce
}

// hasCertificate reports whether an automatic certificate for name is being served and has not
// expired.
func (c *acmeComponent) hasCertificate(name string) bool {
	pair := c.manager.Certificate(name)
	return pair != nil && time.Now().Before(pair.Leaf.NotAfter)
}

// diagnose returns a failure for 'backhand doctor' if a name has no valid certificate.
func (c *acmeComponent) diagnose() []doctor.Result {
	missing := slices.DeleteFunc(slices.Clone(c.agent.config.Load().ACME.Names), c.hasCertificate)
	if len(missing) == 0 {
		return nil
	}
	return []doctor.Result{{
		Check: "certificates", State: doctor.Fail, Text: "there is no certificate yet for " + human.ListClauses(missing),
		Do: "run backhand status, which shows why if the order has failed or waits",
	}}
}

// acmePeers returns the other live nodes that order certificates.
func (c *acmeComponent) acmePeers() []*node.Node {
	s, now := c.agent.snapshot.Load(), time.Now()
	return c.agent.gossip.Matching(func(n *node.Node) bool { return n.ACME && cluster.IsAlive(s, n, now) })
}

// hasSilentPeer reports whether a node that orders certificates has gone silent without leaving. It
// may still be running beyond a partition.
func (c *acmeComponent) hasSilentPeer() bool {
	s, now := c.agent.snapshot.Load(), time.Now()
	return len(c.agent.gossip.Matching(func(n *node.Node) bool {
		return n.ACME && n.State != node.Leaving && !cluster.IsAlive(s, n, now)
	})) > 0
}

// absentPeers returns the addresses of the other hosts in gossip.peers that have no live agent.
func (c *acmeComponent) absentPeers(ctx context.Context) (absent []netip.Addr) {
	cfg := c.agent.config.Load()
	s := c.agent.snapshot.Load()
	now := time.Now()
	local := cfg.Gossip.Listen.Addr()
	running := map[netip.Addr]bool{local: true, cfg.Node.Address.Addr(): true}
	for _, n := range c.agent.gossip.Matching(func(n *node.Node) bool { return cluster.IsAlive(s, n, now) }) {
		running[n.From.Unmap()], running[n.Addr.Addr()] = true, true
	}
	for _, peer := range cfg.Gossip.Peers {
		addrs, _ := peer.LookUp(ctx, net.DefaultResolver, gossip.MaxPeers) // the transport reports errors
		for _, addr := range addrs {
			// Beats use one address family, and /etc/hosts may map this host's name to loopback.
			if a := addr.Addr(); !running[a] && a.Is4() == local.Is4() && !a.IsLoopback() {
				absent = append(absent, a)
			}
		}
	}
	return absent
}

func (c *acmeComponent) Prepare(_, cfg *config.Config) (component.Change, error) {
	x := cfg.ACME
	var files []acme.File
	for _, l := range cfg.Listen {
		for _, f := range l.Certificates {
			files = append(files, acme.File{Cert: f.Cert, Key: f.Key, Pair: &f.Pair})
		}
	}
	var solver *dnszone.Solver
	if x.DNS.Provider != "" {
		solver = newDNSSolver(x.DNS, c.agent.network)
	}
	return component.Change{Commit: func(*component.Group) {
		s := acme.Settings{
			Names: x.Names, Directory: x.Directory, Email: x.Email, Roots: x.Roots, Secret: x.Secret, ServeOnly: !c.agent.ordersCertificates(cfg),
			EABKeyID: x.EABKeyID, EABKey: x.EABKey, Files: files, Profile: x.Profile,
			DNSNames: x.DNS.Names, Covered: x.DNS.Covered, Solver: solver,
			Node: cfg.Node.Name, DiscoveryDelay: max(3*time.Second, 3*cfg.Gossip.Interval),
		}
		if !cfg.Status.NoOutsideCheck {
			s.Precheck = c.agent.outside.Checker.TestChallenge
		}
		c.manager.Configure(s)
	}}, nil
}

// newDNSSolver returns a solver without a provider if this host has no DNS credentials.
func newDNSSolver(d config.ACMEDNS, network hostnet.Network) *dnszone.Solver {
	s := &dnszone.Solver{
		Timeout: d.Timeout, Resolvers: d.Resolvers, Dial: network.Dial,
		PropagationTimeout: d.PropagationTimeout, PropagationDelay: d.PropagationDelay,
	}
	switch d.Provider {
	case "rfc2136":
		s.Provider = dnszone.NewRFC2136(s, d.Server, d.KeyName, d.KeyAlgorithm, d.Key)
	case "cloudflare":
		s.Provider = dnszone.NewCloudflare(d.Key)
	case "hook":
		s.Provider = dnszone.NewHook(d.Hook)
	}
	return s
}

func (c *acmeComponent) Run(ctx context.Context) { c.manager.Run(ctx) }

func (c *acmeComponent) Repair(*component.Group) { c.manager.FlushUnsaved() }

func (c *acmeComponent) HandOver(e *upgrade.Handover) (resume func()) {
	state, resume := c.manager.HandOver()
	e.Put("acme", state)
	return resume
}

func (c *acmeComponent) TakeOver(e *upgrade.Handover) {
	var state acme.Handover
	e.Get("acme", &state)
	c.manager.TakeOver(state)
}

// maxOrderFindings limits the findings about failed orders: if the CA is down, every name fails.
const maxOrderFindings = 5

func (c *acmeComponent) AddStatus(info *status.Info, now time.Time) {
	cfg := c.agent.config.Load()
	states, problems := c.manager.Report()
	failing := 0
	for _, s := range states {
		info.Certificates = append(info.Certificates, status.Certificate{
			Names: []string{s.Name}, From: s.NotBefore, Until: s.NotAfter, Renew: s.NextOrder,
			Source: s.Source, OrderedBy: s.OrderedBy, Error: s.LastError, Missing: !c.hasCertificate(s.Name),
		})
		if s.LastError != "" && failing < maxOrderFindings {
			problems, failing = append(problems, orderFailureFinding(s, cfg, now)), failing+1
		}
	}
	problems = append(problems, diagnose.ExpiringClientCertificates(cfg, now)...)
	if !c.agent.opt.Announce {
		fileErr, _ := c.fileErr.Load().(string)
		info.Certificates = append(info.Certificates, fileCertificateStatus(cfg, fileErr, now)...)
	}
	switch {
	case !c.agent.ordersCertificates(cfg) || (c.manager.SharingEnabled() && c.agent.channel.Enabled()) || len(c.acmePeers()) == 0:
	case cfg.ACME.Secret == nil && len(cfg.ACME.DNS.Names) == len(cfg.ACME.Names):
		problems = append(problems, newFinding(finding.Certificate, "each front orders its own "+
			"certificates, which Let's Encrypt allows for at most 5",
			"give all fronts the same acme.secret"))
	case cfg.ACME.Secret == nil:
		problems = append(problems, newFinding(finding.Certificate, "other fronts also order "+
			"certificates, and an order fails if the CA's challenge reaches one of them",
			"give all fronts the same acme.secret"))
	default:
		problems = append(problems, newFinding(finding.Certificate, "each front orders its own "+
			"certificates, which Let's Encrypt allows for at most 5",
			`set gossip.keys with key_mode = "enforce", so that they can share certificates`))
	}
	for _, f := range problems {
		f.Text, f.Remedy = human.Printable(f.Text), human.Printable(f.Remedy)
		info.Findings = append(info.Findings, f)
	}
}

func orderFailureFinding(s acme.State, cfg *config.Config, now time.Time) finding.Finding {
	const minute = "2006-01-02 15:04 UTC"
	problem := "there is no certificate for " + s.Name
	if s.NotAfter.After(now) {
		problem = fmt.Sprintf("the certificate for %s expires at %s and has not been renewed", s.Name, s.NotAfter.UTC().Format(minute))
	}
	if s.NextOrder.After(now) {
		problem += " (next attempt: " + s.NextOrder.UTC().Format(minute) + ")"
	}
	cause, remedy := s.Failure()
	remedy = cmp.Or(remedy, "see the agent's log")
	if cfg.Proxy.Cloudflare && !s.NotAfter.After(now) && !slices.Contains(cfg.ACME.DNS.Names, s.Name) {
		remedy += `; if Cloudflare has "Always Use HTTPS", use its SSL mode "Full" instead of ` +
			`"Full (strict)" until the certificate has arrived`
	}
	return newFinding(finding.Certificate, problem+": "+cause, remedy)
}
