package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/status/history"
)

// outcome completes the sentence "It ... on www1" about a release.
type outcome string

const (
	outcomeBad    outcome = "was judged bad"
	outcomeSlow   outcome = "was judged slow"
	outcomeFailed outcome = "failed"
)

// newReleaseEntry completes the entry for a host's deployment, or for its verdict.
func (t *Timeline) newReleaseEntry(entry Entry, e Event) Entry {
	entry.Kind, entry.Label, entry.Version = EntryRelease, "Release", strings.TrimSpace(strings.TrimPrefix(e.State, "deploy"))
	if verdict, ok := strings.CutPrefix(e.Why, verdictPrefix); ok {
		if version, _, _ := strings.Cut(verdict, " "); version != "is" && version != "has" {
			entry.Version = version
		}
	}
	entry.outcomes = map[outcome][]string{}
	switch {
	case strings.HasSuffix(e.Why, " is bad"):
		entry.outcomes[outcomeBad] = []string{e.Member}
	case strings.HasSuffix(e.Why, " is slow"):
		entry.outcomes[outcomeSlow] = []string{e.Member}
	case e.Why == stepFailed:
		entry.outcomes[outcomeFailed] = []string{e.Member}
	case e.Why == stepQueued, e.Why == stepSkipped, e.Why == stepRetreated:
		entry.Hosts = nil
	}
	t.addToRelease(&entry, Entry{Until: entry.Until})
	return entry
}

// addToRelease adds a later step to the entry of a release, and words it.
func (t *Timeline) addToRelease(e *Entry, next Entry) {
	join := func(a, b []string) []string {
		return slices.Compact(slices.SortedFunc(slices.Values(slices.Concat(a, b)), human.CompareNatural))
	}
	e.Version, e.Until, e.Hosts = cmp.Or(e.Version, next.Version), laterEnd(e.Until, next.Until), join(e.Hosts, next.Hosts)
	for _, o := range []outcome{outcomeFailed, outcomeSlow, outcomeBad} {
		e.outcomes[o] = join(e.outcomes[o], next.outcomes[o])
		if hosts := e.outcomes[o]; len(hosts) > 0 {
			e.Level, e.Note = finding.LevelLook, "It "+string(o)+" on "+human.List(hosts, MaxNamedMembers)+"."
		}
	}
	e.Text = cmp.Or(e.Version, "A release")
	if e.Farm != "" && len(t.farms) > 1 {
		e.Text += " of " + t.labelFarm(e.Farm)
	}
	e.Text += " was deployed on " + cmp.Or(human.List(e.Hosts, MaxNamedMembers), "no host") + "."
}

// lastRelease is the latest release of a farm. The zero value stands for none.
type lastRelease struct {
	Entry
	previousEnd time.Time // of the one before it; may be zero
}

func (r lastRelease) end() time.Time { return cmp.Or(r.Until, r.At) }

// releases has the entries of the releases that the minutes still cover, oldest first.
type releases []Entry

func findLastReleases(events []Event, now time.Time) releases {
	var t Timeline
	for _, e := range MergeDeploySteps(EventsSince(events, now.Add(-history.MinuteRetention))) {
		if strings.HasPrefix(e.State, "deploy") {
			t.addEntry(e)
		}
	}
	return slices.DeleteFunc(t.Entries, func(e Entry) bool { return e.Kind != EntryRelease || len(e.Hosts) == 0 })
}

// of returns the last release of a farm. One of whole hosts belongs to all farms.
func (all releases) of(farm string) (last lastRelease) {
	for _, e := range slices.Backward(all) {
		switch {
		case e.Farm != "" && e.Farm != farm:
		case last.At.IsZero():
			last.Entry = e
		default:
			last.previousEnd = e.Until
			return last
		}
	}
	return last
}
