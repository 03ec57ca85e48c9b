package status

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/status/history"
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
	Hosts   []string `json:"hosts,omitempty"`
	Version string   `json:"version,omitempty"` // of a release, if it is known
	// Diagnosis is that of the banner during most of this trouble; see [Cause].
	Diagnosis string `json:"diagnosis,omitempty"`

	state string // of its event
}

// The values of Entry.Kind, from the most to the least important.
const (
	EntrySlow      = "slow"
	EntryErrors    = "errors"
	EntryOverload  = "overload" // without a slow spell
	EntryHost      = "host"     // it was lost, or failed
	EntryRelease   = "release"
	EntryGap       = "gap"
	EntryOtherWork = "other_work"
	EntryRoutine   = "routine" // such as a reload or a drain
)

// Rank returns 0 for the most important entries, and a higher number for others.
func (e Entry) Rank() int {
	return max(slices.Index([]string{EntrySlow, EntryErrors, EntryOverload, EntryHost, EntryRelease, EntryGap, EntryOtherWork, EntryRoutine}, e.Kind)-1, 0)
}

// IsTrouble reports whether visitors have waited or failed.
func (e Entry) IsTrouble() bool {
	return e.Kind == EntrySlow || e.Kind == EntryErrors || e.Kind == EntryOverload
}

// Peak says whether a farm would have survived the loss of its largest member in its busiest ten
// minutes.
type Peak struct {
	Farm     string    `json:"farm"`
	At       time.Time `json:"at"`
	Until    time.Time `json:"until"`
	Rate     float64   `json:"requests_per_second"`
	Busy     float64   `json:"busy"`
	Survives string    `json:"survives"` // "yes", "no" or "unknown"
	Text     string    `json:"text"`
	Answer   string    `json:"answer"`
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

// findGaps returns an entry for each time between the records in which the agent has made none.
func findGaps(records []*history.Record, length time.Duration, agent string) (gaps []Entry) {
	for i := 1; i < len(records); i++ {
		if end := records[i-1].Start.Add(length); records[i].Start.After(end) {
			gaps = append(gaps, Entry{
				At: end, Until: records[i].Start, Kind: EntryGap, Label: "No data",
				Text: "The agent on " + human.Printable(agent) + " has no record of this time. That on another host may have one.",
			})
		}
	}
	return gaps
}

// addEntries sets t.Entries from the events about a farm, or all if that is "", and the gaps.
func (t *Timeline) addEntries(events []Event, farm string, gaps []Entry) {
	t.Entries = append([]Entry{}, gaps...)
	t.addEvents(events, farm)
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

// addEvents appends the entries for the events about a farm, or all if that is "".
func (t *Timeline) addEvents(events []Event, farm string) {
	for _, e := range MergeDeploySteps(events) {
		isOfLane := slices.ContainsFunc(t.Hosts, func(l Lane) bool { return l.Name == e.Member })
		if farm == "" || e.Farm == farm || (e.Farm == "" && (e.Member == "" || isOfLane)) {
			t.addEntry(e)
		}
	}
}

// addFailures says in each spell how many of its pages have failed, if that is 1% or more.
func (t *Timeline) addFailures(minutes []*history.Record) {
	for i := range t.Entries {
		e := &t.Entries[i]
		if e.Kind != EntrySlow && e.Kind != EntryOverload {
			continue
		}
		var sum node.PageTally
		first, _ := slices.BinarySearchFunc(minutes, e.At.Truncate(time.Minute), func(r *history.Record, at time.Time) int { return r.Start.Compare(at) })
		for _, r := range minutes[first:] {
			if r.Start.After(cmp.Or(e.Until, t.Until)) {
				break
			}
			for site, pages := range r.Sites {
				if site.Farm == e.Farm {
					sum.Add(pages)
				}
			}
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
		case old.Kind != next.Kind:
		case next.Kind == EntryRelease:
			isSameVersion := old.Version == next.Version || old.Version == "" || next.Version == ""
			// A deployment in place gets its version only with the verdict.
			isAnother := next.Version == "" && !strings.HasPrefix(e.Why, verdictPrefix) && slices.Contains(old.Hosts, e.Member)
			if isSameVersion && !isAnother && (old.Until.IsZero() || next.At.Sub(old.Until) < sameReleaseTime) {
				old.addToRelease(next)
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
	entry.Diagnosis, entry.state = e.Diagnosis, e.State
	subject, site := cmp.Or(ShortenName(e.Member), t.labelFarm(e.Farm)), t.labelFarm(e.Farm)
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
		if e.Member != "" {
			text = subject + " was " + state.Label() + " " + Parenthesize(why)
		}
	case e.State == eventStateLoaded:
		entry.Kind, entry.Label = EntryOtherWork, "Other work"
		text = subject + " was " + strings.NewReplacer(" takes ", " took ", " take ", " took ", " wait ", " waited ").Replace(why)
	case e.State == "deploy", strings.HasPrefix(e.State, "deploy "):
		return newReleaseEntry(entry, e)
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

// newReleaseEntry completes the entry for a host's deployment, or for its verdict.
func newReleaseEntry(entry Entry, e Event) Entry {
	entry.Kind, entry.Label, entry.Version = EntryRelease, "Release", strings.TrimSpace(strings.TrimPrefix(e.State, "deploy"))
	if verdict, ok := strings.CutPrefix(e.Why, verdictPrefix); ok {
		if version, _, _ := strings.Cut(verdict, " "); version != "is" && version != "has" {
			entry.Version = version
		}
	}
	switch {
	case strings.HasSuffix(e.Why, " is bad"):
		entry.Level, entry.Note = finding.LevelLook, "It was judged bad on "+ShortenName(e.Member)+"."
	case strings.HasSuffix(e.Why, " is slow"):
		entry.Level, entry.Note = finding.LevelLook, "It was judged slow on "+ShortenName(e.Member)+"."
	case e.Why == stepFailed:
		entry.Level, entry.Note = finding.LevelLook, "It failed on "+ShortenName(e.Member)+"."
	case e.Why == stepQueued, e.Why == stepSkipped, e.Why == stepRetreated:
		entry.Hosts = nil
	}
	entry.addToRelease(Entry{Until: entry.Until})
	return entry
}

// addToRelease adds a later step to the entry of a release, and words it.
func (e *Entry) addToRelease(next Entry) {
	e.Version, e.Note, e.Level = cmp.Or(e.Version, next.Version), cmp.Or(e.Note, next.Note), max(e.Level, next.Level)
	e.Until = laterEnd(e.Until, next.Until)
	for _, host := range next.Hosts {
		if !slices.Contains(e.Hosts, host) {
			e.Hosts = append(e.Hosts, host)
		}
	}
	slices.SortFunc(e.Hosts, human.CompareNatural)
	e.Text = cmp.Or(e.Version, "A release") + " was deployed on " + cmp.Or(human.List(e.Hosts, MaxNamedMembers), "no host") + "."
}

func capitalize(text string) string { return MapFirstRune(unicode.ToUpper, text) }

// addPeaks sets t.Peaks for a farm, or all if that is "". t.Entries must be set.
func (t *Timeline) addPeaks(peaks history.Peaks, farm string) {
	t.Peaks = []Peak{}
	for name, p := range peaks {
		if !isSelected(name, farm) || p.Requests == 0 {
			continue
		}
		peak := Peak{Farm: name, At: p.Start, Until: p.Start.Add(history.PeakLength), Rate: p.Requests / p.Seconds, Busy: min(p.Busy/p.Seconds, 1)}
		peak.Text = fmt.Sprintf("The busiest ten minutes of %s had %s requests/s, and its hosts were %s busy.",
			t.labelFarm(name), FormatRate(peak.Rate), FormatWholePercent(peak.Busy))
		peak.Survives, peak.Answer = judgeLoss(p.Demand)
		isOverload := func(e Entry) bool { return e.Diagnosis == diagnosisOverload && e.Farm == name }
		if peak.Survives != "no" && slices.ContainsFunc(t.Entries, isOverload) { // a mean hides a short crowd
			peak.Survives = "no"
			peak.Answer = "But a burst of requests was too much even for all web servers, so do not count on surviving the loss of one."
		}
		t.Peaks = append(t.Peaks, peak)
	}
	slices.SortFunc(t.Peaks, func(a, b Peak) int { return cmp.Or(cmp.Compare(b.Busy, a.Busy), cmp.Compare(a.Farm, b.Farm)) })
}

// judgeLoss says whether a farm would have survived the loss of its largest member.
func judgeLoss(d history.Demand) (survives, answer string) {
	least, most := d.Least/d.Seconds, d.Most/d.Seconds
	switch {
	case d.OneMember > d.Seconds/2:
		return "no", "It has only one web server, and would not survive its loss."
	case least >= 1:
		return "no", "It would not have survived the loss of a web server: the others would have been full."
	case least > maxLoadAfterLoss:
		return "no", "Do not count on surviving the loss of a web server: the others would have been " + FormatWholePercent(least) + " busy."
	case most > maxLoadAfterLoss:
		return "unknown", "It is unknown whether it would have survived the loss of a web server, because too few workers " +
			"were seen at work. Set capacity in [[serve]] to tell."
	}
	answer = "It would have survived the loss of a web server: the others would have been at most " + FormatWholePercent(max(most, 0.01)) + " busy."
	if d.OneFront > d.Seconds/2 {
		answer += " It has only one front, though."
	}
	return "yes", answer
}

// describe returns the headline.
func (t *Timeline) describe(cluster string, now time.Time) string {
	var sites []Site
	var pages, failed uint64
	for _, s := range t.Sites {
		sites, pages, failed = append(sites, Site{Name: s.Name}), pages+s.Pages, failed+s.Failed
	}
	subject := LabelSites(sites, cluster)
	if pages == 0 {
		return subject + ": no pages were counted in this period."
	}
	count := func(kind string) string {
		spells, lasted := 0, time.Duration(0)
		for _, e := range t.Entries {
			if e.Kind == kind {
				spells, lasted = spells+1, lasted+cmp.Or(e.Until, now).Sub(e.At)
			}
		}
		switch spells {
		case 0:
			return ""
		case 1:
			return " once, for " + FormatSeconds(lasted.Seconds())
		}
		return " " + strconv.Itoa(spells) + " times, for " + FormatSeconds(lasted.Seconds()) + " in all"
	}
	var clauses []string
	for _, c := range [][2]string{{EntrySlow, "slow"}, {EntryOverload, "overloaded"}} {
		if text := count(c[0]); text != "" {
			clauses = append(clauses, c[1]+text)
		}
	}
	slow := cmp.Or(strings.Join(clauses, "; "), "never slow")
	if failed == 0 {
		return subject + ": " + slow + ". No page failed."
	}
	share := math.Floor(10000*(1-min(float64(failed)/float64(pages), 1))) / 100 // never rounded up to 100
	return subject + ": " + slow + ". " + strconv.FormatFloat(share, 'f', -1, 64) + "% of the pages succeeded."
}
