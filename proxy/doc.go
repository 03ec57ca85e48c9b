// Package proxy is the HTTP reverse proxy. It accepts a request, finds its route, lets the route's
// chain (balancing policy) choose a member (backend server), and relays the response.
//
// # Request flow
//
// A downstream, which is an HTTP/1 connection or a multiplexed stream, hands each request to an
// exchange. One goroutine takes the exchange through these stages:
//
//	accept    server.go, connections.go    connection limits, PROXY protocol, TLS, shutdown
//	parse     http*.go, multiplexed*.go    the downstream of each HTTP version
//	dispatch  exchange.go                  local page, hop or route
//	route     rout*.go, split_side.go      host, path and conditions select farm and rules
//	rules     pipeline.go, dispatch*.go    filters: access control, redirects, limits, holding
//	body      request_body.go              read first if short, otherwise streamed
//	balance   balance.go                   the chain, forwards and when_empty
//	try       retry.go, attempt.go         one member after another
//	admit     overload.go                  the limit and the queue of this host's own origin
//	send      roundtrip.go, request_*.go   the request, and the headers of the response
//	wait      timeouts.go, hedge.go        timeouts, disconnects, hedged requests
//	relay     response*.go, tunnel.go      the response, or the tunnel after a 101
//	finish    errors.go, outcome.go        local responses and the request's record
//
// Extra goroutines stream long bodies, watch waiting clients, and run hedges and tunnels.
//
// # Jobs that span the stages
//
// Configuration: proxy.go holds what lasts, and settings.go and listener.go what a reload replaces.
// explain.go and site_analysis.go answer questions about a site without sending a request.
//
// Overload: activity.go and endpoint.go tell work from long polls and streams, and reputation.go
// tells visitors from crawlers. overload.go gives both to the origin's meter, which sets the limit
// and orders the queue (see package admit). lateness.go, overdue.go and hangs.go notice requests
// that take too long. copies*.go send a saved page instead of an error or a wait.
//
// Other agents: hop*.go cover the trust, signatures, TLS and load reports of a hop, and
// member_reason.go its errors. loop.go stops a request that keeps returning.
//
// Staying with a member: sessions.go pins clients to their sessions, and session_wait.go waits for a
// member that is away. cookie.go routes by signed cookies, and ntlm.go by connection.
//
// Sharing connections and memory: buffering.go, flush_delay.go and idle_stream.go pace bodies.
// upload_parts.go splits resumable uploads. fair_share.go and health_check.go keep connections to a
// member available.
//
// State for filters: access.go, bans.go, rate_limits.go, rewrite.go and subrequest.go.
//
// Requests that the agent answers: local_handler.go and acme_challenge_search.go.
//
// Observation: log_fields.go, tracing*.go and release_observer.go record requests. The remaining
// small files each detect one problem for a finding, such as redirect_loop.go and
// memory_shortage.go.
//
// Code that needs no exchange is in h1 (the HTTP/1 codec) and the packages under internal. The
// settings of routes are in package route, package router interprets them, and their rules are
// under internal/routing/filter.
//
// # Keep-alive
//
// If a client gets a final response while it waits for 100 Continue, it may or may not send the
// body. That response therefore closes the connection, except for the challenge in an NTLM or
// Negotiate handshake.
//
// If a server closes a connection just as a request is sent, an idempotent request is retried. A
// POST or streamed upload is never sent twice, so it reuses a connection only if the server's past
// behavior shows that to be safe.
//
// # Forwarded
//
// In a trusted proxy's Forwarded header, only the element with the client's address counts, and its
// host only if that header also supplies the address. Parameters other than for, by, host and proto
// are dropped. In a list in X-Forwarded-Host, the entry of the outermost trusted proxy counts.
package proxy
