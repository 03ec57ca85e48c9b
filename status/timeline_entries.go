package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// Entry is a sentence about a time in a [Timeline].
type Entry struct {
	At    time.Time `json:"at"`
	Until time.Time `json:"until,omitzero"` // zero while it lasts; At if it is a moment
	// Kind is one of the constants below.
	Kind  string        `json:"kind"`
	Label string        `json:"label"` // a word or two
	Level finding.Level `json:"level"`
	Text  string        `json:"text"`
	// Note is a further sentence that deserves attention, such as what happened meanwhile.
	Note    string   `json:"note,omitempty"`
	Farm    string   `json:"farm,omitempty"`
	Sites   []string `json:"sites,omitempty"` // that the trouble has affected, if those are known
	Hosts   []string `json:"hosts,omitempty"`
	Version string   `json:"version,omitempty"` // of a release, if it is known
	// Diagnosis is that of the banner during most of this trouble; see [Cause].
	Diagnosis string `json:"diagnosis,omitempty"`

	state    string               // of its event
	outcomes map[outcome][]string // of a release: the hosts on which it was not good
}

// The values of Entry.Kind, from the most to the least important.
const (
	EntrySlow        = "slow"
	EntryErrors      = "errors"
	EntryOverload    = "overload" // without a slow spell
	EntryHost        = "host"     // it was lost, or failed
	EntryRelease     = "release"
	EntryPool        = "pool" // requests waited for a host's workers
	EntryGap         = "gap"
	EntryOtherWork   = "other_work"
	EntryMaintenance = "maintenance"
	EntryRoutine     = "routine" // such as a reload or a drain
)

// Rank returns 0 for the most important entries, and a higher number for others.
func (e Entry) Rank() int {
	return max(slices.Index([]string{EntrySlow, EntryErrors, EntryOverload, EntryHost, EntryRelease, EntryMaintenance, EntryPool, EntryGap, EntryOtherWork, EntryRoutine}, e.Kind)-1, 0)
}

// IsTrouble reports whether visitors have waited or failed.
func (e Entry) IsTrouble() bool {
	return e.Kind == EntrySlow || e.Kind == EntryErrors || e.Kind == EntryOverload
}

// listEvents returns the events that had not ended before since, in the order of their IDs.
func (info *Info) listEvents(since, now time.Time) []Event {
	if info.StoredEvents != nil {
		return info.StoredEvents(since)
	}
	h := cmp.Or(info.History, new(History))
	h.mu.Lock()
	defer h.mu.Unlock()
	return EventsSince(h.events.newestFirst(now), since)
}

// EventsSince returns the events that had not ended before since, in the order of their IDs.
func EventsSince(all []Event, since time.Time) []Event {
	all = slices.SortedFunc(slices.Values(all), func(a, b Event) int { return cmp.Compare(a.ID, b.ID) })
	return slices.DeleteFunc(all, func(e Event) bool { return !e.Until.IsZero() && e.Until.Before(since) })
}

// newGap returns the entry for a time in which the agent has made no record.
func newGap(from, until time.Time, agent string) Entry {
	return Entry{
		At: from, Until: until, Kind: EntryGap, Label: "No data",
		Text: "The agent on " + human.Printable(agent) + " has no record of this time. That on another host may have one.",
	}
}

// addEntries sets t.Entries from the events that r selects, and its gaps.
func (t *Timeline) addEntries(events []Event, r *timelineReader) {
	t.Entries = append([]Entry{}, r.gaps...)
	isOfSite := func(label string) bool { return isSameSite(label, r.q.Site) }
	isFarm := slices.ContainsFunc(t.Sites, func(s SiteTotal) bool { return s.Farm == r.q.Site })
	for _, e := range MergeDeploySteps(events) {
		isOfLane := slices.ContainsFunc(t.Hosts, func(l Lane) bool { return l.Name == e.Member })
		switch {
		case r.q.Farm+r.q.Site == "":
		case e.Farm == "" && r.q.Site != "" && len(e.Sites) > 0 && !isFarm && !slices.ContainsFunc(e.Sites, isOfSite):
			continue
		case e.Farm == "" && (e.Member == "" || isOfLane):
		case e.Farm == "" || !r.hasFarm(e.Farm):
			continue
		case r.q.Site != "" && r.q.Site != e.Farm && len(e.Sites) > 0 && len(e.Sites) < maxEventNames && !slices.ContainsFunc(e.Sites, isOfSite):
			continue
		}
		t.addEntry(e)
	}
	t.foldIncidents()
	slowTimes := slices.DeleteFunc(slices.Clone(t.Entries), func(e Entry) bool { return !e.IsTrouble() })
	for i := range t.Entries {
		e := &t.Entries[i]
		overlaps := func(o Entry) bool {
			return o.At.Before(cmp.Or(e.Until, t.Until)) && e.At.Before(cmp.Or(o.Until, t.Until))
		}
		if e.Kind == EntryOtherWork && !slices.ContainsFunc(slowTimes, overlaps) && t.hasPages(e.At, cmp.Or(e.Until, t.Until)) {
			e.Text += " Pages were not slow."
		}
	}
	slices.Reverse(t.Entries) // events of one moment stay in order
	slices.SortStableFunc(t.Entries, func(a, b Entry) int { return b.At.Compare(a.At) })
}

// addFailures says in each spell how many of its pages have failed, if that is 1% or more.
func (t *Timeline) addFailures(minutes map[string][]failedPages) {
	for i := range t.Entries {
		e := &t.Entries[i]
		if e.Kind != EntrySlow && e.Kind != EntryOverload {
			continue
		}
		var sum node.PageTally
		all := minutes[e.Farm]
		first, _ := slices.BinarySearchFunc(all, e.At.Truncate(time.Minute), func(m failedPages, at time.Time) int { return m.start.Compare(at) })
		for _, m := range all[first:] {
			if m.start.After(t.end(*e)) {
				break
			}
			sum.Add(node.PageTally{Pages: m.pages, Failed: m.failed})
		}
		if sum.Failed > 0 && float64(sum.Failed) >= criticalErrorRatio*float64(sum.Pages) {
			e.Level = finding.LevelErrors
			e.Text += " In those minutes, " + human.Count(sum.Failed) + " of " + human.Count(sum.Pages) + " pages failed."
		}
	}
}

// hasPages reports whether pages were timed around a period.
func (t *Timeline) hasPages(from, until time.Time) bool {
	index := func(at time.Time) int { return min(max(int(at.Sub(t.From).Seconds()/t.Step), 0), len(t.Points)-1) }
	return slices.ContainsFunc(t.Points[index(from):max(index(until), index(from))+1], func(p *Point) bool { return p != nil && p.Time > 0 })
}

// A host has an event for each of its farms. Those within sameEventTime of each other are one entry,
// as are the steps of a deployment that pause for less than sameReleaseTime.
const sameEventTime, sameReleaseTime = 10 * time.Second, 10 * time.Minute

func (t *Timeline) addEntry(e Event) {
	const lookBack = 64
	next, recent := t.newEntry(e), t.Entries[max(len(t.Entries)-lookBack, 0):]
	for i := len(recent) - 1; i >= 0; i-- {
		switch old := &recent[i]; {
		case old.Kind != next.Kind, next.Kind == EntryRelease && old.Farm != next.Farm:
		case next.Kind == EntryRelease:
			isSameVersion := old.Version == next.Version || old.Version == "" || next.Version == ""
			// A deployment in place gets its version only with the verdict.
			isAnother := next.Version == "" && !strings.HasPrefix(e.Why, verdictPrefix) && slices.Contains(old.Hosts, e.Member)
			if isSameVersion && !isAnother && (old.Until.IsZero() || next.At.Sub(old.Until) < sameReleaseTime) {
				t.addToRelease(old, next)
				return
			}
			i = 0 // only the latest release can continue
		case old.Text == next.Text && old.Label == next.Label && next.At.Sub(old.At).Abs() < sameEventTime:
			return
		}
	}
	t.Entries = append(t.Entries, next)
}

// laterEnd returns the later of two ends, of which zero has not come yet.
func laterEnd(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && a.After(b)) {
		return a
	}
	return b
}

func (t *Timeline) newEntry(e Event) Entry {
	entry := Entry{At: e.At, Until: e.Until, Kind: EntryRoutine, Label: capitalize(State(e.State).Label()), Farm: e.Farm}
	entry.Diagnosis, entry.state, entry.Sites, entry.Hosts = e.Diagnosis, e.State, e.Sites, e.Hosts
	subject, site := cmp.Or(ShortenName(e.Member), t.labelFarm(e.Farm)), cmp.Or(labelNames(e.Sites), t.labelFarm(e.Farm))
	if e.Member != "" {
		entry.Hosts = []string{e.Member}
	}
	why := strings.TrimPrefix(strings.TrimPrefix(e.Why, site+": "), e.Farm+": ")
	text := strings.TrimPrefix(subject+": "+cmp.Or(why, State(e.State).Label()), ": ")
	switch state := State(e.State); {
	case e.State == EventStateSlow:
		var meanwhile string
		text, meanwhile, _ = strings.Cut(capitalize(e.Why), meanwhileText)
		entry.Kind, entry.Level = EntrySlow, finding.LevelLook
		if meanwhile != "" && e.Diagnosis == diagnosisOverload { // the requests have probably caused it
			text += meanwhileText + meanwhile
		} else if meanwhile != "" {
			entry.Note = "Meanwhile, " + meanwhile + "."
		}
	case e.State == eventStateOverload:
		entry.Kind, entry.Level, text = EntryOverload, finding.LevelLook, capitalize(e.Why)
	case outageClauses[e.State] != "":
		entry.Kind, entry.Level = EntryErrors, finding.LevelErrors
		text = fmt.Sprintf(outageClauses[e.State], cmp.Or(site, "a site")) + " " + Parenthesize(why)
	case e.Who == "" && slices.Contains([]State{Down, Unreachable, Out, Stale, Unknown, State(Failing)}, state):
		entry.Kind, entry.Level = EntryHost, finding.LevelLook
		if isOfHost := state == Stale || state == Unknown || len(t.farms) < 2 || site == ""; e.Member != "" && isOfHost {
			text = subject + " was " + state.Label() + " " + Parenthesize(why)
		} else if e.Member != "" {
			text = subject + " was " + state.Label() + " for " + site + " " + Parenthesize(why)
		}
	case e.State == eventStateMaintenance:
		entry.Kind, entry.Label, text = EntryMaintenance, "Maintenance", "Visitors got a maintenance page "+Parenthesize(e.Why)
	case e.State == eventStatePool:
		entry.Kind, entry.Label = EntryPool, "Full pool"
	case e.State == eventStateLoaded:
		entry.Kind, entry.Label = EntryOtherWork, "Other work"
		text = subject + " was " + strings.NewReplacer(" takes ", " took ", " take ", " took ", " wait ", " waited ").Replace(why)
	case e.State == "deploy", strings.HasPrefix(e.State, "deploy "):
		return t.newReleaseEntry(entry, e)
	}
	if e.Who != "" {
		text += ", by " + e.Who
	}
	entry.Text = strings.TrimRight(text, " .") + "."
	if e.EndUnknown && entry.Kind != EntryRoutine {
		entry.Text += " This agent did not see the end."
	}
	return entry
}

// outageClauses words the events in which the clients of a site fail.
var outageClauses = map[string]string{
	EventStateErrors: "Requests to %s failed", EventStateHanging: "Requests to %s hung",
	"denied": "Most requests to %s were denied", "handshake": "Clients of %s failed the TLS handshake",
}

func capitalize(text string) string { return MapFirstRune(unicode.ToUpper, text) }
