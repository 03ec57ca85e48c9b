// Package proxy is the HTTP reverse proxy. It accepts a request, finds its route, lets the route's
// chain (balancing policy) choose a member (backend server), and relays the response.
//
// # Request flow
//
// A downstream, which is an HTTP/1 connection or a multiplexed stream, hands each request to an
// exchange. One goroutine takes the exchange through these stages:
//
//	accept    server.go, connections.go    connection limits, PROXY protocol, TLS, shutdown
//	parse     http1*.go to http3*.go       the downstream of each HTTP version
//	dispatch  exchange.go                  local page, hop or route
//	route     routing.go, routes.go        host, path and conditions select farm and rules
//	rules     pipeline.go                  filters: access control, redirects, rewrites, limits
//	body      request_body.go              read first if short, otherwise streamed
//	balance   balance.go                   the chain, forwards and when_empty
//	try       retry.go, attempt.go         one member after another
//	send      roundtrip.go                 the request (request_headers.go) and response headers
//	wait      timeouts.go, hedge.go        timeouts, disconnects, hedged requests
//	relay     response.go, tunnel.go       the response body, or the tunnel after a 101
//	finish    errors.go, outcome.go        local responses and the request's record
//
// Extra goroutines stream long bodies, watch waiting clients, and run hedges and tunnels.
//
// # Other files
//
//	handler.go, site.go                configuration and reload
//	hop*.go                            requests between agents: trust, signatures, load
//	cookie.go, ntlm.go                 sticky routing and pinned connections
//	response_headers.go, rewrite.go    the headers of every response, and the URLs in them
//	redirect_loop.go                   the finding for redirects to the request's own URL
//	buffering.go, activity.go          slow clients, long polls and streams
//	copies*.go                         saved pages instead of an error or a queue
//	local_handler.go                   the status page and other local handlers
//	tracing*.go                        trace headers, sampling and spans
//	explain.go                         where a hypothetical request would go
//	site_analysis.go                   static analysis and digests of access rules
//
// Code that needs no exchange is in h1 (the HTTP/1 codec) and the packages under internal. The
// settings of routes are in package route, internal/router interprets them, and their rules are
// under internal/filter.
package proxy
