package gossip

import (
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"backhand/gossip/finding"
)

// Findings returns the current problems, with causes ordered before their consequences.
func (g *Gossiper) Findings(now time.Time) []finding.Finding {
	g.mu.Lock()
	links := g.links
	addr := g.announcedAddr.Addr()
	unicast, usesUnicast := g.direct.finding(now)
	quiet, lastHeard := g.table.countIfAllQuiet(now)
	clone := g.clone
	duplicates := g.table.duplicateFindings(now)
	g.mu.Unlock()
	if len(links) == 0 {
		return nil
	}
	var all []finding.Finding
	const outageRemedy = "check the network interface and its routes, and run backhand doctor"
	for _, l := range links {
		if since, err := l.health.sendOutage(); err != nil {
			problem := fmt.Sprintf("cannot send beats to %v (retrying): %v", l, err)
			all = append(all, finding.New(finding.Outage, problem, outageRemedy, since))
		}
		if since, err := l.health.receiveOutage(); err != nil {
			problem := fmt.Sprintf("cannot receive beats on %v (retrying): %v", l, err)
			all = append(all, finding.New(finding.Outage, problem, outageRemedy, since))
		}
	}
	for _, l := range links {
		if since, missing := l.health.loopbackMissing(now); missing && asLoopbackTransport(l.Transport) != nil {
			all = append(all, g.loopbackFinding(l, addr, since))
		}
	}
	if usesUnicast {
		all = append(all, unicast)
	}
	if quiet >= minPeersForAlone {
		all = append(all, aloneFinding(quiet, lastHeard))
	}
	if f, late := g.lateness.finding(); late {
		all = append(all, f)
	}
	if f, ok := clone.finding(g.cfg.ID, now); ok {
		all = append(all, f)
	}
	return append(all, duplicates...)
}

func (g *Gossiper) loopbackFinding(l *link, addr netip.Addr, since time.Time) finding.Finding {
	remedy := "check whether a firewall on this host drops incoming packets for that port"
	if addr.IsValid() && !g.acceptsAddr(addr.Unmap()) {
		remedy = fmt.Sprintf("add the network of this host's own address %v to gossip.accept", addr)
	}
	problem := fmt.Sprintf("this host does not receive its own beats to %v, so it probably does not "+
		"receive beats from other hosts either", l)
	return finding.New(finding.Loopback, problem, remedy, since)
}

// minPeersForAlone is the number of silent peers that is reported as a problem of this host. Fewer
// are reported only one by one.
const minPeersForAlone = 3

func aloneFinding(nodes int, since time.Time) finding.Finding {
	problem := fmt.Sprintf("all %d peers are silent", nodes)
	return finding.New(finding.Alone, problem, "check this host's cable and switch port and any "+
		"firewall on the gossip port, and run backhand doctor", since)
}

// findingLogger logs when findings appear and resolve, each kind at most once a minute. It skips
// outages and clones, which are logged where they are detected.
type findingLogger struct {
	active    map[string]bool
	nextLogAt map[string]time.Time
}

const findingLogInterval = time.Minute

func (t *findingLogger) logChanges(log *slog.Logger, found []finding.Finding, now time.Time) {
	if len(found) == 0 && len(t.active) == 0 {
		return
	}
	present := map[string]bool{}
	for _, f := range found {
		if f.Kind == finding.Outage.Name || f.Kind == finding.Clone.Name || present[f.Kind] {
			continue
		}
		present[f.Kind] = true
		if !t.active[f.Kind] && !now.Before(t.nextLogAt[f.Kind]) {
			log.Warn(f.Text, "finding", f.Kind)
			t.active[f.Kind], t.nextLogAt[f.Kind] = true, now.Add(findingLogInterval)
		}
	}
	for kind := range t.active {
		if !present[kind] {
			log.Info("finding resolved", "finding", kind)
			delete(t.active, kind)
		}
	}
}
