// Package dnsmembers turns a physical whose host name has several addresses or SRV records into one
// member per server. It does no I/O: the agent supplies DNS records and health check results.
//
// A name with at most one address per family, such as localhost, is one server. It has no replicas
// and is dialed by name.
package dnsmembers

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"backhand/gossip/node"
)

// Set holds the replicas of one physical. The zero value has none. It is not safe for concurrent
// use. It is passed as JSON to the new process in an upgrade, so its JSON keys must not change.
type Set struct {
	Replicas []Replica `json:"Replicas"` // sorted by priority and address; the missing ones follow
	// Family selects the addresses of a name for which NeedsFamily is true. While it is Undecided,
	// such records are ignored.
	Family Family `json:"Family"`

	// While there are no replicas: the addresses of the name's only server, and its health.
	Sole  []string `json:"Sole"`
	Whole Result   `json:"Whole"`
}

// Replica is one server behind a name.
type Replica struct {
	node.Replica
	Priority uint16 `json:"Priority"` // from an SRV record
	Weight   uint16 `json:"Weight"`
	Result
	// Waiting means that it joined healthy replicas, and gets no requests before its first check.
	Waiting bool `json:"Waiting"`
	// GraceEnd is set while DNS does not list the replica. Until then it keeps its sticky sessions.
	GraceEnd time.Time `json:"GraceEnd,omitzero"`
}

func (r *Replica) isMissing() bool { return !r.GraceEnd.IsZero() }

// Result is the outcome of health checks.
type Result struct {
	Checked bool      `json:"Checked"`
	Failure string    `json:"Failure"` // empty if healthy or not checked
	Since   time.Time `json:"Since"`   // when it began to fail or recovered; zero if neither happened
}

func (r *Result) isHealthy() bool { return r.Checked && r.Failure == "" }

// Clone returns an independent copy of s.
func (s *Set) Clone() Set {
	c := *s
	c.Replicas = slices.Clone(s.Replicas)
	return c
}

// SetAddrs applies the sorted A and AAAA records of the name.
func (s *Set) SetAddrs(addrs []netip.Addr, port string, now time.Time) {
	if NeedsFamily(addrs) {
		if s.Family == Undecided {
			return
		}
		addrs = s.Family.Filter(addrs)
	}
	next := make([]Replica, len(addrs))
	for i, a := range addrs {
		next[i].Addr = net.JoinHostPort(a.String(), port)
	}
	if !isDualStack(addrs) {
		next = s.appendMissing(next, now)
		if len(next) > 1 {
			s.replace(next)
			return
		}
	}
	s.Sole = nil
	for _, r := range next {
		s.Sole = append(s.Sole, r.Addr)
		if old := find(s.Replicas, r.Addr); old != nil {
			s.Whole = old.Result
		}
	}
	s.Replicas = nil
}

// SetServices applies the sorted SRV records of the name. Even a single record is a replica.
func (s *Set) SetServices(records []net.SRV, now time.Time) {
	var next []Replica
	for _, r := range records {
		addr := net.JoinHostPort(r.Target, strconv.Itoa(int(r.Port)))
		if find(next, addr) == nil {
			next = append(next, Replica{Addr: addr, Priority: r.Priority, Weight: r.Weight})
		}
	}
	s.replace(s.appendMissing(next, now))
}

// HasBackups reports whether the SRV records have more than one priority.
func (s *Set) HasBackups() bool {
	return slices.ContainsFunc(s.Replicas, func(r Replica) bool { return r.Priority != s.Replicas[0].Priority })
}

// replace makes next current. Addresses that remain keep their numbers and results, and new ones
// get the lowest free numbers.
func (s *Set) replace(next []Replica) {
	taken, anyHealthy := map[int]bool{}, false
	for i := range next {
		r := &next[i]
		if old := find(s.Replicas, r.Addr); old != nil {
			r.Replica = old.Replica
			r.Result = old.Result
			r.Waiting = old.Waiting
			taken[r.Number] = true
		} else if slices.Contains(s.Sole, r.Addr) {
			r.Original, r.Result = true, s.Whole
		}
		anyHealthy = anyHealthy || (r.isHealthy() && !r.isMissing())
	}
	number := 1
	for i := range next {
		if r := &next[i]; r.Number == 0 {
			for taken[number] {
				number++
			}
			r.Number = number
			r.Waiting = anyHealthy && !r.Checked
			taken[number] = true
		}
	}
	s.Replicas = next
	s.Sole = nil
	s.Whole = Result{}
}

func find(all []Replica, addr string) *Replica {
	if i := slices.IndexFunc(all, func(r Replica) bool { return r.Addr == addr }); i >= 0 {
		return &all[i]
	}
	return nil
}

// Report records a health check of the replica at addr or, for "", of a name without replicas. An
// empty failure means that the check passed.
func (s *Set) Report(addr, failure string, now time.Time) {
	result := &s.Whole
	if addr != "" {
		r := find(s.Replicas, addr)
		if r == nil {
			return
		}
		result, r.Waiting = &r.Result, false
		if failure != "" && r.isMissing() {
			r.GraceEnd = now // if the address works again, it may belong to another service
		}
	}
	if (failure == "") != (result.Failure == "") {
		result.Since = now
	}
	result.Checked, result.Failure = true, failure
}

// ForgetResults discards all health check results.
func (s *Set) ForgetResults() {
	s.Whole = Result{}
	for i := range s.Replicas {
		s.Replicas[i].Result, s.Replicas[i].Waiting = Result{}, false
	}
}

// Expand appends a copy of p for each replica in use, or p itself if it has no replicas. The copies
// divide p's weight, so that its share of a farm does not depend on the number of its addresses.
func (s *Set) Expand(out []node.Physical, p *node.Physical) []node.Physical {
	if len(s.Replicas) == 0 {
		out = append(out, *p)
		if IsSRV(p.URL) {
			applyFailure(&out[len(out)-1].Standing, "no SRV records are known", time.Time{})
		}
		return out
	}
	used, total := s.inUse(), 0.0
	for _, r := range used {
		total += r.share()
	}
	for _, r := range s.appendSticky(used) {
		v := *p
		v.Replica, v.URL = r.Replica, URL(p.URL, r.Addr)
		v.Weight = cmp.Or(p.Weight, 1) * r.share() / total
		if r.Failure != "" && applyFailure(&v.Standing, r.Failure+" ("+r.Addr+")", r.Since) {
			v.Standing.CheckFailed, v.Standing.NoAnswer = true, node.NoAnswer(r.Failure)
		}
		if r.isMissing() && v.Standing.Fit() {
			v.Standing.Drain, v.Standing.Why = true, missingReason
		}
		out = append(out, v)
	}
	return out
}

// share returns the replica's relative weight. RFC 2782 gives weight 0 a small share.
func (r *Replica) share() float64 { return float64(max(r.Weight, 1)) }

// inUse omits missing replicas, SRV records with a worse priority than a replica that has not
// failed, and waiting replicas while another is healthy.
func (s *Set) inUse() (used []*Replica) {
	anyHealthy := slices.ContainsFunc(s.Replicas, func(r Replica) bool { return r.isHealthy() && !r.isMissing() })
	anyUsable := false
	for i := range s.Replicas {
		r := &s.Replicas[i]
		if r.isMissing() || (anyUsable && r.Priority > used[len(used)-1].Priority) {
			break
		}
		if !r.Waiting || !anyHealthy {
			used, anyUsable = append(used, r), anyUsable || r.Failure == ""
		}
	}
	return used
}

// applyFailure marks s as down. It reports whether it has set the reason too: a reason that an
// operator gave takes precedence.
func applyFailure(s *node.Standing, reason string, since time.Time) bool {
	isExplicit := s.Off || s.Drain || s.Down
	s.Down = true
	if !isExplicit {
		s.Why, s.Since = reason, since
	}
	return !isExplicit
}
