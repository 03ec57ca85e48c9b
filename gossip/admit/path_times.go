package admit

import (
	"cmp"
	"math"
)

// pathTable holds the typical response time of each frequent Job.Class, so that a change in the mix
// of requests is not taken for a slowdown. Rare pages share one entry, and rare files another.
type pathTable struct {
	pages                [96]pathTime
	files                [32]pathTime
	rarePages, rareFiles pathTime
	// keepsKnown is set during a backlog, a limit or a queue. A crawler's requests then hold
	// most entries, and no typical time can be learned again.
	keepsKnown bool
}

// pathTime is an entry of a pathTable.
type pathTime struct {
	key      uint32
	credit   int32 // rises with its own requests, and falls with those that want its place
	inFlight int   // without the streams

	samples          float64 // responses at a normal concurrency
	logTime, seconds float64 // their geometric mean; without samples, a guess or 0
	variance         float64 // of their logarithms
	missSeconds      float64 // their recent mean without cache hits

	soloSeconds float64 // the time of the last request that found the path idle; see crowdSlowdown
	ownWorkers  ownWorkers
	calls       pathCalls
}

func (t *pathTable) rare(isFile bool) *pathTime {
	if isFile {
		return &t.rareFiles
	}
	return &t.rarePages
}

// find returns the job's own entry, and the entry that predicts its response time.
func (t *pathTable) find(job *Job) (own, typical *pathTime) {
	entries, rare := t.pages[:], t.rare(job.File)
	if job.File {
		entries = t.files[:]
	}
	own = claimEntry(placesOf(entries, job.Class), uint32(job.Class>>32), t.keepsKnown)
	if own == nil {
		return rare, rare
	}
	// A crowd on a new path may be long polls, about which other paths say nothing.
	mayBePolls := own.inFlight >= 2 && !job.Page
	differs := (own.seconds > 0 && own.seconds < rare.seconds/4) || (own.samples > 0 && own.seconds > 4*rare.seconds)
	if own.samples >= minPathSamples || mayBePolls || differs || rare.seconds == 0 {
		return own, own
	}
	return own, rare
}

// placesOf returns the entries that a class may use.
func placesOf(entries []pathTime, class uint64) []pathTime {
	const ways = 4
	first := int(uint32(class) % uint32(len(entries)-ways+1))
	return entries[first : first+ways]
}

// claimEntry returns the entry with the key. If there is none, it replaces the least used one. It
// returns nil if all have requests in flight, or are known and must be kept.
func claimEntry(entries []pathTime, key uint32, keepKnown bool) (least *pathTime) {
	const maxCredit = 64
	for i := range entries {
		p := &entries[i]
		if p.key == key {
			p.credit = min(p.credit+1, maxCredit)
			return p
		}
		isKept := p.inFlight > 0 || p.calls.isWatched || (keepKnown && p.samples >= minPathSamples)
		if !isKept && (least == nil || p.credit < least.credit) {
			least = p
		}
	}
	entries[0].credit = max(entries[0].credit-1, 0)
	if least != nil {
		*least = pathTime{key: key}
	}
	return least
}

// minPathSamples is the number of samples from which a path's own time is trusted.
const minPathSamples = 4

// uncertainty returns about twice the standard error of logTime. The path must have samples.
func (p *pathTime) uncertainty() float64 {
	return 2 * math.Sqrt((p.variance+0.5/p.samples)/p.samples)
}

// isNewCrowd reports whether most of the path's requests so far are still in flight. Then its
// responses are only the quickest ones.
func (p *pathTime) isNewCrowd() bool { return p.samples < 30 && 2*p.inFlight > int(p.credit)+3 }

// isCacheHit reports whether a response was so much quicker than usual that it took no worker.
func (p *pathTime) isCacheHit(seconds float64) bool { return seconds < min(p.missSeconds/20, 0.1) }

// addSample adds a response at a normal concurrency. logTime excludes any wait for a worker.
func (p *pathTime) addSample(seconds, logTime float64, wasBusy bool) {
	const memory = 500 // samples
	switch {
	case seconds > 10*p.missSeconds && p.samples < 30: // the earlier ones were cache hits
		p.samples, p.missSeconds = 0, seconds
	case p.isCacheHit(seconds):
		p.missSeconds *= 0.998 // the path may have become quick for good
		return
	default:
		p.missSeconds += (seconds - p.missSeconds) / min(p.samples+1, 32)
	}
	p.samples = min(p.samples+1, memory)
	difference, weight := logTime-p.logTime, 1/p.samples
	if wasBusy && p.samples > 100 {
		weight /= 16 // or a slowly growing overload would become typical
	}
	p.logTime += weight * difference
	p.variance = (1 - weight) * (p.variance + weight*difference*difference)
	p.seconds = math.Exp(p.logTime)
}

// guessTime adds a response to an entry without samples. Its first sample replaces the guess.
func (p *pathTime) guessTime(seconds float64) {
	if p.samples == 0 {
		p.seconds = cmp.Or(p.seconds, seconds)
		p.seconds += (seconds - p.seconds) / 8
		p.logTime = math.Log(p.seconds)
	}
}

// crowdSlowdown returns a lower bound, as a logarithm, for the slowdown of a response from a path
// that has too few samples. A crowd on such a path may be long polls, so ok is true only if the
// crowd behaves like a queue for workers: responses keep their order, and the concurrency explains
// their time. A response out of order clears soloSeconds. level is the concurrency at the start of
// the request, and ended counts the requests that have ended since.
func (p *pathTime) crowdSlowdown(seconds, level, ended, slots float64) (slowdown float64, ok bool) {
	const (
		maxError  = 4    // of a single sample, as a factor
		minWaited = 0.25 // the share of the requests ahead of it that a response must wait for
	)
	if ahead := level - maxError*slots; ended < minWaited*ahead {
		p.soloSeconds = 0
	}
	if p.soloSeconds == 0 || p.soloSeconds > maxQuickSeconds || seconds > maxError*p.soloSeconds*level/slots {
		return 0, false
	}
	// A smaller bound shows nothing, and would only dilute the evidence from other paths.
	factor := seconds / p.soloSeconds / maxError
	return math.Log(factor), factor > clearSlowdown
}
