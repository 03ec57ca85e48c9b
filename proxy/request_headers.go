package proxy

import (
	"bytes"
	"slices"
	"strconv"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/upstream/hop"
)

// appendHead appends the request line and headers for the attempt's member.
func (x *exchange) appendHead(b []byte, at *attempt) []byte {
	req := &x.req
	b = x.appendTarget(b, at)
	headerStart := len(b)
	fromHop := x.hop != nil
	trusted := !fromHop && (x.client.PeerTrusted || x.client.ViaCDN)
	hasPort := fromHop // the front has set it, unless its route removed it
	for i := range req.Fields {
		f := &req.Fields[i]
		if f.Named || f.ID == h1.CDNLoop || !headers.PassesInRequest(f) || (f.ID == h1.MaxForwards && req.MaxForwards >= 0) {
			continue
		}
		if !fromHop && (f.ID.Forwarder() || (f.ID == h1.Unknown && x.site.isClientIPHeader(f.Name))) &&
			!(trusted && x.passesForwardingHeader(f)) {
			continue
		}
		switch {
		case f.ID == h1.Cookie && (x.site.filtersCookies || at.cookie.HidesAny()):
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
		if x.copier != nil {
			b = x.appendCopierAddress(b)
		}
	}
	if !hasPort {
		b = h1.AppendField(b, "X-Forwarded-Port", headers.PortOrDefault(x.requestedHost(), x.client.Proto))
	}
	if x.trace != nil {
		b = x.trace.replaceHeaders(b, headerStart, at)
	}
	if x.rules != nil {
		b = x.rules.EditRequest(at.memberName(), b, headerStart)
	}
	if at.forwardStatus != 0 {
		return h1.AppendEnd(x.appendLoopHeaders(removeConditions(b, headerStart), at))
	}
	b = x.appendLoopHeaders(b, at)
	if at.toAgent {
		b = x.appendReputationHeader(at.appendKindHeader(x.appendHopHeaders(b, at)))
	}
	if at.wantsLengthHeader() {
		b = append(b, hop.HeaderLength+": ?\r\n"...)
	}
	return x.appendFramingHeaders(b, at)
}

// appendTarget appends the request line and Host. Host is the client's, so that virtual hosts work,
// unless a route or a forward's URL replaces it.
func (x *exchange) appendTarget(b []byte, at *attempt) []byte {
	req := &x.req
	if at.fallbackURL != nil {
		method := req.Method
		if at.forwardStatus != 0 && req.MethodID != h1.MethodHead {
			method = []byte("GET") // servers reject other methods for files
		}
		return appendFallbackTarget(b, method, at.fallbackURL)
	}
	b = h1.AppendRequestLine(b, req.Method, x.pathForMember(at.member), x.upstreamQuery())
	if host := x.upstreamHost(); host != "" {
		return h1.AppendField(b, "Host", host)
	}
	return h1.AppendField(b, "Host", headers.Authority(at.dest.Addr)) // HTTP/1.0 without Host
}

// passesForwardingHeader reports whether a trusted proxy's header is copied unchanged.
func (x *exchange) passesForwardingHeader(f *h1.Field) bool {
	if x.client.ViaCDN {
		isAccepted := x.client.Client != x.connInfo.peer
		return isAccepted && f.ID == h1.Unknown && headers.EqualFold(f.Name, x.site.ClientHeader)
	}
	return x.client.PassesThrough(f) && !(x.site.ClientIP && headers.SameName(f.Name, "client-ip"))
}

// appendHopHeaders tells the receiving agent that the request has already been balanced.
func (x *exchange) appendHopHeaders(b []byte, at *attempt) []byte {
	b = append(append(b, hop.HeaderID+": "...), requestID(x)...)
	b = append(b, "\r\n"+hop.HeaderHop+": "...)
	from := len(b)
	b = hop.Info{Sender: x.h.cfg.Self, Farm: at.member.Farm, Client: x.client.Client, Proto: x.client.Proto}.Append(b)
	hopValue := b[from:]
	b, limit := at.appendLoadLimit(append(b, "\r\n"...))
	return x.appendRouteLimits(at.appendHopProof(b, hopValue, limit), hopValue)
}

// appendFramingHeaders appends the hop-by-hop and framing headers, and the final empty line.
func (x *exchange) appendFramingHeaders(b []byte, at *attempt) []byte {
	req := &x.req
	if req.Framing == h1.FramingChunked && x.body.isComplete() && !req.Has(h1.Trailer) && len(x.downstream.trailers()) == 0 {
		x.setKnownLength()
	}
	if req.MaxForwards > 0 {
		b = append(b, "Max-Forwards: "...)
		b = strconv.AppendInt(b, int64(req.MaxForwards)-1, 10)
		b = append(b, "\r\n"...)
	}
	if req.Has(h1.Expect) {
		b = x.appendExpect(b)
	}
	if !at.dest.H2C { // HTTP/2 has no Upgrade (RFC 9113, section 8.6)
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

// setKnownLength sends a complete chunked body with Content-Length, which WSGI, FastCGI and CGI need.
// Such a message has no place for trailers, so they are dropped.
func (x *exchange) setKnownLength() {
	req := &x.req
	if req.Framing != h1.FramingChunked || !x.body.isComplete() {
		return
	}
	req.Framing, req.Length = h1.FramingLength, x.body.bytesRead
	x.body.isEmpty = req.Length == 0
	for i := range req.Fields {
		if f := &req.Fields[i]; f.ID == h1.Trailer {
			f.Named = true // not forwarded
		}
	}
}

// needsContentLength reports whether the method needs a length even without a body (RFC 9110,
// section 8.6). HTTP/2 and some HTTP/1.1 clients omit it, and some servers respond with 411.
func needsContentLength(m h1.MethodID) bool {
	return m == h1.MethodPost || m == h1.MethodPut || m == h1.MethodPatch
}

// requestedUpgrade returns the Upgrade protocol if the site allows it, or "". Others, such as h2c
// or TLS, could tunnel requests past the proxy's rules.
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

// identifyClient determines the client's address, scheme and host, unless there was a hop.
func (x *exchange) identifyClient() {
	x.client.Init(&x.req, x.connInfo.peer, x.connectionScheme(), x.site.Trusted, x.site.ClientHeader)
	if x.client.PeerTrusted && x.isFromCloudflare() {
		x.client.KeepOnlyClient(&x.req)
	}
	if x.req.Has(h1.CDNLoop) && !x.client.PeerTrusted {
		x.checkForTunnel()
	}
	x.outcome.Client = x.client.Client
}

// connectionScheme returns "https" if TLS ends here or is known to end in front of the listener.
func (x *exchange) connectionScheme() string {
	if x.connInfo.tls || x.connInfo.proxiedTLS || (x.listener != nil && x.listener.BehindTLS) {
		return "https"
	}
	return "http"
}

// isClientIPHeader reports whether proxies use the named header for the client's address.
func (s *site) isClientIPHeader(name []byte) bool {
	return headers.CarriesClientIP(name) || headers.SameName(name, s.ClientHeader)
}

// requestedHost returns the host and port that the client requested, or "". Behind a hop, it comes
// from the front's X-Forwarded-Host.
func (x *exchange) requestedHost() string {
	if x.hop == nil {
		return x.client.Host
	}
	return headers.UnsafeString(x.req.Value(h1.XForwardedHost))
}

// sendsVia reports whether Via lists agents. A member may have to pass that on.
func (x *exchange) sendsVia(at *attempt) bool { return at.toAgent || x.site.Via }

// appendLoopHeaders appends CDN-Loop and Via. The Forwarded header has been written already.
func (x *exchange) appendLoopHeaders(b []byte, at *attempt) []byte {
	b = headers.AppendCDNLoop(b, &x.req.Section, x.h.pseudonym, passOf(x))
	if !x.sendsVia(at) {
		return b
	}
	b = append(b, "Via: 1."...)
	if proto := x.connInfo.proto; proto != "" {
		b = append(b[:len(b)-2], proto[len("HTTP/")], '.', '0')
	} else {
		b = append(b, '0'+x.req.Minor)
	}
	b = append(append(b, ' '), x.h.pseudonym...)
	return append(b, "\r\n"...)
}

// removeConditions removes the headers in b[from:] that could make a page partial or empty.
func removeConditions(b []byte, from int) []byte {
	for _, name := range []string{
		"range", "if-range", "if-match", "if-none-match", "if-modified-since", "if-unmodified-since",
	} {
		b = headers.RemoveLines(b, from, name)
	}
	return b
}
