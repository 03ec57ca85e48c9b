package demo

import (
	"slices"
	"time"
)

// result is the outcome of one request, as its client saw it.
type result struct {
	path    string
	member  string // empty if no origin responded
	failure string // empty on success
	took    time.Duration
	isCopy  bool
}

type results []result

// splitByPath separates the requests for path from the others.
func (rs results) splitByPath(path string) (matching, others results) {
	for _, r := range rs {
		if r.path == path {
			matching = append(matching, r)
		} else {
			others = append(others, r)
		}
	}
	return matching, others
}

// countAt returns the number of responses from a member, including errors.
func (rs results) countAt(member string) (n int) {
	for _, r := range rs {
		if r.member == member {
			n++
		}
	}
	return n
}

// percentAt returns a member's share of the requests, rounded to a whole percentage.
func (rs results) percentAt(member string) int {
	return (100*rs.countAt(member) + len(rs)/2) / max(len(rs), 1)
}

func (rs results) countFailed() (n int) {
	for _, r := range rs {
		if r.failure != "" {
			n++
		}
	}
	return n
}

func (rs results) countCopies() (n int) {
	for _, r := range rs {
		if r.isCopy {
			n++
		}
	}
	return n
}

// percentile returns a percentile of the response times, or 0 without any results.
func (rs results) percentile(p int) time.Duration {
	if len(rs) == 0 {
		return 0
	}
	times := make([]time.Duration, len(rs))
	for i, r := range rs {
		times[i] = r.took
	}
	slices.Sort(times)
	return times[(len(times)-1)*p/100].Round(time.Millisecond)
}
