package page

import (
	"slices"
	"strings"
	"unicode/utf8"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/status"
)

// isUnplanned reports whether the event is a failure rather than an operator action.
func isUnplanned(e status.Event) bool {
	return e.Who == "" && slices.Contains([]status.State{status.Down, status.Unreachable, status.Out, status.Stale, status.Unknown, status.State(status.Failing), status.EventStateErrors, status.EventStateHanging, "denied", "handshake"}, status.State(e.State))
}

// commonAffixLengths returns the byte lengths of the prefix (up to a separator) and the suffix
// (from a dot) that long names share. It reduces shop-web-01.example.org and
// shop-web-02.example.org to 01 and 02.
func commonAffixLengths(names []string) (prefixLen, suffixLen int) {
	if len(names) < 2 || !slices.ContainsFunc(names, func(name string) bool { return utf8.RuneCountInString(name) > 10 }) {
		return 0, 0
	}
	all := func(has func(name string) bool) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return !has(name) })
	}
	first := names[0]
	if i := strings.IndexByte(first, '.'); i > 0 && all(func(name string) bool { return strings.HasSuffix(name, first[i:]) }) {
		suffixLen = len(first) - i
	}
	for i, c := range first {
		if strings.ContainsRune("-_.", c) && all(func(name string) bool { return len(name) > i+1+suffixLen && strings.HasPrefix(name, first[:i+1]) }) {
			prefixLen = i + 1
		}
	}
	return prefixLen, suffixLen
}

// BannerLevel returns the level that colours the banner. Errors that have ended keep the verdict
// critical for a moment, but a red banner would contradict its headline.
func (p page) BannerLevel() finding.Level {
	if causes := p.Verdict.Causes; len(causes) > 0 && !causes[0].Until.IsZero() {
		return min(p.Verdict.Level, finding.LevelLook)
	}
	return p.Verdict.Level
}

// spareCapacityText describes how many members the farm could lose.
func spareCapacityText(f status.FarmFigures) string {
	switch {
	case f.Members == 0 && f.Rate > f.Errors:
		return "Members are known only to other fronts"
	case f.CanServe == 0:
		return "No member available"
	case f.Spare == nil:
		return "Spare capacity unknown"
	case *f.Spare == 0:
		return "No spare member"
	}
	return human.Plural(*f.Spare, "spare member")
}
