package status

import (
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// flowCount is a number of requests to one member.
type flowCount struct {
	fromAll  float32 // as its agent counts them; without one, the same as fromHere
	fromHere float32
}

// memberFlow holds the requests that a member has got in the last 15 minutes.
type memberFlow struct {
	row      rowKey
	fromHere slidingWindow // per sample
	steps    []flowCount   // oldest first; the last is the current step
}

// rowKey identifies a member by the fields of its [Row].
type rowKey struct{ farm, name, id string }

// record adds a sample that is ahead steps after the previous one.
func (f *memberFlow) record(m *node.Member, n flowCount, ahead int) {
	if len(f.steps) == 0 {
		ahead = 1
	}
	if ahead > 0 {
		f.row = rowKey{human.Printable(m.Farm), human.Printable(m.Name), memberID(m)}
	}
	for range min(ahead, MaxHistorySteps) {
		f.steps = appendBounded(f.steps, flowCount{}, MaxHistorySteps)
	}
	last := &f.steps[len(f.steps)-1]
	*last = flowCount{last.fromAll + n.fromAll, last.fromHere + n.fromHere}
	f.fromHere.add(float64(n.fromHere))
}

// CountRequests returns the requests that each of the rows has got, from all fronts or only from
// this agent, and the time that they cover. That is rateWindow or, on a quiet site, the time of the
// last minShareRequests, up to limit. h may be nil.
func (h *History) CountRequests(rows []*Row, onlyFromHere bool, limit time.Duration) (counts map[*Row]float64, over time.Duration) {
	flows := map[rowKey]*memberFlow{}
	if h != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, p := range h.members {
			flows[p.flow.row] = &p.flow
		}
	}
	counts, sum := map[*Row]float64{}, 0.0
	byRow, steps := map[*Row][]flowCount{}, 0
	for _, r := range rows {
		counts[r] = r.Rate * rateWindow.Seconds()
		if f := flows[rowKey{r.Farm, r.Name, r.ID}]; f != nil {
			byRow[r], steps = f.steps, max(steps, len(f.steps))
			if onlyFromHere {
				counts[r] = f.fromHere.mean() * rateWindow.Seconds()
			}
		}
		sum += counts[r]
	}
	steps = min(steps, int(limit/StepDuration))
	if sum >= minShareRequests || steps < 2 {
		return counts, rateWindow
	}
	clear(counts)
	sum = 0
	for back := 1; back <= steps && sum < minShareRequests; back++ {
		for r, list := range byRow {
			if back > len(list) {
				continue
			}
			n := list[len(list)-back].fromAll
			if onlyFromHere {
				n = list[len(list)-back].fromHere
			}
			counts[r] += float64(n)
			sum += float64(n)
		}
		over += StepDuration
	}
	return counts, over
}

// minShareRequests is the number of requests below which recent shares are mostly chance.
const minShareRequests = 30
