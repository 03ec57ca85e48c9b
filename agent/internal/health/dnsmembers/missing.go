package dnsmembers

import (
	"slices"
	"time"

	"backhand/gossip/node"
)

// A replica that DNS stops listing is drained for a grace period: it keeps its sticky sessions and
// gets no other requests. The period is short, because another service may get the address.
const (
	grace = 30 * time.Second
	// Route 53 returns a random sampleSize of a name's records, and resolvers cache each sample for
	// its TTL. An answer of that size therefore says little about the other addresses.
	sampleSize  = 8
	sampleGrace = 5 * time.Minute

	maxMissing = 256
)

const missingReason = "missing from DNS"

// IsMissing reports whether m is a replica that is drained because DNS does not list it.
func IsMissing(m *node.Member) bool {
	return m.Replica().Addr != "" && m.Physical.Standing.Drain && m.Physical.Standing.Why == missingReason
}

// appendMissing appends the replicas that listed lacks and that get a grace period. None does if
// all listed addresses are new, because then the name has moved, as in a blue/green deployment.
func (s *Set) appendMissing(listed []Replica, now time.Time) []Replica {
	if !slices.ContainsFunc(listed, func(r Replica) bool { return find(s.Replicas, r.Addr) != nil }) {
		return listed
	}
	all, isSample := listed, len(listed) == sampleSize
	for _, r := range s.Replicas {
		switch {
		case find(listed, r.Addr) != nil || r.Failure != "" || r.Waiting || r.isMissing():
		case isSample:
			r.GraceEnd = now.Add(sampleGrace)
		case r.Checked: // without a check, nothing shows that the server is still the same
			r.GraceEnd = now.Add(grace)
		}
		if r.GraceEnd.After(now) && find(listed, r.Addr) == nil && len(all)-len(listed) < maxMissing {
			all = append(all, r)
		}
	}
	return all
}

// appendSticky appends the missing replicas that would be among used if DNS listed them.
func (s *Set) appendSticky(used []*Replica) []*Replica {
	all := used
	for i := range s.Replicas {
		r := &s.Replicas[i]
		if r.isMissing() && r.Failure == "" && len(used) > 0 && r.Priority <= used[len(used)-1].Priority {
			all = append(all, r)
		}
	}
	return all
}

// Expire removes the missing replicas whose grace period is over or that are unreachable. If it
// reports that there were any, the caller must apply the records again.
func (s *Set) Expire(now time.Time, isUnreachable func(addr string) bool) bool {
	before := len(s.Replicas)
	s.Replicas = slices.DeleteFunc(s.Replicas, func(r Replica) bool {
		return r.isMissing() && (!now.Before(r.GraceEnd) || isUnreachable(r.Addr))
	})
	return len(s.Replicas) < before
}
