package status

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/text/human"
	"backhand/status/history"
)

// Costs says where the servers' time went in the period of a [Timeline].
type Costs struct {
	Seconds float64    `json:"seconds"` // that the servers have worked
	Kinds   []KindCost `json:"kinds"`   // the costliest first, and then the others together
	// ReleasedAt is the start of the last release, or zero if no kind is known from before it.
	ReleasedAt time.Time `json:"released_at,omitzero"`
	Version    string    `json:"version,omitempty"` // of that release
}

// KindCost describes one kind of page.
type KindCost struct {
	Name string `json:"name"` // "" for all others
	// Site is its host name or else its farm, if the cluster has several.
	Site      string  `json:"site,omitempty"`
	Share     float64 `json:"share"` // of the servers' time
	Pages     uint64  `json:"pages"`
	PageShare float64 `json:"page_share"`
	// Mean leaves out the part of the period before the last release.
	Mean       float64 `json:"mean_seconds"`
	MeanBefore float64 `json:"mean_before_seconds,omitempty"`
	SlowHost   string  `json:"slow_host,omitempty"`
	SlowFactor float64 `json:"slow_factor,omitempty"` // its mean divided by that of the others
}

// Label returns the name for people.
func (k KindCost) Label() string {
	if k.Name == "" {
		return "Others"
	}
	return labelKind(history.Kind{Site: k.Site, Name: k.Name})
}

// DescribeSlowHost names the host on which the kind is clearly slower, or returns "".
func (k KindCost) DescribeSlowHost() string {
	if k.SlowHost == "" {
		return ""
	}
	return ShortenName(k.SlowHost) + ", " + strconv.FormatFloat(k.SlowFactor, 'f', 1, 64) + " times"
}

// ReleaseName returns the version of the last release, or a name for one without.
func (c Costs) ReleaseName() string { return cmp.Or(c.Version, "the release") }

// labelKind puts the site of a kind before its path.
func labelKind(k history.Kind) string {
	if i := strings.IndexByte(k.Name, '/'); i >= 0 {
		return k.Name[:i] + k.Site + k.Name[i:]
	}
	return strings.TrimSpace(k.Site + " " + k.Name)
}

const (
	defaultKinds = 10
	// beforeRelease is the longest period from which the means before a release come.
	beforeRelease = 3 * time.Hour
	// minSlowHostShare is the part of a kind's pages during which a host must have been slower.
	minSlowHostShare = 1.0 / 3
	// minMeanPages is the number of pages that a mean before or since a release needs.
	minMeanPages = 3
)

// AddCosts adds what some pages have cost, in the last few seconds. Strings may be untrusted.
func (h *History) AddCosts(costs history.Costs) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.newCosts.AddAll(costs)
}

// takeCosts returns the costs since the last sample, as the history holds them. h.mu must be held.
func (h *History) takeCosts(cs *clusterStatus) (costs history.Costs) {
	for k, c := range h.newCosts {
		c.SlowHost = cs.storedName(c.SlowHost)
		costs.Add(history.Kind{Farm: cs.storedName(k.Farm), Site: cs.storedName(k.Site), Name: cs.storedName(k.Name)}, c)
	}
	h.newCosts = nil
	return costs
}

// listLatestRecords returns the steps up to this moment, and the minutes from the given time until
// the first step. h may be nil.
func (h *History) listLatestRecords(from, now time.Time) []*history.Record {
	var steps []*history.Record
	if h != nil {
		h.mu.Lock()
		steps = h.findStore().Steps()
		if h.step != nil {
			steps = append(steps, &history.Record{Start: h.step.Start, Costs: maps.Clone(h.step.Costs)})
		}
		h.mu.Unlock()
	}
	until := now
	if len(steps) > 0 {
		until = steps[0].Start.Truncate(time.Minute)
	}
	if !from.Before(until) {
		return steps
	}
	return append(h.findStore().Minutes(from, until), steps...)
}

// sumCosts adds up the records that begin at or after from, for a farm or all if that is "".
func sumCosts(records []*history.Record, from time.Time, farm string) (sum history.Costs) {
	for _, r := range records {
		for kind, c := range r.Costs {
			if isSelected(kind.Farm, farm) && !r.Start.Before(from) {
				sum.Add(kind, c)
			}
		}
	}
	return sum
}

// findLastRelease returns the entry of the latest release that the minutes still cover, and the end
// of the one before it. Either may be zero.
func (t *Timeline) findLastRelease(info *Info, farm string, now time.Time) (last Entry, previousEnd time.Time) {
	all := Timeline{Hosts: t.Hosts}
	all.addEvents(info.listEvents(now.Add(-history.MinuteRetention), now), farm)
	for _, e := range all.Entries {
		if e.Kind == EntryRelease && len(e.Hosts) > 0 {
			last, previousEnd = e, last.Until
		}
	}
	return last, previousEnd
}

// addCosts sets t.Costs from the records of its period. t.Hosts must be set.
func (t *Timeline) addCosts(info *Info, q TimelineQuery, records []*history.Record, now time.Time) {
	if t.Step == history.Step.Seconds() {
		records = info.History.listLatestRecords(t.From, now)
	}
	sum := sumCosts(records, t.From, q.Farm)
	var before, since history.Costs
	release, previousEnd := t.findLastRelease(info, q.Farm, now)
	if !release.At.IsZero() && len(sum) > 0 {
		from := slices.MaxFunc([]time.Time{release.At.Add(-beforeRelease), previousEnd}, time.Time.Compare)
		before = sumCosts(info.History.listRecordsBetween(from, release.At, now), from, q.Farm)
		end := cmp.Or(release.Until, release.At)
		if now.Sub(end) < beforeRelease && end.After(t.From) { // the period may have only hours
			records = info.History.listRecordsBetween(end, now.Add(time.Minute), now)
		}
		since = sumCosts(records, slices.MaxFunc([]time.Time{end, t.From}, time.Time.Compare), q.Farm)
	}

	rename := chooseSiteNames(sum)
	sum, before, since = rename(sum).Leading(cmp.Or(q.Kinds, defaultKinds), q.WithRareKinds), rename(before), rename(since)
	total := sum.Total()
	t.Costs = Costs{Seconds: total.Millis / 1000, Kinds: []KindCost{}}
	kinds := sum.Sorted()
	if i := slices.Index(kinds, history.Kind{}); i >= 0 {
		kinds = append(slices.Delete(kinds, i, i+1), history.Kind{})
	}
	for _, kind := range kinds {
		c := sum[kind]
		k := KindCost{
			Name: kind.Name, Site: kind.Site, Share: FiniteOrZero(c.Millis / total.Millis), Pages: uint64(c.Pages),
			PageShare: FiniteOrZero(c.Pages / total.Pages), Mean: FiniteOrZero(c.Millis / c.Pages / 1000),
		}
		if c.SlowHost != "" && c.SlowPages >= minSlowHostShare*c.Pages {
			k.SlowHost, k.SlowFactor = c.SlowHost, FiniteOrZero(c.SlowFactors/c.SlowPages)
		}
		if b, s := before[kind], since[kind]; kind.Name != "" && min(b.Pages, s.Pages) >= minMeanPages {
			k.Mean, k.MeanBefore = s.Millis/s.Pages/1000, b.Millis/b.Pages/1000
			t.Costs.ReleasedAt, t.Costs.Version = release.At, human.Printable(release.Version)
		}
		t.Costs.Kinds = append(t.Costs.Kinds, k)
	}
}

// listRecordsBetween returns the shortest records that lie between two times. h may be nil.
func (h *History) listRecordsBetween(from, until, now time.Time) []*history.Record {
	if now.Sub(until) > history.StepRetention-time.Minute || (now.Sub(from) > history.StepRetention && until.After(now)) {
		return h.findStore().Minutes(from, until.Truncate(time.Minute))
	}
	return slices.DeleteFunc(h.listLatestRecords(from, now), func(r *history.Record) bool { return r.Start.Add(history.Step).After(until) })
}

// chooseSiteNames returns a function that moves what tells the kinds of all apart into their Site:
// the host name if a farm has several, and otherwise that or the farm if there are several farms.
func chooseSiteNames(all history.Costs) func(history.Costs) history.Costs {
	sites := map[string][]string{} // by farm
	for k := range all {
		if k.Name != "" && !slices.Contains(sites[k.Farm], k.Site) {
			sites[k.Farm] = append(sites[k.Farm], k.Site)
		}
	}
	for farm, names := range sites {
		sites[farm] = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	}
	return func(costs history.Costs) (renamed history.Costs) {
		for k, c := range costs {
			switch names := sites[k.Farm]; {
			case k.Name == "", len(names) <= 1 && len(sites) == 1:
				k.Site = ""
			case len(names) == 0:
				k.Site = k.Farm
			case len(names) == 1:
				k.Site = names[0]
			}
			renamed.Add(history.Kind{Site: k.Site, Name: k.Name}, c)
		}
		return renamed
	}
}

// describeGrowth continues a sentence about a slow spell with the common kind whose share of the
// servers' time has grown most, if it has grown much.
func describeGrowth(before, during history.Costs) string {
	const minGrowth, minPages = 0.25, 10
	rename := chooseSiteNames(during)
	before, during = rename(before), rename(during)
	totalBefore, total := before.Total(), during.Total()
	text, most := "", minGrowth
	for _, kind := range during.Sorted() {
		c := during[kind]
		was, is := before[kind].Millis/totalBefore.Millis, c.Millis/total.Millis
		if kind.Name != "" && c.IsCommon && min(c.Pages, totalBefore.Pages) >= minPages && is-was > most {
			text = "; " + labelKind(kind) + " grew from " + FormatWholePercent(was) + " to " + FormatWholePercent(is) + " of the servers' time"
			most = is - was
		}
	}
	return text
}
