//go:build long

package conformance

// startLineCases tests HTTP versions, start lines and request targets (RFC 9112, sections 2 to 5).
// See smuggling_test.go for rejected messages.
var startLineCases = []scriptCase{
	{"9112-2.2 an empty line before a request is skipped", steps{forwardsRequest("↵GET / HTTP/1.1↵Host: a↵↵", "GET / HTTP/1.1")}},
	{"9112-2.2 an empty line after a body is skipped", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello↵"), originReads("POST / HTTP/1.1", hasBody("hello")), originSends(okResponse),
		clientReads(200), wantKeepAlive,
	}},
	{"9112-2.2 a header section may come byte by byte", steps{
		clientSendsBytewise("GET /slow HTTP/1.1↵Host: a↵X: 1↵↵"), originReads("GET /slow HTTP/1.1", hasHeaders("X: 1")), originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-2.2 a response may come byte by byte", steps{
		forwardsGET, originSendsBytewise("HTTP/1.1 200 OK↵X: 1↵Transfer-Encoding: chunked↵↵5↵hello↵0↵↵"),
		clientReads(200, hasHeaders("X: 1"), hasBody("hello")), wantKeepAlive,
	}},
	{"9112-2.3 requests are sent on with our own version", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵↵"), originReads("GET / HTTP/1.1"), originSends(okResponse), clientReads(200, hasBody("ok")), wantClosed,
	}},
	{"9112-2.3 a higher minor version is read as ours", steps{forwardsRequest("GET / HTTP/1.2↵Host: a↵↵", "GET / HTTP/1.1")}},
	{"9112-2.3 responses are sent on with our own version", steps{
		forwardsResponse("HTTP/1.0 200 OK↵Content-Length: 2↵↵ok", 200, hasStartLine("HTTP/1.1 200 OK"), hasBody("ok")),
	}},
	{"9112-2.3 a response with a higher minor version is sent on with ours", steps{
		forwardsResponse("HTTP/1.7 200 OK↵Content-Length: 2↵↵ok", 200, hasStartLine("HTTP/1.1 200 OK")),
	}},

	{"9112-3.2 the origin gets a Host even if HTTP/1.0 has none", steps{
		clientSends("GET / HTTP/1.0↵↵"), originReads("GET / HTTP/1.1"), originSends(okResponse), clientReads(200), wantClosed, // the invariants check for exactly one Host
	}},
	{"9112-3.2.1 origin form passes", steps{
		forwardsRequest("GET /where?q=now HTTP/1.1↵Host: www.example.org↵↵", "GET /where?q=now HTTP/1.1",
			hasHeaders("Host: www.example.org")),
	}},
	{"9112-3.2.1 two leading slashes are not an authority", steps{
		forwardsRequest("GET //b/c HTTP/1.1↵Host: a↵↵", "GET //b/c HTTP/1.1", hasHeaders("Host: a")),
	}},
	{"9112-3.2.2 absolute form becomes origin form", steps{
		forwardsRequest("GET http://www.example.org/pub/x?y HTTP/1.1↵Host: www.example.org↵↵", "GET /pub/x?y HTTP/1.1",
			hasHeaders("Host: www.example.org")),
	}},
	{"9112-3.2.2 the authority of absolute form takes the place of Host", steps{
		forwardsRequest("GET http://b:81/c HTTP/1.1↵Host: a↵↵", "GET /c HTTP/1.1", hasHeaders("Host: b:81", "X-Forwarded-Host: b:81")),
	}},
	{"9112-3.2.2 absolute form without a path and with a query", steps{
		forwardsRequest("GET http://a?x=/ HTTP/1.1↵Host: a↵↵", "GET /?x=/ HTTP/1.1"),
	}},
	{"9112-3.2.2 schemes are case-insensitive", steps{forwardsRequest("GET HTTP://a/x HTTP/1.1↵Host: a↵↵", "GET /x HTTP/1.1")}},
	{"9112-3.2.2 HTTP/1.0 may use absolute form without Host", steps{
		clientSends("GET http://b/c HTTP/1.0↵↵"), originReads("GET /c HTTP/1.1", hasHeaders("Host: b")), originSends(okResponse), clientReads(200), wantClosed,
	}},
	{"9112-3.2.3 authority form is for CONNECT", steps{rejectsRequest(400, "GET a:443 HTTP/1.1↵Host: a:443↵↵")}},
	{"9112-3.2.4 asterisk form is for OPTIONS", steps{rejectsRequest(400, "GET * HTTP/1.1↵Host: a↵↵")}},
	{"9112-3.2.4 OPTIONS of no path in absolute form means the whole server", steps{
		clientSends("OPTIONS http://a HTTP/1.1↵Host: a↵↵"), clientReads(204, hasAllow), wantCloseIfAnnounced,
	}},
	{"9112-3.2.4 OPTIONS of the root in absolute form is forwarded", steps{
		forwardsRequest("OPTIONS http://a/ HTTP/1.1↵Host: a↵↵", "OPTIONS / HTTP/1.1"),
	}},

	{"9112-4 a reason passes", steps{
		forwardsResponse("HTTP/1.1 404 Не найдено\there↵Content-Length: 0↵↵", 404, hasStartLine("HTTP/1.1 404 Не найдено\there")),
	}},
	{"9112-4 an empty reason keeps its space", steps{
		forwardsResponse("HTTP/1.1 200 ↵Content-Length: 0↵↵", 200, hasStartLine("HTTP/1.1 200 ")),
	}},
	{"9112-4 an absent reason gets its space at least", steps{forwardsResponse("HTTP/1.1 200↵Content-Length: 0↵↵", 200)}},
}

// bodyCases tests message bodies (RFC 9112, sections 6 to 8).
var bodyCases = []scriptCase{
	{"9112-6.1 a chunked request stays chunked", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: CHUNKed↵↵5↵hello↵0↵↵", "POST / HTTP/1.1", hasBody("hello")),
	}},
	{"9112-6.1 a tab before chunked is white space", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Transfer-Encoding:\tchunked\t ↵↵5↵hello↵0↵↵", "POST / HTTP/1.1", hasBody("hello")),
	}},
	{"9112-6.1 a long chunked request stays chunked", steps{
		withLongText(200<<10, func(b string) step {
			return forwardsRequest("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵"+encodeChunks(b)+"0↵↵", "POST / HTTP/1.1", hasBody(b), hasFraming(chunked))
		}),
	}},
	{"9112-6.1 a chunked response stays chunked", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵6↵ world↵0↵↵", 200, hasBody("hello world"),
			hasFraming(chunked)),
	}},
	{"9112-6.1 HTTP/1.0 gets a chunked response decoded, until close", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵Connection: keep-alive↵↵"), originReads("GET / HTTP/1.1"),
		originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵0↵↵"),
		clientReads(200, hasBody("hello"), hasFraming(untilClose)), wantClosed,
	}},
	{"9112-6.1 a response to HEAD may declare chunked without a body", steps{
		clientSends("HEAD / HTTP/1.1↵Host: a↵↵"), originReads("HEAD / HTTP/1.1"), originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵"),
		clientReadsForHEAD(200), wantKeepAlive,
	}},
	{"9112-6.1 a 304 may declare chunked without a body", steps{
		forwardsGET, originSends("HTTP/1.1 304 Not Modified↵Transfer-Encoding: chunked↵↵"), clientReads(304), wantKeepAlive,
	}},
	{"9112-6.2 a request without body is sent without framing", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵↵", "GET / HTTP/1.1", lacksHeaders("Content-Length", "Transfer-Encoding")),
	}},
	{"9112-6.3 a POST without framing has no body", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵↵GET /2 HTTP/1.1↵Host: a↵↵"), originReads("POST / HTTP/1.1", hasBody("")), originSends(okResponse),
		clientReads(200),
		originReads("GET /2 HTTP/1.1"), originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-6.3 a response without framing lasts until close", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵↵hello"), originCloses, clientReads(200, hasBody("hello")), wantCloseIfAnnounced,
	}},
	{"9112-6.3 a response of HTTP/1.0 without framing lasts until close", steps{
		forwardsGET, originSends("HTTP/1.0 200 OK↵Connection: keep-alive↵↵hello"), originCloses, clientReads(200, hasBody("hello")), wantCloseIfAnnounced,
	}},
	{"9112-6.3 an empty response until close", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵↵"), originCloses, clientReads(200, hasBody("")), wantCloseIfAnnounced,
	}},
	{"9112-6.3 a response until close that looks like a second one is a body", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵↵" + okResponse), originCloses, clientReads(200, hasBody(toCRLF(okResponse))), wantCloseIfAnnounced,
	}},
	{"9112-6.3 a long response passes", steps{
		withLongText(3<<20, func(b string) step {
			return sequence(forwardsGET, originSendsAsync("HTTP/1.1 200 OK↵Content-Length: "+length(b)+"↵↵"+b), clientReads(200, hasBody(b)), wantKeepAlive)
		}),
	}},
	{"9112-6.3 a long chunked response passes", steps{
		withLongText(1<<20, func(b string) step {
			return sequence(forwardsGET, originSendsAsync("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵"+encodeChunks(b)+"0↵↵"), clientReads(200, hasBody(b)), wantKeepAlive)
		}),
	}},
	{"9112-6.3 a long response until close passes", steps{
		withLongText(3<<20, func(b string) step {
			return sequence(forwardsGET, originSendsAndCloses("HTTP/1.1 200 OK↵↵"+b), clientReads(200, hasBody(b)), wantCloseIfAnnounced)
		}),
	}},
	{"9112-6.3 a long request passes", steps{
		withLongText(3<<20, func(b string) step {
			return forwardsRequest("POST / HTTP/1.1↵Host: a↵Content-Length: "+length(b)+"↵↵"+b, "POST / HTTP/1.1", hasBody(b), hasFraming(fixedLength))
		}),
	}},
	{"9112-6.3 equal lengths in a response are one", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Content-Length: 5↵Content-Length: 5↵↵hello", 200, hasHeaders("Content-Length: 5"), hasBody("hello")),
	}},

	{"9112-7.1 chunk sizes in both cases and with zeros before them", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵a↵0123456789↵A↵0123456789↵0005↵hello↵000↵↵", "POST / HTTP/1.1",
			hasBody("01234567890123456789hello")),
	}},
	{"9112-7.1 data that looks like framing is data", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵1b↵0↵↵GET /evil HTTP/1.1↵↵↵0↵↵", "POST / HTTP/1.1",
			hasBody("0\r\n\r\nGET /evil HTTP/1.1\r\n\r\n")),
	}},
	{"9112-7.1 chunks may come byte by byte", steps{
		clientSendsBytewise("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵5;x=\"y\"↵hello↵0↵X-Sum: 42↵↵"),
		originReads("POST / HTTP/1.1", hasBody("hello"), hasTrailers("X-Sum: 42")), originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-7.1.1 chunk extensions of requests are dropped", steps{
		forwardsRequest("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵5;a=b;c=\"d;\\\"\"↵hello↵0;e↵↵", "POST / HTTP/1.1",
			hasBody("hello")),
	}},
	{"9112-7.1.1 chunk extensions of responses are dropped", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5;a=b;c=\"d\"↵hello↵0;e↵↵", 200, hasBody("hello")),
	}},
	{"9112-7.1.2 a body may begin before it is known how it ends", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵5↵hello↵"), originReads("POST / HTTP/1.1"), originReadsPart("hello"),
		clientSends("6↵ world↵"), originReadsPart("hello world"), clientSends("0↵↵"), originReadsRest(hasBody("hello world")), originSends(okResponse), clientReads(200),
		wantKeepAlive,
	}},
	{"9112-7.1.2 a response is passed on as it comes", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵"), clientReadsHeaders(200), originSends("5↵hello↵"), clientReadsPart("hello"),
		originSends("6↵ world↵"), clientReadsPart("hello world"), originSends("0↵↵"), clientReadsRest(hasBody("hello world")), wantKeepAlive,
	}},
	{"9112-7.1.2 a part of a chunk is passed on as it comes", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵b↵hello"), clientReadsHeaders(200), clientReadsPart("hello"),
		originSends(" world↵0↵↵"),
		clientReadsRest(hasBody("hello world")), wantKeepAlive,
	}},
	{"9112-7.1.2 a response of known length is passed on as it comes", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Content-Length: 11↵↵"), clientReadsHeaders(200), originSends("hello"), clientReadsPart("hello"),
		originSends(" world"),
		clientReadsRest(hasBody("hello world")), wantKeepAlive,
	}},

	{"9112-8 a request that ends before its length is incomplete", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 10↵↵hello"), clientHalfCloses, wantNo2xx, allowPartialRequest,
	}},
	{"9112-8 a long request that ends before its length is incomplete", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 1000000↵↵hello"), originReads("POST / HTTP/1.1"), originReadsPart("hello"), clientHalfCloses,
		originReadsAbort, wantNo2xx,
	}},
	{"9112-8 a request that is reset before its length is incomplete", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 1000000↵↵hello"), originReads("POST / HTTP/1.1"), originReadsPart("hello"), clientResets,
		originReadsAbort,
	}},
	{"9112-8 a chunked request without its last chunk is incomplete", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵5↵hello↵"), originReads("POST / HTTP/1.1"), originReadsPart("hello"),
		clientHalfCloses, originReadsAbort, wantNo2xx,
	}},
	{"9112-8 a chunked request without its last line is incomplete", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵5↵hello↵"), originReads("POST / HTTP/1.1"), originReadsPart("hello"),
		clientSends("0↵"), clientHalfCloses, originReadsAbort, wantNo2xx,
	}},
	{"9112-8 incomplete request headers are not forwarded", steps{clientSends("GET / HTTP/1.1↵Host: a↵"), clientHalfCloses, wantNo2xx}},
	{"9112-8 a response that ends before its length is incomplete", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Content-Length: 10↵↵hello"), clientReadsHeaders(200), clientReadsPart("hello"), originCloses,
		clientReadsAbort,
	}},
	{"9112-8 a response that is reset before its length is incomplete", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Content-Length: 10↵↵hello"), clientReadsHeaders(200), clientReadsPart("hello"), originResets,
		clientReadsAbort,
	}},
	{"9112-8 a chunked response without its last chunk is incomplete", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵"), clientReadsHeaders(200), clientReadsPart("hello"), originCloses,
		clientReadsAbort,
	}},
	{"9112-8 a chunked response with half of its last chunk is incomplete", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵"), clientReadsHeaders(200), clientReadsPart("hello"),
		originSends("0"), originCloses, clientReadsAbort,
	}},
	{"9112-8 a response with malformed chunks is aborted", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵"), clientReadsHeaders(200), clientReadsPart("hello"),
		originSends("5x↵evil!↵0↵↵"), clientReadsAbort, originReadsEOF,
	}},
	{"9112-8 a chunk longer than its size breaks the response off", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵"), clientReadsHeaders(200), originSends("5↵hello!↵0↵↵"), clientReadsAbort,
		originReadsEOF,
	}},
	{"9112-8 malformed trailers break the response off", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵"), clientReadsHeaders(200), clientReadsPart("hello"),
		originSends("0↵X Y: 1↵↵"), clientReadsAbort, originReadsEOF,
	}},
	{"9112-8 a response until close that is reset is incomplete", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵↵hello"), clientReadsHeaders(200), clientReadsPart("hello"), originResets, clientReadsAbort,
	}},
	{"9112-8 HTTP/1.0 sees that a chunked response is incomplete", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵↵"), originReads("GET / HTTP/1.1"),
		originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵"),
		clientReadsHeaders(200), clientReadsPart("hello"), originCloses, clientReadsAbort,
	}},
	{"9112-8 HTTP/1.0 sees that a response of known length is incomplete", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵↵"), originReads("GET / HTTP/1.1"), originSends("HTTP/1.1 200 OK↵Content-Length: 10↵↵hello"),
		clientReadsHeaders(200), clientReadsPart("hello"), originCloses, clientReadsAbort,
	}},
}
