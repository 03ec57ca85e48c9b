package hop

import (
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// How busy a member is, agents tell one another in fields: the one that answers says it with each response (n=7 c=4
// mu=18.3), also with one that it makes itself, and the one that asks may say from how many requests under way on the
// other is to send this one back.
const (
	HeaderLoad  = "Backhand-Load"  // response: requests under way, slots, service rate; see node.Load
	HeaderLimit = "Backhand-Limit" // request: how many may be under way for it to be taken
)

const (
	maxNumber  = 1e9 // that is believed
	maxDigits  = 24  // of a number, its point included
	maxLoadLen = 3*maxDigits + len("n= c= mu=")
)

// AppendLoad writes the value of Backhand-Load.
func AppendLoad(b []byte, l node.Load) []byte {
	b = AppendNumber(append(b, "n="...), l.InFlight)
	b = AppendNumber(append(b, " c="...), l.Slots)
	return AppendNumber(append(b, " mu="...), l.Mu)
}

// AppendNumber writes a number, brought within the bounds of those that are read.
func AppendNumber(b []byte, v float64) []byte {
	if !(v >= 1/maxNumber) { // nor if it is none
		return append(b, '0')
	}
	return strconv.AppendFloat(b, min(v, maxNumber), 'f', -1, 32)
}

// ParseLoad reads the value of Backhand-Load. Only what appendLoad writes is taken, and no member without slots: one
// divides by them.
func ParseLoad(line string) (l node.Load, ok bool) {
	if len(line) > maxLoadLen {
		return node.Load{}, false
	}
	n, rest, _ := strings.Cut(line, " ")
	c, mu, _ := strings.Cut(rest, " ")
	var okN, okC, okMu bool
	l.InFlight, okN = ParseNumber(n, "n=")
	l.Slots, okC = ParseNumber(c, "c=")
	l.Mu, okMu = ParseNumber(mu, "mu=")
	if !okN || !okC || !okMu || l.Slots == 0 {
		return node.Load{}, false
	}
	return l, true
}

// ParseNumber reads a number from 0 to mostNumber behind its name: digits, and perhaps more of them behind a point.
func ParseNumber(s, name string) (float64, bool) {
	s, ok := strings.CutPrefix(s, name)
	if !ok || len(s) > maxDigits {
		return 0, false
	}
	whole, fraction, point := strings.Cut(s, ".")
	if !isDigits(whole) || point && !isDigits(fraction) {
		return 0, false
	}
	v, err := strconv.ParseFloat(s, 64)
	return v, err == nil && v <= maxNumber
}

// isDigits reports whether there are digits and nothing else.
func isDigits(s string) bool {
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return s != ""
}

// Backoff doubles the limits while requests are refused more than once each: then all members are busy, and asking around
// only adds to that (reference: balancing, 3.4).
type Backoff struct {
	Epoch    time.Time    // from when on seconds are counted
	second   atomic.Int64 // that is going on
	requests atomic.Int64 // that got a limit
	refusals atomic.Int64 // for it
	active   atomic.Bool  // the second before had too many
}

func (b *Backoff) RecordRequest(now time.Time) {
	b.rollWindow(now)
	b.requests.Add(1)
}

func (b *Backoff) RecordRefusal(now time.Time) {
	b.rollWindow(now)
	b.refusals.Add(1)
}

// Factor returns by what limits are to be multiplied.
func (b *Backoff) Factor(now time.Time) float64 {
	b.rollWindow(now)
	if b.active.Load() {
		return 2
	}
	return 1
}

// rollWindow begins the next second, if it is time. What is counted while it does may go to either.
func (b *Backoff) rollWindow(now time.Time) {
	s, old := int64(now.Sub(b.Epoch)/time.Second), b.second.Load()
	if s <= old || !b.second.CompareAndSwap(old, s) {
		return
	}
	requests, refusals := b.requests.Swap(0), b.refusals.Swap(0)
	b.active.Store(s == old+1 && refusals > requests)
}
