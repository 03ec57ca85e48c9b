package proxy

import (
	"net/netip"
	"strconv"
	"time"

	"backhand/proxy/errorpage"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/routing/filter/ban"
)

// defaultMaintenanceRetry is the Retry-After of a maintenance that has no planned end.
const defaultMaintenanceRetry = 5 * time.Minute

// Maintenance closes sites to their visitors.
type Maintenance struct {
	// Find reports whether a site is closed to a client, and until when; that is zero for an open end.
	// It is called concurrently for each request, and must not block.
	Find func(hostName string, client netip.Addr, now time.Time) (until time.Time, isClosed bool)
	// Page is the operator's page. If it is nil, the site's error_pages apply, or else a built-in one.
	Page *errorpage.Page
}

// SetMaintenance makes the handler answer with 503 for closed sites, before any rule of a route.
// Hops, the agent's own pages and ACME challenges are exempt. nil opens all sites. SetSite keeps m.
func (h *Proxy) SetMaintenance(m *Maintenance) { h.maintenance.Store(m) }

// closedError is the cause of a [failure.Maintenance].
type closedError struct {
	retry time.Duration
	page  *errorpage.Page
}

func (*closedError) Error() string { return "closed by backhand maintenance" }

func (e *closedError) retryAfter() string {
	return strconv.Itoa(int((e.retry + time.Second - 1) / time.Second))
}

// check rejects a request whose client has been identified, and whose site is closed.
func (m *Maintenance) check(x *exchange) error {
	until, isClosed := m.Find(x.hostName, x.client.Client, x.now)
	if !isClosed || ban.IsChallenge(&x.req) {
		return nil
	}
	cause := &closedError{defaultMaintenanceRetry, m.Page}
	if !until.IsZero() {
		cause.retry = until.Sub(x.now)
	}
	return failure.New(failure.Maintenance, cause)
}
