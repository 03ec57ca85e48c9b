//go:build long

package conformance

import (
	"io"
	"slices"
	"strings"

	"backhand/proxy"
)

// The functions in this file are the steps of a conformance test case that the client performs or
// observes.

// clientSends makes the client write text to the front.
func clientSends(text string) step {
	text = toCRLF(text)
	return func(k *scriptRun) {
		if strings.Contains(text, " HTTP/1.0\r\n") {
			k.isHTTP10 = true
		}
		if k.client.busy == nil && len(text) < 32<<10 {
			k.client.send(text)
			return
		}
		k.client.sendAsync(text, func() {})
	}
}

// clientReads makes the client read a complete response, and checks the response.
func clientReads(status int, want ...messageCheck) step {
	return func(k *scriptRun) { k.Helper(); k.readResponse(status, untilClose, want) }
}

// clientReadsForHEAD reads and checks the response to a HEAD request, which has no body.
func clientReadsForHEAD(status int, want ...messageCheck) step {
	return func(k *scriptRun) { k.Helper(); k.readResponse(status, noBody, want) }
}

func (k *scriptRun) readResponse(status int, otherwise framing, want []messageCheck) {
	k.Helper()
	k.readHead(status, otherwise)
	k.readBody(k.response, k.client)
	k.checkMessage(k.response, want)
}

// clientReadsHeaders reads the response headers. Use clientReadsPart, clientReadsRest or
// clientReadsAbort for the body.
func clientReadsHeaders(status int, want ...messageCheck) step {
	return func(k *scriptRun) {
		k.Helper()
		k.readHead(status, untilClose)
		k.checkMessage(k.response, want)
	}
}

func (k *scriptRun) clients() []*recordedConn { return []*recordedConn{k.client} }
func (k *scriptRun) servers() []*recordedConn { return k.conns }

func (k *scriptRun) readHead(status int, otherwise framing) {
	k.Helper()
	m, _ := k.takeHeaders(k.clients, "")
	k.response = m
	if got := m.status(); got != status {
		k.await(func() bool { return k.client.err != nil || len(k.client.in) > 0 })
		k.Fatalf("got response %q %q, want %d; unread data: %s", m.start, m.fields, status, k.unreadData())
	}
	if err := m.detectFraming(otherwise); err != nil {
		k.Fatalf("invalid response: %v", err)
	}
	if otherwise == noBody || status < 200 || status == 204 || status == 304 {
		m.kind = noBody
	}
	for _, broken := range responseViolations(m, k.isHTTP10) {
		k.Errorf("the response %q %q violates an invariant: %s", m.start, m.fields, broken)
	}
}

// clientReadsPart waits until the response body that the client has received so far equals want.
func clientReadsPart(want string) step {
	return func(k *scriptRun) { k.Helper(); k.readPartialBody(k.response, k.client, want) }
}

// clientReadsRest waits until the client has received the whole response body, and runs the
// given checks.
func clientReadsRest(want ...messageCheck) step {
	return func(k *scriptRun) {
		k.Helper()
		k.readBody(k.response, k.client)
		k.checkMessage(k.response, want)
	}
}

// clientReadsAbort waits until the response is aborted, and checks that the client cannot mistake
// it for a complete response.
func clientReadsAbort(k *scriptRun) { k.Helper(); k.waitForAbort(k.response, k.client) }

// wantClosed waits until the front has closed the client's connection.
func wantClosed(k *scriptRun) {
	k.Helper()
	_ = k.waitForClose(k.client)
}

// wantCleanClose waits until the front has closed the client's connection with a FIN. A TCP
// reset fails the test, because it could discard the response (RFC 9112, section 9.6).
func wantCleanClose(k *scriptRun) {
	k.Helper()
	if err := k.waitForClose(k.client); err != io.EOF {
		k.Fatalf("the client's connection ended with %v, want %v", err, io.EOF)
	}
}

// wantKeepAlive checks that the client's connection stays open: a further request on it must get
// the right response.
func wantKeepAlive(k *scriptRun) {
	k.Helper()
	if slices.Contains(k.response.tokens("Connection"), "close") {
		k.Fatalf("the response %q announces that the connection is closed", k.response.start)
	}
	k.checkRoundTrip("/on-the-same-connection")
}

// wantCloseIfAnnounced checks that the connection closes if the last response had "Connection:
// close", and stays open otherwise (RFC 9112, section 9.6).
func wantCloseIfAnnounced(k *scriptRun) {
	k.Helper()
	if slices.Contains(k.response.tokens("Connection"), "close") {
		wantClosed(k)
		return
	}
	k.checkRoundTrip("/on-the-same-connection")
}

// wantCleanEnd checks that the connection closes if the last response had "Connection: close",
// and stays open otherwise. A TCP reset fails the test.
func wantCleanEnd(k *scriptRun) {
	k.Helper()
	if slices.Contains(k.response.tokens("Connection"), "close") {
		wantCleanClose(k)
		return
	}
	k.checkRoundTrip("/on-the-same-connection")
}

// clientHalfCloses closes the client's sending side only.
func clientHalfCloses(k *scriptRun) { _ = k.client.CloseWrite() }

// clientResets aborts the client's connection with a TCP reset.
func clientResets(k *scriptRun) { k.client.reset() }

// openNewClient opens a new client connection for the following steps.
func openNewClient(k *scriptRun) { k.Helper(); k.dial() }

// wantStillDown is for tests in which the origin is down. If the last response had "Connection:
// close", the connection must close. Otherwise a further request must get the given error status.
func wantStillDown(status int) step {
	return func(k *scriptRun) {
		k.Helper()
		if slices.Contains(k.response.tokens("Connection"), "close") {
			wantClosed(k)
			return
		}
		clientSends("GET / HTTP/1.1↵Host: a↵↵")(k)
		clientReads(status)(k)
	}
}

// clientReadsFinal skips any interim responses and reads the final one.
func clientReadsFinal(status int, want ...messageCheck) step {
	return func(k *scriptRun) {
		k.Helper()
		for interim := true; interim; {
			k.await(func() bool { return len(k.client.in) > len("HTTP/1.1 1") || k.client.err != nil })
			k.mu.Lock()
			interim = strings.HasPrefix(string(k.client.in), "HTTP/1.1 1")
			k.mu.Unlock()
			if interim {
				k.takeHeaders(k.clients, "")
			}
		}
		clientReads(status, want...)(k)
	}
}

// wantNo2xx waits for the connection to close, optionally after an error response.
func wantNo2xx(k *scriptRun) {
	k.Helper()
	k.await(func() bool { return len(k.client.in) > 0 || k.client.err != nil })
	k.mu.Lock()
	any := len(k.client.in) > 0
	k.mu.Unlock()
	if any {
		clientReads(400)(k)
	}
	wantClosed(k)
}

// wantTimeout waits for the client's connection to close, optionally after a 408 response.
func wantTimeout(k *scriptRun) {
	k.Helper()
	k.await(func() bool { return len(k.client.in) > 0 || k.client.err != nil })
	k.mu.Lock()
	any := len(k.client.in) > 0
	k.mu.Unlock()
	if any {
		clientReads(408)(k)
	}
	wantClosed(k)
}

// clientSendsBytewise makes the client send text one byte at a time.
func clientSendsBytewise(text string) step {
	return func(k *scriptRun) {
		for _, b := range []byte(toCRLF(text)) {
			k.client.send(string(b))
		}
	}
}

// clientReadsRaw waits until the client receives the given text on an upgraded connection.
func clientReadsRaw(text string) step {
	return func(k *scriptRun) { k.Helper(); k.readRaw(k.client, text) }
}

// changeSite returns a step that modifies the front's site configuration by calling the given
// function.
func changeSite(change func(*proxy.Settings)) step {
	return func(k *scriptRun) {
		s := k.site
		change(&s)
		k.handler.SetSite(&s)
	}
}

// restoreSite resets the site configuration after a step has changed it.
func restoreSite(k *scriptRun) { k.handler.SetSite(&k.site) }
