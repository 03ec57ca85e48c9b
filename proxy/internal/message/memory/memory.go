// Package memory divides the agent's memory among the optional features.
//
// The shares add up to 1/4 of the memory. With the 3/8 of HTTP/2 streams (see stream.Budget), that is
// the 5/8 that the garbage collector targets. The connection limit follows the measured heap, so
// connections use the memory that the features leave. That includes the further 1/16 of copies,
// which few sites keep.
package memory

import (
	"cmp"
	"sync/atomic"
)

// defaultTotal is the memory that is assumed if the limit is unknown, as in an embedded agent.
const defaultTotal = 1 << 30

// maxCopies has room for about 10,000 compressed pages.
const maxCopies = 128 << 20

// Budget holds the share of each feature. It survives reloads, and is safe for concurrent use.
type Budget struct {
	Encoders Share // compression encoders
	Rates    Share // the tables of rate limits
	Replies  Share // responses of authentication services, and stored 404 responses
	Held     Share // requests that wait for a member
	Copies   Share // of pages, for keep_copies
}

// NewBudget returns a budget for total bytes. See [Budget.SetTotal].
func NewBudget(total int64) *Budget {
	b := new(Budget)
	b.SetTotal(total)
	return b
}

// SetTotal divides the memory limit of the process, in bytes. 0 means that the limit is unknown.
// Memory that is already reserved stays reserved.
func (b *Budget) SetTotal(total int64) {
	total = cmp.Or(total, defaultTotal)
	b.Encoders.limit.Store(total / 8)
	b.Rates.limit.Store(total / 32)
	b.Replies.limit.Store(total / 32)
	b.Held.limit.Store(total / 16)
	b.Copies.limit.Store(min(total/16, maxCopies))
}

// Share counts the bytes that one feature holds. It never blocks: the feature must be able to do
// without the memory.
type Share struct {
	limit, used, refusals atomic.Int64
}

// Reserve takes n bytes from the share, and reports whether they were available.
func (s *Share) Reserve(n int64) bool {
	for {
		used := s.used.Load()
		if used+n > s.limit.Load() {
			s.Refuse()
			return false
		}
		if s.used.CompareAndSwap(used, used+n) {
			return true
		}
	}
}

// Refuse counts a shortage, for a feature that leaves a part of its share free.
func (s *Share) Refuse() { s.refusals.Add(1) }

// Release returns n reserved bytes to the share.
func (s *Share) Release(n int64) { s.used.Add(-n) }

// Limit returns the size of the share in bytes.
func (s *Share) Limit() int64 { return s.limit.Load() }

// Used returns the number of reserved bytes.
func (s *Share) Used() int64 { return s.used.Load() }

// Refusals returns the number of shortages.
func (s *Share) Refusals() int64 { return s.refusals.Load() }
