package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/status"
)

const (
	maxTitleBytes, maxLineBytes = 200, 380
	// No further cause is added to a body of maxBodyBytes. Discord accepts 2,000 characters.
	maxBodyBytes = 450
	maxOpenNames = 3
)

// Message is a notification in plain text.
type Message struct {
	Title string
	Body  string
	Level finding.Level
}

// describe returns the message about a, which must have a cause. isNew selects the causes that the
// operator does not know yet. They come first.
func (a assessment) describe(v *status.View, isWorse bool, isNew func(status.Cause) bool) Message {
	rank := func(is bool) int { return map[bool]int{true: -1}[is] }
	causes := slices.SortedStableFunc(slices.Values(a.causes), func(x, y status.Cause) int {
		return cmp.Or(rank(isNew(x))-rank(isNew(y)), cmp.Compare(y.Level, x.Level))
	})
	causes = slices.DeleteFunc(causes, func(c status.Cause) bool { // the diagnosis of their farm says it all
		explains := func(o status.Cause) bool { return o.Diagnosis != "" && o.Farm == c.Farm }
		return c.Diagnosis == "" && c.Remedy == "" && slices.ContainsFunc(a.causes, explains)
	})
	causes = append(causes, a.findQuietDiagnoses(v)...)
	headline := cmp.Or(causes[0].Headline, causes[0].Text)
	m := Message{Title: v.Cluster + ": " + headline, Level: causes[0].Level}
	switch isOfSite := findSite(v, causes[0]) != ""; {
	case isOfSite && isWorse:
		m.Title = "Worse: " + headline
	case isOfSite:
		m.Title = headline
	case isWorse:
		m.Title = v.Cluster + " is worse: " + headline
	}
	groups := groupAlike(causes)
	for i, group := range groups {
		if len(m.Body) >= maxBodyBytes {
			m.Body += fmt.Sprintf("- and %d more; see backhand status\n", len(groups)-i)
			break
		}
		m.Body += describeCause(v, group[0], nameSites(v, group))
	}
	m.Body += signature(v)
	return m
}

// groupAlike groups the causes of different farms that are one problem or have the same advice, as
// when their host or their database has died.
func groupAlike(causes []status.Cause) (groups [][]status.Cause) {
	for _, c := range causes {
		i := slices.IndexFunc(groups, func(group []status.Cause) bool {
			o := group[0]
			isOneProblem := c.Headline != "" && o.Headline == c.Headline
			hasSameAdvice := c.Diagnosis != "" && o.Explanation == c.Explanation && o.Remedy == c.Remedy
			return o.Farm != c.Farm && (isOneProblem || hasSameAdvice)
		})
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], c)
	}
	return groups
}

// nameSites lists the sites of a group, or returns "" if its first cause names them all.
func nameSites(v *status.View, group []status.Cause) string {
	var names []string
	for _, c := range group {
		sites := splitSites(v, c, findSite(v, c))
		if len(sites) == 0 && len(group) > 1 {
			sites = []string{cmp.Or(labelFarm(v, c.Farm), c.Farm)}
		}
		names = appendNew(names, sites...)
	}
	if len(group) == 1 && !slices.ContainsFunc(names, func(name string) bool { return !strings.Contains(group[0].Text, name) }) {
		return ""
	}
	return strings.Join(names, ", ")
}

// withDeaths adds a cause for each newly dead host that only the outage of its farm mentions.
func (a assessment) withDeaths(v *status.View, isNew func(name string) bool) assessment {
	for _, r := range v.Rows {
		namesIt := func(c status.Cause) bool {
			isAboutHosts := c.Alert == status.AlertMember || c.Diagnosis == ""
			mayIncludeIt := c.More > 0 || slices.Contains(c.Members, r.Name)
			return isAboutHosts && c.Remedy != "" && mayIncludeIt
		}
		isDead := r.State == status.Stale && slices.Contains(a.lost, r.Name)
		if isDead && isNew(r.Name) && !slices.ContainsFunc(a.causes, namesIt) {
			a.causes = append(slices.Clip(a.causes), status.Cause{
				Level: finding.LevelLook, Text: r.Name + " is silent", What: "no beats received", Members: []string{r.Name},
				Alert: status.AlertMember, Remedy: "start the host and its agent",
			})
		}
	}
	return a
}

// findQuietDiagnoses returns the causes that need no message themselves, but hold the diagnosis of a
// farm that does. An example is the queue that a dead host causes, before visitors fail.
func (a assessment) findQuietDiagnoses(v *status.View) (found []status.Cause) {
	for _, c := range v.Verdict.Causes {
		isOfFarm := func(o status.Cause) bool { return o.Farm == c.Farm }
		if c.Alert == "" && c.Diagnosis != "" && c.Remedy != "" && slices.ContainsFunc(a.causes, isOfFarm) {
			found = append(found, c)
		}
	}
	return found
}

// describeCause returns the lines for one cause of v. sites may be empty.
func describeCause(v *status.View, c status.Cause, sites string) (text string) {
	addLine := func(prefix, line string) {
		if line != "" {
			text += prefix + human.Truncate(line, maxLineBytes) + "\n"
		}
	}
	detail := c.What
	if len(c.Members) > 0 {
		detail += " (" + strings.Join(c.Members, ", ") + ")"
	}
	switch {
	case c.Diagnosis != "":
		addLine("- ", c.Explanation+".")
		addLine("  ", c.Text+": "+detail)
	case c.Explanation != "": // a finding, which may speak of "this host"
		addLine("- ", c.Text+". On "+v.Agent.Name+": "+c.Explanation)
	default:
		addLine("- ", c.Text+": "+detail)
	}
	addLine("  Now also failing: ", c.LaterPage)
	if !strings.Contains(c.What, c.Page) {
		addLine("  Failing: ", strings.TrimSuffix(c.Page+" on "+nameFailingSites(v, c), " on "))
	}
	addLine("  Sites: ", sites)
	addLine("  Fix: ", c.Remedy)
	return text
}

// describeEnding returns the message for the end of an outage while other problems are open.
func (a assessment) describeEnding(v *status.View, k key, ending string) Message {
	for _, f := range listUnconfirmed(v) {
		if k == subjectKey(status.AlertOutage, f.Subject) {
			ending = describeUnconfirmed(v, f)
		}
	}
	return Message{Title: v.Cluster + ": " + ending + ", but other problems remain", Body: a.listOpen() + signature(v)}
}

// listOpen returns a line for each of the first problems.
func (a assessment) listOpen() (lines string) {
	for _, c := range a.causes[:min(len(a.causes), maxOpenNames)] {
		lines += "- Still open: " + human.Truncate(c.Text, maxLineBytes) + "\n"
	}
	return lines
}

// describeRecovery returns the message for the end of an incident. lost names the members lost
// during the incident. The status drops such a member after an hour, even if it has not returned.
// sites names the sites that have failed.
func (a assessment) describeRecovery(v *status.View, lost, sites []string) Message {
	gone := slices.DeleteFunc(slices.Clone(lost), func(name string) bool {
		return slices.ContainsFunc(v.Rows, func(r status.Row) bool { return r.Name == name })
	})
	m := Message{Title: v.Cluster + " has recovered", Body: cmp.Or(a.listOpen(), "The cluster is healthy again.\n") + signature(v)}
	if len(sites) == 1 && !strings.Contains(sites[0], ",") {
		m.Title = sites[0] + " has recovered"
	} else if len(sites) > 0 {
		m.Title = "Each site has recovered: " + human.ListClauses(sites)
	}
	if len(gone) > 0 {
		names := human.ListClauses(gone)
		m.Title = fmt.Sprintf("%s continues without %s", v.Cluster, names)
		m.Body = fmt.Sprintf("The status no longer lists %s, which did not return.\n%s%s",
			names, cmp.Or(a.listOpen(), "The rest of the cluster is healthy.\n"), signature(v))
	}
	if all := listUnconfirmed(v); len(all) > 0 {
		m = Message{
			Title: v.Cluster + ": " + describeUnconfirmed(v, all[0]), Body: "- " + all[0].Text + "\n" + signature(v),
			Level: finding.LevelLook,
		}
	}
	return m
}

// listUnconfirmed returns the findings about problems that have expired without a recovery.
func listUnconfirmed(v *status.View) []finding.Finding {
	return slices.DeleteFunc(slices.Clone(v.Findings), func(f finding.Finding) bool { return f.Kind != finding.Unconfirmed.Name })
}

func describeUnconfirmed(v *status.View, f finding.Finding) string {
	return "it is unknown whether the pages of " + cmp.Or(labelFarm(v, f.Subject), f.Subject) + " work again"
}

func signature(v *status.View) string { return "Sent by backhand on " + v.Agent.Name + "." }
