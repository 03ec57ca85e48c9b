package proxy

import (
	"bytes"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/pool"
)

// hasConnAuth reports whether the client logs in for a whole connection.
func (x *exchange) hasConnAuth() bool {
	return x.req.Has(h1.Authorization) && headers.HasConnAuth(&x.req.Section, h1.Authorization)
}

// loginNeedsHTTP1 reports whether a 401 leaves the client nothing but a login that takes several requests on one connection: it is amid
// one, or is offered NTLM and no other kind. Negotiate alone is mostly Kerberos, which takes one request, and does in any version; and
// not every client can change that.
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

// A connection to a member over which somebody has logged in for good (login.go) belongs to that client: to one address on one
// connection to us, since a proxy in front of us may carry several clients over one. It is kept until that connection ends, and
// the client's requests for the same farm go over it, past the chain. So they do over two agents: to the second one, the
// connection that the first one keeps is the client's.
//
// It takes one of the places of its member, as any connection does, and yields it to those who wait for one (package pool). Whoever
// only claims to log in, at a server that has not asked for it, has the connection alone, but it is not kept.

// pinnedConns returns those of the client's connection; nil: there never were any.
func (x *exchange) pinnedConns() *pool.Ties {
	if x.connInfo.pinnedConns == nil {
		return nil
	}
	return x.connInfo.pinnedConns.Load()
}

// pinConn ties the connection to the client if either of them says that a login holds for all of it. It is called before the request is
// sent, without a response, and when the head of that is there.
//
//go:noinline
func (at *attempt) pinConn(res *h1.Response) {
	m, clientAuth := at.conn, at.x.hasConnAuth()
	serverAuth := res != nil && headers.ResponseHasConnAuth(res, clientAuth)
	if m.Tie == nil {
		if !clientAuth && !serverAuth {
			return
		}
		m.Tie = &pool.Tie{Owner: at.connOwner()}
		if at.member != nil {
			m.Tie.Member = at.member.Key
		}
	}
	m.Tie.Asked, m.Tie.Tried = m.Tie.Asked || serverAuth, m.Tie.Tried || clientAuth
	m.Tie.Amid = clientAuth && serverAuth && res.Status == 401
}

// connOwner returns to whom a connection would belong over which the request goes.
func (at *attempt) connOwner() pool.Owner {
	o := pool.Owner{Client: at.x.client.Client, Past: headers.HashForwardedFor(&at.x.req.Section)}
	if at.origin != nil {
		o.Farm = at.origin.Farm
	} else {
		o.Farm = at.member.Farm
	}
	return o
}

// awaitRequestBody waits a moment for the end of the request's body, if the response was faster than who sends it: the connection would be
// closed, and the login lost.
func (at *attempt) awaitRequestBody() {
	p := at.x.body.pump
	if p == nil || p.ended.Load() {
		return
	}
	t := time.NewTimer(discardTimeout)
	defer t.Stop()
	select {
	case <-p.done:
	case <-t.C:
	}
}

// keepPinned keeps a connection for the client to whom it belongs. What was sent and received over it is complete.
func (x *exchange) keepPinned(m *pool.Conn) {
	ts := x.pinnedConns()
	for ts == nil {
		x.connInfo.pinnedConns.CompareAndSwap(nil, new(pool.Ties)) // another request of the client's may have done so
		ts = x.pinnedConns()
	}
	ts.Keep(m, x.now)
}

// pinnedMember returns the farm's member with which the client has logged in, if it takes requests: one that drains does.
func (s *site) pinnedMember(farm *node.Farm, sc *decisionScratch) *node.Member {
	key := sc.pinnedConns.Member(pool.Owner{Client: sc.req.Client, Past: headers.HashForwardedFor(sc.values.Section), Farm: farm.Name})
	for _, m := range farm.Members {
		if m.Key == key && !sc.wasTried(m) && s.acceptsPinned(m, farm) {
			return m
		}
	}
	return nil
}

// returnUnusedConn gives a connection back that the client has got, and not used.
func (x *exchange) returnUnusedConn(m *pool.Conn) {
	if m.Tie != nil {
		x.keepPinned(m)
	} else {
		m.GiveUnused(x.now)
	}
}
