package outside

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"backhand/gossip/doctor"
	"backhand/gossip/finding"
	"backhand/gossip/pace"
	"backhand/gossip/text/human"
	"backhand/status"
)

const (
	vanishedRemedy = "restore the records, or remove the name from the configuration"

	maxFindings      = 8 // one for each address and fault
	maxNamesInText   = 3
	maxNamesInStatus = 8

	// doctorTimeout is shorter than the timeout of the control socket's clients.
	doctorTimeout      = 25 * time.Second
	doctorPollInterval = 100 * time.Millisecond
)

func (a address) describe() string {
	if a.host == "" {
		return a.addr.String()
	}
	return fmt.Sprintf("%v (%s)", a.addr, human.Printable(a.host))
}

// explainFault returns what visitors find at a faulty address, and the remedy.
func (a address) explainFault(port uint16) (problem, remedy string) {
	switch {
	case a.hasMoved && !a.wasOurs && a.state == stateDead:
		return "which does not respond", "correct the record in DNS"
	case a.hasMoved && a.state == stateForeign:
		return "where another server responds without a certificate for the name",
			"check the records in DNS, and that the domain has not expired"
	case a.state == stateDead:
		return "which does not respond", "repair that host, or remove the address from DNS"
	case a.state == stateForeign:
		return "where another server responds without a certificate for the name", "remove the address from DNS"
	case a.onOtherPort && a.Kind != Down && a.Kind != Unable:
		return fmt.Sprint("which fails on port ", port), "check the firewall of that host, and run backhand status there"
	case a.Kind == OtherSite:
		return "whose agent does not have the name", "give that host the current configuration, and reload"
	}
	return "whose agent cannot serve the name", "run backhand status on that host"
}

// fault is one address with one problem, and the names that have it.
type fault struct {
	address
	names           []string
	problem, remedy string
}

func (f fault) describe() string {
	names, verb := human.List(f.names, maxNamesInText), "points"
	if len(f.names) > 1 {
		verb = "point"
	}
	return fmt.Sprintf("%s %s at %s, %s", names, verb, f.address.describe(), f.problem)
}

// isReportedByFailover reports whether DNS failover has its own findings for the address of a name.
// It has none for an agent that responds but cannot serve.
func (c *Checker) isReportedByFailover(name string, a address) bool {
	return a.isListed && a.state != stateFailing && slices.Contains(c.settings.FailoverNames, name)
}

// listFaults returns the confirmed faults that include accepts. c.mu must be held.
func (c *Checker) listFaults(include func(name string, a address) bool) (all []fault) {
	for _, name := range c.settings.Names {
		for _, a := range c.names[name].addresses {
			if !c.isFaulty(a) || !include(name, a) {
				continue
			}
			problem, remedy := a.explainFault(c.settings.Port)
			i := slices.IndexFunc(all, func(f fault) bool { return f.addr == a.addr && f.problem == problem })
			if i >= 0 {
				all[i].names = append(all[i].names, name)
			} else if len(all) < maxFindings {
				all = append(all, fault{a, []string{name}, problem, remedy})
			}
		}
	}
	return all
}

// isNews reports whether a fault is worth a finding. c.mu must be held.
func (c *Checker) isNews(name string, a address) bool {
	return !c.isReportedByFailover(name, a) && c.isOfOneAddress(name, a)
}

// isOfOneAddress is false if all agents of a name fail. The cause is then a certificate or a farm,
// which has its own report. c.mu must be held.
func (c *Checker) isOfOneAddress(name string, a address) bool {
	isServing := func(o address) bool { return o.state == stateServing }
	return a.state != stateFailing || slices.ContainsFunc(c.names[name].addresses, isServing)
}

// describeVanished reports the names that have lost all their records, or returns "". c.mu must be
// held.
func (c *Checker) describeVanished() string {
	var names []string
	for _, name := range c.settings.Names {
		if c.names[name].hasVanished {
			names = append(names, name)
		}
	}
	if names == nil {
		return ""
	}
	return "DNS no longer has an address for " + human.ListClauses(names)
}

// AddStatus adds the findings and addresses. It must be called after DNS failover has added its
// own.
func (c *Checker) AddStatus(info *status.Info) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if text := c.describeVanished(); text != "" {
		f := finding.New(finding.DNSFailover, text, vanishedRemedy, time.Time{})
		f.Level = finding.LevelErrors
		info.Findings = append(info.Findings, f)
	}
	var names []string // those with faults come first
	for _, f := range c.listFaults(c.isNews) {
		found := finding.New(finding.DNSFailover, f.describe(), f.remedy, f.faultySince)
		info.Findings = append(info.Findings, found.About(f.names[0]))
		if !slices.Contains(names, f.names[0]) {
			names = append(names, f.names[0])
		}
	}
	for _, name := range c.settings.Names {
		if len(names) >= maxNamesInStatus {
			break
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for _, name := range names {
		for _, a := range c.names[name].addresses {
			if !c.isReportedByFailover(name, a) {
				info.DNSAddresses = insertAddress(info.DNSAddresses, c.newRow(name, a))
			}
		}
	}
}

// newRow returns the status of an address. c.mu must be held.
func (c *Checker) newRow(name string, a address) status.DNSAddress {
	row := status.DNSAddress{Name: name, Address: a.addr.String(), Host: a.host, Published: true, State: string(a.state)}
	if c.isSuspect(a) || c.isUnconfirmed(a) {
		row.State = string(stateUnknown)
	}
	row.Failing = c.isFaulty(a) && c.isNews(name, a)
	row.Silent = row.Failing && a.state == stateDead
	return row
}

// insertAddress adds a row or completes one from DNS failover, and keeps the rows of each name
// together.
func insertAddress(rows []status.DNSAddress, row status.DNSAddress) []status.DNSAddress {
	at := len(rows)
	for i, o := range rows {
		switch {
		case o.Name == row.Name && o.Address == row.Address && o.Host != "":
			rows[i].Failing = o.Failing || (o.Published && row.Failing)
			return rows
		case o.Name == row.Name && o.Address == row.Address:
			rows[i] = row
			return rows
		case o.Name == row.Name:
			at = i + 1
		}
	}
	return slices.Insert(rows, at, row)
}

// Diagnose checks all names again, as far as doctorTimeout allows. Run must be running.
func (c *Checker) Diagnose(ctx context.Context) (results []doctor.Result) {
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	began := time.Now()
	c.Recheck()
	for !c.isSettled(began) && pace.Sleep(ctx, doctorPollInterval) {
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	add := func(state doctor.State, text, remedy string) {
		results = append(results, doctor.Result{Check: "addresses", State: state, Text: human.Printable(text), Do: remedy})
	}
	for _, f := range c.listFaults(c.isOfOneAddress) {
		add(doctor.Fail, f.describe(), f.remedy)
	}
	if text := c.describeVanished(); text != "" {
		add(doctor.Fail, text, vanishedRemedy)
	}
	var serving, unknown []string
	var visitedAt time.Time
	for _, name := range c.settings.Names {
		r := c.names[name]
		i := slices.IndexFunc(r.addresses, func(a address) bool { return a.state != stateServing })
		own := slices.IndexFunc(r.addresses, func(a address) bool { return a.isLocal })
		switch {
		case r.hasVanished, slices.ContainsFunc(r.addresses, c.isFaulty):
		case r.beganAt.IsZero():
			unknown = append(unknown, name+" has not been checked yet")
		case r.err != nil:
			unknown = append(unknown, fmt.Sprintf("%s: %v", name, r.err))
		case len(r.addresses) == 0:
			unknown = append(unknown, name+" has no address")
		case i >= 0:
			a := r.addresses[i]
			reason := cmp.Or(unknownReasons[a.Kind], "an agent responds on another port, or has just failed")
			unknown = append(unknown, fmt.Sprintf("%s points at %s, where %s", name, a.describe(), reason))
		case own >= 0 && c.lastVisit(r.addresses[own].addr).IsZero():
			unknown = append(unknown, fmt.Sprintf("%s points at this host, whose port %d no other host has used lately",
				name, c.settings.Port))
		default:
			serving = append(serving, name)
			if own >= 0 {
				visitedAt = c.lastVisit(r.addresses[own].addr)
			}
		}
	}
	if len(serving) > 0 {
		text := "agents serve at all published addresses of " + human.ListClauses(serving)
		if !visitedAt.IsZero() {
			text += fmt.Sprintf("; this host cannot test its own firewall, but another connected %v ago",
				time.Since(visitedAt).Round(time.Second))
		}
		add(doctor.OK, text, "")
	}
	if len(unknown) > 0 {
		add(doctor.Note, "this host cannot tell what visitors see: "+human.ListClauses(unknown), "")
	}
	return results
}

var unknownReasons = map[Kind]string{
	Silent:    "nothing responds to this host",
	Connected: "a server accepts connections but does not respond",
	Foreign:   "a proxy or another server responds",
	OtherSite: "an agent of another site responds",
}

// isSettled reports whether all names have been checked since began, and no fault is in doubt.
func (c *Checker) isSettled(began time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.names {
		if (r.beganAt.Before(began) && !c.isDNSBlocked) || slices.ContainsFunc(r.addresses, c.isSuspect) {
			return false
		}
	}
	return true
}
