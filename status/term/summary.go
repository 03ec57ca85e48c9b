package term

import (
	"cmp"
	"slices"

	"backhand/gossip/text/human"
	"backhand/status"
	"backhand/status/internal/cell"
)

// Without --wide, a healthy cluster fits on a screen. What needs attention is always shown, and
// these limit the rest.
const (
	maxCalmRows  = 8
	maxCalmFarms = 3
	maxCalmNames = 2 // in DNS, and of certificates
	maxCalmSites = 10
)

// pick returns the elements that need attention, and the first others up to limit, in their order.
// It also returns how many it has left out.
func pick[T any](all []T, limit int, needsAttention func(T) bool) (picked []T, omitted int) {
	for _, v := range all {
		switch {
		case needsAttention(v):
			picked = append(picked, v)
		case limit > 0:
			picked, limit = append(picked, v), limit-1
		}
	}
	return picked, len(all) - len(picked)
}

func rowNeedsAttention(r status.Row) bool {
	return r.Condition.IgnoringFull() != status.Well || cell.ReasonCell(r) != ""
}

// summarizeRows returns the rows of the short member table, and how many it has left out.
func summarizeRows(rows []status.Row) (shown []status.Row, omitted int) {
	if _, omitted := pick(rows, maxCalmRows, rowNeedsAttention); omitted > 0 {
		rows = mergeFarms(rows)
	}
	return pick(rows, maxCalmRows, rowNeedsAttention)
}

// mergeFarms joins the farms of each host that have the same state.
func mergeFarms(rows []status.Row) (merged []status.Row) {
	type key struct {
		name, id, why string
		state         status.State
		condition     status.Condition
	}
	index, groups := map[key]int{}, [][]status.Row{}
	for _, r := range rows {
		k := key{r.Name, cmp.Or(r.ID, r.Address), r.Why, r.State, r.Condition.IgnoringFull()}
		if _, ok := index[k]; !ok {
			index[k], groups = len(groups), append(groups, nil)
		}
		groups[index[k]] = append(groups[index[k]], r)
	}
	for _, group := range groups {
		merged = append(merged, sumRows(group))
	}
	return merged
}

// sumRows returns one row for several farms of a host. It has the times of the one with most
// requests.
func sumRows(rows []status.Row) status.Row {
	sum := slices.MaxFunc(rows, func(a, b status.Row) int { return cmp.Compare(a.Timed, b.Timed) })
	if len(rows) == 1 {
		return sum
	}
	version := cell.VersionLabel(sum)
	sum.Farm, sum.Labels = human.Plural(len(rows), "farm"), nil
	if !slices.ContainsFunc(rows, func(r status.Row) bool { return cell.VersionLabel(r) != version }) {
		sum.Labels = map[string]string{"version": version}
	}
	sum.Rate, sum.Errors, sum.Busy = 0, 0, nil
	for _, r := range rows {
		sum.Rate, sum.Errors = sum.Rate+r.Rate, sum.Errors+r.Errors
		if r.Busy != nil {
			sum.Busy = new(min(*cmp.Or(sum.Busy, new(0.0))+*r.Busy, 1))
		}
	}
	return sum
}

// summarizeFarms returns the farms of the short traffic table, and how many it has left out. If not
// all fit, those with most requests come first.
func summarizeFarms(v *status.View) (shown []status.FarmFigures, omitted int) {
	farms := v.AllFarms
	if len(farms) > maxCalmFarms {
		farms = slices.SortedStableFunc(slices.Values(farms), func(a, b status.FarmFigures) int { return cmp.Compare(b.Rate, a.Rate) })
	}
	return pick(farms, maxCalmFarms, func(f status.FarmFigures) bool {
		isCause := func(c status.Cause) bool { return c.Farm == f.Name && c.Until.IsZero() }
		return f.Errors > 0 || slices.ContainsFunc(v.Verdict.Causes, isCause)
	})
}

// summarizeDNS describes the names in DNS. With a width of 0, it has all of them.
func summarizeDNS(v *status.View, width int) []string {
	var names []string
	isTroubled := map[string]bool{}
	for _, a := range v.DNSAddresses {
		names = append(names, a.Name)
		isTroubled[a.Name] = isTroubled[a.Name] || width <= 0 || !a.Published || a.Failing || a.Silent
	}
	names, omitted := pick(slices.Compact(names), maxCalmNames, func(name string) bool { return isTroubled[name] })
	lines := cell.DescribeDNSAddresses(slices.DeleteFunc(slices.Clone(v.DNSAddresses), func(a status.DNSAddress) bool {
		return !slices.Contains(names, a.Name)
	}))
	if omitted > 0 {
		lines[len(lines)-1] += "; " + human.Plural(omitted, "more name")
	}
	return lines
}

// summarizeCertificates describes the most urgent certificates. A summary has those with an error.
// It adds those that are missing or expire next, unless the table of a single host shows that.
func summarizeCertificates(v *status.View, width int) (lines []string) {
	limit := maxCalmNames
	if width <= 0 {
		limit = cell.MaxCertificates
	} else if cell.IsSingleHost(v) {
		limit = 0
	}
	all := cell.UrgentCertificates(v)
	shown, _ := pick(all, limit, func(c status.Certificate) bool { return c.Error != "" || (c.Until.IsZero() && limit > 0) })
	for _, c := range shown[:min(len(shown), cell.MaxCertificates)] {
		lines = append(lines, terminalLine(c, v.Now))
	}
	if omitted := len(all) - len(lines); omitted > 0 && len(lines) > 0 {
		lines[len(lines)-1] += "; --json has " + human.Plural(omitted, "more certificate")
	}
	return lines
}
