//go:build long

package conformance

import (
	"slices"
	"strconv"
	"time"
)

// The functions in this file are the steps of a conformance test case that the origin performs or
// observes.

// originReads waits until the origin receives request headers on any connection. It also waits
// for the body if one of the given checks needs the body or trailers.
func originReads(start string, want ...messageCheck) step {
	return func(k *scriptRun) {
		k.Helper()
		k.request, k.server = k.takeHeaders(k.servers, start)
		if k.request.start != start {
			k.Fatalf("the origin received %q, want %q", k.request.start, start)
		}
		if err := k.request.detectFraming(noBody); err != nil {
			k.Fatalf("invalid request: %v", err)
		}
		for _, broken := range requestViolations(k.request) {
			k.Errorf("the request %q %q violates an invariant: %s", k.request.start, k.request.fields, broken)
		}
		if slices.ContainsFunc(want, func(c messageCheck) bool { return c.needsBody }) {
			k.readBody(k.request, k.server)
		}
		k.checkMessage(k.request, want)
	}
}

// originReadsPart waits until the request body that the origin has received so far equals want.
func originReadsPart(want string) step {
	return func(k *scriptRun) { k.Helper(); k.readPartialBody(k.request, k.server, want) }
}

// originReadsRest waits until the origin has received the whole request body, and runs the given
// checks.
func originReadsRest(want ...messageCheck) step {
	return func(k *scriptRun) {
		k.Helper()
		k.readBody(k.request, k.server)
		k.checkMessage(k.request, want)
	}
}

// originReadsAbort waits for the origin's connection to close before the request is complete.
func originReadsAbort(k *scriptRun) { k.Helper(); k.waitForAbort(k.request, k.server) }

// originReadsEOF waits for the front to close its connection to the origin.
func originReadsEOF(k *scriptRun) { k.Helper(); _ = k.waitForClose(k.server) }

// originDiscardsRest makes the origin discard the rest of the request. Either the request must be
// completed or the connection must close.
func originDiscardsRest(k *scriptRun) {
	k.Helper()
	if !k.await(func() bool {
		used, done, _ := k.request.read(k.server.in, k.server.err)
		if done {
			k.server.in = k.server.in[used:]
		} else if k.server.err != nil {
			k.server.in = nil
		}
		return done || k.server.err != nil
	}) {
		k.Fatalf("the origin got neither the rest of %q nor the end of the connection", k.request.start)
	}
}

// allowPartialRequest allows the origin to receive part of a request with a malformed body. At the
// end of the test case, the connection must have closed without the request being completed.
func allowPartialRequest(k *scriptRun) { k.partialAllowed = true }

// originSends makes the origin write text on the connection of the last request.
func originSends(text string) step {
	text = toCRLF(text)
	return func(k *scriptRun) { k.server.send(text) }
}

// originSendsExtra makes the origin write unsolicited bytes, and waits until the front's kernel has
// received them.
func originSendsExtra(text string) step {
	return func(k *scriptRun) {
		originSends(text)(k)
		waitForDelivery(k.server.TCPConn)
	}
}

// originSendsBytewise makes the origin write text one byte at a time.
func originSendsBytewise(text string) step {
	return func(k *scriptRun) {
		for _, b := range []byte(toCRLF(text)) {
			k.server.send(string(b))
		}
	}
}

// originSendsAsync makes the origin write text without blocking the test, since the front may
// read it late or never.
func originSendsAsync(text string) step {
	return func(k *scriptRun) { k.server.sendAsync(toCRLF(text), func() {}) }
}

// originSendsAndCloses makes the origin write the given text and close the connection.
func originSendsAndCloses(text string) step {
	return func(k *scriptRun) {
		s := k.server
		s.sendAsync(toCRLF(text), func() { _ = s.Close() })
	}
}

// originSendsForever makes the origin send the given headers and then an endless body, until the
// connection is closed.
func originSendsForever(head string) step {
	return func(k *scriptRun) {
		s, b := k.server, []byte(fillerText(64<<10))
		s.sendAsync(toCRLF(head), func() {
			for err := error(nil); err == nil; {
				_ = s.SetWriteDeadline(time.Now().Add(stepTimeout))
				_, err = s.Write(b)
			}
		})
	}
}

// originReadsRaw waits until the origin receives the given text on an upgraded connection.
func originReadsRaw(text string) step {
	return func(k *scriptRun) { k.Helper(); k.readRaw(k.server, text) }
}

// originCloses makes the origin close the connection on which it received the last request.
func originCloses(k *scriptRun) { _ = k.server.Close() }

// The originResets step makes the origin abort the connection of the last request with a TCP reset.
func originResets(k *scriptRun) { k.server.reset() }

// originStops makes the origin refuse new connections.
func originStops(k *scriptRun) { _ = k.origin.Close(); k.originStopped = true }

// saveState saves the current connections and messages. Later steps can restore this state
// or compare against it.
func saveState(k *scriptRun) { k.saved = k.scriptState }

func restoreState(k *scriptRun) { k.scriptState = k.saved }

// wantNewOriginConn checks that the last request did not reach the origin on the connection that
// the saveState step saved.
func wantNewOriginConn(k *scriptRun) {
	k.Helper()
	if k.server == k.saved.server {
		k.Fatal("the origin received the request on the same connection as the one before")
	}
}

// wantSameOriginConn checks that the last request reached the origin on the connection that the
// remember step saved.
func wantSameOriginConn(k *scriptRun) {
	k.Helper()
	if k.server != k.saved.server {
		k.Fatal("the origin received the request on another connection than the one before")
	}
}

// The steps below are built from several simpler steps.

// sequence combines several steps into one.
func sequence(list ...step) step {
	return func(k *scriptRun) {
		k.Helper()
		for _, s := range list {
			s(k)
		}
	}
}

const okResponse = "HTTP/1.1 200 OK↵Content-Length: 2↵↵ok"

// forwardsRequest makes the client send a request, and checks what the origin receives.
func forwardsRequest(request, start string, want ...messageCheck) step {
	return sequence(clientSends(request), originReads(start, want...), originSends(okResponse), clientReads(200, hasBody("ok")), wantKeepAlive)
}

// forwardsResponse makes the origin answer a GET with the given response, and checks what the
// client receives.
func forwardsResponse(response string, status int, want ...messageCheck) step {
	return sequence(forwardsGET, originSends(response), clientReads(status, want...), wantKeepAlive)
}

// In the forwardsGET step, the client sends GET / and the origin receives that request.
var forwardsGET = sequence(clientSends("GET / HTTP/1.1↵Host: a↵↵"), originReads("GET / HTTP/1.1"))

// rejectsRequest sends a request that the front must reject without forwarding anything. The
// client must receive the given status, and then the connection must close.
func rejectsRequest(status int, request string) step {
	return sequence(clientSends(request), clientReads(status, hasHeaders("Connection: close")), wantClosed)
}

// rejectsResponse makes the origin answer a GET with the given invalid response. The client must
// get 502 instead, and the front must close the origin connection.
func rejectsResponse(response string) step {
	return sequence(forwardsGET, originSends(response), clientReads(502), originReadsEOF, wantCloseIfAnnounced)
}

func length(s string) string { return strconv.Itoa(len(s)) }
