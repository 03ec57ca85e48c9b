package hop

import (
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/internal/message/headers"
)

// An agent reports its load ("n=7 c=4 mu=18.3") with every response over a hop. The front may send
// a limit on requests in flight, above which the agent refuses the request.
const (
	HeaderLoad  = "Backhand-Load"  // response: in flight, slots, service rate; see node.Load
	HeaderLimit = "Backhand-Limit" // request: refuse it above this many requests in flight
)

const (
	maxNumber  = 1e9
	maxDigits  = 24 // including the decimal point
	maxLoadLen = 3*maxDigits + len("n= c= mu=")
)

// AppendLoad appends the value of Backhand-Load.
func AppendLoad(b []byte, l node.Load) []byte {
	b = AppendNumber(append(b, "n="...), l.InFlight)
	b = AppendNumber(append(b, " c="...), l.Slots)
	return AppendNumber(append(b, " mu="...), l.Mu)
}

// AppendNumber appends v, clamped to the range that ParseNumber accepts.
func AppendNumber(b []byte, v float64) []byte {
	if !(v >= 1/maxNumber) { // also true for NaN
		return append(b, '0')
	}
	return headers.AppendDecimal(b, min(v, maxNumber))
}

// ParseLoad parses what AppendLoad writes. It rejects zero slots, because callers divide by them.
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

// ParseNumber parses the prefix name followed by a plain decimal number from 0 to maxNumber.
func ParseNumber(s, name string) (float64, bool) {
	s, ok := strings.CutPrefix(s, name)
	if !ok || len(s) > maxDigits {
		return 0, false
	}
	v, ok := headers.ParseDecimal(s)
	return v, ok && v <= maxNumber
}
