// Package pages decides whether a site works. It has a problem when pages that used to succeed now
// fail, until they succeed again. Files, URLs that never worked and silence are no evidence.
//
// Each agent judges the responses to its own clients. In doubt, it also requests serve.check_pages
// from its origin. While pages fail, agents exchange their results in gossip notes. A healthy
// cluster sends none. The status and the notifications read the combined result.
//
//	component.go the lifecycle, and the saved state
//	evidence.go  what a client's request shows
//	page.go      which requests are for the same page
//	marks.go     the memory of pages and clients
//	record.go    when a problem begins and ends
//	rate_limit.go when 429s are a problem
//	checks.go    the rounds of the agent's own requests
//	members.go   what the state of the members means for them
//	cluster.go   the notes, and the results of other agents
//	sites.go     the list of sites for the status
package pages
