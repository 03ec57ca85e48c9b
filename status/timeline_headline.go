package status

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/text/human"
)

// describe returns the headline for the entries between two times. It names the sites that have had
// trouble, or else all.
func (t *Timeline) describe(otherwise string, since, until time.Time) string {
	var all, affected []string
	var pages, failed uint64
	for _, s := range t.Sites {
		all, pages, failed = append(all, s.Name), pages+s.Pages, failed+s.Failed
		hits := func(e Entry) bool {
			name, _, _ := strings.Cut(s.Name, " ")
			isNamed := slices.ContainsFunc(e.Sites, func(label string) bool { return isSameSite(label, name) })
			return e.IsTrouble() && e.Farm == s.Farm && (len(e.Sites) == 0 || len(e.Sites) == maxEventNames || isNamed)
		}
		if slices.ContainsFunc(t.Entries, hits) {
			affected = append(affected, s.Name)
		}
	}
	ofAll := ""
	if len(affected) == 0 || len(affected) == len(all) {
		affected = all
	} else {
		ofAll = " of all sites"
	}
	subject := cmp.Or(labelNames(affected), otherwise)
	if pages == 0 {
		return subject + ": no pages were counted in this period."
	}
	var clauses []string
	for _, c := range [][2]string{{EntrySlow, "slow"}, {EntryOverload, "overloaded"}} {
		if text := t.countEntries(c[0], since, until); text != "" {
			clauses = append(clauses, c[1]+text)
		}
	}
	text := subject + ": " + cmp.Or(strings.Join(clauses, "; "), "never slow") + ". "
	switch errors := t.countEntries(EntryErrors, since, until); {
	case failed > 0:
		share := math.Floor(10000*(1-min(float64(failed)/float64(pages), 1))) / 100 // never rounded up to 100
		return text + strconv.FormatFloat(share, 'f', -1, 64) + "% of the pages" + ofAll + " succeeded."
	case errors != "":
		return text + "Requests failed" + errors + "."
	}
	return text + "No page failed."
}

// labelNames names the first sites, and counts the others.
func labelNames(names []string) string {
	const maxNamed = 2
	return human.Printable(strings.Join(names[:min(len(names), maxNamed)], ", ") + human.AndMore(max(len(names)-maxNamed, 0)))
}

// countEntries returns text such as " once, for 2 min" about a kind of entries between two times, or "".
func (t *Timeline) countEntries(kind string, since, until time.Time) string {
	n, lasted := 0, time.Duration(0)
	for _, e := range t.Entries {
		if e.Kind == kind {
			from := slices.MaxFunc([]time.Time{e.At, since}, time.Time.Compare)
			n, lasted = n+1, lasted+max(min(cmp.Or(e.Until, until).Sub(from), until.Sub(from)), 0)
		}
	}
	switch n {
	case 0:
		return ""
	case 1:
		return " once, for " + FormatSeconds(lasted.Seconds())
	}
	return " " + strconv.Itoa(n) + " times, for " + FormatSeconds(lasted.Seconds()) + " in all"
}
