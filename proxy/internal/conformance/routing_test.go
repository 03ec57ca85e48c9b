//go:build long

package conformance

import (
	"strings"

	"backhand/proxy"
)

// routingCases tests routing, Via, Max-Forwards, transformations and upgrades (RFC 9110, sections 4
// and 7).
var routingCases = []scriptCase{
	{"9110-4.1 a target of 8000 bytes passes", steps{
		forwardsRequest("GET /"+strings.Repeat("a", 8000)+" HTTP/1.1↵Host: a↵↵", "GET /"+strings.Repeat("a", 8000)+" HTTP/1.1"),
	}},
	{"9110-4.2.4 userinfo in a target is refused", steps{rejectsRequest(400, "GET http://admin@a/ HTTP/1.1↵Host: a↵↵")}},
	{"9110-7.1 a target is not normalised", steps{
		forwardsRequest("GET /a/../b//c/./%7Ed%2Fe;f?x=1;y=%zz&&z HTTP/1.1↵Host: a↵↵",
			"GET /a/../b//c/./%7Ed%2Fe;f?x=1;y=%zz&&z HTTP/1.1"),
	}},
	{"9110-7.2 Host passes as it came", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: WWW.Example.com:8080↵↵", "GET / HTTP/1.1", hasHeaders("Host: WWW.Example.com:8080")),
	}},
	{"9110-7.2 Host may follow other headers", steps{
		forwardsRequest("GET / HTTP/1.1↵X: 1↵Host: a↵↵", "GET / HTTP/1.1", hasHeaders("Host: a")),
	}},
	{"9110-7.2 an IPv6 address is a Host", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: [2001:db8::1]:80↵↵", "GET / HTTP/1.1", hasHeaders("Host: [2001:db8::1]:80")),
	}},
	{"9110-7.4 a request without a route is not forwarded", steps{
		changeSite(func(s *proxy.Settings) { s.Routes = nil }), clientSends("GET / HTTP/1.1↵Host: a↵↵"), clientReads(404), restoreSite, wantCloseIfAnnounced,
	}},
	{"9110-7.5 responses match their requests in any order", steps{
		clientSends("GET /1 HTTP/1.1↵Host: a↵↵"), originReads("GET /1 HTTP/1.1"), saveState,
		openNewClient, clientSends("GET /2 HTTP/1.1↵Host: a↵↵"), originReads("GET /2 HTTP/1.1"), wantNewOriginConn,
		originSends("HTTP/1.1 200 OK↵Content-Length: 1↵↵2"), clientReads(200, hasBody("2")), restoreState,
		originSends("HTTP/1.1 200 OK↵Content-Length: 1↵↵1"), clientReads(200, hasBody("1")), wantKeepAlive,
	}},

	{"9110-7.6 a request that was here before is a loop", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Via: 1.1 x, 1.1 " + viaPseudonym + "↵↵"), clientReads(508), wantCloseIfAnnounced,
	}},
	{"9110-7.6 a loop is seen in any line, case and with a comment", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Via: 1.0 x↵Via: HTTP/1.1 " + strings.ToUpper(viaPseudonym) + " (no, really)↵Via: 1.1 y↵↵"),
		clientReads(508), wantCloseIfAnnounced,
	}},
	{"9110-7.6 a Via name that only starts like ours is not a loop", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Via: 1.1 "+viaPseudonym+"0↵↵", "GET / HTTP/1.1"),
	}},
	{"9110-7.6.2 TRACE with Max-Forwards 0 goes no further", steps{
		clientSends("TRACE / HTTP/1.1↵Host: a↵Cookie: secret↵Max-Forwards: 0↵↵"), clientReads(405, bodyLacks("secret")), wantCloseIfAnnounced,
	}},
	{"9110-7.6.2 OPTIONS with Max-Forwards 0 goes no further", steps{
		clientSends("OPTIONS / HTTP/1.1↵Host: a↵Max-Forwards: 0↵↵"), clientReads(204, hasAllow), wantCloseIfAnnounced,
	}},
	{"9110-7.6.2 TRACE with Max-Forwards passes with one less", steps{
		forwardsRequest("TRACE / HTTP/1.1↵Host: a↵Max-Forwards: 10↵↵", "TRACE / HTTP/1.1", hasHeaders("Max-Forwards: 9")),
	}},
	{"9110-7.6.2 OPTIONS with Max-Forwards passes with one less", steps{
		forwardsRequest("OPTIONS /x HTTP/1.1↵Host: a↵Max-Forwards: 1↵↵", "OPTIONS /x HTTP/1.1", hasHeaders("Max-Forwards: 0")),
	}},
	{"9110-7.6.2 Max-Forwards is ignored for other methods", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Max-Forwards: 0↵↵", "GET / HTTP/1.1", hasHeaders("Max-Forwards: 0")),
	}},
	{"9110-7.6.2 Max-Forwards that is not a number is refused", steps{
		rejectsRequest(400, "TRACE / HTTP/1.1↵Host: a↵Max-Forwards: -1↵↵"),
	}},
	{"9110-7.6.2 two Max-Forwards are refused", steps{
		rejectsRequest(400, "OPTIONS / HTTP/1.1↵Host: a↵Max-Forwards: 0↵Max-Forwards: 5↵↵"),
	}},
	{"9110-7.6.3 Via is added to requests with the received version", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵↵", "GET / HTTP/1.1", hasHeaders("Via: 1.1 "+viaPseudonym)),
	}},
	{"9110-7.6.3 in Via the version of HTTP/1.0 is 1.0", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵↵"), originReads("GET / HTTP/1.1", hasHeaders("Via: 1.0 "+viaPseudonym)), originSends(okResponse), clientReads(200),
	}},
	{"9110-7.6.3 Via is appended after earlier entries", steps{
		clientSends("GET / HTTP/1.1↵Host: a↵Via: 1.0 fred, 1.1 p.example.net (x)↵Via: 2 y↵↵"),
		originReads("GET / HTTP/1.1", viaIs("1.0 fred, 1.1 p.example.net (x), 2 y, 1.1 "+viaPseudonym)), originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9110-7.6.3 Via is added to responses", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Via: 1.1 cache↵Content-Length: 0↵↵", 200, viaIs("1.1 cache, 1.1 "+viaPseudonym)),
	}},
	{"9110-7.6.3 in Via of responses the version is the origin's", steps{
		forwardsResponse("HTTP/1.0 200 OK↵Content-Length: 0↵↵", 200, viaIs("1.0 "+viaPseudonym)),
	}},

	{"9110-7.7 an empty path becomes a slash", steps{forwardsRequest("GET http://a HTTP/1.1↵Host: a↵↵", "GET / HTTP/1.1")}},
	{"9110-7.7 an empty query stays", steps{forwardsRequest("GET /? HTTP/1.1↵Host: a↵↵", "GET /? HTTP/1.1")}},
	{"9110-7.7 content is not transformed", steps{
		forwardsRequest("PUT / HTTP/1.1↵Host: a↵Content-Encoding: gzip↵Content-Length: 3↵↵\x1f\x8b\x08", "PUT / HTTP/1.1",
			hasHeaders("Content-Encoding: gzip", "Content-Length: 3"), hasBody("\x1f\x8b\x08")),
	}},
	{"9110-7.7 a response with no-transform is not transformed", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Cache-Control: no-transform↵Content-Encoding: gzip↵Content-Length: 3↵↵\x1f\x8b\x08", 200,
			hasHeaders("Content-Encoding: gzip", "Cache-Control: no-transform", "Content-Length: 3"), hasBody("\x1f\x8b\x08")),
	}},
	{"9110-7.7 nothing is added that changes what the client asks for", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵↵", "GET / HTTP/1.1",
			lacksHeaders("User-Agent", "Accept", "Accept-Encoding", "Cache-Control", "Content-Length", "Content-Type", "Expect", "Max-Forwards", "Range")),
	}},
	{"9110-7.7 nothing is added that changes what the origin says", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Content-Length: 6↵↵<html>", 200,
			lacksHeaders("Content-Type", "Server", "Cache-Control", "ETag", "X-Content-Type-Options")),
	}},
}

var upgradeCases = []scriptCase{
	{"9110-7.8 an upgrade to WebSocket passes", steps{
		forwardsUpgrade, originSends("HTTP/1.1 101 Switching Protocols↵Connection: Upgrade↵Upgrade: websocket↵Sec-WebSocket-Accept: x↵↵"),
		clientReads(101, hasHeaders("Upgrade: websocket", "Sec-WebSocket-Accept: x"), hasList("Connection", "upgrade")),
		clientSends("ping"), originReadsRaw("ping"), originSends("pong"), clientReadsRaw("pong"),
		clientHalfCloses, originReadsEOF, originSends("bye"), clientReadsRaw("bye"), originCloses, wantClosed,
	}},
	{"9110-7.8 a client that disconnects ends the upgraded connection", steps{
		forwardsUpgrade, originSends("HTTP/1.1 101 Switching Protocols↵Connection: Upgrade↵Upgrade: websocket↵↵"), clientReads(101), clientResets,
		originReadsEOF,
	}},
	{"9110-7.8 an origin that disconnects ends the upgraded connection", steps{
		forwardsUpgrade, originSends("HTTP/1.1 101 Switching Protocols↵Connection: Upgrade↵Upgrade: websocket↵↵"), clientReads(101),
		originResets, wantClosed,
	}},
	{"9110-7.8 two Upgrade headers are ignored", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Connection: Upgrade↵Upgrade: websocket↵Upgrade: h2c↵↵", "GET / HTTP/1.1",
			lacksHeaders("Upgrade")),
	}},
	{"9110-7.8 bytes right after the 101 pass", steps{
		forwardsUpgrade, originSends("HTTP/1.1 101 Switching Protocols↵Connection: Upgrade↵Upgrade: websocket↵↵hello"), clientReads(101),
		clientReadsRaw("hello"),
		originCloses, wantClosed,
	}},
	{"9110-7.8 bytes right after the request pass once the protocol is switched", steps{
		clientSends("GET /chat HTTP/1.1↵Host: a↵Connection: Upgrade↵Upgrade: websocket↵↵early"),
		originReads("GET /chat HTTP/1.1", hasHeaders("Upgrade: websocket")),
		originSends("HTTP/1.1 101 Switching Protocols↵Connection: Upgrade↵Upgrade: websocket↵↵"), clientReads(101), originReadsRaw("early"),
		originCloses, wantClosed,
	}},
	{"9110-7.8 the body of a request that asks for an upgrade is its body", steps{
		clientSends("GET /chat HTTP/1.1↵Host: a↵Connection: Upgrade↵Upgrade: websocket↵Content-Length: 5↵↵hello"),
		originReads("GET /chat HTTP/1.1", hasBody("hello")),
		originSends(okResponse), clientReads(200), wantKeepAlive,
	}},
	{"9110-7.8 an origin may respond without switching", steps{
		forwardsUpgrade, originSends("HTTP/1.1 403 No↵Content-Length: 2↵↵no"), clientReads(403, hasBody("no")), wantKeepAlive,
	}},
	{"9110-7.8 data after a declined upgrade is the next request", steps{
		clientSends("GET /chat HTTP/1.1↵Host: a↵Connection: Upgrade↵Upgrade: websocket↵↵GET /2 HTTP/1.1↵Host: a↵↵"),
		originReads("GET /chat HTTP/1.1"),
		originSends("HTTP/1.1 403 No↵Content-Length: 2↵↵no"), clientReads(403, hasBody("no")), originReads("GET /2 HTTP/1.1"), originSends(okResponse),
		clientReads(200), wantKeepAlive,
	}},
	{"9110-7.8 interim responses may come before the 101", steps{
		forwardsUpgrade,
		originSends("HTTP/1.1 103 Early Hints↵Link: x↵↵HTTP/1.1 101 Switching Protocols↵Connection: Upgrade↵Upgrade: websocket↵↵hello"),
		clientReads(103, hasHeaders("Link: x")), clientReads(101), clientReadsRaw("hello"), originCloses, wantClosed,
	}},
	{"9110-7.8 a protocol that is not allowed is not asked for", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Connection: Upgrade, HTTP2-Settings↵Upgrade: h2c↵HTTP2-Settings: AAMAAABk↵↵", "GET / HTTP/1.1",
			lacksHeaders("Upgrade", "HTTP2-Settings")),
	}},
	{"9110-7.8 an upgrade that Connection does not name is ignored", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Upgrade: websocket↵↵", "GET / HTTP/1.1", lacksHeaders("Upgrade")),
	}},
	{"9110-7.8 an upgrade in HTTP/1.0 is ignored", steps{
		clientSends("GET / HTTP/1.0↵Host: a↵Connection: Upgrade↵Upgrade: websocket↵↵"), originReads("GET / HTTP/1.1", lacksHeaders("Upgrade")),
		originSends(okResponse), clientReads(200), wantClosed,
	}},
	{"9110-7.8 TLS within HTTP is not allowed", steps{
		forwardsRequest("GET / HTTP/1.1↵Host: a↵Connection: Upgrade↵Upgrade: TLS/1.0↵↵", "GET / HTTP/1.1", lacksHeaders("Upgrade")),
	}},
	{"9110-7.8 an origin must not switch to another protocol than was asked for", steps{
		forwardsUpgrade, originSends("HTTP/1.1 101 Switching Protocols↵Connection: Upgrade↵Upgrade: h2c↵↵"), clientReads(502), originReadsEOF,
	}},
	{"9110-7.8 an origin must not switch without saying to what", steps{
		forwardsUpgrade, originSends("HTTP/1.1 101 Switching Protocols↵Connection: Upgrade↵↵"), clientReads(502), originReadsEOF,
	}},
	{"9110-7.8 an unsolicited upgrade offer from the origin is ignored", steps{
		forwardsResponse("HTTP/1.1 200 OK↵Connection: Upgrade↵Upgrade: websocket↵Content-Length: 0↵↵", 200, lacksHeaders("Upgrade")),
	}},
}

var forwardsUpgrade = sequence(
	clientSends("GET /chat HTTP/1.1↵Host: a↵Connection: keep-alive, Upgrade↵Upgrade: websocket↵Sec-WebSocket-Key: x↵↵"),
	originReads("GET /chat HTTP/1.1", hasHeaders("Upgrade: websocket", "Sec-WebSocket-Key: x")),
)
