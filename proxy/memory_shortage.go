package proxy

import (
	"sync"
	"time"

	"backhand/gossip/finding"
)

// shortageFindingDuration is how long a finding outlasts the last shortage of memory.
const shortageFindingDuration = 10 * time.Minute

// shortageLog holds the times at which features ran out of memory. Requests only increment
// counters, so the times are those at which shortageFindings saw them change.
type shortageLog struct {
	mu        sync.Mutex
	byFeature [4]struct {
		count       int64
		since, last time.Time
	}
}

// shortageFindings reports the features that have recently used up their share of the memory.
func (h *Proxy) shortageFindings(now time.Time) (out []finding.Finding) {
	const raiseLimit = "raise MemoryMax or the container's limit"
	h.shortages.mu.Lock()
	defer h.shortages.mu.Unlock()
	for i, f := range [len(h.shortages.byFeature)]struct {
		count          int64
		effect, remedy string
	}{
		{h.memory.Encoders.Refusals(), "responses were sent uncompressed", raiseLimit},
		{
			h.rates.LostLimits(), "clients that were near their rate limit were forgotten",
			raiseLimit + ", or block the flood of addresses with deny",
		},
		{
			h.rates.Cluster.Overflows(), "some clients of cluster-wide rate limits were counted per agent",
			raiseLimit + ", or block the flood of addresses with deny",
		},
		{
			h.memory.Replies.Refusals(), "404 pages or pages of an authentication service were omitted",
			raiseLimit + ", or make the pages smaller",
		},
	} {
		s := &h.shortages.byFeature[i]
		if f.count != s.count {
			if now.Sub(s.last) >= shortageFindingDuration {
				s.since = now
			}
			s.count, s.last = f.count, now
		}
		if now.Sub(s.last) < shortageFindingDuration {
			out = append(out, finding.New(finding.Room, f.effect+" for lack of memory", f.remedy, s.since))
		}
	}
	return out
}
