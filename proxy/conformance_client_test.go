package proxy_test

import (
	"io"
	"slices"
	"strings"

	"backhand/proxy"
)

// The functions in this file are the steps of a conformance test case that the client performs or
// observes.

// The send step makes the client write text to the front.
func send(text string) step {
	text = wire(text)
	return func(k *talk) {
		if strings.Contains(text, " HTTP/1.0\r\n") {
			k.old = true
		}
		if k.client.busy == nil && len(text) < 32<<10 {
			k.client.put(text)
			return
		}
		k.client.putLater(text, func() {})
	}
}

// The reads step makes the client read a complete response, and checks the response.
func reads(status int, want ...check) step {
	return func(k *talk) { k.Helper(); k.reads(status, untilClose, want) }
}

// The readsToHEAD step reads and checks the response to a HEAD request, which has no body.
func readsToHEAD(status int, want ...check) step {
	return func(k *talk) { k.Helper(); k.reads(status, noBody, want) }
}

func (k *talk) reads(status int, otherwise framing, want []check) {
	k.Helper()
	k.readHead(status, otherwise)
	k.rest(k.response, k.client)
	k.holds(k.response, want)
}

// readsHead reads the response headers. Use readsPart, readsRest or readsBreak for the body.
func readsHead(status int, want ...check) step {
	return func(k *talk) {
		k.Helper()
		k.readHead(status, untilClose)
		k.holds(k.response, want)
	}
}

func (k *talk) clients() []*stream { return []*stream{k.client} }
func (k *talk) servers() []*stream { return k.conns }

func (k *talk) readHead(status int, otherwise framing) {
	k.Helper()
	m, _ := k.take(k.clients, "")
	k.response = m
	if got := m.status(); got != status {
		k.await(func() bool { return k.client.err != nil || len(k.client.in) > 0 })
		k.Fatalf("got response %q %q, want %d; unread data: %s", m.start, m.fields, status, k.there())
	}
	if err := m.frame(otherwise); err != nil {
		k.Fatalf("invalid response: %v", err)
	}
	if otherwise == noBody || status < 200 || status == 204 || status == 304 {
		m.kind = noBody
	}
	for _, broken := range lawsOfResponses(m, k.old) {
		k.Errorf("the response %q %q violates an invariant: %s", m.start, m.fields, broken)
	}
}

// The readsPart step waits until the response body that the client has received so far equals want.
func readsPart(want string) step {
	return func(k *talk) { k.Helper(); k.part(k.response, k.client, want) }
}

// The readsRest step waits until the client has received the whole response body, and runs the
// given checks.
func readsRest(want ...check) step {
	return func(k *talk) {
		k.Helper()
		k.rest(k.response, k.client)
		k.holds(k.response, want)
	}
}

// readsBreak waits until the response is aborted, and checks that the client cannot mistake it for
// a complete response.
func readsBreak(k *talk) { k.Helper(); k.broken(k.response, k.client) }

// The closes step waits until the front has closed the client's connection.
func closes(k *talk) {
	k.Helper()
	_ = k.ended(k.client)
}

// The closesWell step waits until the front has closed the client's connection with a FIN. A TCP
// reset fails the test, because it could discard the response (RFC 9112, section 9.6).
func closesWell(k *talk) {
	k.Helper()
	if err := k.ended(k.client); err != io.EOF {
		k.Fatalf("the client's connection ended with %v, want %v", err, io.EOF)
	}
}

// The stays step checks that the client's connection stays open: a further request on it must get
// the right response.
func stays(k *talk) {
	k.Helper()
	if slices.Contains(k.response.options("Connection"), "close") {
		k.Fatalf("the response %q announces that the connection is closed", k.response.start)
	}
	k.exchange("/on-the-same-connection")
}

// asAnnounced checks that the connection closes if the last response had "Connection: close", and
// stays open otherwise (RFC 9112, section 9.6).
func asAnnounced(k *talk) {
	k.Helper()
	if slices.Contains(k.response.options("Connection"), "close") {
		closes(k)
		return
	}
	k.exchange("/on-the-same-connection")
}

// The endsWell step checks that the connection closes if the last response had "Connection: close",
// and stays open otherwise. A TCP reset fails the test.
func endsWell(k *talk) {
	k.Helper()
	if slices.Contains(k.response.options("Connection"), "close") {
		closesWell(k)
		return
	}
	k.exchange("/on-the-same-connection")
}

// halfCloses closes the client's sending side only.
func halfCloses(k *talk) { _ = k.client.CloseWrite() }

// The hangsUp step aborts the client's connection with a TCP reset.
func hangsUp(k *talk) { k.client.reset() }

// anotherClient opens a new client connection for the following steps.
func anotherClient(k *talk) { k.Helper(); k.dial() }

// The stillNot step is for tests in which the origin is down. If the last response had "Connection:
// close", the connection must close. Otherwise a further request must get the given error status.
func stillNot(status int) step {
	return func(k *talk) {
		k.Helper()
		if slices.Contains(k.response.options("Connection"), "close") {
			closes(k)
			return
		}
		send("GET / HTTP/1.1↵Host: a↵↵")(k)
		reads(status)(k)
	}
}

// readsFinal skips any interim responses and reads the final one.
func readsFinal(status int, want ...check) step {
	return func(k *talk) {
		k.Helper()
		for interim := true; interim; {
			k.await(func() bool { return len(k.client.in) > len("HTTP/1.1 1") || k.client.err != nil })
			k.mu.Lock()
			interim = strings.HasPrefix(string(k.client.in), "HTTP/1.1 1")
			k.mu.Unlock()
			if interim {
				k.take(k.clients, "")
			}
		}
		reads(status, want...)(k)
	}
}

// getsNo2xx waits for the connection to close, optionally after an error response.
func getsNo2xx(k *talk) {
	k.Helper()
	k.await(func() bool { return len(k.client.in) > 0 || k.client.err != nil })
	k.mu.Lock()
	any := len(k.client.in) > 0
	k.mu.Unlock()
	if any {
		reads(400)(k)
	}
	closes(k)
}

// The getsTimeout step waits for the client's connection to close, optionally after a 408 response.
func getsTimeout(k *talk) {
	k.Helper()
	k.await(func() bool { return len(k.client.in) > 0 || k.client.err != nil })
	k.mu.Lock()
	any := len(k.client.in) > 0
	k.mu.Unlock()
	if any {
		reads(408)(k)
	}
	closes(k)
}

// byBytes makes the client send text one byte at a time.
func byBytes(text string) step {
	return func(k *talk) {
		for _, b := range []byte(wire(text)) {
			k.client.put(string(b))
		}
	}
}

// The listens step waits until the client receives the given text on an upgraded connection.
func listens(text string) step {
	return func(k *talk) { k.Helper(); k.raw(k.client, text) }
}

// The with helper returns a step that modifies the front's site configuration by calling the given
// function.
func with(change func(*proxy.Site)) step {
	return func(k *talk) {
		s := k.site
		change(&s)
		k.handler.SetSite(&s)
	}
}

// The restores step resets the site configuration after a step has changed it.
func restores(k *talk) { k.handler.SetSite(&k.site) }
