package proxy

import (
	"bytes"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/upstream/pool"
)

// hasConnAuth reports whether the request uses connection-based authentication.
func (x *exchange) hasConnAuth() bool {
	return x.req.Has(h1.Authorization) && headers.HasConnAuth(&x.req.Section, h1.Authorization)
}

// continuesHandshake reports whether res is a challenge that is valid only on this connection.
// Unlike a first offer or a rejection, it has a token after the scheme.
func (x *exchange) continuesHandshake(res *h1.Response) bool {
	if res.Status != 401 || res.Close || !x.hasConnAuth() {
		return false
	}
	for _, line := range headers.Values(&res.Section, h1.WWWAuthenticate) {
		for offer := range bytes.SplitSeq([]byte(line), []byte(",")) {
			if headers.ListsConnAuth(offer) && len(bytes.Fields(offer)) > 1 {
				return true
			}
		}
	}
	return false
}

// loginNeedsHTTP1 reports whether a 401 requires a handshake of several requests on one connection:
// one is in progress, or NTLM is offered and no per-request scheme is. Negotiate alone is usually
// Kerberos, which takes one request in any HTTP version, and not every client can fall back.
func (x *exchange) loginNeedsHTTP1(res *h1.Response) bool {
	if x.hasConnAuth() {
		return headers.HasConnAuth(&res.Section, h1.WWWAuthenticate)
	}
	ntlm := false
	for _, line := range headers.Values(&res.Section, h1.WWWAuthenticate) {
		for offer := range bytes.SplitSeq([]byte(line), []byte(",")) {
			if !headers.ListsConnAuth(offer) {
				return false
			}
			ntlm = ntlm || headers.EqualFold(bytes.TrimSpace(offer), "ntlm")
		}
	}
	return ntlm
}

// NTLM and similar schemes authenticate a connection, so the member connection is pinned to the
// client: to one address on one client connection, which a proxy may share among clients. Until
// that connection ends, the client's requests for the farm use it and bypass the chain. Across a
// hop, each agent pins its own connection.
//
// A pinned connection counts against the member's limit, and yields to waiting requests (see
// package pool). One on which the server never asked for authentication is unshared, but not kept.

// pinnedConns returns the member connections pinned to the client's connection, or nil.
func (x *exchange) pinnedConns() *pool.PinnedConns {
	if x.connInfo.pinnedConns == nil {
		return nil
	}
	return x.connInfo.pinnedConns.Load()
}

// pinConn pins the connection if either side uses connection-based authentication. It is called
// before sending, with a nil res, and again with the response headers.
//
//go:noinline
func (at *attempt) pinConn(res *h1.Response) {
	m, clientAuth := at.conn, at.x.hasConnAuth()
	serverAuth := res != nil && headers.ResponseHasConnAuth(res, clientAuth)
	if m.Pin == nil {
		if !clientAuth && !serverAuth {
			return
		}
		m.Pin = &pool.Pin{Owner: at.connOwner()}
		if at.member != nil {
			m.Pin.Member = at.member.Key
		}
	}
	m.Pin.Challenged, m.Pin.AuthStarted = m.Pin.Challenged || serverAuth, m.Pin.AuthStarted || clientAuth
	m.Pin.MidHandshake = clientAuth && serverAuth && res.Status == 401
}

// connOwner identifies the client that would own a pinned connection.
func (at *attempt) connOwner() pool.Owner {
	o := pool.Owner{Client: at.x.client.Client, ForwardedHash: headers.HashForwardedFor(&at.x.req.Section)}
	if at.origin != nil {
		o.Farm = at.origin.Farm
	} else {
		o.Farm = at.member.Farm
	}
	return o
}

// awaitRequestBody waits briefly for the pump after an early response. Otherwise the connection
// would be closed, and its authentication lost.
func (at *attempt) awaitRequestBody() {
	p := at.x.body.pump
	if p == nil || p.ended.Load() {
		return
	}
	timeout := discardTimeout
	if p.continueGate != nil && at.conn.Pin.MidHandshake { // the body follows the challenge
		p.releaseGate()
		timeout = expectContinueTimeout
	}
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-p.done:
	case <-t.C:
	}
}

// keepPinned stores a pinned connection, after a complete exchange, for the client's next request.
func (x *exchange) keepPinned(m *pool.Conn) {
	ts := x.pinnedConns()
	for ts == nil {
		// Another stream may have done so.
		x.connInfo.pinnedConns.CompareAndSwap(nil, new(pool.PinnedConns))
		ts = x.pinnedConns()
	}
	ts.Put(m, x.now)
}

// pinnedMember returns the member that the client authenticated with, if it is eligible or
// draining.
func (s *site) pinnedMember(farm *node.Farm, sc *decisionScratch) *node.Member {
	key := sc.pinnedConns.Member(pool.Owner{
		Client:        sc.req.Client,
		ForwardedHash: headers.HashForwardedFor(sc.values.Section), Farm: farm.Name,
	})
	for _, m := range farm.Members {
		if m.Key == key && !sc.wasTried(m) && s.acceptsPinned(m, farm) {
			return m
		}
	}
	return nil
}

func (x *exchange) returnUnusedConn(m *pool.Conn) {
	if m.Pin != nil {
		x.keepPinned(m)
	} else {
		m.ReleaseUnused(x.now)
	}
}
