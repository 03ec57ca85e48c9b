package proxy

import (
	"bytes"
	"slices"
	"strconv"

	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hop"
)

// appendHead appends the head of the request as a member gets it.
func (x *exchange) appendHead(b []byte, at *attempt) []byte {
	req := &x.req
	b = x.appendTarget(b, at)
	headerStart := len(b)
	fromHop := x.hop != nil
	trusted := !fromHop && x.client.PeerTrusted
	hasPort := fromHop // by the front, unless its route takes that away
	for i := range req.Fields {
		f := &req.Fields[i]
		if f.Named && f.ID != h1.CDNLoop || !headers.PassesInRequest(f) || f.ID == h1.MaxForwards && req.MaxForwards >= 0 {
			continue
		}
		if !fromHop && (f.ID.Forwarder() || f.ID == h1.Unknown && x.site.isClientIPHeader(f.Name)) && !(trusted && x.passesForwardingHeader(f)) {
			continue
		}
		switch {
		case f.ID == h1.Cookie && x.site.filtersCookies:
			b = x.appendCookies(b, f, at)
			continue
		case f.ID == h1.Via && !x.sendsVia(at):
			b = headers.AppendViaWithoutAgents(b, f)
			continue
		case f.ID == h1.XForwardedOther:
			hasPort = hasPort || headers.SameName(f.Name, "x-forwarded-port")
		}
		b = f.Append(b)
	}
	if !fromHop {
		b = x.client.Append(b, x.h.pseudonym)
		if x.site.ClientIP {
			b = append(x.client.Client.AppendTo(append(b, "Client-IP: "...)), "\r\n"...)
		}
	}
	if !hasPort {
		b = h1.AppendField(b, "X-Forwarded-Port", headers.PortOrDefault(x.requestedHost(), x.client.Proto))
	}
	if x.hasRules {
		b = x.applyRequestRules(b, headerStart)
	}
	b = x.appendLoopHeaders(b, at)
	if at.toAgent {
		b = at.appendKindHeader(x.appendHopHeaders(b, at))
	}
	if at.wantsLengthHeader() {
		b = append(b, hop.HeaderLength+": ?\r\n"...)
	}
	return x.appendFramingHeaders(b, at)
}

// appendTarget appends the request line, and Host. That is as the client sent it, so that the member knows for which of its
// sites the request is; but a route may set another, and a complete URL brings its own.
func (x *exchange) appendTarget(b []byte, at *attempt) []byte {
	req := &x.req
	if at.fallbackURL != nil {
		return appendFallbackTarget(b, req.Method, at.fallbackURL)
	}
	b = h1.AppendRequestLine(b, req.Method, x.pathForMember(at.member), req.Query)
	if host := x.upstreamHost(); host != "" {
		return h1.AppendField(b, "Host", host)
	}
	return h1.AppendField(b, "Host", headers.Authority(at.dest.Addr)) // of HTTP/1.0
}

// passesForwardingHeader reports whether a field passes in which a trusted proxy says who the client is.
func (x *exchange) passesForwardingHeader(f *h1.Field) bool {
	return x.client.PassesThrough(f) && !(x.site.ClientIP && headers.SameName(f.Name, "client-ip"))
}

// appendHopHeaders tells the agent that the request was balanced already.
func (x *exchange) appendHopHeaders(b []byte, at *attempt) []byte {
	b = append(b, hop.HeaderHop+": "...)
	from := len(b)
	b = hop.Info{Sender: x.h.cfg.Self, Farm: at.member.Farm, Client: x.client.Client, Proto: x.client.Proto}.Append(b)
	hopValue := b[from:]
	b, limit := at.appendLoadLimit(append(b, "\r\n"...))
	return x.appendRouteLimits(x.appendHopProof(b, hopValue, limit), hopValue)
}

// appendFramingHeaders appends what is said about the connection and the body, and ends the head.
func (x *exchange) appendFramingHeaders(b []byte, at *attempt) []byte {
	req := &x.req
	x.setKnownLength()
	if req.MaxForwards > 0 {
		b = append(b, "Max-Forwards: "...)
		b = strconv.AppendInt(b, int64(req.MaxForwards)-1, 10)
		b = append(b, "\r\n"...)
	}
	if req.Has(h1.Expect) {
		b = x.appendExpect(b)
	}
	if !at.dest.H2C { // in HTTP/2 there is no Upgrade (RFC 9113, section 8.6)
		at.upgradeProto = x.requestedUpgrade()
	}
	switch {
	case at.upgradeProto != "":
		b = h1.AppendField(b, "Connection", "upgrade")
		b = h1.AppendField(b, "Upgrade", at.upgradeProto)
	case req.TETrailers:
		b = append(b, "Connection: TE\r\nTE: trailers\r\n"...)
	}
	switch {
	case req.Framing == h1.FramingChunked:
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
	case req.Length >= 0:
		b = h1.AppendContentLength(b, req.Length)
	case needsContentLength(req.MethodID):
		b = h1.AppendContentLength(b, 0)
	}
	return h1.AppendEnd(b)
}

// appendExpect forwards "Expect: 100-continue" as the client spelled it, unless the agent has read
// the body already and no signature covers the header.
func (x *exchange) appendExpect(b []byte) []byte {
	req := &x.req
	pending := req.ExpectContinue && !x.body.isComplete()
	if !pending && !(x.body.isEmpty && req.Minor > 0) && !signsExpect(req) {
		return b
	}
	for i := range req.Fields {
		if f := &req.Fields[i]; f.ID == h1.Expect && headers.EqualFold(f.Value, "100-continue") {
			return f.Append(b)
		}
	}
	return b
}

// signsExpect reports whether the request appears to list Expect among its signed headers, as AWS
// signatures and HTTP message signatures (RFC 9421) can.
func signsExpect(req *h1.Request) bool {
	input, _ := req.Lookup("Signature-Input")
	return slices.ContainsFunc([][]byte{req.Value(h1.Authorization), req.Query, input},
		func(list []byte) bool { return bytes.Contains(list, []byte("expect")) })
}

// setKnownLength turns a body in chunks that is all here into one of known length: WSGI, FastCGI and CGI know no others, and many
// servers behind them refuse what has none. Only chunks can have trailers behind them.
func (x *exchange) setKnownLength() {
	req := &x.req
	if req.Framing == h1.FramingChunked && x.body.isComplete() && !req.Has(h1.Trailer) && len(x.downstream.trailers()) == 0 {
		req.Framing, req.Length = h1.FramingLength, x.body.bytesRead
		x.body.isEmpty = req.Length == 0
	}
}

// needsContentLength reports whether a request of that method says so when it has no body (RFC 9110, section 8.6). HTTP/2 need not,
// and in HTTP/1.1 not all clients do, but there are servers that answer 411.
func needsContentLength(m h1.MethodID) bool {
	return m == h1.MethodPost || m == h1.MethodPut || m == h1.MethodPatch
}

// requestedUpgrade returns the protocol that the client asks to switch to, if we let it, whatever the method. Of others nobody knows what
// they carry past us (h2c, TLS).
func (x *exchange) requestedUpgrade() string {
	up := x.req.Upgrade
	if len(up) == 0 {
		return ""
	}
	for _, p := range x.site.Protocols {
		if headers.EqualFold(up, p) {
			return headers.UnsafeString(up)
		}
	}
	return ""
}

// identifyClient determines the client's address, scheme and host for a request that did not come
// over a hop.
func (x *exchange) identifyClient() {
	x.client.Init(&x.req, x.connInfo.peer, x.connectionScheme(), x.site.Trusted, x.site.ClientHeader)
	x.outcome.Client = x.client.Client
}

// connectionScheme returns "https" if TLS ends here or is known to end in front of the listener.
func (x *exchange) connectionScheme() string {
	if x.connInfo.tls || x.connInfo.proxiedTLS || x.listener != nil && x.listener.BehindTLS {
		return "https"
	}
	return "http"
}

// isClientIPHeader reports whether proxies use a header of that name for the client's address.
func (s *site) isClientIPHeader(name []byte) bool {
	return headers.CarriesClientIP(name) || headers.SameName(name, s.ClientHeader)
}

// requestedHost returns which host the client asked for, with the port if it named one; "" if it named none. Over a hop, the front has
// said so.
func (x *exchange) requestedHost() string {
	if x.hop == nil {
		return x.client.Host
	}
	return headers.UnsafeString(x.req.Value(h1.XForwardedHost))
}

// sendsVia reports whether agents stand in the field Via of a request. Those of a release that knows no other mark find their loops
// by it.
func (x *exchange) sendsVia(at *attempt) bool { return at.toAgent || x.site.Via }

// appendLoopHeaders appends the fields by which we know the request if it comes back. That in Forwarded is there already.
func (x *exchange) appendLoopHeaders(b []byte, at *attempt) []byte {
	b = h1.AppendField(b, "CDN-Loop", x.h.pseudonym)
	if !x.sendsVia(at) {
		return b
	}
	b = append(b, "Via: 1."...)
	if x.connInfo.proto == "HTTP/2.0" {
		b = append(b[:len(b)-2], "2.0"...)
	} else {
		b = append(b, '0'+x.req.Minor)
	}
	b = append(append(b, ' '), x.h.pseudonym...)
	return append(b, "\r\n"...)
}
