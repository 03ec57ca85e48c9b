package sim

import "math"

// peakEWMA is linkerd's algorithm. Of two random members, it picks the lower product of local
// in-flight requests and a latency average that jumps to peaks and decays slowly.
type peakEWMA struct {
	*rivalEnv
	latency [][]movingAverage // by front and member
}

// movingAverage is an average that decays exponentially over time.
type movingAverage struct {
	value     float64 // seconds
	updatedAt int64
}

const (
	peakDecaySeconds   = 10.0
	peakDefaultLatency = 0.030 // seconds, for a member that has not responded yet
)

func newPeakEWMA(k *rivalEnv) algorithm {
	p := &peakEWMA{rivalEnv: k}
	for range k.sim.fronts {
		p.latency = append(p.latency, make([]movingAverage, len(k.sim.members)))
	}
	return p
}

func (p *peakEWMA) pick(f *front, _ *request, in []int32) int32 {
	a, b := p.pickTwo(in)
	if p.cost(f, b) < p.cost(f, a) {
		return b
	}
	return a
}

func (p *peakEWMA) cost(f *front, member int32) float64 {
	l := p.latency[f.index][member]
	if l.updatedAt == 0 {
		l.value = peakDefaultLatency
	}
	// The average also decays while the member gets no requests.
	idle := float64(p.sim.now-l.updatedAt) / 1e9
	return l.value * math.Exp(-idle/peakDecaySeconds) * float64(f.inFlight[member]+1)
}

func (p *peakEWMA) onResponse(f *front, member int32, latency float64, _ *request) {
	l := &p.latency[f.index][member]
	decay := math.Exp(-float64(p.sim.now-l.updatedAt) / 1e9 / peakDecaySeconds)
	if latency > l.value || l.updatedAt == 0 {
		l.value = latency
	} else {
		l.value = l.value*decay + latency*(1-decay)
	}
	l.updatedAt = p.sim.now
}

// c3 implements the C3 score R - 1/mu + q^3/mu, where q = 1 + local in-flight requests * fronts +
// the average queue length in responses, excluding the request being answered.
type c3 struct {
	*rivalEnv
	stats [][]c3Stats // by front and member
}

// c3Stats holds one front's averages over a member's responses.
type c3Stats struct {
	responseTime, queueLength, serviceRate float64
	known                                  bool
}

// c3SmoothingFactor is the weight of the newest response.
const c3SmoothingFactor = 0.9

func newC3(k *rivalEnv) algorithm {
	p := &c3{rivalEnv: k}
	for range k.sim.fronts {
		p.stats = append(p.stats, make([]c3Stats, len(k.sim.members)))
	}
	return p
}

func (p *c3) pick(f *front, _ *request, in []int32) int32 {
	clients := float64(len(p.sim.fronts))
	return p.pickCheapest(in, func(i int32) float64 {
		s := &p.stats[f.index][i]
		if !s.known || s.serviceRate <= 0 {
			return float64(f.inFlight[i]) - 1 // try unknown members first, least loaded first
		}
		q := 1 + float64(f.inFlight[i])*clients + s.queueLength
		return s.responseTime - 1/s.serviceRate + q*q*q/s.serviceRate
	})
}

func (p *c3) onResponse(f *front, member int32, latency float64, r *request) {
	s := &p.stats[f.index][member]
	rate, queue := r.load.Mu, float64(r.inFlightAtResponse)
	if !s.known {
		*s = c3Stats{latency, queue, rate, true}
		return
	}
	s.responseTime += c3SmoothingFactor * (latency - s.responseTime)
	s.queueLength += c3SmoothingFactor * (queue - s.queueLength)
	s.serviceRate = rate
}
