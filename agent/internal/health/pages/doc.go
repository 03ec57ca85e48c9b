// Package pages decides whether a site works. It has a problem when pages that used to succeed now
// fail, until they succeed again. Files, URLs that never worked and silence are no evidence.
//
// Each agent judges the responses to its own clients. In doubt, it also requests serve.check_pages
// from its origin. While pages fail, agents exchange their results in gossip notes. A healthy
// cluster sends none. The status and the notifications read the combined result.
//
//	component.go the lifecycle, and the saved state
//	evidence.go  what a client's request shows
//	marks.go     the memory of pages and clients
//	record.go    when a problem begins and ends
//	refusals.go  when refused visitors are a problem
//	checks.go    the rounds of the agent's own requests
//	members.go   what the state of the members means for them
//	cluster.go   the notes, and the results of other agents
//	sites.go     the list of sites for the status
//	usual_time.go the usual time of each page
//	timing.go    whether one request was slow
//	slow_clients.go whether several clients have had slow pages
//	counts.go    the totals that beats carry to the status and the history
//
// # The agent's own requests
//
// A round of check_pages follows soon after anything that casts doubt on the site: a start, a
// change of the list or of a member's health, a client's failure, or a client's first redirect, 4xx
// or empty response for a page that has succeeded. Rounds become rarer while a fault lasts, and
// after a page that was overdue.
//
// # Evidence
//
// A request fails with a 5xx, a broken response or a hang. It succeeds with 2xx or 304, and a form
// also with 302 or 303. Other responses and silence show nothing.
//
//   - A URL that has never worked counts only once, if its page has worked and its client's last
//     request has not failed. So odd IDs from one client raise no alarm, but those of three clients
//     can.
//   - A client that has never been served does not count if it gets 501, 503 or a closed
//     connection, as blocked robots do, or if it asks for one of check_pages.
//   - If a URL has failed only for clients with a cookie or a password, it is forgotten only when
//     one of those gets 301, 308, 404 or 410.
//   - When a page recovers, the pages that began to fail with it must fail again to count.
//   - If the agent's own connections keep being closed while other pages succeed, it takes itself
//     for blocked.
package pages
