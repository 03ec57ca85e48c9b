package proxy_test

import (
	"slices"
	"strconv"
	"time"
)

// The functions in this file are the steps of a conformance test case that the origin performs or
// observes.

// The sees step waits until the origin receives request headers on any connection. It also waits
// for the body if one of the given checks needs the body or trailers.
func sees(start string, want ...check) step {
	return func(k *talk) {
		k.Helper()
		k.request, k.server = k.take(k.servers, start)
		if k.request.start != start {
			k.Fatalf("the origin received %q, want %q", k.request.start, start)
		}
		if err := k.request.frame(noBody); err != nil {
			k.Fatalf("invalid request: %v", err)
		}
		for _, broken := range lawsOfRequests(k.request) {
			k.Errorf("the request %q %q violates an invariant: %s", k.request.start, k.request.fields, broken)
		}
		if slices.ContainsFunc(want, func(c check) bool { return c.whole }) {
			k.rest(k.request, k.server)
		}
		k.holds(k.request, want)
	}
}

// The seesPart step waits until the request body that the origin has received so far equals want.
func seesPart(want string) step {
	return func(k *talk) { k.Helper(); k.part(k.request, k.server, want) }
}

// The seesRest step waits until the origin has received the whole request body, and runs the given
// checks.
func seesRest(want ...check) step {
	return func(k *talk) {
		k.Helper()
		k.rest(k.request, k.server)
		k.holds(k.request, want)
	}
}

// The seesBreak step waits for the origin's connection to close before the request is complete.
func seesBreak(k *talk) { k.Helper(); k.broken(k.request, k.server) }

// The seesEnd step waits for the front to close its connection to the origin.
func seesEnd(k *talk) { k.Helper(); _ = k.ended(k.server) }

// The forgets step makes the origin discard the rest of the request. Either the request must be
// completed or the connection must close.
func forgets(k *talk) {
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

// seesNothingWhole allows the origin to receive part of a request with a malformed body. At the end
// of the test case, the connection must have closed without the request being completed.
func seesNothingWhole(k *talk) { k.broke = true }

// The answers step makes the origin write text on the connection of the last request.
func answers(text string) step {
	text = wire(text)
	return func(k *talk) { k.server.put(text) }
}

// addsUnasked makes the origin write unsolicited bytes, and waits until the front's kernel has
// received them.
func addsUnasked(text string) step {
	return func(k *talk) {
		answers(text)(k)
		delivered(k.server.TCPConn)
	}
}

// answersByBytes makes the origin write text one byte at a time.
func answersByBytes(text string) step {
	return func(k *talk) {
		for _, b := range []byte(wire(text)) {
			k.server.put(string(b))
		}
	}
}

// answersInBackground makes the origin write text without blocking the test, since the front may
// read it late or never.
func answersInBackground(text string) step {
	return func(k *talk) { k.server.putLater(wire(text), func() {}) }
}

// The answersAndCloses step makes the origin write the given text and close the connection.
func answersAndCloses(text string) step {
	return func(k *talk) {
		s := k.server
		s.putLater(wire(text), func() { _ = s.Close() })
	}
}

// answersWithoutEnd makes the origin send the given headers and then an endless body, until the
// connection is closed.
func answersWithoutEnd(head string) step {
	return func(k *talk) {
		s, b := k.server, []byte(bytesOf(64<<10))
		s.putLater(wire(head), func() {
			for err := error(nil); err == nil; {
				_ = s.SetWriteDeadline(time.Now().Add(patience))
				_, err = s.Write(b)
			}
		})
	}
}

// The hears step waits until the origin receives the given text on an upgraded connection.
func hears(text string) step {
	return func(k *talk) { k.Helper(); k.raw(k.server, text) }
}

// originCloses makes the origin close the connection on which it received the last request.
func originCloses(k *talk) { _ = k.server.Close() }

// The originResets step makes the origin abort the connection of the last request with a TCP reset.
func originResets(k *talk) { k.server.reset() }

// originIsGone makes the origin refuse new connections.
func originIsGone(k *talk) { _ = k.origin.Close(); k.gone = true }

// The remember step saves the current connections and messages. Later steps can restore this state
// or compare against it.
func remember(k *talk) { k.remembered = k.topic }

func back(k *talk) { k.topic = k.remembered }

// anotherConnection checks that the last request did not reach the origin on the connection that
// the remember step saved.
func anotherConnection(k *talk) {
	k.Helper()
	if k.server == k.remembered.server {
		k.Fatal("the origin received the request on the same connection as the one before")
	}
}

// sameConnection checks that the last request reached the origin on the connection that the
// remember step saved.
func sameConnection(k *talk) {
	k.Helper()
	if k.server != k.remembered.server {
		k.Fatal("the origin received the request on another connection than the one before")
	}
}

// The steps below are built from several simpler steps.

// The all helper combines several steps into one.
func all(list ...step) step {
	return func(k *talk) {
		k.Helper()
		for _, s := range list {
			s(k)
		}
	}
}

const ok = "HTTP/1.1 200 OK↵Content-Length: 2↵↵ok"

// The forwards step makes the client send a request, and checks what the origin receives.
func forwards(request, start string, want ...check) step {
	return all(send(request), sees(start, want...), answers(ok), reads(200, content("ok")), stays)
}

// The returns step makes the origin answer a GET with the given response, and checks what the
// client receives.
func returns(response string, status int, want ...check) step {
	return all(asks, answers(response), reads(status, want...), stays)
}

// In the asks step, the client sends GET / and the origin receives that request.
var asks = all(send("GET / HTTP/1.1↵Host: a↵↵"), sees("GET / HTTP/1.1"))

// The refuses step sends a request that the front must reject without forwarding anything. The
// client must receive the given status, and then the connection must close.
func refuses(status int, request string) step {
	return all(send(request), reads(status, has("Connection: close")), closes)
}

// The distrusts step makes the origin answer a GET with the given invalid response. The client must
// get 502 instead, and the front must close the origin connection.
func distrusts(response string) step {
	return all(asks, answers(response), reads(502), seesEnd, asAnnounced)
}

func length(s string) string { return strconv.Itoa(len(s)) }
