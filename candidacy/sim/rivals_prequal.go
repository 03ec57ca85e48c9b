package sim

import (
	"math"
	"slices"
)

// prequal sends probes with each request and chooses from a small pool of results (Wydrowski et
// al., NSDI 2024). It uses the parameters of the paper's testbed. Each request evicts one result,
// alternately the oldest and the worst, and adds to the load in the chosen member's result.
type prequal struct {
	*rivalEnv
	hotQuantile    float64 // load quantile at which a member is hot; 0: all are hot
	fronts         []prequalFront
	latencySamples [][]latencySample // most recent responses, by member
}

type prequalFront struct {
	pool        []probeResult
	recentLoads [probeHistoryLen]float64 // in-flight counts from the latest probes
	probeCount  int
	evictOldest bool // alternates between the oldest and the worst
}

// probeResult is a member's reply to a probe.
type probeResult struct {
	member  int32
	at      int64
	load    float64
	latency float64
	uses    int
}

// latencySample is a request's latency at a member, and the in-flight count when it arrived.
type latencySample struct{ inFlight, latency float64 }

const (
	probesPerRequest   = 3
	probePoolSize      = 16
	probeHistoryLen    = 128
	maxProbeAge        = int64(1e9)
	maxLatencySamples  = 32
	defaultHotQuantile = 0.84
)

// maxProbeUses returns how often a result may be used. The paper's formula is (1 + delta) / ((1 -
// pool/members) * probes - removed), here with delta = 1.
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
	pf.pool[best].uses++
	if pf.pool[best].uses >= maxProbeUses(len(p.sim.members)) {
		pf.removeProbe(best)
	}
	pf.evictProbe(hot)
	return chosen
}

func (p *prequal) sendProbes(f *front, in []int32) {
	for range probesPerRequest {
		p.sim.messages.push(message{
			at: p.sim.now + p.sim.delay, kind: probeToMember, front: f.index, member: in[p.rand.IntN(len(in))],
		})
	}
}

// betterThan orders cold members by latency, followed by hot members by in-flight count.
func (q *probeResult) betterThan(b *probeResult, hot float64) bool {
	switch isHot, otherHot := q.load >= hot, b.load >= hot; {
	case isHot && otherHot:
		return q.load < b.load
	case isHot || otherHot:
		return otherHot
	}
	return q.latency < b.latency
}

// hotThreshold returns the in-flight count at which a member counts as hot.
func (pf *prequalFront) hotThreshold(quantile float64) float64 {
	n := min(pf.probeCount, probeHistoryLen)
	if quantile == 0 || n == 0 {
		return 0
	}
	seen := slices.Clone(pf.recentLoads[:n])
	slices.Sort(seen)
	return seen[min(n-1, int(quantile*float64(n)))]
}

// evictProbe removes the oldest or the worst result, unless it is the only one.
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

// estimateLatency returns the median of the member's recent latencies, each scaled from the load at
// its arrival to the current load. The paper uses only samples taken at a similar load, but does
// not cover the case of none, and a few samples lag so much that members get overloaded.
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
