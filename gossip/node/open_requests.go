package node

import (
	"math"
	"slices"
	"time"
)

// openRequests counts the requests at one host during one beat, from all fronts and in all farms.
type openRequests struct {
	working    float64 // the mean of the active and queued ones; +Inf if unknown
	streams    float64 // at the end of the period
	inFlight   float64 // at the end of the period
	unfinished float64 // arrivals minus the requests that ended with a result
}

// countOpenRequests returns the requests at the node during the period that its last beat covers.
func (s *Snapshot) countOpenRequests(n *Node, period time.Duration) (open openRequests) {
	for _, m := range s.hosts[n.ID].members {
		v, sent := m.Service, m.Live.countSinceBeat()
		if n.AnnounceOnly || (v.Arrivals == 0 && v.InFlight == 0) { // requests may bypass the agent
			open.working += s.estimateDirectRequests(m, float64(sent.begun), period)
		}
		if n.AnnounceOnly { // only the fronts see visitors leave
			open.unfinished += float64(sent.givenUp)
		}
		open.working += v.Average
		open.streams += float64(v.Streams)
		open.inFlight += float64(v.InFlight)
		open.unfinished += (v.Arrivals - v.Completions - v.Errors) * period.Seconds()
	}
	return open
}

// ownRequests counts this agent's requests to a member.
type ownRequests struct{ begun, givenUp uint64 }

// countSinceBeat returns the requests since its last call.
func (l *Live) countSinceBeat() ownRequests {
	before := l.atBeat
	l.atBeat = ownRequests{l.Chosen(), l.givenUp.Load()}
	return ownRequests{l.atBeat.begun - before.begun, l.atBeat.givenUp - before.givenUp}
}

// estimateDirectRequests returns the requests at a member whose agent has seen none. It takes the
// highest count from the origin's status page, from the fronts' beats, and from this agent, which
// has sent so many requests in the period.
func (s *Snapshot) estimateDirectRequests(m *Member, sent float64, period time.Duration) float64 {
	f := s.byName[m.Farm]
	busy := float64(max(m.Service.Busy-1, 0)) // one worker serves the status page
	own := float64(m.Live.Active())
	if m.Answers() {
		return max(busy, own) // the Athena API may have assigned them
	}
	if period > 0 {
		own = max(own, sent*m.Live.Latency().Seconds()/period.Seconds())
	}
	all, hasFronts := s.countClients(f)
	if !hasFronts && m.Service.Busy == 0 && m.Live.Chosen() == 0 {
		return math.Inf(1) // another front may send any number
	}
	return max(busy, own/f.Share, all/float64(max(len(f.Candidates), 1)))
}

// countClients returns the mean number of clients that wait for the farm at all fronts, and whether
// any node accepts clients for it.
func (s *Snapshot) countClients(f *Farm) (waiting float64, hasFronts bool) {
	if f.clients.isCounted {
		return f.clients.waiting, f.clients.hasFronts
	}
	var sum TrafficSum
	hash := FarmHash(f.Name)
	for _, n := range s.Nodes {
		if n.ID != s.Self && n.IsSilent(s.Taken) {
			continue
		}
		hasFronts = hasFronts || slices.ContainsFunc(n.Access, func(d AccessDigest) bool { return d.Farm == hash })
		for i := range n.Traffic {
			if n.Traffic[i].Farm == f.Name {
				sum.Add(&n.Traffic[i])
			}
		}
	}
	for i, rate := range &sum.Waits {
		waiting += rate * waitBucketStart(i+1).Seconds()
	}
	f.clients = clientCount{waiting, hasFronts || sum.Requests > 0, true}
	return f.clients.waiting, f.clients.hasFronts
}

// clientCount caches the results of countClients.
type clientCount struct {
	waiting              float64
	hasFronts, isCounted bool
}
