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
	// ReleasedAt is the start of the last release from before which a kind is known, or zero.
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
	// With MeanBefore, Mean leaves out the part of the period before the last release of its farm.
	Mean       float64 `json:"mean_seconds"`
	MeanBefore float64 `json:"mean_before_seconds,omitempty"`
	Version    string  `json:"version,omitempty"` // of that release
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

// ReleaseName returns the version of the kind's last release, or a name for one without.
func (k KindCost) ReleaseName() string { return cmp.Or(k.Version, "the release") }

// HasOnlyOthers reports whether there are pages, but no kind that may be shown.
func (c Costs) HasOnlyOthers() bool { return len(c.Kinds) == 1 && c.Kinds[0].Name == "" }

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
	return append(slices.Collect(h.findStore().Minutes(from, until)), steps...)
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

// MeansBeforeRelease returns the usual seconds of the kinds of pages before the last release of a
// farm, as its table shows them. It may wait for the disk.
func MeansBeforeRelease(info Info, farm string, now time.Time) map[history.Kind]float64 {
	events, means := info.listEvents(now.Add(-history.MinuteRetention), now), map[history.Kind]float64{}
	for kind, c := range info.History.sumCostsBefore(findLastReleases(events, now).of(farm), farm, events, now) {
		if c.Pages >= minMeanPages {
			means[kind] = c.Millis / c.Pages / 1000
		}
	}
	return means
}

// sumCostsBefore returns the costs of a farm before a release, without the times of its trouble. h
// may be nil.
func (h *History) sumCostsBefore(release lastRelease, farm string, events []Event, now time.Time) history.Costs {
	const lag = 15 * time.Second // costs arrive in notes
	if release.At.IsZero() {
		return nil
	}
	from := slices.MaxFunc([]time.Time{release.At.Add(-beforeRelease), release.previousEnd}, time.Time.Compare)
	troubles := slices.DeleteFunc(EventsSince(events, from.Add(-lag)), func(e Event) bool {
		return e.Farm != farm || !e.At.Before(release.At) || (e.State != EventStateSlow && e.State != eventStateOverload && outageClauses[e.State] == "")
	})
	return sumCosts(slices.DeleteFunc(h.listRecordsBetween(from, release.At, now), func(r *history.Record) bool {
		end := r.Start.Add(max(time.Duration(r.Seconds*float64(time.Second)), history.Step))
		return slices.ContainsFunc(troubles, func(e Event) bool { return e.At.Before(end) && cmp.Or(e.Until, now).Add(lag).After(r.Start) })
	}), from, farm)
}

// sumReleaseCosts returns the costs of the farms of some kinds before their last releases, and since.
func (t *Timeline) sumReleaseCosts(h *History, r *timelineReader, kinds history.Costs, events []Event, now time.Time) (before, since history.Costs) {
	farms := map[string]bool{}
	for kind := range kinds {
		release := r.releases.of(kind.Farm)
		if farms[kind.Farm] || kind.Name == "" || release.At.IsZero() {
			continue
		}
		farms[kind.Farm] = true
		before.AddAll(h.sumCostsBefore(release, kind.Farm, events, now))
		records := []*history.Record{{Start: now, Costs: r.sinceRelease}}
		from := slices.MaxFunc([]time.Time{release.end(), t.From}, time.Time.Compare)
		if until := cmp.Or(r.q.Until, now.Add(time.Minute)); until.Sub(from) < beforeRelease { // the period may have only hours
			records = h.listRecordsBetween(from, until, now)
		}
		since.AddAll(sumCosts(records, from, kind.Farm))
	}
	return before, since
}

// addCosts sets t.Costs from the records that r has read. h may be nil. t.Entries must be set.
func (t *Timeline) addCosts(h *History, r *timelineReader, events []Event, now time.Time) {
	sum, q := r.total.Costs, r.q
	if r.step == history.Step && q.Until.IsZero() {
		sum = sumCosts(h.listLatestRecords(t.From, now), t.From, q.Farm)
	}
	maps.DeleteFunc(sum, func(k history.Kind, _ history.Cost) bool {
		return q.Site != "" && (!r.hasFarm(k.Farm) || (k.Site != "" && !q.hasSite(history.Site{Farm: k.Farm, Name: k.Site})))
	})
	limit := cmp.Or(q.Kinds, defaultKinds)
	before, since := t.sumReleaseCosts(h, r, sum.Leading(2*limit, q.WithRareKinds), events, now)
	rename := chooseSiteNames(sum)
	sum, before, since = rename(sum).Leading(limit, q.WithRareKinds), rename(before), rename(since)
	total, others := sum.Total(), history.Cost{}
	t.Costs = Costs{Seconds: total.Millis / 1000, Kinds: []KindCost{}}
	newRow := func(kind history.Kind, c history.Cost) KindCost {
		return KindCost{
			Name: kind.Name, Site: kind.Site, Share: FiniteOrZero(c.Millis / total.Millis), Pages: uint64(c.Pages),
			PageShare: FiniteOrZero(c.Pages / total.Pages), Mean: FiniteOrZero(c.Millis / c.Pages / 1000),
		}
	}
	explained := map[string]bool{} // the farms whose spell has its figures
	for _, kind := range sum.Sorted() {
		c := sum[kind]
		if kind.Name == "" {
			others.Add(c)
			continue
		}
		k := newRow(kind, c)
		if c.SlowHost != "" && c.SlowPages >= minSlowHostShare*c.Pages {
			k.SlowHost, k.SlowFactor = c.SlowHost, FiniteOrZero(c.SlowFactors/c.SlowPages)
		}
		if b, s, release := before[kind], since[kind], r.releases.of(kind.Farm); min(b.Pages, s.Pages) >= minMeanPages {
			k.Mean, k.MeanBefore, k.Version = s.Millis/s.Pages/1000, b.Millis/b.Pages/1000, human.Printable(release.Version)
			if release.At.After(t.Costs.ReleasedAt) {
				t.Costs.ReleasedAt, t.Costs.Version = release.At, k.Version
			}
			explained[kind.Farm] = explained[kind.Farm] || t.addTimeBefore(k, kind.Farm, release.At)
		}
		t.Costs.Kinds = append(t.Costs.Kinds, k)
	}
	if others.Pages > 0 {
		t.Costs.Kinds = append(t.Costs.Kinds, newRow(history.Kind{}, others))
	}
}

// addTimeBefore names a kind in the slow spells that its release has caused, and reports whether it
// has become slow enough for that.
func (t *Timeline) addTimeBefore(k KindCost, farm string, releasedAt time.Time) bool {
	const minFactor = 1.5
	if k.Mean < minFactor*k.MeanBefore {
		return false
	}
	for i := range t.Entries {
		if e := &t.Entries[i]; e.Kind == EntrySlow && e.Diagnosis == DiagnosisRelease && e.Farm == farm && t.end(*e).After(releasedAt) {
			e.Text += " Before it, " + k.Label() + " took " + FormatLatency(k.MeanBefore) + "."
		}
	}
	return true
}

// listRecordsBetween returns the shortest records that lie between two times. h may be nil.
func (h *History) listRecordsBetween(from, until, now time.Time) []*history.Record {
	if now.Sub(until) > history.StepRetention-time.Minute || (now.Sub(from) > history.StepRetention && until.After(now)) {
		return slices.Collect(h.findStore().Minutes(from, until.Truncate(time.Minute)))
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
			renamed.Add(k, c)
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
