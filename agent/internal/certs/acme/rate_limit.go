package acme

import (
	"net/http"
	"slices"
	"strings"
	"time"

	protocol "github.com/mholt/acmez/v3/acme"
)

// limitScope is the set of names that a CA's rate limit or overload applies to. RFC 8555 has no
// field for it.
type limitScope int

const (
	noLimit      limitScope = iota
	limitOnName             // only the ordered name
	limitUnknown            // the response does not say
	limitOnAll              // the account or the whole CA
)

// A pause stops the orders for all names.
const (
	minPause = time.Minute
	maxPause = 24 * time.Hour
	// A limit of unknown scope causes a short pause once it has hit several names in a row.
	unknownLimitsPerPause = 3
	maxUnknownPause       = time.Hour
)

// classifyLimit returns the scope of a response with the given status to a request for name. name
// is empty if the request did not involve one. The phrases are those of Let's Encrypt.
func classifyLimit(status int, p protocol.Problem, name string) limitScope {
	switch {
	case status == http.StatusServiceUnavailable:
		return limitOnAll
	case status != http.StatusTooManyRequests:
		return noLimit
	case name == "":
		return limitOnAll
	}
	mentions := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(strings.ToLower(p.Detail), w) })
	}
	labels := strings.Split(name, ".")
	domain := strings.Join(labels[max(len(labels)-2, 0):], ".")
	switch {
	case len(p.Subproblems) > 0 || mentions(domain, "domain", "identifier", "hostname"):
		return limitOnName
	case mentions("account", "ip address", "service busy"):
		return limitOnAll
	}
	return limitUnknown
}

// pauseAfter returns how long all names must wait after an order for name failed with f. m.mu must
// be held.
func (m *Manager) pauseAfter(name string, f *orderFailure) time.Duration {
	switch f.limit {
	case limitOnAll:
		return min(max(f.retryAfter, minPause), maxPause)
	case limitUnknown:
		m.limitedNames[name] = true
		if len(m.limitedNames) >= unknownLimitsPerPause {
			clear(m.limitedNames)
			return min(max(f.retryAfter, minPause), maxUnknownPause)
		}
	}
	return 0
}

// pausedUntil returns the end of the pause. It is kept with the attempts of the name that caused
// it, so it is stored per CA and replicated with them. m.mu must be held.
func (m *Manager) pausedUntil() (until time.Time) {
	for _, r := range m.records {
		until = later(until, r.attempts.PauseUntil)
	}
	return until
}

// limitRetryAfter returns the delay that f requests for r. It is shortened if necessary, so that an
// excessive value cannot use up the remaining lifetime of a certificate.
func (r *record) limitRetryAfter(f *orderFailure) time.Duration {
	d := f.retryAfter
	if f.limit == limitOnAll {
		d = min(d, maxPause)
	}
	if c := r.current(); f.limit != noLimit && c != nil && time.Now().Before(c.pair.Leaf.NotAfter) {
		d = min(d, max(time.Until(c.pair.Leaf.NotAfter)/2, time.Hour))
	}
	return d
}
