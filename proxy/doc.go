// Package proxy takes a request, finds its route, lets the route's chain choose a member, and hands the request to it.
//
// # The way of a request
//
// A client's connection is a front (front.go), which hands each request to an exchange. One goroutine carries that through these
// stations. What was decided, and why, stands beside the code of each.
//
//	accept   server.go, conns.go, room.go   connections, their limits, Shutdown
//	open     incoming.go, proxyproto.go     the PROXY protocol, TLS
//	read     conn*.go, http2*.go            the head as bytes, of HTTP/1 or HTTP/2
//	admit    exchange.go                    what is refused, what is a page of ours, what came over a hop
//	route    routes.go, route.go            host, path and conditions lead to rules, farm and chain
//	guard    rules.go, guard.go, moved.go   who may come in, who is redirected
//	body     body.go, pump.go               kept if it is short, else sent as it comes
//	choose   choose.go, elsewhere.go        the chain; where it leaves nobody, forwards and when_empty
//	try      attempts.go, attempt.go        one member after another, and what each attempt counts as
//	ask      talk.go, head.go, rewrite.go   the request as the member gets it, and the head of the response
//	wait     wait.go, overdue.go, hedge.go  time-outs, a client that goes, a second member beside a slow one
//	relay    relay.go, tunnel.go            the response's body, or what follows a 101
//	end      outcome.go, errors.go          what became of it, told once; the sentences that clients read
//
// A second goroutine runs while a long body is sent, while a client is watched that waits for long, for a hedge, and in tunnels.
//
// # Beside the way
//
//	the whole, and a reload   proxy.go, site.go, origin.go, drain.go
//	between agents            hop.go, proof.go, terms.go, load.go, limit.go, refusal.go, doubts.go, probe.go
//	what binds a client       cookie*.go, login.go, ties.go
//	fields                    forwarded.go, via.go, fields.go, edits.go, placeholders.go
//	URLs in responses         leadback.go, mapback.go
//	slow clients              buffering.go
//	members in HTTP/2         h2c*.go, grpc.go
//	pages of our own          ownpages.go, page*.go
//	where a request would go  explain*.go, trace.go
//
// What needs no exchange is a package: h1 and internal/h2 are the protocols, internal/socket reads and writes, internal/pool keeps
// connections to members, internal/urlpath reads paths. The other folders of internal each read one format, or keep one count.
package proxy
