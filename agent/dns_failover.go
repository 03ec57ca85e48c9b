package agent

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/failover/dnsfailover"
	"backhand/agent/internal/failover/dnszone"
	"backhand/agent/internal/failover/outside"
	"backhand/agent/internal/process/hostnet"
	"backhand/agent/internal/process/listeners"
	"backhand/agent/internal/process/statedir"
	"backhand/agent/internal/report/redact"
	"backhand/gossip/doctor"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/text/human"
	"backhand/status"
)

const (
	// dnsProgressMessage is the channel message that asks a node for its dnsfailover.Progress.
	dnsProgressMessage = "dns_progress"
	dnsFailoverFile    = "dns_failover.json"

	// The agent counts as able to serve until maxFailedPolls polls in a row have failed.
	readinessPollInterval = 500 * time.Millisecond
	maxFailedPolls        = 4
)

func (a *Agent) newDNSFailover() *dnsfailover.Component {
	var pollsLeft atomic.Int32
	c := &dnsfailover.Component{
		NewSolver: func(d config.ACMEDNS) *dnszone.Solver { return newDNSSolver(d, a.network) },
		Dial:      a.network.Dial, LocalAddrs: a.network.LocalAddrs,
		Load:      func() dnsfailover.Saved { return statedir.ReadJSON[dnsfailover.Saved](a.state, dnsFailoverFile) },
		Save:      func(s dnsfailover.Saved) { statedir.SaveJSON(a.state, dnsFailoverFile, s) },
		Condition: func(name string) dnsfailover.Condition { return a.describeCondition(name, pollsLeft.Load() > 0) },
		Watch: func(ctx context.Context) {
			for ok := true; ok; ok = pace.Tick(ctx, readinessPollInterval) {
				if a.readiness.canServe() {
					pollsLeft.Store(maxFailedPolls)
				} else if pollsLeft.Load() > 0 {
					pollsLeft.Add(-1)
				}
			}
		},
		SendsBeats: func(name string, addrs []netip.Addr) (sends, isWatchOnly bool) {
			now := time.Now()
			nodes := a.gossip.Matching(func(n *node.Node) bool {
				isHost := n.Name == name || slices.ContainsFunc(addrs, func(addr netip.Addr) bool { return cluster.HasAddress(n, addr) })
				return isHost && cluster.IsLive(n, now)
			})
			return len(nodes) > 0, len(nodes) == 1 && nodes[0].IsWatchOnly()
		},
		FindNode: func(addr netip.Addr) string { return human.Printable(cluster.FindLiveNode(a.snapshot.Load(), addr)) },
		AddEvent: func(e status.Event) {
			a.log.Info("DNS changed", "node", e.Member, "change", e.Why, "by_this_host", e.Who != "")
			a.metrics.History().Add(e)
			a.outside.Checker.Recheck()
		},
	}
	cluster.Handle(a.peers, dnsProgressMessage, func(struct{}) (dnsfailover.Progress, error) {
		return redact.Value(a.config.Load(), c.Progress()), nil
	})
	return c
}

// describeCondition returns this host's fitness for the clients of name.
func (a *Agent) describeCondition(name string, canServe bool) dnsfailover.Condition {
	cfg, state := a.config.Load(), a.State()
	isDeploying := a.deployer.Announced().KeepsClients()
	c := dnsfailover.Condition{
		Drained:  state == node.Draining && !isDeploying,
		CanServe: canServe && state != node.Leaving && a.isListening(cfg, cfg.DNSFailover.Port),
	}
	c.InTransition = state == node.Leaving || (isDeploying && !c.CanServe)
	for _, host := range cfg.ACME.Names {
		if !a.certs.hasCertificate(host) {
			_, parent, _ := strings.Cut(name, ".")
			c.MissingCertificates++
			c.LacksCertificate = c.LacksCertificate || host == name || host == "*."+parent
		}
	}
	for _, x := range cfg.Absent {
		if x.Certificate && x.Listen != "" {
			c.MissingCertificates++
		}
	}
	return c
}

// isListening reports whether a listener on port is open.
func (a *Agent) isListening(cfg *config.Config, port uint16) bool {
	return slices.ContainsFunc(cfg.Listen, func(l config.Listen) bool {
		return strings.HasSuffix(l.Address, ":"+strconv.Itoa(int(port))) &&
			!a.problems.Has(finding.Listen, listeners.Listen+" "+l.Key())
	})
}

// addDNSProgress tells a waiting command how far DNS has followed the state of n.
func (a *Agent) addDNSProgress(ctx context.Context, n *node.Node, s *control.NodeStatus) (err error) {
	var p dnsfailover.Progress
	if n.ID == a.state.ID() {
		p = redact.Value(a.config.Load(), a.dnsFailover.Progress())
	} else if !n.AnnounceOnly && !n.Untrusted && cluster.IsLive(n, time.Now()) {
		p, err = askNode[dnsfailover.Progress](ctx, a, n, dnsProgressMessage)
	}
	s.DNSWait, s.Warnings = human.Printable(p.Wait), append(s.Warnings, p.Warnings...)
	return err
}

// checkDNSFailover returns nil unless the agent runs the configuration with that hash.
func (a *Agent) checkDNSFailover(ctx context.Context, hash uint64) ([]doctor.Result, error) {
	cfg := a.config.Load()
	if cfg.Hash != hash {
		return nil, nil
	}
	var addresses []doctor.Result
	var wg sync.WaitGroup
	wg.Go(func() { addresses = redact.Value(cfg, a.outside.Checker.Diagnose(ctx)) })
	records := dnsfailover.Check(ctx, cfg, newDNSSolver(cfg.DNSFailover.DNS, a.network))
	wg.Wait()
	return slices.Concat(records, addresses, a.certs.diagnose()), nil
}

// CheckDNSFailover tests the zone and the credentials of [config.DNSFailover], and changes no
// address record. If the agent runs cfg, the test runs there, with the service's user and sandbox.
// The agent then also checks the published addresses of all names with an automatic certificate.
func CheckDNSFailover(ctx context.Context, c *control.Client, cfg *config.Config) (results []doctor.Result) {
	if len(outside.PublishedNames(cfg)) == 0 {
		return nil
	}
	if c.Call(ctx, http.MethodPost, "/dns_failover/check", cfg.Hash, &results) == nil && results != nil {
		return results
	}
	return dnsfailover.Check(ctx, cfg, newDNSSolver(cfg.DNSFailover.DNS, hostnet.System))
}
