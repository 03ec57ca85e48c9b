package routedrift

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/process/component"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/status"
)

// maxFindings leaves room for other findings.
const maxFindings = 8

// Comparer is the component that compares this agent's routes with those of its peers.
type Comparer struct {
	component.Base
	Config        func() *config.Config
	OnlyAnnounces bool // the agent accepts no clients

	detector Detector
}

// Prepare implements [component.Component].
func (c *Comparer) Prepare(_, cfg *config.Config) (component.Change, error) {
	var table *Table
	if !c.OnlyAnnounces && !cfg.Gossip.Alone() {
		table = routeTable(cfg)
	}
	return component.Change{Commit: func(*component.Group) { c.detector.SetTable(table, time.Now()) }}, nil
}

// Observe passes the beats in a new snapshot to the detector.
func (c *Comparer) Observe(s *node.Snapshot, now time.Time) {
	var live []*node.Node
	for _, n := range s.Nodes {
		if len(n.RouteDigests) > 0 && n.ID != s.Self && cluster.IsAlive(s, n, s.Clock(now)) {
			live = append(live, n)
		}
	}
	c.detector.Observe(live, now)
}

// Announce returns the digests for the next beat.
func (c *Comparer) Announce() []byte { return c.detector.Announce() }

// AddStatus implements [component.Component].
func (c *Comparer) AddStatus(info *status.Info, now time.Time) {
	self, drifts := c.Config().Node, c.detector.Drifts(now)
	for i, d := range drifts[:min(len(drifts), maxFindings)] {
		var peers []string
		for _, n := range d.Peers {
			peers = append(peers, fmt.Sprintf("%s (%v)", n.Name, n.Addr))
		}
		slices.Sort(peers)
		subject := "the routes for " + cmp.Or(d.Site, "the default site (routes without host)")
		if addr, ok := strings.CutPrefix(d.Site, siteListPrefix); ok {
			subject = "the lists of sites (route.host) at the shared address " + addr
		} else if d.Site == siteListOfHosts {
			subject = "the lists of sites (route.host)"
		}
		if i == maxFindings-1 && len(drifts) > maxFindings {
			subject += " and further sites"
		}
		problem := fmt.Sprintf("%s differ between %s (%v) and %s",
			subject, self.Name, self.Address, human.ListClauses(peers))
		const remedy = "run backhand apply on the one with the right routes, or set " +
			"proxy.compare_routes = false if the difference is intended"
		info.Findings = append(info.Findings, finding.New(finding.RoutesDiffer, problem, remedy, d.Since))
	}
}
