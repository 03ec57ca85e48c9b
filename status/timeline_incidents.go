package status

import (
	"cmp"
	"slices"
	"time"

	"backhand/gossip/finding"
)

// One incident leaves many events: its pages are slow, hang and fail in waves, and each host fails
// its checks. The timeline tells it once.

// foldIncidents leaves one entry for each incident.
func (t *Timeline) foldIncidents() {
	last := map[string]*Entry{} // by farm
	slices.SortStableFunc(t.Entries, func(a, b Entry) int { return a.At.Compare(b.At) })
	parts := map[*Entry][]Entry{}
	for i := range t.Entries {
		e := &t.Entries[i]
		switch incident := last[e.Farm]; {
		case !e.IsTrouble():
		case incident != nil && t.continues(*incident, *e):
			parts[incident] = append(parts[incident], *e)
			incident.Until, incident.Diagnosis = laterEnd(incident.Until, e.Until), cmp.Or(knownDiagnosis(*incident), e.Diagnosis)
			e.Kind = ""
		default:
			last[e.Farm], parts[e] = e, []Entry{*e}
		}
	}
	for incident, all := range parts {
		t.wordIncident(incident, all)
		if incident.Diagnosis != diagnosisShared && incident.Diagnosis != diagnosisMaintenance && incident.Diagnosis != diagnosisOverload {
			continue
		}
		for i := range t.Entries { // these hosts have only shared the fault
			e := &t.Entries[i]
			if (e.state == string(Down) || e.state == string(Failing)) && e.Kind == EntryHost && e.Farm == incident.Farm && t.covers(*incident, *e) {
				e.Kind = ""
			}
		}
	}
	t.Entries = slices.DeleteFunc(t.Entries, func(e Entry) bool { return e.Kind == "" })
}

func knownDiagnosis(e Entry) string {
	if e.Diagnosis == diagnosisUnclear {
		return ""
	}
	return e.Diagnosis
}

// end returns the end of an entry, or that of t while the entry lasts.
func (t *Timeline) end(e Entry) time.Time { return cmp.Or(e.Until, t.Until) }

// covers reports whether part lies within whole, give or take errorGap.
func (t *Timeline) covers(whole, part Entry) bool {
	return whole.At.Sub(part.At) <= errorGap && t.end(part).Sub(t.end(whole)) <= errorGap
}

// continues reports whether next, which begins no earlier, is a part of an incident. One without a
// diagnosis belongs to another only if that covers it, because a page may be broken for days.
func (t *Timeline) continues(incident, next Entry) bool {
	switch a, b := knownDiagnosis(incident), knownDiagnosis(next); {
	case next.At.Sub(t.end(incident)) > errorGap:
		return false
	case a == b:
		return true
	default:
		return (b == "" && t.covers(incident, next)) || (a == "" && t.covers(next, incident))
	}
}

// wordIncident gives an incident the words of its main part, and mentions worse ones.
func (t *Timeline) wordIncident(incident *Entry, parts []Entry) {
	lasted := map[string]time.Duration{} // by kind
	for _, p := range parts {
		lasted[p.Kind] += t.end(p).Sub(p.At)
	}
	if lasted[EntrySlow] > 0 { // the words of a spell tell of its overload too
		lasted[EntrySlow], lasted[EntryOverload] = max(lasted[EntrySlow], lasted[EntryOverload]), 0
	}
	if incident.Diagnosis == diagnosisOverload && 2*lasted[EntrySlow] > t.end(*incident).Sub(incident.At) {
		lasted[EntryErrors] = 0 // failures come and go throughout an overload, and say less about it
	}
	main := slices.MaxFunc(parts, func(a, b Entry) int {
		hasDiagnosis := func(e Entry) float64 { return BoolToFloat(e.Diagnosis == incident.Diagnosis) }
		return cmp.Or(cmp.Compare(hasDiagnosis(a), hasDiagnosis(b)), cmp.Compare(lasted[a.Kind], lasted[b.Kind]), cmp.Compare(t.end(a).Sub(a.At), t.end(b).Sub(b.At)))
	})
	main.At, main.Until = incident.At, incident.Until
	for _, p := range parts {
		main.Sites = slices.Compact(slices.Sorted(slices.Values(slices.Concat(main.Sites, p.Sites))))
	}
	hasPart := func(state string) bool {
		return main.Kind != EntryErrors && slices.ContainsFunc(parts, func(p Entry) bool { return p.state == state })
	}
	if hasPart(EventStateHanging) {
		main.Text += " Some visitors waited far longer, or gave up."
	}
	if hasPart(EventStateErrors) {
		main.Level = finding.LevelErrors
		main.Text += " Some requests failed."
	}
	*incident = main
}
