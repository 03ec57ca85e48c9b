//go:build long

package conformance

import "strings"

// representationCases tests representations (RFC 9110, section 8) and the rules for intermediaries
// in sections 11 to 14.
var representationCases = []scriptCase{
	{"9110-8.3 Content-Type passes", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Content-Type: Text/HTML;Charset=\"utf-8\"↵Content-Length: 0↵↵", 200,
			hasHeaders(`Content-Type: Text/HTML;Charset="utf-8"`)),
	}},
	{"9110-8.3 Content-Type is not guessed", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Content-Length: 6↵↵<html>", 200, lacksHeaders("Content-Type")),
	}},
	{"9110-8.4 Content-Encoding passes, known or not", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Content-Encoding: br, x-own↵Content-Length: 2↵↵\x00\x01", 200,
			hasHeaders("Content-Encoding: br, x-own"), hasBody("\x00\x01")),
	}},
	{"9110-8.5 Content-Language and Content-Location pass", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Content-Language: mi, en↵Content-Location: /x y↵Content-Length: 0↵↵", 200,
			hasHeaders("Content-Language: mi, en", "Content-Location: /x y")),
	}},
	{"9110-8.6 a length passes in requests", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello", "POST / HTTP/1.1", hasHeaders("Content-Length: 5"),
			hasBody("hello")),
	}},
	{"9110-8.6 leading zeros in a request's length are accepted", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Content-Length: 0005↵↵hello", "POST / HTTP/1.1", hasHeaders("Content-Length: 5"),
			hasBody("hello")),
	}},
	{"9110-8.6 a length of 0 passes in requests", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Content-Length: 0↵↵", "POST / HTTP/1.1", hasHeaders("Content-Length: 0")),
	}},
	{"9110-8.6 a length passes in responses", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Content-Length: 5↵↵hello", 200, hasHeaders("Content-Length: 5"), hasBody("hello")),
	}},
	{"9110-8.6 leading zeros in a response's length are accepted", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Content-Length: 0005↵↵hello", 200, hasHeaders("Content-Length: 5"), hasBody("hello")),
	}},
	{"9110-8.6 a length of 0 passes in responses", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Content-Length: 0↵↵", 200, hasHeaders("Content-Length: 0"), hasBody("")),
	}},
	{"9110-8.6 a large length passes", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵↵"), originReads("GET / HTTP/1.1"),
		originSends("HTTP/1.1 200 OK↵Content-Length: 9007199254740993↵↵hello"),
		clientReadsHeaders(200, hasHeaders("Content-Length: 9007199254740993")), clientReadsPart("hello"), originCloses, clientReadsAbort,
	}},
	{"9110-8.6 a length in a 204 is not passed on", steps{
		forwardsGET, originSends("HTTP/1.1 204 No Content↵Content-Length: 5↵↵"), clientReads(204, lacksHeaders("Content-Length")), wantKeepAlive,
	}},
	{"9110-8.6 a response to HEAD keeps its length", steps{
		clientSends("HEAD / HTTP/1.1↵Host: a↵↵"), originReads("HEAD / HTTP/1.1"), originSends("HTTP/1.1 200 OK↵Content-Length: 12345↵↵"),
		clientReadsForHEAD(200, hasHeaders("Content-Length: 12345")), wantKeepAlive,
	}},
	{"9110-8.6 a response to HEAD gets no length that it did not have", steps{
		clientSends("HEAD / HTTP/1.1↵Host: a↵↵"), originReads("HEAD / HTTP/1.1"), originSends("HTTP/1.1 200 OK↵↵"),
		clientReadsForHEAD(200, lacksHeaders("Content-Length")), wantKeepAlive,
	}},
	{"9110-8.6 a 304 keeps its length", steps{
		forwardsResponse("HTTP/1.1 304 Not Modified↵Content-Length: 12345↵↵", 304, hasHeaders("Content-Length: 12345")),
	}},
	{"9110-8.6 a 304 gets no length that it did not have", steps{
		forwardsResponse("HTTP/1.1 304 Not Modified↵ETag: x↵↵", 304, lacksHeaders("Content-Length")),
	}},
	{"9110-8.8 validators pass", steps{
		forwardsResponse("HTTP/1.1 200 OK↵ETag: W/\"x\"↵Last-Modified: Tue, 15 Nov 1994 12:45:26 GMT↵Content-Length: 0↵↵", 200,
			hasHeaders(`ETag: W/"x"`, "Last-Modified: Tue, 15 Nov 1994 12:45:26 GMT")),
	}},
	{"9110-11.6 Authorization and WWW-Authenticate are not modified", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Authorization: Basic  QQ==↵↵"), originReads("GET / HTTP/1.1", hasHeaders("Authorization: Basic  QQ==")),
		originSends("HTTP/1.1 401 No↵WWW-Authenticate: Basic realm=\"a\", Newauth↵WWW-Authenticate: Digest x=y↵Content-Length: 0↵↵"),
		clientReads(401, hasHeaders(`WWW-Authenticate: Basic realm="a", Newauth`, "WWW-Authenticate: Digest x=y")), wantKeepAlive,
	}},
	{"9110-12.5 negotiation passes", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Accept: a/b;q=0.5, */*↵Accept-Encoding: br;q=1.0, identity;q=0↵Accept-Language: mi↵↵"),
		originReads("GET / HTTP/1.1", hasHeaders("Accept: a/b;q=0.5, */*", "Accept-Encoding: br;q=1.0, identity;q=0", "Accept-Language: mi")),
		originSends("HTTP/1.1 200 OK↵Vary: accept, *↵Content-Length: 0↵↵"), clientReads(200, hasHeaders("Vary: accept, *")), wantKeepAlive,
	}},
	{"9110-13.1 conditions pass", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵If-Match: \"a\"↵If-None-Match: W/\"b\", *↵If-Modified-Since: x↵If-Unmodified-Since: y↵If-Range: \"c\"↵↵", "GET / HTTP/1.1",
			hasHeaders(`If-Match: "a"`, `If-None-Match: W/"b", *`, "If-Modified-Since: x", "If-Unmodified-Since: y", `If-Range: "c"`)),
	}},
	{"9110-14.2 ranges pass", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Range: bytes=0-0,-1↵↵"), originReads("GET / HTTP/1.1", hasHeaders("Range: bytes=0-0,-1")),
		originSends("HTTP/1.1 206 Partial Content↵Content-Type: multipart/byteranges; boundary=x↵Content-Length: 3↵↵--x"),
		clientReads(206, hasHeaders("Content-Type: multipart/byteranges; boundary=x"), hasBody("--x")), wantKeepAlive,
	}},
	{"9110-14.4 Content-Range passes", steps{
		forwardsResponse("HTTP/1.1 206 Partial Content↵Content-Range: bytes 0-4/*↵Accept-Ranges: bytes↵Content-Length: 5↵↵hello", 206,
			hasHeaders("Content-Range: bytes 0-4/*", "Accept-Ranges: bytes"), hasBody("hello")),
	}},
}

// methodCases tests request methods (RFC 9110, section 9).
var methodCases = []scriptCase{
	{"9110-9.1 unknown methods pass", steps{forwardsRequest("BREW /pot HTTP/1.1↵Host: a↵↵", "BREW /pot HTTP/1.1")}},
	{"9110-9.1 methods are case-sensitive", steps{forwardsRequest("get / HTTP/1.1↵Host: a↵↵", "get / HTTP/1.1")}},
	{"9110-9.1 lower-case head is not HEAD, so its response has a body", steps{
		clientSends("head / HTTP/1.1↵Host: a↵↵"), originReads("head / HTTP/1.1"), originSends(okResponse), clientReads(200, hasBody("ok")), wantKeepAlive,
	}},
	{"9110-9.1 unknown methods may have a body", steps{
		forwardsRequest("M-SEARCH! / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello", "M-SEARCH! / HTTP/1.1", hasBody("hello")),
	}},
	{"9110-9.2.2 a POST whose connection is lost is not sent again", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello"), originReads("POST / HTTP/1.1", hasBody("hello")), originCloses,
		clientReads(502), wantCloseIfAnnounced,
	}},
	{"9110-9.2.2 a POST is not retried when a reused connection is lost", steps{
		forwardsGET, originSends(okResponse), clientReads(200),
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello"), originReads("POST / HTTP/1.1", hasBody("hello")), originCloses,
		clientReads(502), wantCloseIfAnnounced,
	}},
	{"9110-9.2.2 a POST is not retried when the connection is reset", steps{
		forwardsGET, originSends(okResponse), clientReads(200),
		clientSends("PATCH / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello"), originReads("PATCH / HTTP/1.1", hasBody("hello")), originResets,
		clientReads(502), wantCloseIfAnnounced,
	}},
	{"9110-9.2.2 a GET is retried when a reused connection is lost", steps{
		forwardsGET, originSends(okResponse), clientReads(200), forwardsGET, originCloses, originReads("GET / HTTP/1.1"), originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9110-9.2.2 a PUT with a short body is retried when a reused connection is lost", steps{
		forwardsGET, originSends(okResponse), clientReads(200), clientSends("PUT / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello"),
		originReads("PUT / HTTP/1.1", hasBody("hello")), originCloses,
		originReads("PUT / HTTP/1.1", hasBody("hello")), originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9110-9.2.2 an unknown method is not retried", steps{
		forwardsGET, originSends(okResponse), clientReads(200), clientSends("BREW / HTTP/1.1↵Host: a↵↵"), originReads("BREW / HTTP/1.1"), originCloses, clientReads(502),
		wantCloseIfAnnounced,
	}},
	{"9110-9.2.2 a request is not retried after a partial response", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Content-Length: 10↵↵hello"), clientReadsHeaders(200), clientReadsPart("hello"), originCloses,
		clientReadsAbort,
	}},
	{"9110-9.3.1 a GET may have a body", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello", "GET / HTTP/1.1", hasBody("hello"),
			hasHeaders("Content-Length: 5")),
	}},
	{"9110-9.3.1 a GET may have a chunked body", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵5↵hello↵0↵↵", "GET / HTTP/1.1", hasBody("hello")),
	}},
	{"9110-9.3.2 a response to HEAD has no body", steps{
		clientSends("HEAD / HTTP/1.1↵Host: a↵↵"), originReads("HEAD / HTTP/1.1"),
		originSends("HTTP/1.1 404 Not Found↵Content-Length: 5↵ETag: x↵↵"),
		clientReadsForHEAD(404, hasHeaders("ETag: x")), wantKeepAlive,
	}},
	{"9110-9.3.2 a local response to HEAD has no body", steps{
		clientSends("HEAD / HTTP/1.1↵Host: a↵Via: 1.1 " + viaPseudonym + "↵↵"), clientReadsForHEAD(508), wantCloseIfAnnounced,
	}},
	{"9110-9.3.2 a HEAD that no origin answers gets no body", steps{
		originStops, clientSends("HEAD / HTTP/1.1↵Host: a↵↵"), clientReadsForHEAD(502), wantStillDown(502),
	}},
	{"9110-9.3.4 PUT passes", steps{
		clientSends("PUT /x HTTP/1.1↵Host: a↵Content-Length: 5↵Content-Type: a/b↵↵hello"),
		originReads("PUT /x HTTP/1.1", hasBody("hello"), hasHeaders("Content-Type: a/b")),
		originSends("HTTP/1.1 201 Created↵Location: /y↵ETag: x↵Content-Length: 0↵↵"), clientReads(201, hasHeaders("Location: /y", "ETag: x")),
		wantKeepAlive,
	}},
	{"9110-9.3.5 DELETE passes with a body", steps{
		forwardsRequest("DELETE /x HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello", "DELETE /x HTTP/1.1", hasBody("hello")),
	}},
	{"9110-9.3.6 CONNECT is not offered", steps{
		clientSends("CONNECT a:443 HTTP/1.1↵Host: a:443↵↵"), clientReads(405, hasAllow), wantCloseIfAnnounced,
	}},
	{"9110-9.3.6 data after a CONNECT is not forwarded", steps{
		clientSends("CONNECT a:443 HTTP/1.1↵Host: a:443↵↵\x16\x03\x01\x00\x05hello"), clientReads(405, hasAllow), clientResets,
	}},
	{"9110-9.3.6 CONNECT without a port is refused", steps{rejectsRequest(400, "CONNECT a HTTP/1.1↵Host: a↵↵")}},
	{"9110-9.3.7 OPTIONS of a path passes", steps{
		clientSends("OPTIONS /x HTTP/1.1↵Host: a↵↵"), originReads("OPTIONS /x HTTP/1.1", lacksHeaders("Max-Forwards")),
		originSends("HTTP/1.1 200 OK↵Allow: GET, BREW↵Content-Length: 0↵↵"), clientReads(200, hasHeaders("Allow: GET, BREW")), wantKeepAlive,
	}},
	{"9110-9.3.7 OPTIONS * is for this server", steps{clientSends("OPTIONS * HTTP/1.1↵Host: a↵↵"), clientReads(204, hasAllow), wantCloseIfAnnounced}},
	{"9110-9.3.7 OPTIONS may have a body", steps{
		forwardsRequest("OPTIONS /x HTTP/1.1↵Host: a↵Content-Type: a/b↵Content-Length: 5↵↵hello", "OPTIONS /x HTTP/1.1",
			hasBody("hello")),
	}},
	{"9110-9.3.8 TRACE passes, and is not answered by us", steps{
		clientSends("TRACE / HTTP/1.1↵Host: a↵X: 1↵↵"), originReads("TRACE / HTTP/1.1", hasHeaders("X: 1")),
		originSends("HTTP/1.1 200 OK↵Content-Type: message/http↵Content-Length: 2↵↵ok"),
		clientReads(200, hasHeaders("Content-Type: message/http")), wantKeepAlive,
	}},
	{"9110-9.3.8 TRACE with a body is refused", steps{rejectsRequest(400, "TRACE / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello")}},
	{"9110-9.3.8 TRACE with a chunked body is refused", steps{
		rejectsRequest(400, "TRACE / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵0↵↵"),
	}},
}

// bodyLacks checks that the body does not contain text.
func bodyLacks(text string) messageCheck {
	return messageCheck{true, "nothing of " + text, func(m *message) (any, bool) { return m.body, !strings.Contains(string(m.body), text) }}
}

var hasAllow = messageCheck{false, "an Allow field", func(m *message) (any, bool) {
	got := m.values("Allow")
	return got, len(got) == 1 && strings.Contains(got[0], "GET") && !strings.Contains(got[0], "CONNECT")
}}
