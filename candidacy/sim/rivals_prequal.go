package sim

import (
	"math"
	"slices"
)

// prequal probes some members with each request and chooses from a small pool of answers (reference: Wydrowski and others,
// NSDI 2024). Its parameters are those of the paper's testbed: 3 probes a request, 16 in the pool, one removed a request,
// the oldest and the worst in turn; members with more requests in flight than a share of 0.84 of those seen are hot. A
// chosen member's entry counts the request that it just got.
type prequal struct {
	*rivalEnv
	hotQuantile    float64 // quantile from which requests in flight are hot; 0: all are, and only they count
	fronts         []prequalFront
	latencySamples [][]latencySample // by member: of the last responses
}

type prequalFront struct {
	pool        []probeResult
	recentLoads [probeHistoryLen]float64 // requests in flight of the last probes
	probeCount  int
	evictOldest bool // the next one removed is the oldest
}

// probeResult is what a member said.
type probeResult struct {
	member  int32
	at      int64
	load    float64
	latency float64
	uses    int
}

// latencySample is what a request took at a member, and what it found in flight.
type latencySample struct{ inFlight, latency float64 }

const (
	probesPerRequest   = 3
	probePoolSize      = 16
	probeHistoryLen    = 128
	maxProbeAge        = int64(1e9)
	maxLatencySamples  = 32
	defaultHotQuantile = 0.84
)

// maxProbeUses is how often one answer may be used: (1 + delta) / ((1 - pool/members) probes - removed), as in the paper, with
// delta = 1.
func maxProbeUses(members int) int {
	netProbes := (1 - float64(probePoolSize)/float64(members)) * probesPerRequest
	if netProbes <= 1 {
		return math.MaxInt32
	}
	return max(1, int(math.Ceil(2/(netProbes-1))))
}

func newPrequal(k *rivalEnv) algorithm { return newPrequalWith(k, defaultHotQuantile) }

func newPrequalRIF(k *rivalEnv) algorithm { return newPrequalWith(k, 0) }

func newPrequalWith(k *rivalEnv, hot float64) *prequal {
	return &prequal{k, hot, make([]prequalFront, len(k.sim.fronts)), make([][]latencySample, len(k.sim.members))}
}

func (p *prequal) pick(f *front, _ *request, in []int32) int32 {
	pf := &p.fronts[f.index]
	p.sendProbes(f, in)
	pf.pool = slices.DeleteFunc(pf.pool, func(q probeResult) bool {
		return p.sim.now-q.at > maxProbeAge || !slices.Contains(in, q.member)
	})
	if len(pf.pool) < 2 {
		return in[p.rand.IntN(len(in))]
	}
	hot := pf.hotThreshold(p.hotQuantile)
	best := 0
	for i := range pf.pool {
		if pf.pool[i].betterThan(&pf.pool[best], hot) {
			best = i
		}
	}
	chosen := pf.pool[best].member
	pf.pool[best].load++
	if pf.pool[best].uses++; pf.pool[best].uses >= maxProbeUses(len(p.sim.members)) {
		pf.removeProbe(best)
	}
	pf.evictProbe(hot)
	return chosen
}

// sendProbes sends probes.
func (p *prequal) sendProbes(f *front, in []int32) {
	for range probesPerRequest {
		p.sim.messages.push(message{
			at: p.sim.now + p.sim.delay, kind: probeToMember, front: f.index, member: in[p.rand.IntN(len(in))],
		})
	}
}

// betterThan reports whether a is to be chosen before b: cold ones by latency, before hot ones by requests in flight.
func (q *probeResult) betterThan(b *probeResult, hot float64) bool {
	switch isHot, otherHot := q.load >= hot, b.load >= hot; {
	case isHot && otherHot:
		return q.load < b.load
	case isHot || otherHot:
		return otherHot
	}
	return q.latency < b.latency
}

// hotThreshold returns from how many requests in flight on a member is hot.
func (pf *prequalFront) hotThreshold(quantile float64) float64 {
	n := min(pf.probeCount, probeHistoryLen)
	if quantile == 0 || n == 0 {
		return 0
	}
	seen := slices.Clone(pf.recentLoads[:n])
	slices.Sort(seen)
	return seen[min(n-1, int(quantile*float64(n)))]
}

// evictProbe removes one of the pool, if there is more than one: the oldest or the worst.
func (pf *prequalFront) evictProbe(hot float64) {
	if len(pf.pool) < 2 {
		return
	}
	out := 0
	pf.evictOldest = !pf.evictOldest
	for i := range pf.pool {
		switch {
		case pf.evictOldest && pf.pool[i].at < pf.pool[out].at:
			out = i
		case !pf.evictOldest && pf.pool[out].betterThan(&pf.pool[i], hot):
			out = i
		}
	}
	pf.removeProbe(out)
}

func (pf *prequalFront) removeProbe(i int) { pf.pool = slices.Delete(pf.pool, i, i+1) }

func (p *prequal) onProbe(m *message) {
	if m.kind == probeToMember {
		target := p.sim.members[m.member]
		if target.isDead() {
			return
		}
		m.load = float64(target.origin.inFlight())
		m.latency = p.estimateLatency(m.member, m.load)
		m.kind, m.at = probeToFront, p.sim.now+p.sim.delay
		p.sim.messages.push(*m)
		return
	}
	pf := &p.fronts[m.front]
	pf.recentLoads[pf.probeCount%probeHistoryLen] = m.load
	pf.probeCount++
	if len(pf.pool) >= probePoolSize {
		oldest := 0
		for i := range pf.pool {
			if pf.pool[i].at < pf.pool[oldest].at {
				oldest = i
			}
		}
		pf.removeProbe(oldest)
	}
	pf.pool = append(pf.pool, probeResult{member: m.member, at: p.sim.now, load: m.load, latency: m.latency})
}

// estimateLatency is what a member says of its latency: the median of what its last requests took, each scaled from what it found
// in flight when it came to what is now. The paper takes those that found about as many as there are now; where none did,
// it does not say what then, and what few say lags behind so far that members overshoot.
func (p *prequal) estimateLatency(member int32, inFlight float64) float64 {
	samples := p.latencySamples[member]
	if len(samples) == 0 {
		return 0
	}
	slots := p.sim.members[member].slots
	slowdown := func(n float64) float64 { return max(1, (n+1)/slots) }
	var latencies [maxLatencySamples]float64
	for i, s := range samples {
		latencies[i] = s.latency * slowdown(inFlight) / slowdown(s.inFlight)
	}
	slices.Sort(latencies[:len(samples)])
	return latencies[len(samples)/2]
}

func (p *prequal) onResponse(_ *front, member int32, latencies float64, r *request) {
	samples := p.latencySamples[member]
	if len(samples) == maxLatencySamples {
		samples = slices.Delete(samples, 0, 1)
	}
	p.latencySamples[member] = append(samples, latencySample{float64(r.inFlightAtArrival), latencies - 2*float64(p.sim.delay)/1e9})
}
