package proxy

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

// A member's error counts as exactly one failure of that member, even if a retry hides it from the
// client. Errors caused by the client do not count.
func TestFailures(t *testing.T) {
	get := "GET / HTTP/1.1\r\nHost: x\r\n\r\n"
	post := "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhello"
	answers := func(answer string) func(int, net.Conn, *bufio.Reader) {
		return func(_ int, c net.Conn, r *bufio.Reader) {
			if req, err := http.ReadRequest(r); err == nil {
				_, _ = io.Copy(io.Discard, req.Body)
				_, _ = io.WriteString(c, answer)
			}
		}
	}
	// goesOn returns a member that sends the given response and then stalls without closing the
	// connection.
	goesOn := func(answer string) func(int, net.Conn, *bufio.Reader) {
		return func(n int, c net.Conn, r *bufio.Reader) {
			answers(answer)(n, c, r)
			_, _ = r.ReadByte()
		}
	}
	const ok, long = "HTTP/1.1 200 X\r\nContent-Length: 2\r\n\r\nok", "HTTP/1.1 200 X\r\nContent-Length: 9\r\n\r\nok"
	for _, tc := range []struct {
		what    string
		member  func(int, net.Conn, *bufio.Reader) // nil: nothing listens
		request string
		client  func(net.Conn) // runs after the request is written; nil: read the whole response
		errorOn []int
		want    int
	}{
		{"a normal response", answers(ok), get, nil, nil, 0},
		{"404", rawResponder(404, ""), get, nil, nil, 0},
		{"500", rawResponder(500, "x"), get, nil, nil, 1},
		{"501, which is not transient", rawResponder(501, "x"), get, nil, nil, 0},
		{"502", rawResponder(502, "x"), get, nil, nil, 1},
		{"503", rawResponder(503, "x"), get, nil, nil, 1},
		{"504", rawResponder(504, "x"), get, nil, nil, 1},
		{"505", rawResponder(505, "x"), get, nil, nil, 0},
		{"500 to HEAD", rawResponder(500, ""), "HEAD / HTTP/1.1\r\nHost: x\r\n\r\n", nil, nil, 1},
		{"a status in error_on", rawResponder(501, "x"), get, nil, []int{501}, 1},
		{"a status not in error_on", rawResponder(500, "x"), get, nil, []int{501}, 0},
		{"an empty error_on", rawResponder(503, "x"), get, nil, []int{}, 0},

		{"no connection", nil, get, nil, nil, 1},
		{"closed before the response", answers(""), post, nil, nil, 1},
		{"closed within the headers", answers("HTTP/1.1 200 X\r\nConte"), post, nil, nil, 1},
		{"closed within a fixed-length body", answers(long), get, nil, nil, 1},
		{"closed within a chunk", answers("HTTP/1.1 200 X\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhe"), get, nil, nil, 1},
		{"closed before the last chunk", answers("HTTP/1.1 200 X\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n"), get, nil, nil, 1},
		{"closed after an interim response", answers("HTTP/1.1 103 X\r\n\r\n"), post, nil, nil, 1},
		{"a close-delimited body", answers("HTTP/1.1 200 X\r\n\r\nhello"), get, nil, nil, 0},
		{"a malformed chunk", answers("HTTP/1.1 200 X\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n"), get, nil, nil, 0}, // a fault of the page, not the member
		{"not HTTP", answers("hello\r\n\r\n"), get, nil, nil, 1},
		{"two lengths", answers("HTTP/1.1 200 X\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nok"), get, nil, nil, 0},
		{"a length that is no number", answers("HTTP/1.1 200 X\r\nContent-Length: x\r\n\r\nok"), get, nil, nil, 0},
		{"extra bytes beyond Content-Length", answers(ok + "more"), get, nil, nil, 0},
		{"an unrequested protocol switch", answers("HTTP/1.1 101 X\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n"), get, nil, nil, 1},
		{"response timeout", neverRespond, get, nil, nil, 1},
		{"timeout within the headers", goesOn("HTTP/1.1 200 X\r\nConte"), get, nil, nil, 1},
		{"a pause in the body that is too long", goesOn(long), get, nil, nil, 1},

		{"the client disconnects before the response", neverRespond, get, hangUp, nil, 0},
		{"the client disconnects during the response", goesOn(long), get, readThenHangUp, nil, 0},
		{"the client disconnects during an error response", goesOn(strings.Replace(long, "200", "500", 1)), get, readThenHangUp, nil, 1},
		{"a client that does not read", answers("HTTP/1.1 200 X\r\nContent-Length: 9\r\n\r\n123456789"), get, waitForTimeout, nil, 0},
		{"a client that does not send its body", neverRespond, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 99999\r\n\r\n", waitForTimeout, nil, 0},
		{"the client disconnects during its upload", neverRespond, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 99999\r\n\r\nx", hangUp, nil, 0},
		{"a client whose body is malformed", neverRespond, "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\nzz\r\n", nil, nil, 0},
	} {
		for _, own := range []bool{false, true} {
			inLab(t, func(t *testing.T, l *lab) {
				s := &Settings{ResponseHead: 10 * time.Second, ResponseIdle: 10 * time.Second, ClientIdle: 10 * time.Second}
				o := newTestOrigin("web", "127.0.0.1:8080")
				who := "p"
				if own {
					l.addNode("front", frontAddr, "web")
					s.Origins, who = []*Origin{o}, "front"
				} else {
					l.addPhysical("web", "p", "http://127.0.0.1:8080")
				}
				s.Routes = l.routes(route.Route{Farm: "web", Chain: l.chain("order " + who), ErrorOn: tc.errorOn})
				l.serveAgent("front", frontAddr, s)
				if tc.member != nil {
					l.serveConns("127.0.0.1:8080", tc.member)
				}
				c := l.conn(clientAddr, frontAddr)
				go func() { _, _ = io.WriteString(c, tc.request) }()
				if tc.client == nil {
					readToEnd(c, tc.request[:4])
				} else {
					tc.client(c)
				}
				out, live := l.outcome(), l.liveOf("web", who)
				if live.Failed() != uint64(tc.want) || live.Pending(time.Now(), 5*time.Second) != tc.want || live.Outstanding() != 0 {
					t.Errorf("%s (own origin: %v): failed %d, want %d; outstanding %d; outcome %d %q %v",
						tc.what, own, live.Failed(), tc.want, live.Outstanding(), out.Status, out.Reason, out.Err)
				}
				if n := math.Ceil(readMeter(o.Meter, time.Now().Add(time.Hour)).Errors); own && n != float64(tc.want) {
					t.Errorf("%s: the meter counts %v, want %d error(s)", tc.what, n, tc.want)
				}
			})
		}
	}
}

// readToEnd reads any interim responses and the final response.
func readToEnd(c net.Conn, method string) {
	for r := bufio.NewReader(c); ; {
		res, err := http.ReadResponse(r, &http.Request{Method: method})
		if err == nil {
			_, err = io.Copy(io.Discard, res.Body)
		}
		if err != nil || res.StatusCode >= 200 {
			return
		}
	}
}

// hangUp waits until all other goroutines are blocked, and then closes c.
func hangUp(c net.Conn) {
	synctest.Wait()
	_ = c.Close()
	time.Sleep(2 * time.Second)
}

// readThenHangUp closes c after the first bytes of the response.
func readThenHangUp(c net.Conn) {
	_, _ = c.Read(make([]byte, 1))
	hangUp(c)
}

// waitForTimeout waits until the front has timed out.
func waitForTimeout(c net.Conn) {
	time.Sleep(10*time.Second + time.Millisecond)
	hangUp(c)
}

// With two agents, an origin's error counts as a failure at both the front and the member's agent.
// If the member's agent refuses a request, the front counts no failure.
func TestFailuresOverAHop(t *testing.T) {
	for _, tc := range []struct {
		what, path   string
		front, agent int
	}{
		{"a normal response", "/", 0, 0},
		{"an origin error", "/500", 1, 1},
		{"an origin that hangs up", "/hangup", 1, 1},
		{"an origin that cannot be connected to: a refusal", "/", 0, 1},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			_, member := startTwoAgents(l)
			own := newTestOrigin("web", "127.0.0.1:8081")
			if !strings.HasSuffix(tc.what, "refusal") {
				l.serveConns("127.0.0.1:8081", serveByPath)
			}
			member.SetSite(&Settings{Origins: []*Origin{own}})
			l.send(fmt.Sprintf("POST %s HTTP/1.1\nHost: x\nContent-Length: 0\n\n", tc.path))
			synctest.Wait()
			live := l.liveOf("web", "www1")
			if live.Failed() != uint64(tc.front) || live.Pending(time.Now(), time.Second) != tc.front {
				t.Errorf("%s: the front counts %d, want %d", tc.what, live.Failed(), tc.front)
			}
			if n := math.Ceil(readMeter(own.Meter, time.Now().Add(time.Hour)).Errors); n != float64(tc.agent) {
				t.Errorf("%s: the agent counts %v, want %d", tc.what, n, tc.agent)
			}
		})
	}
}

func TestErrorOnIsChecked(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for _, tc := range []struct {
			on   []int
			want string
		}{
			{nil, ""},
			{[]int{}, ""},
			{[]int{500, 599}, ""},
			{[]int{500, 499}, "route /: error_on has 499, want statuses from 500 to 599"},
			{[]int{600}, "route /: error_on has 600, want statuses from 500 to 599"},
		} {
			_, err := NewRoutes([]route.Route{{Farm: "web", Chain: l.chain(), ErrorOn: tc.on}})
			if got := fmt.Sprint(err); got != tc.want && (err != nil || tc.want != "") {
				t.Errorf("%v: %q, want %q", tc.on, got, tc.want)
			}
		}
	})
}

// A client completes a request with a body, and then sends only part of the next request's headers.
// The log must show that part intact.
func TestSlowHeadersAfterABodyAreLoggedIntact(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", http.HandlerFunc(echo))
		l.serveAgent("front", frontAddr, l.webSite())
		c := l.conn(clientAddr, frontAddr)
		defer c.Close()
		_, _ = io.WriteString(c, "POST /first HTTP/1.1\r\nHost: a\r\nContent-Length: 11\r\n\r\nhello worldGET /next/one?a=b HTTP/1.1\r\nHost: exa")
		in := bufio.NewReader(c)
		for _, want := range []int{200, 408} {
			res, err := http.ReadResponse(in, nil)
			if err != nil || res.StatusCode != want {
				t.Fatalf("%v, %v; want %d", res, err, want)
			}
			_, _ = io.Copy(io.Discard, res.Body)
		}
		if o := l.outcome(); o.Method != "GET" || o.Target != "/next/one?a=b" || o.Reason != "head_slow" {
			t.Errorf("the log has %q %q, %s", o.Method, o.Target, o.Reason)
		}
	})
}

// serveCanned starts a member at addr that sends the same raw response to every request,
// and counts the requests.
func (l *lab) serveCanned(addr, answer string, asked *atomic.Int32) {
	l.serveConns(addr, func(_ int, c net.Conn, r *bufio.Reader) {
		for {
			if _, err := http.ReadRequest(r); err != nil {
				return
			}
			asked.Add(1)
			_, _ = io.WriteString(c, strings.ReplaceAll(answer, "↵", "\r\n"))
		}
	})
}

// formatFaults formats the invalid responses recorded in o. For each, it gives the member, the
// farm, the kind of fault, and whether the response was rejected.
func formatFaults(o *Outcome) string {
	var all []string
	for _, f := range o.Faults {
		name := "own"
		if f.Member != nil {
			name = f.Member.Name
		}
		all = append(all, fmt.Sprintf("%s of %s %s %v", name, f.Farm, f.Kind, f.Refused))
	}
	return strings.Join(all, ", ")
}

const (
	twoLengths = "HTTP/1.1 200 OK↵Content-Length: 2↵Content-Length: 3↵↵abc"
	lfOnly     = "HTTP/1.1 200 OK\nContent-Length: 2\n\nhi"
)

// After an ambiguous response, the request is retried on exactly one other member. If that fails
// too, the error response names the fault. No member failure is counted, so that one bad page
// cannot take every member out of service.
func TestAmbiguousResponses(t *testing.T) {
	for _, tc := range []struct {
		what           string
		request        string
		first, others  string // responses of the first member and of the other members
		status         int
		asked, unclear int
		failed         uint64
		told           string
	}{
		{
			"all members are ambiguous", rawRequest("GET", "/"), twoLengths, twoLengths, 502, 2, 2, 0,
			"a of web content_length_repeated true, b of web content_length_repeated true",
		},
		{
			"the second member responds correctly", rawRequest("GET", "/"), twoLengths, "HTTP/1.1 200 OK↵Content-Length: 2↵↵hi", 200, 2, 1, 0,
			"a of web content_length_repeated true",
		},
		{
			"a non-idempotent request", rawRequest("POST", "/", "Content-Length: 0"), twoLengths, twoLengths, 502, 1, 1, 0,
			"a of web content_length_repeated true",
		},
		{
			"invalid chunks", rawRequest("GET", "/"), "HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵hello", twoLengths, 200, 1, 0, 0,
			"a of web chunk_size true",
		},
		{"a non-HTTP response is a member failure", rawRequest("GET", "/"), "SSH-2.0-x↵", "HTTP/1.1 200 OK↵Content-Length: 2↵↵hi", 200, 2, 0, 1, ""},
		{"a normalized response is reported", rawRequest("GET", "/"), lfOnly, twoLengths, 200, 1, 0, 0, "a of web bare_lf false"},
	} {
		t.Run(tc.what, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				var asked atomic.Int32
				for i, name := range []string{"a", "b", "c"} {
					addr := fmt.Sprintf("10.0.0.%d:80", i+5)
					l.addPhysical("web", name, "http://"+addr)
					l.serveCanned(addr, map[bool]string{true: tc.first, false: tc.others}[i == 0], &asked)
				}
				l.serveAgent("front", frontAddr, l.webSite("order a b c"))
				got := l.send(tc.request)
				o := l.outcome()
				if got.StatusCode != tc.status || int(asked.Load()) != tc.asked || o.Unclear != tc.unclear || formatFaults(o) != tc.told {
					t.Errorf("got status %d, %d requests, %d ambiguous, faults %q; want %d, %d, %d, %q", got.StatusCode, asked.Load(), o.Unclear, formatFaults(o),
						tc.status, tc.asked, tc.unclear, tc.told)
				}
				if tc.status == 502 && !strings.Contains(got.body, "Content-Length has more than one value.") {
					t.Errorf("the client is not told what was wrong: %q", got.body)
				}
				if n := l.liveOf("web", "a").Failed(); n != tc.failed {
					t.Errorf("%d failures of the first member, want %d", n, tc.failed)
				}
			})
		})
	}
}

// If an origin behind a member's agent sends an ambiguous response, that agent reports the fault to
// the front. The front counts neither a failure nor a refusal.
func TestAmbiguousResponsesBehindAgents(t *testing.T) {
	for _, tc := range []struct {
		answer string
		status int
		asked  int
		text   string
		there  string // faults reported by the member agent
		failed uint64 // failures counted by the front; an unambiguous 502 is one
	}{
		{twoLengths, 502, 2, "Content-Length has more than one value.", "www1 of web content_length_repeated true", 0},
		{
			"HTTP/1.1 999 No↵Backhand-Refused : busy↵backhand-load\t: 1↵Content-Length: 2↵↵hi", 999, 1, "hi",
			"www1 of web space_before_colon false, www1 of web status false", 0,
		},
		{"HTTP/1.1 502 No↵Backhand-Refused : unclear status↵Content-Length: 2↵↵hi", 502, 1, "hi", "www1 of web space_before_colon false", 1},
	} {
		behindAgents := func(t *testing.T, l *lab) {
			var asked atomic.Int32
			l.addNode("front", frontAddr)
			for i := 1; i <= 3; i++ {
				l.addNode(fmt.Sprint("www", i), fmt.Sprintf("10.0.0.%d:80", i+1), "web")
			}
			for i := 1; i <= 3; i++ {
				addr := fmt.Sprintf("10.0.0.%d:8080", i+1)
				l.serveCanned(addr, tc.answer, &asked)
				l.serveAgent(fmt.Sprint("www", i), fmt.Sprintf("10.0.0.%d:80", i+1), &Settings{Origins: []*Origin{newTestOrigin("web", addr)}})
			}
			l.serveAgent("front", frontAddr, l.webSite("order www1 www2 www3"))
			got := l.get("/")
			o := l.outcome()
			if got.StatusCode != tc.status || int(asked.Load()) != tc.asked || !strings.Contains(got.body, tc.text) || formatFaults(o) != "" ||
				o.Refusals != 0 || got.Header.Get("Backhand-Refused") != "" {
				t.Errorf("%q: got %d %q, %d requests, %d refusals, faults %q, headers %v", tc.answer, got.StatusCode, got.body, asked.Load(), o.Refusals,
					formatFaults(o), got.Header)
			}
			if there := formatFaults(l.last["www1"]); there != tc.there {
				t.Errorf("member agent: got faults %q, want %q", there, tc.there)
			}
			if n := l.liveOf("web", "www1").Failed(); n != tc.failed {
				t.Errorf("%q: %d failures of the first node, want %d", tc.answer, n, tc.failed)
			}
			for name := range l.last {
				if h := l.handler[name].site.Load().origin("web"); h != nil {
					var s node.Service
					h.Meter.Read(&s, l.nodes[0].Heard)
					if s.Errors != 0 {
						t.Errorf("%s announces %v errors per second, want 0", name, s.Errors)
					}
				}
			}
		}
		inLab(t, behindAgents)
		inLab(t, func(t *testing.T, l *lab) {
			l.proofs = map[string]Proof{}
			for _, name := range []string{"front", "www1", "www2", "www3"} {
				l.proofs[name] = newTestSigner("secret", permissive)
			}
			behindAgents(t, l)
			if o := l.outcome(); o.Unproved != 0 {
				t.Errorf("with keys: got %d unauthenticated responses, want 0", o.Unproved)
			}
		})
	}
}
