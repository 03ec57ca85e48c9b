package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"backhand/agent/internal/failover/dnszone"
	"backhand/agent/internal/failover/outside"
	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/status"
)

const (
	// clientCacheTime is how long Java keeps an address beyond its TTL.
	clientCacheTime = 30 * time.Second
	maxForeignShown = 8
	// maxLateRounds is how long another host may take to add or withdraw itself.
	maxLateRounds = 2 * riseRounds

	readRemedy = "allow DNS queries to the zone's name servers, and check dns_failover.names, " +
		"server, resolvers and the key"
	elsewhereRemedy = "point it at one of the listed hosts, or remove it from dns_failover.names"
	staleRemedy     = "repair the zone transfers to that server, or remove it from the zone's NS records"
	conflictRemedy  = "give the name its own records instead of a wildcard, or try again"
)

// describeSet returns text such as "the IPv4 addresses of example.com".
func (k *keeper) describeSet() string { return "the " + k.ipVersion + " addresses of " + k.name }

func (k *keeper) describeElsewhere() string {
	return k.name + " is a CNAME, is proxied or points only at other hosts, so its " + k.ipVersion +
		" addresses are left alone"
}

func findRemedy(err error) string {
	if e, ok := errors.AsType[*dnszone.Error](err); ok {
		return e.Remedy
	}
	return conflictRemedy
}

func findReadRemedy(err error) string {
	if rejected, ok := errors.AsType[*dnszone.CredentialError](err); ok {
		return rejected.Remedy("dns_failover")
	}
	return readRemedy
}

// describeFault says why p should not be published, or returns "".
func (p *peer) describeFault() string {
	switch {
	case p.Kind == outside.Foreign, p.Kind == outside.OtherSite && !p.responds():
		return reasonForeign
	case !p.responds():
		return reasonSilent
	case p.Kind == outside.Drained:
		return reasonDrained
	case p.Kind == outside.Unable:
		return reasonCannotServe
	}
	return ""
}

// reportChanges adds an event for each change that this host has not made itself.
func (k *keeper) reportChanges(before []netip.Addr) {
	h := &k.history
	report := func(addr netip.Addr, reason string) {
		switch add := h.isPublished(addr); {
		case add == slices.Contains(before, addr):
		case k.written.addr == addr && k.written.add == add:
			k.written = decision{}
		default:
			reason = cmp.Or(reason, "another host or an operator changed the zone")
			k.reportChange(decision{addr: addr, add: add, reason: reason}, "")
		}
	}
	report(h.own, "")
	for _, p := range h.peers {
		switch {
		case !h.isPublished(p.addr):
			report(p.addr, p.describeFault())
		case p.Kind == outside.Serving:
			report(p.addr, reasonServing)
		default:
			report(p.addr, "")
		}
	}
}

func (k *keeper) reportChange(d decision, by string) {
	e := status.Event{Member: k.names.of(k.host), State: "dns", Who: by}
	for _, p := range k.history.peers {
		if p.addr == d.addr {
			e.Member = k.names.of(p.name)
		}
	}
	e.Why = fmt.Sprintf("removed %v from %s: %s", d.addr, k.name, d.reason)
	if d.add {
		e.Why = fmt.Sprintf("added %v to %s: %s", d.addr, k.name, d.reason)
	}
	k.addEvent(e)
}

// reportFunc adds a finding.
type reportFunc func(remedy, format string, args ...any)

func (k *keeper) addStatus(info *status.Info, now time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h := &k.history
	report := func(remedy, format string, args ...any) {
		f := finding.New(finding.DNSFailover, fmt.Sprintf(format, args...), remedy, time.Time{})
		if !slices.Contains(info.Findings, f) { // some apply to several names
			info.Findings = append(info.Findings, f)
		}
	}
	isUnread := h.unreadRounds >= failedRounds/2
	if isUnread {
		report(findReadRemedy(h.readErr), "cannot read %s, so this host does not change them: %v", k.describeSet(), h.readErr)
	}
	if !h.hasAnswer || h.blindRounds >= failedRounds/2 {
		return
	}
	d := decide(h, now)
	info.DNSAddresses = append(info.DNSAddresses, k.listAddresses(d, now)...)
	k.reportPeers(report)
	for _, r := range h.stale {
		report(staleRemedy, "%s", k.describeStale(r))
	}
	if !isUnread {
		k.reportSet(report, d, now)
	}
}

func (k *keeper) describeStale(r staleRecord) string {
	return fmt.Sprintf("the name server %s still gives clients %v for %s, which the zone no longer has", r.server, r.addr, k.name)
}

// reportSet reports the first problem that keeps this host from maintaining the record set.
func (k *keeper) reportSet(report reportFunc, d decision, now time.Time) {
	switch h := &k.history; {
	case h.pointsElsewhere():
		report(elsewhereRemedy, "%s", k.describeElsewhere())
	case h.lostRounds >= riseRounds:
		report("correct the address on all hosts, and reload",
			"the list of hosts has %v for %s, but this host does not have that address", h.own, k.names.of(k.host))
	case !k.canWrite():
	case h.writeErr != nil:
		report(findRemedy(h.writeErr), "cannot change %s: %v", k.describeSet(), h.writeErr)
	case d.addr.IsValid() && !h.isPropagating(now) && now.Before(h.budgetReturnsAt(d)):
		report("find the host that keeps failing with backhand events, or change the record by hand",
			"this host has used up its writes to %s, so the change of %v waits until %s",
			k.describeSet(), d.addr, h.budgetReturnsAt(d).UTC().Format("15:04:05 UTC"))
	case d.reason == reasonNotProbed:
		report("give all hosts the same list of hosts, and check this address and the firewall",
			"%v is not added to %s, because no probe from another host has arrived there", h.own, k.name)
	case h.answer.TTL > k.settings.TTL:
		report("lower the TTL in the zone, or raise dns_failover.ttl",
			"%s have a TTL of %v, so clients would keep a dead host for that long", k.describeSet(), h.answer.TTL)
	}
}

func (k *keeper) reportPeers(report reportFunc) {
	h := &k.history
	for _, p := range h.peers {
		name := k.names.of(p.name)
		remedy, fault := "check that host, and the firewalls on the way to it", "does not respond"
		if p.describeFault() == reasonForeign {
			remedy, fault = "check the address in the list of hosts", "is another server"
		}
		switch {
		case p.lateRounds >= maxLateRounds && k.canWrite() && !h.pointsElsewhere():
			report("run backhand status and backhand doctor on "+name,
				"%s is %s, but has not updated %s", name, p.Kind, k.describeSet())
		case k.isResponding(p):
		case h.isPublished(p.addr):
			if !k.canWrite() {
				remedy = "repair that host, or remove its record; with dns_failover.provider, agents remove it"
			}
			report(remedy, "%s points at %v (%s), which %s on port %d", k.name, p.addr, name, fault, k.settings.Port)
		case p.isWatchOnly:
		case p.sendsBeats:
			report(remedy, "%s omits %v (%s), which sends beats but %s on port %d", k.name, p.addr, name, fault, k.settings.Port)
		case k.memory.expects(p.addr):
			report("start that host or, if it is gone for good, run backhand forget "+human.NodeArgument(name, p.addr.String()),
				"%s (%v) has left DNS without a drain, and has not returned", name, p.addr)
		}
	}
}

// isResponding gives p the benefit of the doubt if this host may lack the IP version.
func (k *keeper) isResponding(p *peer) bool {
	return p.silentRounds < failedRounds || (k.ipVersion == "IPv6" && !k.history.own.IsValid() && !p.hasResponded)
}

func (k *keeper) listAddresses(d decision, now time.Time) (list []status.DNSAddress) {
	h := &k.history
	add := func(host string, addr netip.Addr, responds bool, reason string) {
		isStale := slices.ContainsFunc(h.stale, func(r staleRecord) bool { return r.addr == addr })
		a := status.DNSAddress{Name: k.name, Address: addr.String(), Host: k.names.of(host), Published: h.isPublished(addr) || isStale, Silent: !responds}
		a.Failing = a.Published && a.Silent
		if !a.Published {
			a.Reason = reason
		}
		list = append(list, a)
	}
	if h.own.IsValid() {
		add(k.host, h.own, h.lostRounds < riseRounds, k.explainAbsence(d))
	}
	for _, p := range h.peers {
		if p.isWatchOnly && !h.isPublished(p.addr) {
			continue
		}
		reason := p.describeFault()
		if left := p.cachedUntil.Sub(now); !p.responds() && left > time.Second {
			reason += fmt.Sprintf(", and clients that have cached it can fail for another %v", left.Round(time.Second))
		}
		add(p.name, p.addr, k.isResponding(p), reason)
	}
	slices.SortFunc(list, func(a, b status.DNSAddress) int { return cmp.Compare(a.Host, b.Host) })
	foreign := slices.DeleteFunc(slices.Clone(h.answer.Addrs), h.isOurs)
	for _, addr := range foreign[:min(len(foreign), maxForeignShown)] {
		add("", addr, true, "")
	}
	return list
}

// explainAbsence says why this host is not published.
func (k *keeper) explainAbsence(d decision) string {
	switch {
	case !k.canWrite():
		return "it has no DNS provider"
	case d.add:
		return "it is being added"
	}
	return d.reason
}

// Progress tells 'drain --wait' and 'undrain --wait' how far DNS has followed the command. Agents
// exchange it as JSON.
type Progress struct {
	Wait     string   `json:"wait"`     // the reason to keep waiting, or ""
	Warnings []string `json:"warnings"` // about records that will not follow
}

// describeWithdrawal returns a reason to wait, or a warning, or else the time until clients have
// dropped this host's address.
func (k *keeper) describeWithdrawal(now time.Time) (wait, warning string, left time.Duration) {
	h := &k.history
	stays := fmt.Sprintf("%s still points at %v", k.name, h.own)
	switch isPublished := h.isPublished(h.own); {
	case !k.canWrite() && isPublished:
		return "", stays + ", and that host has no usable dns_failover.provider", 0
	case len(h.peers) == 0 && isPublished:
		return "", stays + ", because no other host has an " + k.ipVersion + " address", 0
	case !h.isCurrent() && !k.canWrite(), h.pointsElsewhere():
		return "", "", 0
	case h.readErr != nil:
		return fmt.Sprintf("cannot read %s: %v", k.describeSet(), h.readErr), "", 0
	case isPublished && h.writeErr != nil:
		return fmt.Sprintf("%s: %v: %s", stays, h.writeErr, findRemedy(h.writeErr)), "", 0
	case isPublished && !h.anyPublished(h.canReplaceDrained):
		return stays + ", because no other published host can take its clients", "", 0
	case isPublished || !h.hasAnswer:
		return fmt.Sprintf("removing %v from %s", h.own, k.name), "", 0
	case !h.isOwnGone:
		return stays + " on some name servers", "", 0
	}
	return "", "", h.cachedUntil.Add(clientCacheTime).Sub(now)
}

// describeReturn returns a reason to wait, or a warning, until this host is published.
func (k *keeper) describeReturn(now time.Time) (wait, warning string) {
	h := &k.history
	absent := fmt.Sprintf("%s does not point at %v yet: ", k.name, h.own)
	switch err := cmp.Or(h.readErr, h.writeErr); {
	case h.isPublished(h.own) && !h.isPropagating(now), h.pointsElsewhere():
		return "", ""
	case err != nil:
		return "", absent + err.Error()
	case !k.canWrite():
		return "", absent + k.explainAbsence(decision{})
	}
	return absent + cmp.Or(k.explainAbsence(decide(h, now)), "waiting for the name servers"), ""
}

func describeProgress(keepers []*keeper, now time.Time) (p Progress) {
	var longest time.Duration
	for _, k := range keepers {
		if !k.history.own.IsValid() {
			continue
		}
		var wait, warning string
		var left time.Duration
		isDrained := k.condition(k.name).Drained
		k.mu.Lock()
		if isDrained {
			wait, warning, left = k.describeWithdrawal(now)
		} else {
			wait, warning = k.describeReturn(now)
		}
		k.mu.Unlock()
		p.Wait, longest = cmp.Or(p.Wait, wait), max(longest, left)
		if warning != "" {
			p.Warnings = append(p.Warnings, warning)
		}
	}
	if p.Wait == "" && longest > 0 {
		p.Wait = fmt.Sprintf("the host has left DNS, and caches expire in %v", (longest + time.Second - 1).Truncate(time.Second))
	}
	return p
}
