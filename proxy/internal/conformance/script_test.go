//go:build long

package conformance

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/proxy/route"
)

// scriptCase is one conformance case: a scripted exchange between a client and an origin through
// the front, over TCP. In message texts, ↵ stands for CR LF.
//
// Every message that the front sends is also checked against invariants_test.go. Every
// row ends by checking that the origin received no unexpected bytes and that the front still serves
// other clients.
type scriptCase struct {
	name  string // begins with RFC and section
	steps steps
}

type steps []step

// step is one action or observation of the client or the origin. Steps run in order.
type step func(*scriptRun)

// scriptRun is the state of a running conformance test case.
type scriptRun struct {
	*testing.T
	*connRecorder
	front          net.Addr
	handler        *proxy.Proxy
	site           proxy.Settings
	originStopped  bool // the origin has stopped listening
	partialAllowed bool // the origin may have received incomplete requests

	scriptState
	saved scriptState
}

// scriptState holds the connections and messages to which the next step of a test case applies.
type scriptState struct {
	client   *recordedConn
	isHTTP10 bool          // the client speaks HTTP/1.0
	server   *recordedConn // the origin's connection on which the last request came
	request  *message      // the last one that the origin received
	response *message      // the last one that the client received
}

// frontID is the front's node ID. The constant pseudonym is the front's name in Via
// headers.
var frontID = node.ID{0xfe, 0xed, 0xfa, 0xce}

const viaPseudonym = "backhand-feedface"

// The run method executes the steps of the test case.
func (r *scriptCase) run(t *testing.T) {
	k := &scriptRun{T: t, connRecorder: newConnRecorder()}
	k.start()
	k.dial()
	for _, s := range r.steps {
		s(k)
	}
	k.checkNoExtraData()
}

// start runs the origin of this test case, and a front with one route to it.
func (k *scriptRun) start() {
	k.Helper()
	k.site.ClientHead = 5 * time.Second
	k.handler, k.front = startFront(k.T, k.listen(k.T).String(), &k.site)
}

// startFront runs a front with one route to the static server at host:port until the test ends.
func startFront(t *testing.T, physical string, s *proxy.Settings) (*proxy.Proxy, net.Addr) {
	t.Helper()
	chain, errs := candidacy.Builtin().Parse([]string{"byRandom"})
	if errs != nil {
		t.Fatal(errs)
	}
	s.Via = true // by default Via is not sent to web servers, contrary to RFC 9110, section 7.6.3
	var err error
	s.Routes, err = proxy.NewRoutes([]route.Route{{Path: "/", Farm: "web", Chain: chain, Rules: streamed}})
	if err != nil {
		t.Fatal(err)
	}
	snap := node.NewSnapshot(node.Parts{
		Taken: time.Now(), Self: frontID, Live: node.NewLiveSet(),
		Physicals: []node.Physical{{Farm: "web", Name: "origin", URL: &url.URL{Scheme: "http", Host: physical}}},
	})
	h := proxy.New(proxy.Config{
		Self: frontID, Snapshot: func() *node.Snapshot { return snap }, Accept: netip.MustParsePrefix("127.0.0.0/8").Contains,
	}, s)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := h.NewServer(proxy.ServerConfig{})
	served := make(chan error, 1)
	go func() { served <- srv.Serve(ln) }()
	t.Cleanup(func() {
		_ = srv.Close()
		if err := <-served; err != nil {
			t.Errorf("the server ended with %v", err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
		defer cancel()
		if err := h.Drain(ctx); err != nil {
			t.Errorf("after all connections were closed: %v", err)
		}
	})
	return h, ln.Addr()
}

// dial opens a client connection and makes it the current one.
func (k *scriptRun) dial() {
	k.Helper()
	c, err := net.Dial("tcp", k.front.String())
	if err != nil {
		k.Fatal(err)
	}
	s := k.wrapConn(c, "client")
	done := make(chan struct{})
	go func() { defer close(done); s.record() }()
	k.Cleanup(func() {
		_ = s.Close()
		<-done
		s.waitForSend()
	})
	k.client, k.isHTTP10 = s, false
}

func toCRLF(text string) string { return strings.ReplaceAll(text, "↵", "\r\n") }

// checkNoExtraData checks that the front still serves a new client, and that the origin received no
// bytes other than those that the test case expected.
func (k *scriptRun) checkNoExtraData() {
	k.Helper()
	if k.Failed() {
		return
	}
	if !k.originStopped {
		k.dial()
		k.checkRoundTrip("/from-another-client")
	}
	for _, s := range k.conns {
		k.mu.Lock()
		in := string(s.in)
		k.mu.Unlock()
		switch {
		case in == "":
		case k.partialAllowed:
			k.checkAborted(s)
		default:
			k.Fatalf("the origin also got %q", truncate(in))
		}
	}
}

// checkAborted checks that the connection s received an incomplete request and was then closed.
func (k *scriptRun) checkAborted(s *recordedConn) {
	k.Helper()
	if !k.await(func() bool { return s.err != nil }) {
		k.Fatalf("the origin got %q, and then neither more nor the end of the connection", truncate(string(s.in)))
	}
	m, n, err := parseHead(s.in)
	if err == nil && n > 0 {
		err = m.detectFraming(noBody)
	}
	if err != nil {
		k.Fatalf("the origin got %q: %v", truncate(string(s.in)), err)
	}
	if n == 0 {
		return
	}
	if _, done, err := m.read(s.in[n:], s.err); done || err != nil {
		k.Fatalf("the origin got a whole request, %q: %v", truncate(string(s.in)), err)
	}
}

// checkRoundTrip sends an unrelated request on the client's connection and checks the response.
func (k *scriptRun) checkRoundTrip(path string) {
	k.Helper()
	clientSends("GET " + path + " HTTP/1.1↵Host: a↵↵")(k)
	originReads("GET " + path + " HTTP/1.1")(k)
	originSends("HTTP/1.1 200 OK↵Content-Length: " + length(path) + "↵↵" + path)(k)
	clientReads(200, hasBody(path))(k)
}

// takeHeaders waits until one of the given connections has received a complete header section,
// and consumes that section. If several connections have one, it picks the message whose first line
// begins with the parameter start.
func (k *scriptRun) takeHeaders(from func() []*recordedConn, start string) (m *message, s *recordedConn) {
	k.Helper()
	var err error
	found := k.await(func() bool {
		for _, c := range from() {
			got, n, e := parseHead(c.in)
			if e == nil && (n == 0 || (k.partialAllowed && start != "" && got.start != start)) {
				continue
			}
			m, s, err = got, c, e
			if e == nil {
				c.in = c.in[n:]
			}
			return true
		}
		return false
	})
	if !found || err != nil {
		k.Fatalf("waiting for a head: %v; there are %s", err, k.unreadData())
	}
	return m, s
}

// unreadData formats the data that each connection has received but no step has consumed, for
// use in failure messages.
func (k *scriptRun) unreadData() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	text := ""
	for _, s := range append([]*recordedConn{k.client}, k.conns...) {
		in := s.in
		if len(in) > 300 {
			in = in[:300]
		}
		text += fmt.Sprintf("%s: %s, ended with %v; ", s.name, strings.ReplaceAll(string(in), "\r\n", "↵"), s.err)
	}
	return text
}

// readBody waits until the connection s has received the whole body of the message m, and
// consumes the body.
func (k *scriptRun) readBody(m *message, s *recordedConn) {
	k.Helper()
	var done bool
	var err, ended error
	if !k.await(func() bool {
		var used int
		used, done, err = m.read(s.in, s.err)
		ended = s.err
		if done {
			s.in = s.in[used:]
		}
		return done || err != nil || ended != nil
	}) || err != nil || !done {
		k.Fatalf("waiting for the body of %q: %v; there is %q; the connection ended with %v", m.start, err, truncate(string(m.body)), ended)
	}
}

// readPartialBody waits until the body of the message m, as received so far, equals want.
func (k *scriptRun) readPartialBody(m *message, s *recordedConn, want string) {
	k.Helper()
	var err error
	k.await(func() bool {
		_, _, err = m.read(s.in, s.err)
		return err != nil || len(m.body) >= len(want)
	})
	if err != nil || string(m.body) != want {
		k.Fatalf("body of %q: got %q, %v, want %q", m.start, truncate(string(m.body)), err, truncate(want))
	}
}

// waitForAbort waits for the connection s to close before the message m is complete.
func (k *scriptRun) waitForAbort(m *message, s *recordedConn) {
	k.Helper()
	var done bool
	if !k.await(func() bool {
		_, done, _ = m.read(s.in, s.err)
		return done || s.err != nil
	}) || done {
		k.Fatalf("%q with body %q should have been aborted; complete: %v", m.start, truncate(string(m.body)), done)
	}
	s.in = nil
}

// waitForClose waits for the connection to close without further data.
func (k *scriptRun) waitForClose(s *recordedConn) error {
	k.Helper()
	if !k.await(func() bool { return s.err != nil }) {
		k.Fatalf("a connection of the %s stays open", s.name)
	}
	if len(s.in) > 0 {
		k.Fatalf("before the end the %s also got %q", s.name, truncate(string(s.in)))
	}
	return s.err
}

// readRaw waits until the connection s has received exactly the text want, and consumes that
// text.
func (k *scriptRun) readRaw(s *recordedConn, want string) {
	k.Helper()
	if !k.await(func() bool {
		if len(s.in) < len(want) || string(s.in[:len(want)]) != want {
			return false
		}
		s.in = s.in[len(want):]
		return true
	}) {
		k.Fatalf("the %s should have got %q; there is %s", s.name, want, k.unreadData())
	}
}

// truncate truncates s for display.
func truncate(s string) string {
	if len(s) <= 400 {
		return s
	}
	return s[:200] + "…" + s[len(s)-200:]
}
