//go:build long

package conformance

import (
	"strings"
	"time"

	"backhand/proxy"
)

// contextCases tests Expect and the other message context headers (RFC 9110, section 10).
var contextCases = []scriptCase{
	{"9110-10.1.1 100-continue goes end to end", steps{
		clientSends(expectContinuePOST), originReads("POST / HTTP/1.1", hasHeaders("Expect: 100-continue", "Content-Length: 5")),
		originSends("HTTP/1.1 100 Continue↵↵"), clientReads(100),
		clientSends("hello"), originReadsRest(hasBody("hello")), originSends(okResponse), clientReads(200, hasBody("ok")), wantKeepAlive,
	}},
	{"9110-10.1.1 100-continue goes end to end with a chunked body", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Expect: 100-continue↵Transfer-Encoding: chunked↵↵"),
		originReads("POST / HTTP/1.1", hasHeaders("Expect: 100-continue")),
		originSends("HTTP/1.1 100 Continue↵↵"), clientReads(100),
		clientSends("5↵hello↵0↵↵"), originReadsRest(hasBody("hello")), originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9110-10.1.1 headers are forwarded before the body arrives", steps{
		clientSends(expectContinuePOST), originReads("POST / HTTP/1.1"), clientResets, originReadsAbort,
	}},
	{"9110-10.1.1 an origin may refuse the body", steps{
		clientSends(expectContinuePOST), originReads("POST / HTTP/1.1"), originSends("HTTP/1.1 417 No↵Content-Length: 2↵↵no"), clientReads(417, hasBody("no")),
		clientResets, originReadsAbort,
	}},
	{"9110-10.1.1 an origin connection is not reused after the body was refused", steps{
		clientSends(expectContinuePOST), originReads("POST / HTTP/1.1"), originSends("HTTP/1.1 417 No↵Content-Length: 2↵↵no"), clientReads(417), saveState,
		openNewClient, forwardsGET, wantNewOriginConn, originSends(okResponse), clientReads(200), restoreState, clientResets, originReadsAbort,
	}},
	{"9110-10.1.1 a body sent despite a refusal is not parsed as a request", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Expect: 100-continue↵Content-Length: 41↵↵"), originReads("POST / HTTP/1.1"),
		originSends("HTTP/1.1 417 No↵Content-Length: 2↵↵no"), clientReads(417), clientSends("GET /evil HTTP/1.1↵Host: a↵X: 12345↵↵"), originDiscardsRest,
		wantCloseIfAnnounced,
	}},
	{"9110-10.1.1 a value that merely ends in 100-continue is another expectation", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Expect: y 100-continue↵Content-Length: 5↵↵hello", "POST / HTTP/1.1",
			hasHeaders("Expect: y 100-continue"), hasBody("hello")),
	}},
	{"9110-10.1.1 a client may send its body without waiting", steps{
		clientSends(expectContinuePOST), originReads("POST / HTTP/1.1"), clientSends("hello"), originReadsRest(hasBody("hello")), originSends(okResponse), clientReadsFinal(200), wantKeepAlive,
	}},
	{"9110-10.1.1 a client may send its body at once", steps{
		clientSends(expectContinuePOST + "hello"), originReads("POST / HTTP/1.1"), originSends("HTTP/1.1 100 Continue↵↵"), originReadsRest(hasBody("hello")),
		originSends(okResponse),
		clientReadsFinal(200), wantKeepAlive,
	}},
	{"9110-10.1.1 a 100 that comes after the body passes", steps{
		clientSends(expectContinuePOST), originReads("POST / HTTP/1.1"), clientSends("hello"), originReadsRest(hasBody("hello")),
		originSends("HTTP/1.1 100 Continue↵↵" + okResponse), clientReads(100), clientReads(200), wantKeepAlive,
	}},
	{"9110-10.1.1 the expectation is case-insensitive", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Expect: 100-Continue↵Content-Length: 5↵↵"), originReads("POST / HTTP/1.1"),
		originSends("HTTP/1.1 100 Continue↵↵"), clientReads(100), clientSends("hello"), originReadsRest(hasBody("hello")), originSends(okResponse), clientReads(200),
		wantKeepAlive,
	}},
	{"9110-10.1.1 in HTTP/1.0 the expectation is ignored", steps{
		clientSends("POST / HTTP/1.0↵Host: a↵Expect: 100-continue↵Content-Length: 5↵↵hello"),
		originReads("POST / HTTP/1.1", lacksHeaders("Expect"), hasBody("hello")),
		originSends(okResponse), clientReads(200), wantClosed,
	}},
	{"9110-10.1.1 other expectations are left to the origin", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Expect: more↵Content-Length: 5↵↵hello", "POST / HTTP/1.1", hasHeaders("Expect: more"),
			hasBody("hello")),
	}},
	{"9110-10.1.1 an expectation without a body waits for nothing", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Expect: 100-continue↵↵"), originReads("GET / HTTP/1.1"), originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9110-10.1.1 Expect is not added", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello", "POST / HTTP/1.1", lacksHeaders("Expect"), hasBody("hello")),
	}},
	{"9110-10.1.1 a local response does not wait for the expected body", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Via: 1.1 " + viaPseudonym + "↵Expect: 100-continue↵Content-Length: 5↵↵"), clientReads(508),
		clientResets,
	}},
	{"9110-10.1.2 From, Referer and User-Agent pass", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵From: a@b↵Referer: http://b/c?d↵User-Agent: x/1 (y; z)↵↵", "GET / HTTP/1.1",
			hasHeaders("From: a@b", "Referer: http://b/c?d", "User-Agent: x/1 (y; z)")),
	}},
	{"9110-10.1.4 TE: trailers is forwarded with its connection option", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵TE: deflate;q=0.5, Trailers↵Connection: TE↵↵", "GET / HTTP/1.1", hasHeaders("TE: trailers")),
	}},
	{"9110-10.1.4 other TE codings are not forwarded", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵TE: gzip, deflate;q=0.5↵Connection: TE↵↵", "GET / HTTP/1.1", lacksHeaders("TE")),
	}},
	{"9110-10.1.4 TE: trailers with a weight is ignored", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵TE: trailersx↵Connection: TE↵↵", "GET / HTTP/1.1", lacksHeaders("TE")),
	}},
	{"9110-10.2.1 Allow passes", steps{
		forwardsResponse("HTTP/1.1 405 No↵Allow: GET, BREW↵Content-Length: 0↵↵", 405, hasHeaders("Allow: GET, BREW")),
	}},
	{"9110-10.2.1 an empty Allow passes", steps{forwardsResponse("HTTP/1.1 405 No↵Allow:↵Content-Length: 0↵↵", 405, hasHeaders("Allow:"))}},
	{"9110-10.2.2 Location is not rewritten", steps{
		forwardsResponse("HTTP/1.1 302 Found↵Location: http://127.0.0.1/x/../y#z↵Content-Length: 0↵↵", 302,
			hasHeaders("Location: http://127.0.0.1/x/../y#z")),
	}},
	{"9110-10.2.3 Retry-After passes", steps{
		forwardsResponse("HTTP/1.1 503 Busy↵Retry-After: 120↵Content-Length: 4↵↵busy", 503, hasHeaders("Retry-After: 120"), hasBody("busy")),
	}},
	{"9110-10.2.4 Server passes", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Server: CERN/3.0 libwww/2.17 (x)↵Content-Length: 0↵↵", 200,
			hasHeaders("Server: CERN/3.0 libwww/2.17 (x)")),
	}},
	{"9110-10.2.4 Server is not added", steps{forwardsResponse(okResponse, 200, lacksHeaders("Server"))}},
}

const expectContinuePOST = "POST / HTTP/1.1↵Host: a↵Expect: 100-continue↵Content-Length: 5↵↵"

// statusCases tests the handling of status codes (RFC 9110, section 15).
var statusCases = []scriptCase{
	{"9110-15 unknown status codes pass", steps{forwardsResponse("HTTP/1.1 299 Odd↵Content-Length: 3↵↵odd", 299, hasBody("odd"))}},
	{"9110-15 unknown 4xx codes pass", steps{forwardsResponse("HTTP/1.1 499 Odd↵Content-Length: 3↵↵odd", 499, hasBody("odd"))}},
	{"9110-15 unknown 5xx codes pass", steps{forwardsResponse("HTTP/1.1 599 Odd↵Content-Length: 3↵↵odd", 599, hasBody("odd"))}},
	{"9110-15 codes below 100 are 502", steps{rejectsResponse("HTTP/1.1 099 Odd↵Content-Length: 0↵↵")}},
	{"9110-15.2 interim responses pass, each", steps{
		forwardsGET, originSends("HTTP/1.1 102 Processing↵↵"), clientReads(102), originSends("HTTP/1.1 103 Early Hints↵Link: </a>↵↵"),
		clientReads(103, hasHeaders("Link: </a>")),
		originSends("HTTP/1.1 103 Early Hints↵Link: </b>↵Link: </c>↵↵"), clientReads(103, hasHeaders("Link: </b>", "Link: </c>")), originSends(okResponse),
		clientReads(200, hasBody("ok"), lacksHeaders("Link")), wantKeepAlive,
	}},
	{"9110-15.2 interim responses in the same write as the final one pass", steps{
		forwardsGET, originSends("HTTP/1.1 102 Processing↵↵HTTP/1.1 103 Early Hints↵Link: </a>↵↵" + okResponse), clientReads(102),
		clientReads(103, hasHeaders("Link: </a>")), clientReads(200), wantKeepAlive,
	}},
	{"9110-15.2 unknown interim responses pass", steps{
		forwardsGET, originSends("HTTP/1.1 199 Odd↵X: 1↵↵" + okResponse), clientReads(199, hasHeaders("X: 1")), clientReads(200), wantKeepAlive,
	}},
	{"9110-15.2 interim responses do not reach HTTP/1.0", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵↵"), originReads("GET / HTTP/1.1"),
		originSends("HTTP/1.1 100 Continue↵↵HTTP/1.1 103 Early Hints↵Link: </a>↵↵" + okResponse),
		clientReads(200, hasBody("ok"), lacksHeaders("Link")), wantClosed,
	}},
	{"9110-15.2 interim responses may precede a response to HEAD", steps{
		clientSends("HEAD / HTTP/1.1↵Host: a↵↵"), originReads("HEAD / HTTP/1.1"),
		originSends("HTTP/1.1 103 Early Hints↵Link: </a>↵↵HTTP/1.1 200 OK↵Content-Length: 5↵↵"),
		clientReads(103), clientReadsForHEAD(200), wantKeepAlive,
	}},
	{"9110-15.2 the number of interim responses is limited", steps{
		forwardsGET, originSendsAsync(strings.Repeat("HTTP/1.1 103 Early Hints↵Link: </a>↵↵", 5000)), clientReadsFinal(502), originReadsEOF,
		wantCloseIfAnnounced,
	}},
	{"9110-15.2 a body of an interim response is no response", steps{
		forwardsGET, originSends("HTTP/1.1 103 Early Hints↵Content-Length: 5↵↵hello" + okResponse), clientReads(103), clientReads(502), originReadsEOF, wantCloseIfAnnounced,
	}},
	{"9110-15.2 an interim response and then nothing is 502", steps{
		forwardsGET, originSends("HTTP/1.1 103 Early Hints↵Link: </a>↵↵"), clientReads(103), originCloses, clientReads(502), wantCloseIfAnnounced,
	}},
	{"9110-15.2 a malformed response after an interim one is 502", steps{
		forwardsGET, originSends("HTTP/1.1 103 Early Hints↵Link: </a>↵↵HTTP/1.1 200 OK↵X Y: 1↵↵"), clientReads(103), clientReads(502), originReadsEOF,
		wantCloseIfAnnounced,
	}},
	{"9110-15.2.1 a 100 that was not asked for passes", steps{
		forwardsGET, originSends("HTTP/1.1 100 Continue↵↵" + okResponse), clientReads(100), clientReads(200), wantKeepAlive,
	}},
	{"9110-15.2.2 a 101 that was not asked for is 502", steps{
		rejectsResponse("HTTP/1.1 101 Switching Protocols↵Connection: Upgrade↵Upgrade: websocket↵↵evil"),
	}},
	{"9110-15.2.2 a 101 upon an upgrade that was not allowed is 502", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Connection: Upgrade↵Upgrade: h2c↵↵"), originReads("GET / HTTP/1.1"),
		originSends("HTTP/1.1 101 Switching Protocols↵Connection: Upgrade↵Upgrade: h2c↵↵evil"), clientReads(502), originReadsEOF, wantCloseIfAnnounced,
	}},
	{"9110-15.3.5 a 204 has no body", steps{forwardsResponse("HTTP/1.1 204 No Content↵ETag: x↵↵", 204, hasHeaders("ETag: x"))}},
	{"9110-15.3.6 a 205 passes", steps{forwardsResponse("HTTP/1.1 205 Reset Content↵Content-Length: 0↵↵", 205, hasBody(""))}},
	{"9110-15.3.7 a 206 passes", steps{
		forwardsResponse("HTTP/1.1 206 Partial Content↵Content-Range: bytes 0-1/5↵Content-Length: 2↵↵he", 206, hasBody("he")),
	}},
	{"9110-15.4 redirections are not followed", steps{
		forwardsResponse("HTTP/1.1 307 Temporary Redirect↵Location: /elsewhere↵Content-Length: 2↵↵go", 307, hasHeaders("Location: /elsewhere"),
			hasBody("go")),
	}},
	{"9110-15.4.5 a 304 has no body, and keeps its headers", steps{
		forwardsResponse("HTTP/1.1 304 Not Modified↵Cache-Control: a↵Content-Location: b↵Date: Tue, 15 Nov 1994 08:12:31 GMT↵ETag: c↵Expires: d↵Vary: e↵↵", 304,
			hasHeaders("Cache-Control: a", "Content-Location: b", "Date: Tue, 15 Nov 1994 08:12:31 GMT", "ETag: c", "Expires: d", "Vary: e")),
	}},
	{"9110-15.5 4xx responses pass unchanged", steps{
		forwardsResponse("HTTP/1.1 404 Gone Fishing↵Content-Length: 2↵↵no", 404, hasBody("no")),
	}},
	{"9110-15.5.8 a 407 passes without its hop-by-hop headers", steps{
		forwardsResponse("HTTP/1.1 407 No↵Proxy-Authenticate: Basic↵Content-Length: 0↵↵", 407, lacksHeaders("Proxy-Authenticate")),
	}},
	{"9110-15.5.9 incomplete request headers get 408 and are not forwarded", steps{
		changeSite(func(s *proxy.Settings) { s.ClientHead = 50 * time.Millisecond }), openNewClient,
		clientSends("GET / HTTP/1.1↵Host: a↵"), wantTimeout, restoreSite,
	}},
	{"9110-15.5.9 a client that does not finish its body gets 408", steps{
		changeSite(func(s *proxy.Settings) { s.ClientIdle = 50 * time.Millisecond }), openNewClient,
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 10↵↵hello"), clientReads(408, hasHeaders("Connection: close")), wantClosed,
		allowPartialRequest, restoreSite,
	}},
	{"9110-15.5.15 a target beyond the limit is 414", steps{
		rejectsRequest(414, "GET /"+strings.Repeat("a", 20<<10)+" HTTP/1.1↵Host: a↵↵"),
	}},
	{"9110-15.6 5xx responses pass unchanged", steps{
		forwardsResponse("HTTP/1.1 500 Oh↵X: 1↵Content-Length: 2↵↵no", 500, hasHeaders("X: 1"), hasBody("no")),
	}},
	{"9110-15.6.2 an overlong method is 501", steps{rejectsRequest(501, strings.Repeat("M", 65)+" / HTTP/1.1↵Host: a↵↵")}},
	{"9110-15.6.3 no connection to the origin is 502", steps{
		originStops, clientSends("GET / HTTP/1.1↵Host: a↵↵"), clientReads(502, hasDate), wantStillDown(502),
	}},
	{"9110-15.6.3 an origin that closes without an answer is 502", steps{forwardsGET, originCloses, clientReads(502), wantCloseIfAnnounced}},
	{"9110-15.6.3 an origin that resets the connection is 502", steps{forwardsGET, originResets, clientReads(502), wantCloseIfAnnounced}},
	{"9110-15.6.3 an origin that closes within the header section is 502", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Content-Le"), originCloses, clientReads(502), wantCloseIfAnnounced,
	}},
	{"9110-15.6.5 an origin that does not answer in time is 504", steps{
		changeSite(func(s *proxy.Settings) { s.ResponseHead = 50 * time.Millisecond }), forwardsGET, clientReads(504), originReadsEOF, restoreSite, wantCloseIfAnnounced,
	}},
	{"9110-15.6.6 another major version is 505", steps{rejectsRequest(505, "GET / HTTP/3.0↵Host: a↵↵")}},
}
