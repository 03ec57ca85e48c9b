//go:build long

package conformance

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/proxy"
)

// connectionCases tests connection management (RFC 9112, section 9).
var connectionCases = []scriptCase{
	{"9112-9.3 an HTTP/1.1 connection stays open", steps{forwardsGET, originSends(okResponse), clientReads(200), wantKeepAlive, wantKeepAlive}},
	{"9112-9.3 an origin connection is reused", steps{
		forwardsGET, originSends(okResponse), clientReads(200), saveState, forwardsGET, wantSameOriginConn, originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-9.3 an origin connection is reused after a chunked response", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵0↵↵"), clientReads(200), saveState, forwardsGET, wantSameOriginConn,
		originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-9.3 an origin connection is reused after 204, 304 and HEAD", steps{
		forwardsGET, originSends("HTTP/1.1 204 No Content↵↵"), clientReads(204), saveState, forwardsGET, wantSameOriginConn,
		originSends("HTTP/1.1 304 Not Modified↵Content-Length: 9↵↵"), clientReads(304),
		clientSends("HEAD / HTTP/1.1↵Host: a↵↵"), originReads("HEAD / HTTP/1.1"), wantSameOriginConn,
		originSends("HTTP/1.1 200 OK↵Content-Length: 9↵↵"), clientReadsForHEAD(200),
		forwardsGET, wantSameOriginConn, originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-9.3 a connection of HTTP/1.0 is closed", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵↵"), originReads("GET / HTTP/1.1"), originSends(okResponse), clientReads(200, hasBody("ok")), wantCleanClose,
	}},
	{"9112-9.3 a gateway honours HTTP/1.0 keep-alive", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵Connection: Keep-Alive↵↵"), originReads("GET / HTTP/1.1"), originSends(okResponse),
		clientReads(200, hasHeaders("Connection: keep-alive")), wantKeepAlive,
	}},
	{"9112-9.3 close overrides keep-alive", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵Connection: keep-alive, close↵↵"), originReads("GET / HTTP/1.1"), originSends(okResponse), clientReads(200),
		wantCleanClose,
	}},
	{"9112-9.3 a close-delimited body disables keep-alive", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵Connection: keep-alive↵↵"), originReads("GET / HTTP/1.1"), originSends("HTTP/1.1 200 OK↵↵hello"),
		originCloses,
		clientReads(200, hasBody("hello"), hasFraming(untilClose)), wantCleanClose,
	}},
	{"9112-9.3 keep-alive works with 204, 304 and HEAD, which have no body", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵Connection: keep-alive↵↵"), originReads("GET / HTTP/1.1"), originSends("HTTP/1.1 204 No Content↵↵"),
		clientReads(204, hasHeaders("Connection: keep-alive")),
		clientSends("GET / HTTP/1.0↵Host: a↵Connection: keep-alive↵↵"), originReads("GET / HTTP/1.1"), originSends("HTTP/1.1 304 Not Modified↵↵"),
		clientReads(304, hasHeaders("Connection: keep-alive")),
		clientSends("HEAD / HTTP/1.0↵Host: a↵Connection: keep-alive↵↵"), originReads("HEAD / HTTP/1.1"), originSends("HTTP/1.1 200 OK↵↵"),
		clientReadsForHEAD(200, hasHeaders("Connection: keep-alive")), wantKeepAlive,
	}},
	{"9112-9.3 closing the origin connection leaves the client connection open", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Connection: close↵Content-Length: 2↵↵ok"), clientReads(200), saveState, forwardsGET, wantNewOriginConn,
		originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-9.3 a connection to an HTTP/1.0 origin is not reused", steps{
		forwardsGET, originSends("HTTP/1.0 200 OK↵Content-Length: 2↵↵ok"), clientReads(200), saveState, forwardsGET, wantNewOriginConn, originSends(okResponse),
		clientReads(200), wantKeepAlive,
	}},
	{"9112-9.3 an unread body is drained or the connection is closed", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Via: 1.1 " + viaPseudonym + "↵Content-Length: 5↵↵hello"), clientReads(508), wantCloseIfAnnounced,
	}},
	{"9112-9.3 an unread body is not parsed as a request", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Via: 1.1 " + viaPseudonym + "↵Content-Length: 41↵↵GET /evil HTTP/1.1↵Host: a↵X: 12345↵↵"),
		clientReads(508), wantCloseIfAnnounced,
	}},
	{"9112-9.3 an early response is forwarded during the upload", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 1000000↵↵hello"), originReads("POST / HTTP/1.1"), originReadsPart("hello"),
		originSends("HTTP/1.1 413 Too Large↵Content-Length: 2↵↵no"), clientReads(413, hasBody("no")), clientResets, originReadsAbort,
	}},
	{"9112-9.3 an early response is forwarded if the origin then closes", steps{
		withLongText(3<<20, func(b string) step {
			return clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: " + length(b) + "↵↵" + b)
		}), originReads("POST / HTTP/1.1"),
		originSends("HTTP/1.1 413 Too Large↵Connection: close↵Content-Length: 2↵↵no"), originCloses, clientReads(413, hasBody("no")),
		clientResets, originDiscardsRest,
	}},
	{"9112-9.3 the upload may continue after an early response", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 100000↵↵hello"), originReads("POST / HTTP/1.1"), originReadsPart("hello"),
		originSends("HTTP/1.1 403 No↵Content-Length: 2↵↵no"), clientReads(403), withLongText(100000-5, clientSends), originDiscardsRest, wantCloseIfAnnounced,
	}},
	{"9112-9.3 a malformed body after an early response closes the connection", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵5↵hello↵"), originReads("POST / HTTP/1.1"), originReadsPart("hello"),
		originSends("HTTP/1.1 403 No↵Content-Length: 2↵↵no"), clientReads(403), clientSends("x↵" + smuggledRequest), wantClosed, originDiscardsRest,
	}},
	{"9112-9.3 a connection with an incomplete request is not reused", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 100000↵↵hello"), originReads("POST / HTTP/1.1"), originReadsPart("hello"), saveState,
		originSends("HTTP/1.1 403 No↵Content-Length: 2↵↵no"), clientReads(403), openNewClient, forwardsGET, wantNewOriginConn, originSends(okResponse),
		clientReads(200),
		restoreState, clientResets, originReadsAbort,
	}},
	{"9112-9.3 request and response bodies may stream concurrently", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵4↵one,↵"), originReads("POST / HTTP/1.1"), originReadsPart("one,"),
		originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵4↵ONE,↵"), clientReadsHeaders(200), clientReadsPart("ONE,"),
		clientSends("4↵two,↵"), originReadsPart("one,two,"), originSends("4↵TWO,↵"), clientReadsPart("ONE,TWO,"),
		clientSends("0↵↵"), originReadsRest(hasBody("one,two,")), originSends("0↵↵"), clientReadsRest(hasBody("ONE,TWO,")), wantKeepAlive,
	}},

	{"9112-9.3.1 an idle connection that the origin closed is not used", steps{
		forwardsGET, originSends(okResponse), clientReads(200), originCloses, wantKeepAlive,
	}},
	{"9112-9.3.1 a closed idle connection is not used for a non-idempotent request", steps{
		forwardsGET, originSends(okResponse), clientReads(200), originCloses,
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello"), originReads("POST / HTTP/1.1", hasBody("hello")), originSends(okResponse),
		clientReads(200), wantKeepAlive,
	}},
	{"9112-9.3.1 an idle connection that the origin reset is not used", steps{
		forwardsGET, originSends(okResponse), clientReads(200), originResets,
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello"), originReads("POST / HTTP/1.1", hasBody("hello")), originSends(okResponse),
		clientReads(200), wantKeepAlive,
	}},

	{"9112-9.3.2 pipelined requests are answered in order", steps{
		clientSends("GET /1 HTTP/1.1↵Host: a↵↵GET /2 HTTP/1.1↵Host: a↵↵GET /3 HTTP/1.1↵Host: a↵↵"),
		pipelined("/1"), pipelined("/2"), pipelined("/3"), wantKeepAlive,
	}},
	{"9112-9.3.2 a hundred pipelined requests are answered", steps{
		clientSends(strings.Repeat("GET /n HTTP/1.1↵Host: a↵↵", 100)), sequence(slices.Repeat([]step{pipelined("/n")}, 100)...), wantKeepAlive,
	}},
	{"9112-9.3.2 pipelined requests may have bodies", steps{
		clientSends("POST /1 HTTP/1.1↵Host: a↵Content-Length: 5↵↵helloPOST /2 HTTP/1.1↵Host: a↵Transfer-Encoding: chunked↵↵5↵world↵0↵↵GET /3 HTTP/1.1↵Host: a↵↵"),
		originReads("POST /1 HTTP/1.1", hasBody("hello")), originSends(okResponse), clientReads(200), originReads("POST /2 HTTP/1.1", hasBody("world")),
		originSends(okResponse), clientReads(200),
		pipelined("/3"), wantKeepAlive,
	}},
	{"9112-9.3.2 a HEAD among pipelined requests", steps{
		clientSends("HEAD /1 HTTP/1.1↵Host: a↵↵GET /2 HTTP/1.1↵Host: a↵↵"), originReads("HEAD /1 HTTP/1.1"),
		originSends("HTTP/1.1 200 OK↵Content-Length: 7↵↵"), clientReadsForHEAD(200),
		pipelined("/2"), wantKeepAlive,
	}},
	{"9112-9.3.2 pipelined requests may be cut anywhere", steps{
		clientSends("GET /1 HTTP/1.1↵Host: a↵↵GET /2 HT"), pipelined("/1"), clientSends("TP/1.1↵Host: a↵↵"), pipelined("/2"), wantKeepAlive,
	}},
	{"9112-9.3.2 a malformed pipelined request closes the connection after the earlier response", steps{
		clientSends("GET /1 HTTP/1.1↵Host: a↵↵GET /2 HTTP/1.1↵Host : a↵↵GET /3 HTTP/1.1↵Host: a↵↵"), pipelined("/1"), clientReads(400),
		wantClosed,
	}},
	{"9112-9.3.2 locally generated responses keep the pipeline order", steps{
		clientSends("GET /1 HTTP/1.1↵Host: a↵↵OPTIONS * HTTP/1.1↵Host: a↵↵GET /3 HTTP/1.1↵Host: a↵↵"), pipelined("/1"), clientReads(204),
		pipelined("/3"), wantKeepAlive,
	}},
	{"9112-9.4 a waiting client does not block other clients", steps{
		clientSends("GET /1 HTTP/1.1↵Host: a↵↵"), originReads("GET /1 HTTP/1.1"), saveState, openNewClient, forwardsGET, originSends(okResponse), clientReads(200),
		wantKeepAlive,
		restoreState, originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-9.5 an idle connection is closed without a response", steps{
		changeSite(func(s *proxy.Settings) { s.KeepAlive = 50 * time.Millisecond }), openNewClient, forwardsGET, originSends(okResponse), clientReads(200),
		wantCleanClose, restoreSite,
	}},

	{"9112-9.5 an unused connection is closed without a response", steps{
		changeSite(func(s *proxy.Settings) { s.KeepAlive, s.ClientHead = 50*time.Millisecond, 50*time.Millisecond }), openNewClient,
		wantCleanClose, restoreSite,
	}},
	{"9112-9.6 close is honoured and announced", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Connection: close↵↵"), originReads("GET / HTTP/1.1"), originSends(okResponse),
		clientReads(200, hasHeaders("Connection: close")), wantCleanClose,
	}},
	{"9112-9.6 close counts in any list and case", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Connection: x,, CLOSE↵↵"), originReads("GET / HTTP/1.1"), originSends(okResponse),
		clientReads(200, hasHeaders("Connection: close")), wantCleanClose,
	}},
	{"9112-9.6 requests after close are not served", steps{
		clientSends("GET /1 HTTP/1.1↵Host: a↵Connection: close↵↵GET /2 HTTP/1.1↵Host: a↵↵"), originReads("GET /1 HTTP/1.1"), originSends(okResponse),
		clientReads(200), wantClosed,
	}},
	{"9112-9.6 the client's close does not apply to the origin connection", steps{
		forwardsGET, originSends(okResponse), clientReads(200), saveState,
		clientSends("GET / HTTP/1.1↵Host: a↵Connection: close↵↵"), originReads("GET / HTTP/1.1", lacksHeaders("Connection")), wantSameOriginConn,
		originSends(okResponse), clientReads(200), wantCleanClose,
		openNewClient, forwardsGET, wantSameOriginConn, originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-9.6 a client that half-closes after its request gets the response", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Connection: close↵↵"), clientHalfCloses, originReads("GET / HTTP/1.1"), originSends(okResponse),
		clientReads(200, hasBody("ok")), wantCleanClose,
	}},
	{"9112-9.6 a client that half-closes after its body gets the response", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Connection: close↵Content-Length: 5↵↵hello"), clientHalfCloses,
		originReads("POST / HTTP/1.1", hasBody("hello")),
		originSends(okResponse), clientReads(200), wantCleanClose,
	}},
	{"9112-9.6 an HTTP/1.0 client that half-closes gets the response", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵↵"), clientHalfCloses, originReads("GET / HTTP/1.1"), originSends(okResponse), clientReads(200, hasBody("ok")),
		wantCleanClose,
	}},
	{"9112-9.6 a client that half-closes gets all pipelined responses", steps{
		clientSends("GET /1 HTTP/1.1↵Host: a↵↵GET /2 HTTP/1.1↵Host: a↵Connection: close↵↵"), clientHalfCloses, pipelined("/1"),
		pipelined("/2"), wantCleanClose,
	}},
	{"9112-9.6 a client that disconnects while it waits ends the request", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵↵"), originReads("GET / HTTP/1.1"), clientResets, originReadsEOF,
	}},
	{"9112-9.6 a client that disconnects while the origin pauses ends the response", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Content-Length: 1000↵↵hello"), clientReadsHeaders(200), clientReadsPart("hello"), clientResets, originReadsEOF,
	}},
	{"9112-9.6 a client that disconnects while the origin pauses in a long response ends it", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Content-Length: 1000000↵↵hello"), clientReadsHeaders(200), clientReadsPart("hello"), clientResets, originReadsEOF,
	}},
	{"9112-9.6 a client that disconnects while the origin pauses between chunks ends the response", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵"), clientReadsHeaders(200), clientReadsPart("hello"), clientResets,
		originReadsEOF,
	}},
	{"9112-9.6 a client that disconnects while it reads ends the response", steps{
		forwardsGET, originSendsForever("HTTP/1.1 200 OK↵Content-Length: 1000000000000↵↵"), clientReadsHeaders(200), clientResets, originReadsEOF,
	}},
	{"9112-9.6 a rejection is readable during a long upload", steps{
		withLongText(1<<20, func(b string) step {
			return clientSends("POST / HTTP/1.1↵Host: a↵Via: 1.1 " + viaPseudonym + "↵Content-Length: " + length(b) + "↵↵" + b)
		}),
		clientReads(508), wantCleanEnd,
	}},
	{"9112-9.6 a rejection of malformed headers is readable during a long upload", steps{
		withLongText(1<<20, func(b string) step {
			return clientSends("POST / HTTP/1.1↵Host : a↵Content-Length: " + length(b) + "↵↵" + b)
		}), clientReads(400), wantCleanClose,
	}},
}

// pipelined returns the steps that forward and answer a GET that the client has already sent as
// part of a pipeline.
func pipelined(path string) step {
	return sequence(originReads("GET "+path+" HTTP/1.1"), originSends("HTTP/1.1 200 OK↵Content-Length: "+length(path)+"↵↵"+path), clientReads(200, hasBody(path)))
}

// desyncCases tests that a client never gets a response that does not belong to its request (RFC
// 9112, sections 9.2, 6.3 and 11).
var desyncCases = []scriptCase{
	{"9112-9.2 only the first of two responses in one write is used", steps{
		forwardsGET, originSends(okResponse + "HTTP/1.1 200 OK↵Content-Length: 5↵↵evil!"), clientReads(200, hasBody("ok")), saveState,
		forwardsGET, wantNewOriginConn, originSends(okResponse), clientReads(200, hasBody("ok")), wantKeepAlive,
	}},
	{"9112-9.2 an extra response does not reach another client", steps{
		forwardsGET, originSends(okResponse + "HTTP/1.1 200 OK↵Content-Length: 5↵↵evil!"), clientReads(200, hasBody("ok")), saveState,
		openNewClient, forwardsGET, wantNewOriginConn, originSends(okResponse), clientReads(200, hasBody("ok")), wantKeepAlive,
	}},
	{"9112-9.2 a response on an idle connection is discarded", steps{
		forwardsGET, originSends(okResponse), clientReads(200), originSendsExtra("HTTP/1.1 200 OK↵Content-Length: 5↵↵evil!"), saveState,
		forwardsGET, wantNewOriginConn, originSends(okResponse), clientReads(200, hasBody("ok")), wantKeepAlive,
	}},
	{"9112-9.2 a response on an idle connection is not used for a non-idempotent request", steps{
		forwardsGET, originSends(okResponse), clientReads(200), originSendsExtra("HTTP/1.1 200 OK↵Content-Length: 5↵↵evil!"), saveState,
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello"), originReads("POST / HTTP/1.1", hasBody("hello")), wantNewOriginConn,
		originSends(okResponse), clientReads(200, hasBody("ok")), wantKeepAlive,
	}},
	{"9112-9.2 a 408 on an idle connection is discarded", steps{
		forwardsGET, originSends(okResponse), clientReads(200), originSendsExtra("HTTP/1.1 408 Request Timeout↵Connection: close↵Content-Length: 0↵↵"),
		originCloses,
		clientSends("POST / HTTP/1.1↵Host: a↵Content-Length: 5↵↵hello"), originReads("POST / HTTP/1.1", hasBody("hello")), originSends(okResponse),
		clientReads(200, hasBody("ok")), wantKeepAlive,
	}},
	{"9112-9.2 an interim response on an idle connection is discarded", steps{
		forwardsGET, originSends(okResponse), clientReads(200), originSendsExtra("HTTP/1.1 103 Early Hints↵Link: </evil>↵↵"), forwardsGET, originSends(okResponse), clientReads(200),
		wantKeepAlive,
	}},
	{"9112-9.2 partial headers on an idle connection are discarded", steps{
		forwardsGET, originSends(okResponse), clientReads(200), originSendsExtra("HTTP/1.1 200 OK↵X-Evil: "), forwardsGET, originSends(okResponse), clientReads(200, lacksHeaders("X-Evil")),
		wantKeepAlive,
	}},
	{"9112-9.2 an interim response after the final one is discarded", steps{
		forwardsGET, originSends(okResponse + "HTTP/1.1 103 Early Hints↵Link: </evil>↵↵"), clientReads(200), forwardsGET, originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-6.3 bytes beyond Content-Length are discarded", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Content-Length: 5↵↵hello, world"), clientReads(200, hasBody("hello")), saveState, forwardsGET,
		wantNewOriginConn, originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-6.3 bytes after the last chunk are discarded", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵0↵↵" + okResponse), clientReads(200, hasBody("hello")), saveState,
		forwardsGET, wantNewOriginConn,
		originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-6.3 a body in a response to HEAD is discarded", steps{
		clientSends("HEAD / HTTP/1.1↵Host: a↵↵"), originReads("HEAD / HTTP/1.1"),
		originSends("HTTP/1.1 200 OK↵Content-Length: 40↵↵HTTP/1.1 200 OK↵Content-Length: 4↵↵evil"),
		clientReadsForHEAD(200), saveState, forwardsGET, wantNewOriginConn, originSends(okResponse), clientReads(200, hasBody("ok")), wantKeepAlive,
	}},
	{"9112-6.3 a body in a 204 is discarded", steps{
		forwardsGET, originSends("HTTP/1.1 204 No Content↵↵HTTP/1.1 200 OK↵Content-Length: 4↵↵evil"), clientReads(204), saveState,
		forwardsGET, wantNewOriginConn, originSends(okResponse), clientReads(200, hasBody("ok")), wantKeepAlive,
	}},
	{"9112-6.3 a body in a 304 is discarded", steps{
		forwardsGET, originSends("HTTP/1.1 304 Not Modified↵Content-Length: 40↵↵HTTP/1.1 200 OK↵Content-Length: 4↵↵evil"), clientReads(304),
		saveState,
		forwardsGET, wantNewOriginConn, originSends(okResponse), clientReads(200, hasBody("ok")), wantKeepAlive,
	}},
	{"9112-6.3 a late body after a 204 is discarded", steps{
		forwardsGET, originSends("HTTP/1.1 204 No Content↵↵"), clientReads(204), originSendsExtra("HTTP/1.1 200 OK↵Content-Length: 4↵↵evil"),
		saveState,
		forwardsGET, wantNewOriginConn, originSends(okResponse), clientReads(200, hasBody("ok")), wantKeepAlive,
	}},
	{"9112-6.3 a connection is not reused after a 204 with Content-Length", steps{
		forwardsGET, originSends("HTTP/1.1 204 No Content↵Content-Length: 4↵↵"), clientReads(204), saveState, forwardsGET, wantNewOriginConn,
		originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-6.3 a connection is not reused after a 204 with Transfer-Encoding", steps{
		forwardsGET, originSends("HTTP/1.1 204 No Content↵Transfer-Encoding: chunked↵↵"), clientReads(204), saveState, forwardsGET, wantNewOriginConn,
		originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-6.3 a 502 does not affect the next request", steps{
		forwardsGET, originSends("HTTP/1.1 200 OK↵X Y: 1↵↵" + okResponse), clientReads(502), originReadsEOF, saveState, openNewClient, forwardsGET, wantNewOriginConn,
		originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9112-11.1 encoded line breaks in a target stay encoded", steps{
		forwardsRequest("GET /%0d%0aX:%201?%0d%0a%0d%0a HTTP/1.1↵Host: a↵↵", "GET /%0d%0aX:%201?%0d%0a%0d%0a HTTP/1.1", lacksHeaders("X")),
	}},
	{"9112-11.1 encoded line breaks are not decoded into Location", steps{
		forwardsResponse("HTTP/1.1 302 Found↵Location: /%0d%0aSet-Cookie:%20a=b↵Content-Length: 0↵↵", 302,
			hasHeaders("Location: /%0d%0aSet-Cookie:%20a=b"), lacksHeaders("Set-Cookie")),
	}},
	{"9112-11.2 a header with an underscore cannot impersonate another", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵X_Forwarded_For: 1.2.3.4↵X-Forwarded_Proto: https↵X_Real_IP: 1.2.3.4↵↵", "GET / HTTP/1.1",
			lacksHeaders("X_Forwarded_For", "X-Forwarded_Proto", "X_Real_IP")),
	}},
	{"9112-11.2 Content-Length spelled with an underscore does not frame the body", steps{
		clientSends("POST / HTTP/1.1↵Host: a↵Content_Length: 40↵↵GET /2 HTTP/1.1↵Host: a↵↵"), originReads("POST / HTTP/1.1", hasBody("")),
		originSends(okResponse), clientReads(200),
		pipelined("/2"), wantKeepAlive,
	}},
	{"9112-11.2 forwarding headers from the client are not trusted", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵X-Forwarded-For: 1.2.3.4↵Forwarded: for=1.2.3.4↵X-Real-IP: 1.2.3.4↵X-Forwarded-Host: evil↵X-Forwarded-Port: 1↵↵", "GET / HTTP/1.1",
			hasHeaders("X-Forwarded-For: 127.0.0.1", "X-Forwarded-Host: a", "X-Forwarded-Port: 80"), lacksHeaders("X-Real-IP")),
	}},
	{"9112-11.2 a request after the body of a GET is a separate request", steps{
		clientSends("GET /1 HTTP/1.1↵Host: a↵Content-Length: 5↵↵helloGET /2 HTTP/1.1↵Host: a↵↵"),
		originReads("GET /1 HTTP/1.1", hasBody("hello")), originSends(okResponse), clientReads(200),
		pipelined("/2"), wantKeepAlive,
	}},
	{"9112-11.2 a request inside the body of a GET is not parsed", steps{
		forwardsRequest("GET /1 HTTP/1.1↵Host: a↵Content-Length: 34↵↵GET /evil HTTP/1.1↵Host: evil↵↵", "GET /1 HTTP/1.1",
			hasBody("GET /evil HTTP/1.1\r\nHost: evil\r\n\r\n")),
	}},
	{"9112-11.2 an untrusted hop is not forwarded", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Backhand-Hop: v1 x web 1.2.3.4 http↵↵"), clientReads(421), wantCloseIfAnnounced,
	}},
}

// withLongText generates a text of n bytes, passes the text to f, and runs the step that f
// returns.
func withLongText(n int, f func(text string) step) step {
	return func(k *scriptRun) { k.Helper(); f(fillerText(n))(k) }
}

func fillerText(n int) string {
	const line = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_"
	b := make([]byte, n)
	for i := range b {
		b[i] = line[(i+i/len(line))%len(line)]
	}
	return string(b)
}

// encodeChunks encodes s in chunks of various sizes, without the last chunk.
func encodeChunks(s string) string {
	var out []byte
	for i := 0; len(s) > 0; i++ {
		size := min(len(s), 1+i*i*37%9000)
		out = fmt.Appendf(out, "%x↵%s↵", size, s[:size])
		s = s[size:]
	}
	return string(out)
}
