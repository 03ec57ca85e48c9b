package doctor

import (
	"fmt"
	"slices"

	"backhand/gossip/text/human"
)

// State is the outcome of a check.
type State string

// Possible states of a check.
const (
	OK      State = "ok"
	Fail    State = "FAIL"
	Note    State = "note"    // informational; not a failure
	Skipped State = "skipped" // a check that it depends on failed
)

// Result is the result of one check. Each string is a single line of printable characters.
type Result struct {
	Check string `json:"check"`
	State State  `json:"state"`
	Text  string `json:"text"`         // what was observed
	Do    string `json:"do,omitempty"` // suggested remedy
	Code  Code   `json:"code,omitempty"`
}

// Code identifies a failure that a program treats specially. Most results have none.
type Code string

// The codes.
const (
	CodeNoMembers   Code = "no_members"    // a farm is empty, and nothing else is wrong
	CodeDNSUnusable Code = "dns_unusable"  // the records of DNS failover are unreadable, or a wildcard
	CodeDNSRefused  Code = "dns_refused"   // the provider does not let the key change them
	CodeDNSWrongKey Code = "dns_wrong_key" // the key is of another kind or algorithm; the text says which
	CodeDNSProxied  Code = "dns_proxied"   // they are proxied, or are a CNAME
)

// Report is the result of [Judge].
type Report struct {
	Checks  []Result `json:"checks"`
	Failed  int      `json:"failed"` // number of failed checks
	Verdict string   `json:"verdict"`
}

// outcome is a Result without the check's name. The zero value means the check does not apply.
type outcome struct {
	state        State
	text, remedy string
	code         Code
	isPartial    bool // the check failed, but its children are still meaningful
}

func pass(format string, args ...any) outcome {
	return outcome{state: OK, text: fmt.Sprintf(format, args...)}
}

// notice returns an informational outcome. The remedy may be empty.
func notice(remedy, format string, args ...any) outcome {
	return outcome{state: Note, text: fmt.Sprintf(format, args...), remedy: remedy}
}

func fail(remedy, format string, args ...any) outcome {
	return outcome{state: Fail, text: fmt.Sprintf(format, args...), remedy: remedy}
}

// downgradeIf turns a failure into a note if harmless is true.
func (o outcome) downgradeIf(harmless bool) outcome {
	if harmless && o.state == Fail {
		o.state = Note
	}
	return o
}

// partialIf marks a failure as partial if partial is true, so that child checks are not skipped.
func (o outcome) partialIf(partial bool) outcome {
	o.isPartial = partial
	return o
}

// check is a node in the tree of checks.
type check struct {
	name     string
	run      func() outcome
	children []check
}

// nestChecks makes each check a child of the previous one and returns the first.
func nestChecks(checks ...check) check {
	for i := len(checks) - 1; i > 0; i-- {
		checks[i-1].children = append(checks[i-1].children, checks[i])
	}
	return checks[0]
}

// runChecks runs checks in preorder. failed is the name of a failed ancestor, or "".
func (r *Report) runChecks(checks []check, failed string) {
	for _, c := range checks {
		f, failedAncestor := c.run(), failed
		switch {
		case f.state == "": // not applicable, but its children may be
		case failed != "":
			r.addResult(c.name, outcome{state: Skipped, text: "because " + failed + " failed"})
		default:
			r.addResult(c.name, f)
			if f.state == Fail && !f.isPartial {
				failedAncestor = c.name
			}
		}
		r.runChecks(c.children, failedAncestor)
	}
}

func (r *Report) addResult(name string, f outcome) {
	if f.state == Fail {
		r.Failed++
	}
	r.Checks = append(r.Checks, Result{
		Check: human.Printable(name), State: f.state, Text: human.Printable(f.text), Do: human.Printable(f.remedy), Code: f.code,
	})
}

// Judge runs the tree of checks on f. The report depends only on f.
func Judge(f *Facts) *Report {
	r := &Report{Checks: []Result{}}
	r.runChecks(f.checkTree(), "")
	for _, c := range f.Extra {
		r.Checks = append(r.Checks, c)
		if c.State == Fail {
			r.Failed++
		}
	}
	r.Verdict = human.Printable(r.verdict(f))
	return r
}

// verdict summarizes the report in one sentence.
func (r *Report) verdict(f *Facts) string {
	var failed []Result
	for _, c := range r.Checks {
		if c.State == Fail {
			failed = append(failed, c)
		}
	}
	switch {
	case len(failed) == 1:
		return fmt.Sprintf("The %s check failed: %s.", failed[0].Check, failed[0].Text)
	case len(failed) > 1:
		var others []string
		for _, c := range failed[1:] {
			if c.Check != failed[0].Check && !slices.Contains(others, c.Check) {
				others = append(others, c.Check)
			}
		}
		text := fmt.Sprintf("%d checks failed. The first is %s: %s.", len(failed), failed[0].Check, failed[0].Text)
		if len(others) > 0 {
			text += " Also failed: " + formatList(others) + "."
		}
		return text
	case f.Agent != nil && f.Agent.Doubles:
		return "No check failed, but several hosts share a node id or name: " +
			"run backhand status to list them."
	case f.isStandalone() && len(f.Trials) > 0:
		return "All checks passed: requests succeed, and this agent does not send or receive beats."
	case f.isStandalone():
		return "Nothing to check: this agent does not send or receive beats."
	}
	if f.livePeerCount() == 0 && f.Agent != nil {
		return "All checks passed. This host is the only one."
	}
	if f.livePeerCount() == 0 {
		return "No problem found, but checking for peers needs a running agent on this host."
	}
	// A fetched status page that lists this host shows that a hop would connect and be trusted.
	if f.TrialError != "" && (f.hasFailedQuery() || len(f.Answers) == 0) {
		return "Beats work: " + f.successSummary() + "; requests were not tested."
	}
	return "All checks passed: " + f.successSummary() + "."
}

// checkTree returns the checks that apply to f.
func (f *Facts) checkTree() []check {
	top := check{name: "configuration", run: f.checkConfig}
	findings := check{name: "findings", run: f.checkAgentFindings}
	requests := check{name: "requests", run: f.checkRequests}
	switch {
	case len(f.Mistakes) > 0:
		return []check{top}
	case f.isStandalone() && len(f.Trials) == 0:
		return []check{nestChecks(top, findings)}
	case f.isStandalone():
		top.children = []check{findings, requests}
		return []check{top}
	}
	top.children = append(top.children, check{name: "agent", run: f.checkAgent}, check{name: "nat", run: f.checkNAT})
	iface := check{name: "interface", run: f.checkInterface}
	iface.children = append(iface.children, check{name: "mtu", run: f.checkMTU}, check{name: "buffer", run: f.checkReceiveBuffer})
	for i := range f.Links {
		iface.children = append(iface.children, f.linkChecks(&f.Links[i]))
	}
	top.children = append(top.children, iface)
	top.children = append(top.children,
		nestChecks(check{name: "names", run: f.checkPeerNames}, check{name: "answers", run: f.checkPeersSendBeats}),
		nestChecks(check{name: "seeds", run: f.checkSeedNames}, check{name: "doors", run: f.checkSeedsReachable},
			check{name: "members", run: f.checkMemberlist}),
		check{name: "identity", run: f.checkDuplicateID},
		check{name: "silent", run: f.checkSilentNodes},
		findings,
		check{name: "hears", run: f.checkPeersReceiveBeats},
		requests,
		check{name: "clocks", run: f.checkClockSkew},
	)
	return []check{top}
}

// linkChecks returns the checks for l. With several links, their names include the destination.
func (f *Facts) linkChecks(l *Link) check {
	named := func(name string, run func(*Link) outcome) check {
		if len(f.Links) > 1 {
			name += " " + l.To
		}
		return check{name: name, run: func() outcome { return run(l) }}
	}
	reachCheck := "ttl"
	if !l.isMulticast() {
		reachCheck = "broadcast"
	}
	return nestChecks(
		named("port", f.checkPort), named("sending", f.checkSending), named(reachCheck, f.checkTTLOrBroadcast), named("loopback", f.checkLoopback),
		named("elsewhere", f.checkOtherInterfaces), named("rp_filter", f.checkRPFilter), named("firewall", f.checkFirewall),
		named("version", f.checkVersion), named("cluster", f.checkCluster), named("accept", f.checkAccept), named("keys", f.checkKeys),
		named("address", f.checkAnnouncedAddr), named("peers", f.checkPeers),
	)
}
