package cell

import (
	"cmp"
	"slices"
	"time"

	"backhand/status"
)

// PeriodText returns text such as "03:00 to 03:21" in now's time zone. It has the date unless that is
// today, and the seconds of a short period. until is zero if the period has not ended.
func PeriodText(from, until, now time.Time) string {
	from, until = from.In(now.Location()), until.In(now.Location())
	clock := "15:04"
	if !until.IsZero() && until.After(from) && until.Sub(from) < time.Minute {
		clock = time.TimeOnly
	}
	format := func(t, known time.Time) string {
		if t.Format(time.DateOnly) == known.Format(time.DateOnly) {
			return t.Format(clock)
		}
		if t.Year() != known.Year() {
			return t.Format("Jan 2, 2006 " + clock)
		}
		return t.Format("Jan 2 " + clock)
	}
	switch {
	case until.IsZero():
		return "since " + format(from, now)
	case format(until, from) == from.Format(clock):
		return format(from, now)
	}
	return format(from, now) + " to " + format(until, from)
}

// StepText returns the length of a timeline's points, such as "10 min".
func StepText(t status.Timeline) string {
	return FormatRoughDuration(time.Duration(t.Step) * time.Second)
}

// PickEntries returns the most important entries, at most limit, in their order.
func PickEntries(all []status.Entry, limit int) (picked []status.Entry) {
	if len(all) <= limit {
		return all
	}
	indexes := make([]int, len(all))
	for i := range indexes {
		indexes[i] = i
	}
	rank := func(i int) int {
		if all[i].Until.IsZero() { // it still matters
			return min(all[i].Rank(), 1)
		}
		return all[i].Rank()
	}
	slices.SortStableFunc(indexes, func(a, b int) int { return cmp.Compare(rank(a), rank(b)) })
	for _, i := range slices.Sorted(slices.Values(indexes[:limit])) {
		picked = append(picked, all[i])
	}
	return picked
}

// PickPeaks returns all peaks, or else the first few.
func PickPeaks(all []status.Peak, wantsAll bool) []status.Peak {
	const maxPeaks = 3
	if wantsAll {
		return all
	}
	return all[:min(len(all), maxPeaks)]
}
