package notify

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"backhand/agent/internal/component"
	"backhand/gossip/finding"
	"backhand/status"
)

const (
	maxCausesInMessage = 5
	maxLineBytes       = 500
	// maxLostKeys leaves most of a note for other keys. Beyond it, more lost members are not worse.
	maxLostKeys = 32
)

// key identifies a problem in the same way on all agents. A new key means that things are worse.
type key uint32

func newKey(text string) key { return key(crc32.ChecksumIEEE([]byte(text))) }

var (
	keyUnhealthy = newKey("unhealthy")
	keyCritical  = newKey("critical")
	// keyHosts stands for any lost host and for its consequences, so that they cause one message.
	keyHosts = newKey("hosts")
)

// hostFindings are the kinds of findings that a lost host causes.
var hostFindings = []string{"alone", "nobody", "hop", "shared", "dns_failover"}

// Message is a notification in plain text.
type Message struct {
	Title string
	Body  string
	Level status.Level
}

// assessment is the state of the cluster in one view.
type assessment struct {
	keys   []key
	causes []status.Cause // the ongoing ones, worst first
	lost   []string       // names of members
}

// assess returns the problems that the operator should hear of. away names the nodes that an
// operator has drained and shut down. Their absence, and its consequences, are no news.
func assess(v *status.View, away []string) (a assessment) {
	for _, r := range v.Rows {
		if r.Condition == status.Lost && !slices.Contains(away, r.Name) && !slices.Contains(a.lost, r.Name) {
			a.lost = append(a.lost, r.Name)
		}
	}
	for _, c := range v.Verdict.Causes {
		isOfAwayNode := len(c.Members) > 0 && c.More == 0 &&
			!slices.ContainsFunc(c.Members, func(name string) bool { return !slices.Contains(away, name) })
		isExpected := isOfAwayNode || len(away) > 0 && slices.Contains(hostFindings, c.Finding)
		if !c.Until.IsZero() || isExpected && c.Level < status.LevelErrors {
			continue
		}
		a.causes = append(a.causes, c)
		a.add(keyUnhealthy)
		if c.Level == status.LevelErrors {
			a.add(keyCritical)
		}
		if slices.Contains(hostFindings, c.Finding) {
			a.add(keyHosts)
		} else if c.Finding != "" {
			a.add(newKey("finding " + c.Finding))
		}
	}
	if len(a.causes) == 0 {
		return assessment{}
	}
	slices.Sort(a.lost)
	for _, name := range a.lost[:min(len(a.lost), maxLostKeys)] {
		a.add(keyHosts)
		a.add(newKey("lost " + name))
	}
	return a
}

func (a *assessment) add(k key) {
	if !slices.Contains(a.keys, k) {
		a.keys = append(a.keys, k)
	}
}

// describe returns the message about a, which must have a cause.
func (a assessment) describe(v *status.View, isWorse bool) Message {
	// A lost host explains the findings that it causes, so it comes first.
	causes := slices.SortedStableFunc(slices.Values(a.causes), func(x, y status.Cause) int {
		return cmp.Or(cmp.Compare(y.Level, x.Level), cmp.Compare(min(len(y.Members), 1), min(len(x.Members), 1)))
	})
	m := Message{Title: v.Cluster + ": " + causes[0].Text, Level: causes[0].Level}
	if isWorse {
		m.Title = v.Cluster + " is worse: " + causes[0].Text
	}
	var lines []string
	for _, c := range causes[:min(len(causes), maxCausesInMessage)] {
		detail, remedy := explain(v, c)
		lines = append(lines, "- "+component.TruncatePrintable(c.Text+": "+detail, maxLineBytes),
			"  Fix: "+component.TruncatePrintable(remedy, maxLineBytes))
	}
	m.Body = strings.Join(append(lines, signature(v)), "\n")
	return m
}

func explain(v *status.View, c status.Cause) (detail, remedy string) {
	for _, f := range v.Findings {
		if f.Kind == c.Finding && f.Remedy != "" {
			// The reader of a message is not logged in to the host that has the finding.
			nameHost := strings.NewReplacer("this host", v.Agent.Name, " here ", " on "+v.Agent.Name+" ")
			problem := strings.TrimRight(strings.TrimSuffix(f.Text, f.Remedy), ";:. ")
			return nameHost.Replace(problem), nameHost.Replace(f.Remedy)
		}
	}
	detail = c.What
	if len(c.Members) > 0 {
		detail += " (" + strings.Join(c.Members, ", ") + ")"
	}
	isLost := func(r status.Row) bool { return r.Condition == status.Lost && slices.Contains(c.Members, r.Name) }
	silent := slices.IndexFunc(v.Rows, func(r status.Row) bool { return isLost(r) && r.State == status.Stale })
	isCutOff := func(r status.Row) bool {
		return isLost(r) && r.State == status.Unreachable && !r.Physical && !r.Direct
	}
	overload := slices.IndexFunc(v.Findings, func(f status.Finding) bool { return f.Kind == finding.Overload.Name })
	switch {
	case silent >= 0:
		return detail, "start the host and its agent; if it is gone for good, run backhand forget " + v.Rows[silent].Name
	case slices.ContainsFunc(v.Rows, isCutOff): // its beats would report a broken application
		return detail, "run backhand doctor, and check the network and the firewalls between the hosts"
	case slices.ContainsFunc(v.Rows, isLost):
		return detail, "check the web server and the application's log, and roll back if a release caused this"
	case c.Level == status.LevelErrors && c.Farm != "":
		return detail, "run backhand errors to see the failing requests, and roll back if a release caused them"
	case c.Farm != "" && overload >= 0:
		return detail, "requests are queued, and backhand status names the clients; " + v.Findings[overload].Remedy
	case c.Farm != "":
		return detail, "run backhand top to see the busiest clients and paths, and backhand errors for failures"
	}
	return detail, "run backhand status and backhand doctor"
}

// describeRecovery returns the message for a healthy cluster. lost names the members that were lost
// during the incident. The status drops such a member after an hour, even if it has not returned.
func describeRecovery(v *status.View, lost []string) Message {
	gone := slices.DeleteFunc(slices.Clone(lost), func(name string) bool {
		return slices.ContainsFunc(v.Rows, func(r status.Row) bool { return r.Name == name })
	})
	m := Message{Title: v.Cluster + " has recovered", Body: "The cluster is healthy again.\n" + signature(v)}
	if len(gone) > 0 {
		names := component.JoinTruncated(gone)
		m.Title = fmt.Sprintf("%s continues without %s", v.Cluster, names)
		m.Body = fmt.Sprintf("The status no longer lists %s, which did not return. The rest of the cluster is healthy.\n%s",
			names, signature(v))
	}
	return m
}

func signature(v *status.View) string { return "Sent by backhand on " + v.Agent.Name + "." }
