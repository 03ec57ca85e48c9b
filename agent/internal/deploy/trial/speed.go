package trial

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/report/kinds"
	"backhand/status"
	"backhand/status/history"
)

// A release's times are compared with those of the same host before it, kind by kind, so unequal
// hosts do not matter. Whatever else has changed must not explain the difference:
//
//   - The hosts with the old release show how much slower everything has become meanwhile.
//   - A host that gets more requests than before is allowed the delay of its queue. Its quickest
//     pages, which have found no queue, must be slower too.
//   - On a host whose CPUs are 70% busy, or whose workers are full, a page must also take more of
//     their time.
//   - The first third of the pages warms the caches, and the rest must not be getting quicker.
//   - Where a cache may have held the pages, only repeated URLs count.
const (
	// minColdPages are left out even if they are more than a third.
	minColdPages = 2
	// minSpeedBeats is the shortest trial in which the caches can have become warm.
	minSpeedBeats = 15
	// A kind was probably cached if it took at most cachedTime, or if its logarithms varied as much
	// as hits and misses do.
	cachedTime, cachedVariance = 20 * time.Millisecond, 1
	// minRepeats that are quick show that slow first requests have only missed a cache.
	minRepeats = 2
	// maxUsualLoad bounds the share of a host that counts as busy, because a learned capacity is rough.
	maxUsualLoad = 0.7
	// A release needs overloadFactor times what the hosts have before it is bad.
	overloadFactor = 1.1
)

// Resources describes what a host and its farm have. CPUs are in units of the host's own.
type Resources struct {
	Capacity     float64 // of this host, in requests at once
	FarmCapacity float64 // of all hosts
	// IsCapacityKnown says that it is configured, or that requests are queuing for it.
	IsCapacityKnown bool
	Working         float64 // the mean number of requests at this host

	CPUs, FarmCPUs float64 // the latter is 0 unless all hosts' are known
	UsedCPUs       float64 // by this host's requests

	// HasOtherWork says that other work has slowed this host, or one that serves no site.
	HasOtherWork bool
	// Released has the other hosts that may run the release too.
	Released []string
}

// lacksCPUs reports whether the host's requests mostly wait for its CPUs.
func (r Resources) lacksCPUs() bool {
	const busyShare = 0.7
	return r.CPUs > 0 && r.UsedCPUs >= busyShare*r.CPUs
}

// Speed is the result of comparing the times of a release.
type Speed struct {
	// Pages are those of the release that can be compared, and UsualRate is how many of them the
	// host served per second before.
	Pages, UsualRate float64

	IsSuspect bool   // some kind seems slower, so more pages are needed
	Slowness  string // describes the kinds that are clearly slower; "" if none is
	Shortage  string // why all hosts together could not carry the visitors with it; "" if they could
}

// isEarly reports whether the pages are too few for a suspicion, on a host that will get enough.
func (s Speed) isEarly() bool {
	const minRate = 1.0 / 3
	return s.Pages < minColdPages+kinds.MinCount && s.UsualRate >= minRate
}

// lacksPages reports whether the fronts should prefer a release that seems slow. It needs its usual
// share to show whether it can carry that, and a page a second on a quiet site. More would make any
// release slow.
func (s Speed) lacksPages(elapsed time.Duration) bool {
	return s.Pages < max(s.UsualRate, 1)*elapsed.Seconds()
}

// kindTimes holds the times of one kind with the new release.
type kindTimes struct {
	kind                 history.Kind
	before               kinds.Usual
	all, firsts, repeats kinds.Times // see kinds.Sample.IsRepeat
	mayBeCold            bool        // some kind shows a cold cache
	explained            float64     // the factor by which it may be slower for other reasons
}

// expected returns the times that the old release would have now.
func (k *kindTimes) expected() kinds.Times { return k.before.Slowed(k.explained) }

// counted returns the times that no cold cache explains.
func (k *kindTimes) counted() kinds.Times {
	if k.mayBeCold || k.before.LogMean() <= math.Log(cachedTime.Seconds()) || k.before.Variance() >= cachedVariance {
		return k.repeats
	}
	return k.all
}

// showsColdCache reports whether only the first request for each URL is slow.
func (k *kindTimes) showsColdCache() bool {
	return k.repeats.Count >= minRepeats && k.firsts.Count > 0 && k.firsts.SeemsSlower(k.expected()) && k.firsts.SeemsSlower(k.repeats) &&
		!k.repeats.SeemsSlower(k.expected())
}

// CompareSpeed compares the times of a release with those before it.
func CompareSpeed(r kinds.Recording, res Resources, now time.Time) (s Speed) {
	warm := r.Own[min(max(len(r.Own)/3, minColdPages), len(r.Own)):]
	s.Pages, s.UsualRate = sumRelative(r, r.Own).Count, sumUsualRate(r)
	if len(warm) == 0 || res.HasOtherWork {
		return s
	}
	var slow, suspects []*kindTimes
	var pool, poolBefore kinds.Times // of all kinds, in case each is too rare to tell
	for _, k := range sumByKind(r, warm, res, now) {
		t, expected := k.counted(), k.expected()
		if t.Count == 0 {
			continue
		}
		if t.IsClearlySlower(expected) {
			slow = append(slow, k)
		}
		if t.SeemsSlower(expected) {
			suspects = append(suspects, k)
		}
		// The first few pages cannot show whether something else explains that.
		s.IsSuspect = s.IsSuspect || (t.Count >= minRepeats && t.SeemsSlower(k.before.Times))
		pool.Add(t.RelativeTo(expected))
		poolBefore.Add(expected.RelativeTo(expected))
	}
	if len(slow) == 0 && len(suspects) > 0 && pool.IsClearlySlower(poolBefore) {
		slow, s.IsSuspect = suspects, true
	}
	sharing := countPagesPerPlace(warm, res, now)
	slow = slices.DeleteFunc(slow, func(k *kindTimes) bool { return !k.counted().SeemsSlower(k.before.Slowed(sharing)) })
	if len(slow) > 0 && !isWarmingUp(r, warm) {
		s.Slowness, s.Shortage = describeSlowness(slow, r.Shown), findShortage(r, slow, res)
	}
	return s
}

// sumUsualRate returns the pages per second that this host served before the deployment.
func sumUsualRate(r kinds.Recording) (rate float64) {
	for k, u := range r.Before {
		if k.Host == r.Self {
			rate += u.Rate
		}
	}
	return rate
}

// sumByKind returns the times of the warm pages, the kind with the most time first.
func sumByKind(r kinds.Recording, warm []kinds.Sample, res Resources, now time.Time) []*kindTimes {
	byKind := map[history.Kind]*kindTimes{}
	for _, s := range warm {
		k := cmp.Or(byKind[s.Kind], &kindTimes{kind: s.Kind, before: r.Before[s.HostKind]})
		k.all.Add(s.Times)
		if s.IsRepeat {
			k.repeats.Add(s.Times)
		} else {
			k.firsts.Add(s.Times)
		}
		byKind[s.Kind] = k
	}
	others := map[history.Kind]kinds.Times{}
	var allOthers kinds.Times
	for _, s := range r.Others {
		if !s.At.Before(warm[0].At) && !slices.Contains(res.Released, s.Host) {
			sum, t := others[s.Kind], s.RelativeTo(r.Before[s.HostKind].Times)
			sum.Add(t)
			allOthers.Add(t)
			others[s.Kind] = sum
		}
	}
	queuing := explainByLoad(r, warm, res.Capacity, now)
	for kind, k := range byKind {
		k.explained = queuing
		if t := others[kind]; t.Count >= minRepeats {
			k.explained *= math.Exp(max(t.LogMean(), 0))
		} else if allOthers.Count > 0 {
			k.explained *= math.Exp(max(allOthers.LogMean(), 0))
		}
	}
	all := slices.SortedFunc(maps.Values(byKind), func(a, b *kindTimes) int {
		return cmp.Or(cmp.Compare(b.all.Seconds, a.all.Seconds), cmp.Compare(a.kind.Name, b.kind.Name))
	})
	isCold := slices.ContainsFunc(all, (*kindTimes).showsColdCache)
	for _, k := range all {
		k.mayBeCold = isCold
	}
	return all
}

// explainByLoad returns how much slower the old release would be at the present rate of requests.
// Some pages find no queue, and show that. If hardly any may, the worst case is a single worker,
// whose times grow as its idle share shrinks.
func explainByLoad(r kinds.Recording, warm []kinds.Sample, capacity float64, now time.Time) float64 {
	// A busier host than emptyingIdleShare may have a queue throughout a trial.
	const minIdleShare, emptyingIdleShare = 0.02, 0.25
	var usualWork, work, count float64
	for k, u := range r.Before {
		if k.Host == r.Self {
			usualWork += u.Rate * u.Mean()
		}
	}
	for _, s := range warm {
		work, count = work+s.Count*r.Before[s.HostKind].Mean(), count+s.Count
	}
	work /= max(now.Sub(warm[0].At).Seconds(), 1) * (1 + 1/math.Sqrt(count)) // less its noise
	capacity = max(capacity, usualWork/maxUsualLoad, 1)
	idleShare := max(1-work/capacity, minIdleShare)
	spread, usualSpread := measureSpread(r, warm)
	switch {
	case work <= usualWork: // that covers only a minute, and may have been raised by a drain too
		return max(spread/usualSpread, 1)
	case idleShare >= emptyingIdleShare:
		return spread
	}
	return max(spread, (1-usualWork/capacity)/idleShare)
}

// countPagesPerPlace returns how many pages have shared each CPU of a host that lacks CPUs, or each
// worker if their number is known, and at least 1. A full host can keep the backlog from its cold
// start, which delays every page.
func countPagesPerPlace(warm []kinds.Sample, res Resources, now time.Time) float64 {
	places := res.Capacity
	if res.lacksCPUs() {
		places = res.CPUs
	} else if !res.IsCapacityKnown {
		return 1
	}
	var seconds float64
	for _, s := range warm {
		seconds += s.Seconds
	}
	return max(seconds/max(now.Sub(warm[0].At).Seconds(), 1)/max(places, 1), 1)
}

// measureSpread returns how many times as long a typical page takes as a quick one of its kind, in
// the samples and before the release.
func measureSpread(r kinds.Recording, samples []kinds.Sample) (spread, usual float64) {
	const quickShare, quickDeviations = 0.1, 1.28 // the same in a normal distribution
	byKind := map[history.Kind]kinds.Times{}
	for _, s := range samples {
		s.Add(byKind[s.Kind])
		byKind[s.Kind] = s.Times
	}
	logs, variance := make([]float64, len(samples)), 0.0
	for i, s := range samples {
		logs[i] = s.RelativeTo(byKind[s.Kind]).LogMean()
		variance += r.Before[s.HostKind].Variance() / float64(len(samples))
	}
	slices.Sort(logs)
	return max(math.Exp(-logs[int(quickShare*float64(len(logs)))]), 1), math.Exp(quickDeviations * math.Sqrt(variance))
}

// sumRelative adds up the times of samples, each relative to its kind before the release.
func sumRelative(r kinds.Recording, samples []kinds.Sample) (sum kinds.Times) {
	for _, s := range samples {
		sum.Add(s.RelativeTo(r.Before[s.HostKind].Times))
	}
	return sum
}

// isWarmingUp reports whether the second half of the warm pages was clearly quicker than the first.
// A queue that comes and goes can cause that too, but it does not delay the very first pages.
func isWarmingUp(r kinds.Recording, warm []kinds.Sample) bool {
	const minColdFactor, minFactor, marginShare = 1.5, 1.2, 0.8 // in doubt, it is
	middle := (len(warm) + 1) / 2
	first, earlier, later := sumRelative(r, r.Own[:min(len(r.Own), kinds.MinCount)]), sumRelative(r, warm[:middle]), sumRelative(r, warm[middle:])
	return first.LogMean()-later.LogMean() > math.Log(minColdFactor) &&
		earlier.LogMean()-later.LogMean() > max(math.Log(minFactor), marginShare*earlier.Margin(later))
}

func describeSlowness(slow []*kindTimes, shown map[history.Kind]float64) string {
	var clauses []string
	for _, k := range slow[:min(len(slow), maxNamedPages)] {
		label := status.KindCost{Name: k.kind.Name}
		if slices.ContainsFunc(slow, func(o *kindTimes) bool { return o.kind.Site != k.kind.Site }) {
			label.Site = k.kind.Site
		}
		clauses = append(clauses, fmt.Sprintf("%s takes %s instead of %s",
			label.Label(), status.FormatLatency(k.counted().Mean()), status.FormatLatency(cmp.Or(shown[k.kind], k.before.Mean()))))
	}
	return strings.Join(clauses, ", and ")
}

// findShortage says what all hosts together would lack if they served the visitors from before the
// deployment with the new release, or returns "". In doubt, a kind counts as no slower.
func findShortage(r kinds.Recording, slow []*kindTimes, res Resources) string {
	factors := map[history.Kind]float64{}
	for _, k := range slow {
		factors[k.kind] = k.counted().LeastFactor(k.expected())
	}
	workers := 0.0
	for k, u := range r.Before {
		if own := r.Before[kinds.HostKind{Host: r.Self, Kind: k.Kind}]; own.Count >= kinds.MinCount {
			workers += u.Rate * own.Mean() * max(factors[k.Kind], 1)
		}
	}
	cpus := workers * min(res.UsedCPUs/res.Working, 1)
	const text = "with it, the present visitors would need about %.1f %s, and all hosts together have %.1f"
	switch {
	case res.FarmCPUs > 0 && cpus > overloadFactor*res.FarmCPUs:
		return fmt.Sprintf(text, cpus, "CPUs", res.FarmCPUs)
	case res.lacksCPUs(): // more workers would not help
	case res.IsCapacityKnown && workers > overloadFactor*res.FarmCapacity:
		return fmt.Sprintf(text, workers, "workers", res.FarmCapacity)
	}
	return ""
}
