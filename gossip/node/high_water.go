package node

import (
	"math"
	"time"
)

// HighWater tracks the load average that counts as full across the cluster: the smallest power of
// two, at least 1, that covers every live node's speed-normalized load average. It rises
// immediately and halves at most once in ten minutes.
//
// mod_backhand's load_hwm never fell, so one bad hour made byCost ignore load forever.
type HighWater struct {
	mark      float64
	changedAt time.Time
}

const (
	highWaterHalvingInterval = 10 * time.Minute
	// maxPlausibleLoad keeps one node's bogus load average from blinding byCost for hours.
	maxPlausibleLoad = 1 << 20
)

// Update recomputes and returns the mark from the listed nodes and from others, which may be nil.
func (h *HighWater) Update(nodes []*Node, others *Others, now time.Time) float64 {
	if others == nil {
		others = &Others{}
	}
	fastest := others.Fastest
	for _, n := range nodes {
		fastest = max(fastest, n.Stats.Speed)
	}
	load := max(1, others.Load, others.SpeedLoad*fastest)
	for _, n := range nodes {
		if n.IsSilent(now) {
			continue
		}
		l := n.Stats.Load1
		if n.Stats.Speed > 0 {
			l *= fastest / n.Stats.Speed
		}
		if l <= maxPlausibleLoad { // also false for NaN
			load = max(load, l)
		}
	}
	mark := math.Exp2(math.Ceil(math.Log2(load)))
	switch {
	case mark > h.mark:
		h.mark, h.changedAt = mark, now
	case mark < h.mark && now.Sub(h.changedAt) >= highWaterHalvingInterval:
		h.mark, h.changedAt = h.mark/2, now
	}
	return h.mark
}
