// Package copies implements keep_copies: saved pages that replace an error or a queue.
//
// No response to a client is stored, so a client's credentials, headers and address cannot get into
// a copy. Clients only nominate a published URL, by asking for it from two networks, and so does a
// sitemap. The proxy then requests it anonymously, through all routes and access rules.
//
// The proxy describes each request that it has admitted as a [Visit], and runs each [Fetch].
//
//	request.go    which requests may use which copy
//	published.go  which URLs the agent may request
//	copy.go       which responses become a copy, and how it is sent
//	store.go      the entries and their memory
//	fetch.go      the agent's own requests
//	schedule.go   their order, and their share of the time
//	farm.go       when a farm is busy or down
//	sitemaps.go   how sitemaps are read
//	listing.go    when their pages are fetched
//	outage.go     when visits make and renew copies, and their use instead of an error
//	forward.go    how a home page that redirects leads to a copy
//	file.go       how copies reach the next process
//	confirm.go    how an outage is told from one client's error
//	doubt.go      how a withdrawn page is told from one client's refusal
//	hang.go       how a hang is told from a slow page
//	crowd.go      the use instead of a queue, and the checks for hidden variants
//	wait.go       how either ends the wait of a request
//	explain.go    why a URL has no copy
//
// # Scheduling
//
// The store has no goroutine of its own. Visits, the end of a fetch and a tick from the agent's
// copykeeper advance its schedule. That component also carries the copies to the next process. A
// hang ends a reader's wait by the same path as a disconnect, so it works in every queue.
//
// Fetches run in this order: pages that have left the sitemap; visited pages, styles and scripts;
// changed pages; due renewals; visited images and fonts; new listed pages; early renewals and
// further tries. Those that settle a doubt or confirm an outage have their own limits.
//
// # Hangs
//
// When a request with a copy waits while the farm answers no page, the store requests another page,
// if possible a rarely read one. If that is not answered either, readers get their copies at once,
// so that no backlog grows in the application. A few requests are still tried. A very quick answer
// proves nothing, because it may come from the web server's own cache.
//
// # Hidden variants
//
// In a crowd, checks and renewals go to the member that made the copy, where the chain allows it,
// so a page may name its host. Several checks from different networks must pass before a body is
// shared, and they continue while it is.
package copies

import (
	"time"

	"backhand/proxy/internal/routing/filter"
)

// Keep is the filter for keep_copies: the age up to which a copy may replace an error. A negative
// value overrides the setting of a broader route.
type Keep time.Duration

func (k Keep) Admit(r *filter.Request) error {
	r.KeepCopies = time.Duration(k)
	return nil
}

func (k Keep) Explain(e *filter.Explanation) {
	if e.Forwarded && e.ToMember {
		e.Add(max(time.Duration(k), 0).String())
	}
}
