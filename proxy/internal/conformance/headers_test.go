//go:build long

package conformance

import "strings"

// headerCases tests how headers are forwarded (RFC 9110, sections 5 and 6).
var headerCases = []scriptCase{
	{"9110-5.1 unknown headers pass in requests", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵X-New: 1↵9!#$%&'*+-.^_`|~: 2↵↵", "GET / HTTP/1.1",
			hasHeaders("X-New: 1", "9!#$%&'*+-.^_`|~: 2")),
	}},
	{"9110-5.1 unknown headers pass in responses", steps{
		forwardsResponse("HTTP/1.1 200 OK↵X-New: 1↵9!#$%&'*+-.^_`|~: 2↵Content-Length: 0↵↵", 200,
			hasHeaders("X-New: 1", "9!#$%&'*+-.^_`|~: 2")),
	}},
	{"9110-5.3 lines of one name keep their order in requests", steps{
		forwardsRequest("GET / HTTP/1.1↵X: 3↵Host: a↵x: 1↵Y: 0↵X: 2↵↵", "GET / HTTP/1.1", hasHeaders("X: 3", "X: 1", "X: 2")),
	}},
	{"9110-5.3 lines of one name keep their order in responses", steps{
		forwardsResponse("HTTP/1.1 200 OK↵X: 3↵x: 1↵Content-Length: 0↵X: 2↵↵", 200, hasHeaders("X: 3", "X: 1", "X: 2")),
	}},
	{"9110-5.3 Set-Cookie lines are not joined", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Set-Cookie: a=1, 2↵Set-Cookie: b=2↵Content-Length: 0↵↵", 200,
			hasHeaders("Set-Cookie: a=1, 2", "Set-Cookie: b=2")),
	}},
	{"9110-5.3 Cookie lines pass", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Cookie: a=1; b=2↵↵", "GET / HTTP/1.1", hasHeaders("Cookie: a=1; b=2")),
	}},
	{"9110-5.4 a request header section of 60 KiB passes", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵X: "+strings.Repeat("x", 60<<10)+"↵↵", "GET / HTTP/1.1",
			hasHeaders("X: "+strings.Repeat("x", 60<<10))),
	}},
	{"9110-5.4 a response header section of 60 KiB passes", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Content-Length: 0↵X: "+strings.Repeat("x", 60<<10)+"↵↵", 200,
			hasHeaders("X: "+strings.Repeat("x", 60<<10))),
	}},
	{"9110-5.4 a request header section beyond the limit is refused with 431", steps{
		rejectsRequest(431, "GET / HTTP/1.1↵Host: a↵X: "+strings.Repeat("x", 64<<10)+"↵↵"),
	}},
	{"9110-5.4 more headers than the limit are refused with 431", steps{
		rejectsRequest(431, "GET / HTTP/1.1↵Host: a↵"+strings.Repeat("X: 1↵", 128)+"↵"),
	}},
	{"9110-5.4 a response header section beyond the limit is 502", steps{
		forwardsGET, originSendsAsync("HTTP/1.1 200 OK↵Content-Length: 0↵X: " + strings.Repeat("x", 300<<10) + "↵↵"), clientReads(502),
		originReadsEOF, wantCloseIfAnnounced,
	}},
	{"9110-5.5 obs-text and tabs in a request pass byte for byte", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵X: a\tb é \xff\x80↵↵", "GET / HTTP/1.1", hasHeaders("X: a\tb é \xff\x80")),
	}},
	{"9110-5.5 obs-text and tabs in a response pass byte for byte", steps{
		forwardsResponse("HTTP/1.1 200 OK↵X: a\tb é \xff\x80↵Content-Length: 0↵↵", 200, hasHeaders("X: a\tb é \xff\x80")),
	}},
	{"9110-5.5 white space around values is no part of them", steps{
		forwardsRequest("GET / HTTP/1.1↵Host:\t a \t↵X:1↵Y: \t2\t ↵↵", "GET / HTTP/1.1", hasHeaders("Host: a", "X: 1", "Y: 2")),
	}},
	{"9110-5.5 empty values pass", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵X:↵Y: ↵↵", "GET / HTTP/1.1", hasHeaders("X:", "Y:")),
	}},
	{"9110-5.6.1 empty elements of a list are skipped", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Connection: , x-own,,↵X-Own: 1↵X: 2↵↵", "GET / HTTP/1.1", lacksHeaders("X-Own"), hasHeaders("X: 2")),
	}},
	{"9110-5.6.7 a date in an old format is not rewritten", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Date: Sunday, 06-Nov-94 08:49:37 GMT↵Content-Length: 0↵↵", 200,
			hasHeaders("Date: Sunday, 06-Nov-94 08:49:37 GMT")),
	}},
	{"9110-6.5 trailers of a request pass", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵Trailer: X-Sum↵↵5↵hello↵0↵X-Sum: 42↵X-Sum: 43↵↵", "POST / HTTP/1.1",
			hasBody("hello"), hasTrailers("X-Sum: 42", "X-Sum: 43"), hasFraming(chunked)),
	}},
	{"9110-6.5 response trailers pass to clients that accept them", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵TE: trailers↵Connection: TE↵↵"), originReads("GET / HTTP/1.1", hasHeaders("TE: trailers")),
		originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵Trailer: X-Sum↵↵5↵hello↵0↵X-Sum: 42↵↵"),
		clientReads(200, hasBody("hello"), hasTrailers("X-Sum: 42"), hasFraming(chunked)), wantKeepAlive,
	}},
	{"9110-6.5 trailers that were not announced pass", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵TE: trailers↵Connection: TE↵↵"), originReads("GET / HTTP/1.1"),
		originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵0↵X-Sum: 42↵↵"),
		clientReads(200, hasBody("hello"), hasTrailers("X-Sum: 42")), wantKeepAlive,
	}},
	{"9110-6.5 trailers after an empty body pass", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵TE: trailers↵Connection: TE↵↵"), originReads("GET / HTTP/1.1"),
		originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵Trailer: Grpc-Status↵↵0↵Grpc-Status: 0↵↵"),
		clientReads(200, hasBody(""), hasTrailers("Grpc-Status: 0")), wantKeepAlive,
	}},
	{"9110-6.5.1 trailers of a request are not merged into its header section", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵5↵hello↵0↵X-Sum: 42↵↵", "POST / HTTP/1.1",
			hasBody("hello"),
			messageCheck{true, "no X-Sum in the head", func(m *message) (any, bool) { return m.fields, m.values("X-Sum") == nil }}),
	}},
	{"9110-6.5.1 trailers that frame, route, authenticate or modify a request go no further", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵5↵hello↵0↵"+forbiddenTrailers+"X-Sum: 42↵↵", "POST / HTTP/1.1",
			hasBody("hello"), onlyTrailer("X-Sum")),
	}},
	{"9110-6.5.1 trailers that frame, control or authenticate a response go no further", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵TE: trailers↵Connection: TE↵↵"), originReads("GET / HTTP/1.1"),
		originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵0↵" + forbiddenTrailers + "Set-Cookie: a=b↵Date: x↵Location: /↵X-Sum: 42↵↵"),
		clientReads(200, hasBody("hello"), onlyTrailer("X-Sum")), wantKeepAlive,
	}},
	{"9110-6.5.1 trailers are dropped where the client speaks HTTP/1.0", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵↵"), originReads("GET / HTTP/1.1"),
		originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵0↵X-Sum: 42↵↵"),
		clientReads(200, hasBody("hello"), lacksHeaders("X-Sum")),
	}},
	{"9110-6.5.2 TE: trailers is sent to the origin only if the client sent it", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵↵", "GET / HTTP/1.1", lacksHeaders("TE")),
	}},
	{"9110-6.6.1 a Date is added where the origin has none", steps{forwardsResponse(okResponse, 200, hasDate)}},
	{"9110-6.6.1 a Date is added to a 204 that has none", steps{forwardsResponse("HTTP/1.1 204 No Content↵↵", 204, hasDate)}},
	{"9110-6.6.1 a Date is added to a 304 that has none", steps{forwardsResponse("HTTP/1.1 304 Not Modified↵ETag: x↵↵", 304, hasDate)}},
	{"9110-6.6.1 a Date is added to a response to HEAD that has none", steps{
		clientSends("HEAD / HTTP/1.1↵Host: a↵↵"), originReads("HEAD / HTTP/1.1"), originSends("HTTP/1.1 404 No↵Content-Length: 5↵↵"),
		clientReadsForHEAD(404, hasDate), wantKeepAlive,
	}},
	{"9110-6.6.1 a Date is added though Connection named one", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Connection: date↵Date: Tue, 15 Nov 1994 08:12:31 GMT↵Content-Length: 0↵↵", 200, hasDate),
	}},
	{"9110-6.6.1 the origin's Date is left as it is", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Date: Tue, 15 Nov 1994 08:12:31 GMT↵Content-Length: 0↵↵", 200,
			hasHeaders("Date: Tue, 15 Nov 1994 08:12:31 GMT")),
	}},
	{"9110-6.6.1 a local response has a Date", steps{clientSends("CONNECT a:443 HTTP/1.1↵Host: a:443↵↵"), clientReads(405, hasDate)}},
	{"9110-6.6.1 the response to a malformed request has a Date", steps{clientSends("GET / HTTP/1.1↵↵"), clientReads(400, hasDate), wantClosed}},
	{"9110-6.6.1 our answer to OPTIONS has a Date", steps{
		clientSends("OPTIONS * HTTP/1.1↵Host: a↵↵"), clientReads(204, hasDate), wantCloseIfAnnounced,
	}},
	{"9110-6.6.2 Trailer passes with what it announces", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵Trailer: X-Sum↵↵0↵X-Sum: 42↵↵", "POST / HTTP/1.1",
			hasBody(""), hasHeaders("Trailer: X-Sum"), hasTrailers("X-Sum: 42")),
	}},
}

const forbiddenTrailers = "Content-Length: 5↵Transfer-Encoding: chunked↵Host: evil↵Connection: x↵TE: gzip↵Trailer: a↵Upgrade: h2c↵" +
	"Authorization: x↵Cookie: a=b↵Cache-Control: no-store↵Expect: 100-continue↵Max-Forwards: 1↵Pragma: x↵Range: bytes=0-1↵" +
	"If-Match: x↵Content-Type: text/evil↵Content-Encoding: gzip↵Content-Range: bytes 0-1/2↵Via: 1.1 x↵Forwarded: for=1.2.3.4↵" +
	"X-Forwarded-For: 1.2.3.4↵X_Forwarded_For: 1.2.3.4↵Backhand-Load: 1↵Backhand-Proof: v1↵backhand_hop: v1↵Keep-Alive: 5↵Proxy-Authorization: x↵"

// onlyTrailer checks that name is the only trailer.
func onlyTrailer(name string) messageCheck {
	return messageCheck{true, "one trailer, " + name, func(m *message) (any, bool) {
		return m.trailers, len(m.trailers) == 1 && strings.EqualFold(m.trailers[0].name, name)
	}}
}

// hopByHopCases tests hop-by-hop headers (RFC 9110, section 7.6.1) and the internal headers
// that agents send to each other.
var hopByHopCases = []scriptCase{
	{"9110-7.6.1 Connection and the headers that it names are removed from requests", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵X-Own: 1↵Connection: keep-alive, x-OWN↵X-Other: 2↵x-own: 3↵↵", "GET / HTTP/1.1",
			lacksHeaders("X-Own"), hasHeaders("X-Other: 2")),
	}},
	{"9110-7.6.1 Connection and the headers that it names are removed from responses", steps{
		forwardsResponse("HTTP/1.1 200 OK↵X-Own: 1↵Connection: keep-alive, x-OWN↵X-Other: 2↵Content-Length: 0↵↵", 200, lacksHeaders("X-Own"),
			hasHeaders("X-Other: 2")),
	}},
	{"9110-7.6.1 several Connection lines count together", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Connection: x↵X: 1↵Y: 2↵Z: 3↵Connection: y↵↵", "GET / HTTP/1.1", lacksHeaders("X", "Y"),
			hasHeaders("Z: 3")),
	}},
	{"9110-7.6.1 trailers that Connection names are removed from requests", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Connection: x-own↵Transfer-Encoding: chunked↵↵0↵X-Own: 1↵X-Sum: 2↵↵", "POST / HTTP/1.1",
			hasBody(""), onlyTrailer("X-Sum")),
	}},
	{"9110-7.6.1 trailers that Connection names are removed from responses", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵TE: trailers↵Connection: TE↵↵"), originReads("GET / HTTP/1.1"),
		originSends("HTTP/1.1 200 OK↵Connection: x-own↵Transfer-Encoding: chunked↵↵0↵X-Own: 1↵X-Sum: 2↵↵"),
		clientReads(200, hasBody(""), onlyTrailer("X-Sum")), wantKeepAlive,
	}},
	{"9110-7.6.1 Connection may name absent headers", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Connection: x-none↵X: 1↵↵", "GET / HTTP/1.1", hasHeaders("X: 1")),
	}},
	{"9110-7.6.1 known hop-by-hop headers are removed from requests though not named", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Keep-Alive: timeout=5↵Proxy-Connection: keep-alive↵TE: gzip↵Upgrade: h2c↵HTTP2-Settings: x↵↵", "GET / HTTP/1.1",
			lacksHeaders("Keep-Alive", "Proxy-Connection", "TE", "Upgrade", "HTTP2-Settings")),
	}},
	{"9110-7.6.1 proxy authentication headers are not forwarded", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Proxy-Authorization: Basic x↵Proxy-Authenticate: x↵↵", "GET / HTTP/1.1",
			lacksHeaders("Proxy-Authorization", "Proxy-Authenticate")),
	}},
	{"9110-7.6.1 known hop-by-hop headers are removed from responses though not named", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Keep-Alive: timeout=5↵Proxy-Connection: keep-alive↵Upgrade: h2c↵Content-Length: 0↵↵", 200,
			lacksHeaders("Keep-Alive", "Proxy-Connection", "Upgrade")),
	}},
	{"9110-7.6.1 Connection cannot remove X-Forwarded-For", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Connection: X-Forwarded-For, X-Forwarded-Proto, Forwarded, Via↵X-Forwarded-For: 1.2.3.4↵↵", "GET / HTTP/1.1",
			hasHeaders("X-Forwarded-For: 127.0.0.1", "X-Forwarded-Proto: http", "Via: 1.1 "+viaPseudonym)),
	}},
	{"9110-7.6.1 Connection cannot remove Host", steps{rejectsRequest(400, "GET / HTTP/1.1↵Host: a↵Connection: host↵↵")}},
	{"9110-7.6.1 Connection cannot remove Content-Length", steps{
		rejectsRequest(400, "POST / HTTP/1.1↵Host: a↵Connection: content-length↵Content-Length: 5↵↵hello"),
	}},
	{"9110-7.6.1 Transfer-Encoding frames the body even if Connection names it", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Connection: transfer-encoding↵Transfer-Encoding: chunked↵↵5↵hello↵0↵↵",
			"POST / HTTP/1.1", hasBody("hello")),
	}},
	{"9110-7.6.1 headers between agents are removed from requests, in all spellings", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Backhand-Load: 1↵Backhand-Limit: 1↵Backhand-Refused: hop↵Backhand-Proof: v1↵BACKHAND-NEW: 1↵backhand_limit: 1↵Backhand_Hop: v1↵↵",
			"GET / HTTP/1.1"),
	}},
	{"9110-7.6.1 headers between agents are removed from responses, in all spellings", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Backhand-Load: 1↵Backhand-Refused: busy↵Backhand-Proof: v1↵BACKHAND-NEW: 1↵backhand_load: 1↵Content-Length: 0↵↵",
			200),
	}},
	{"9110-7.6.1 headers between agents are removed from interim responses", steps{
		forwardsGET, originSends("HTTP/1.1 103 Early Hints↵Backhand-Load: 1↵Backhand-Proof: v1↵Link: </x>↵↵" + okResponse), clientReads(103, hasHeaders("Link: </x>")), clientReads(200),
		wantKeepAlive,
	}},
	{"9110-7.6.1 headers that Connection names are removed from interim responses", steps{
		forwardsGET, originSends("HTTP/1.1 103 Early Hints↵Connection: x-own↵X-Own: 1↵Link: </x>↵↵" + okResponse),
		clientReads(103, hasHeaders("Link: </x>"), lacksHeaders("X-Own")), clientReads(200), wantKeepAlive,
	}},
	{"9110-7.6.1 a static server cannot refuse like an agent", steps{
		forwardsResponse("HTTP/1.1 503 Busy↵Backhand-Refused: busy↵Content-Length: 4↵↵busy", 503, hasBody("busy")),
	}},
}
