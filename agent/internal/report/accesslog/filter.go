package accesslog

import (
	"net/http"
	"time"

	"backhand/proxy"
)

// filter selects the requests to log. A request must reach one of the limits that are set, so the
// zero value selects all requests.
type filter struct {
	minStatus   int
	minDuration time.Duration
}

func (f filter) selects(o *proxy.Outcome) bool {
	return f == filter{} ||
		(f.minStatus > 0 && effectiveStatus(o) >= f.minStatus) ||
		(f.minDuration > 0 && effectiveDuration(o) >= f.minDuration)
}

// effectiveStatus returns the status, or the one that describes a failure after a successful start.
func effectiveStatus(o *proxy.Outcome) int {
	switch {
	case o.Err == nil:
		return o.Status
	case o.Reason == "client" || o.Reason == "slow": // it disconnected or stopped reading
		return max(o.Status, proxy.StatusClientGone)
	case o.Status < http.StatusBadRequest:
		return http.StatusBadGateway
	}
	return o.Status
}

// effectiveDuration returns the request's duration without the lifetime of its tunnel.
func effectiveDuration(o *proxy.Outcome) time.Duration {
	if o.Status == http.StatusSwitchingProtocols {
		return o.Wait
	}
	return o.Took
}
