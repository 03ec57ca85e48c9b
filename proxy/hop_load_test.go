package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/upstream/hop"
)

// serveByPath is a web server whose response depends on the request path. It adds a forged load
// header, which only agents may send.
func serveByPath(_ int, c net.Conn, r *bufio.Reader) {
	for {
		req, err := http.ReadRequest(r)
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, req.Body)
		const lies = "Backhand-Load: n=77 c=77 mu=77\r\nbackhand_load: 77\r\nBackhand-Limit: 77\r\nBackhand-Proof: v1 77\r\n"
		switch req.URL.Path {
		case "/hangup":
			return
		case "/500":
			_, _ = io.WriteString(c, "HTTP/1.1 500 X\r\n"+lies+"Content-Length: 1\r\n\r\nx")
		case "/hints":
			_, _ = io.WriteString(c, "HTTP/1.1 103 X\r\n"+lies+"X: 1\r\n\r\nHTTP/1.1 200 X\r\n"+lies+"Content-Length: 1\r\n\r\nx")
		case "/chunked":
			_, _ = io.WriteString(c, "HTTP/1.1 200 X\r\n"+lies+"Trailer: Backhand-Load, X-Sum\r\nTransfer-Encoding: chunked\r\n\r\n"+
				"1\r\nx\r\n0\r\nBackhand-Load: n=1 c=1 mu=1\r\nBackhand_Limit: 1\r\nX-Sum: 1\r\n\r\n")
		case "/ws":
			_, _ = io.WriteString(c, "HTTP/1.1 101 X\r\n"+lies+"Connection: upgrade\r\nUpgrade: websocket\r\n\r\n")
		case "/named":
			_, _ = io.WriteString(c, "HTTP/1.1 200 X\r\n"+lies+"Connection: Backhand-Load\r\nContent-Length: 1\r\n\r\nx")
		default:
			_, _ = io.WriteString(c, "HTTP/1.1 200 X\r\n"+lies+"Content-Length: 1\r\n\r\nx")
		}
	}
}

// A member's agent reports its load with each response. The front must record the report and hide
// it from clients.
func TestLoadIsRecorded(t *testing.T) { testLoadIsRecorded(t, nil) }

func TestLoadIsRecordedWithKeys(t *testing.T) {
	key := newTestSigner("secret", enforce)
	testLoadIsRecorded(t, map[string]Proof{"front": key, "www1": key})
}

func testLoadIsRecorded(t *testing.T, proofs map[string]Proof) {
	const upgrade = "Connection: upgrade\nUpgrade: websocket"
	for _, tc := range []struct {
		what, request string
		ready         bool
		status        int
		inFlight, own float64
	}{
		{"a response, whose request counts on both sides", rawRequest("GET", "/"), true, 200, 1, 1},
		{"a response to HEAD", rawRequest("HEAD", "/"), true, 200, 1, 1},
		{"a response after an interim response", rawRequest("GET", "/hints"), true, 200, 1, 1},
		{"a chunked response", rawRequest("GET", "/chunked", "TE: trailers", "Connection: TE"), true, 200, 1, 1},
		{"an error of the origin's", rawRequest("GET", "/500"), true, 500, 1, 1},
		{"a response whose Connection names the field", rawRequest("GET", "/named"), true, 200, 1, 1},
		{"an error from the agent itself, which adds no load", rawRequest("POST", "/hangup"), true, 502, 0, 1},
		{"an upgrade, which counts on neither side", rawRequest("GET", "/ws", upgrade), true, 101, 0, 0},
		{"a refusal, which counts on neither side", rawRequest("GET", "/"), false, 503, 0, 0},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.proofs = proofs
			_, member := startTwoAgents(l)
			l.serveConns("127.0.0.1:8081", serveByPath)
			own := newTestOrigin("web", "127.0.0.1:8081")
			own.Ready = func() (bool, string) { return tc.ready, "test" }
			member.SetSite(&Settings{Origins: []*Origin{own}})
			c := l.conn(clientAddr, frontAddr)
			write(t, c, strings.ReplaceAll(tc.request, "\n", "\r\n"))
			r := bufio.NewReader(c)
			for {
				res, err := http.ReadResponse(r, &http.Request{Method: strings.Fields(tc.request)[0]})
				if err != nil {
					t.Fatalf("%s: %v", tc.what, err)
				}
				if res.StatusCode != 103 && res.StatusCode != 101 {
					_, _ = io.Copy(io.Discard, res.Body)
				}
				for _, h := range []http.Header{res.Header, res.Trailer} {
					for name := range h {
						if strings.HasPrefix(strings.ToLower(name), "backhand") {
							t.Errorf("%s: the client received %s in a response %d", tc.what, name, res.StatusCode)
						}
					}
				}
				if res.StatusCode == 103 {
					continue
				}
				if res.StatusCode != tc.status {
					t.Errorf("%s: %d, want %d", tc.what, res.StatusCode, tc.status)
				}
				break
			}
			synctest.Wait()
			h := l.liveOf("web", "www1").LastHeard()
			if h.At != time.Now().UnixNano() || h.InFlight != tc.inFlight || h.Own != tc.own || h.Slots != 4 {
				t.Errorf("%s: heard %+v, want n=%v c=4 with %v of our own", tc.what, h, tc.inFlight, tc.own)
			}
		})
	}
}

// A malformed load report is ignored and is not a member failure.
func TestUntrustedLoadsAreIgnored(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		says := ""
		l.serveConns("10.0.0.2:80", func(_ int, c net.Conn, r *bufio.Reader) {
			for {
				if _, err := http.ReadRequest(r); err != nil {
					return
				}
				_, _ = io.WriteString(c, "HTTP/1.1 200 X\r\nContent-Length: 2\r\n"+says+"\r\nok")
			}
		})
		l.serveAgent("front", frontAddr, l.webSite())
		for _, tc := range []struct {
			says string
			want bool
		}{
			{"Backhand-Load: n=x c=1 mu=1\r\n", false},
			{"Backhand-Load: n=1 c=1 mu=1\r\nBackhand-Load: n=1 c=1 mu=1\r\n", false},
			{"Backhand_Load: n=1 c=1 mu=1\r\n", false},
			{"Backhand-Load:\r\n", false},
			{"Backhand-Load: n=1e999 c=1 mu=1\r\n", false},
			{"X: n=1 c=1 mu=1\r\n", false},
			{"Backhand-Load: n=3 c=1 mu=2\r\n", true},
		} {
			says = tc.says
			if got := l.get("/"); got.StatusCode != 200 || got.body != "ok" {
				t.Errorf("%q: %d %q", tc.says, got.StatusCode, got.body)
			}
			synctest.Wait()
			live := l.liveOf("web", "www1")
			if heard := live.LastHeard().At != 0; heard != tc.want || live.Failed() != 0 {
				t.Errorf("%q: heard %v, failed %d", tc.says, heard, live.Failed())
			}
		}
	})
}

// Older fronts do not track member health. The agent of a failing member must therefore count
// errors as load in its reports to older fronts. Its reports to current fronts must not include the
// errors.
func TestErrorsAreLoadOnlyForOlderFronts(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		_, member := startTwoAgents(l)
		l.serveConns("127.0.0.1:8081", serveByPath)
		member.SetSite(&Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8081")}})
		for range 4 {
			l.sendTo("10.0.0.2:80", "10.0.0.1", rawRequest("POST", "/hangup", hopFrom("front")))
		}
		older := l.sendTo("10.0.0.2:80", "10.0.0.1", rawRequest("GET", "/500", hopFrom("front")))
		if got := older.Header.Get(hop.HeaderLoad); !strings.HasPrefix(got, "n=5 ") {
			t.Errorf("an older front got load %q, want n=5", got)
		}
		l.get("/500")
		if got := l.liveOf("web", "www1").LastHeard().InFlight; got != 1 {
			t.Errorf("a current front got load %v, want 1", got)
		}
	})
}

// Over HTTP/2 too, an agent reports its load only to other agents.
func TestLoadOverHTTP2(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startTwoAgents(l)
		for _, tc := range []struct{ from, want string }{{"10.0.0.1", "[n=1 c=4 mu=0]"}, {clientAddr, "[]"}} {
			tr := &http.Transport{Protocols: onlyH2C, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return l.net.Dial(ctx, netip.MustParseAddr(tc.from), "10.0.0.2:80")
			}}
			req := newRequest(t, "GET", "/", nil)
			if tc.from != clientAddr {
				name, value, _ := strings.Cut(hopFrom("front"), ": ")
				req.Header.Set(name, value)
			}
			res, body := fetch(tr, req)
			tr.CloseIdleConnections()
			if got := fmt.Sprint(res.Header["Backhand-Load"]); got != tc.want || res.StatusCode != 200 {
				t.Errorf("from %s: %d %q, load %s, want %s", tc.from, res.StatusCode, body, got, tc.want)
			}
		}
	})
}

// An agent records the load of its local origin after each response, as it does for other members.
// This includes responses to requests from other agents.
func TestLocalLoadIsRecorded(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web")
		l.addNode("other", "10.0.0.9:80")
		l.serve("127.0.0.1:8080", respondWithName("own"))
		s := l.webSite("order front")
		s.Origins = []*Origin{newTestOrigin("web", "127.0.0.1:8080")}
		l.serveAgent("front", frontAddr, s)
		heard := func() node.Heard { return l.liveOf("web", "front").LastHeard() }
		l.get("/")
		if h := heard(); h.InFlight != 1 || h.Own != 1 || h.Slots != 4 {
			t.Errorf("load after a client's request: %+v", h)
		}
		time.Sleep(time.Second)
		l.sendTo(frontAddr, "10.0.0.9", rawRequest("GET", "/", hopFrom("other")))
		if h := heard(); h.InFlight != 1 || h.Own != 0 || h.At != time.Now().UnixNano() {
			t.Errorf("load after a hop: %+v", h)
		}
	})
}

// A request counts as in flight at both the front and the member's agent until the last byte of its
// response is forwarded, however slowly the client reads.
func TestRequestsCountUntilTheirLastByte(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		front, member := startTwoAgents(l)
		body := strings.Repeat("x", 1<<20)
		l.serve("127.0.0.1:8081", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(100 * time.Millisecond)
			_, _ = io.WriteString(w, body)
		}))
		own := newTestOrigin("web", "127.0.0.1:8081")
		member.SetSite(&Settings{Origins: []*Origin{own}})
		for range 2 {
			c := l.conn(clientAddr, frontAddr)
			write(t, c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
			res, err := http.ReadResponse(bufio.NewReaderSize(c, 16), nil)
			if err != nil {
				t.Fatal(err)
			}
			buf := make([]byte, len(body)/64)
			for range 63 {
				if _, err := io.ReadFull(res.Body, buf); err != nil {
					t.Fatal(err)
				}
				time.Sleep(5 * time.Millisecond)
			}
			live := l.liveOf("web", "www1")
			if n := readMeter(own.Meter, time.Now()).InFlight; n != 1 || live.Outstanding() != 1 || front.InFlight() != 1 {
				t.Errorf("before the end: got %v in flight at the agent and %d at the front, want 1 each", n, live.Outstanding())
			}
			_, _ = io.Copy(io.Discard, res.Body)
			synctest.Wait()
			if n := own.Meter.Load(time.Now()).InFlight; n != 0 || live.Outstanding() != 0 || front.InFlight() != 0 {
				t.Errorf("at the end: got %v in flight at the agent and %d at the front, want 0", n, live.Outstanding())
			}
		}
	})
}

// threeAgents is a cluster in which www1, www2 and www3 serve the farm web, and a node named
// "other" forwards requests to them. Each origin responds with its name and any Backhand headers
// that it received. Requests for /hold block until the test releases them.
type threeAgents struct {
	*lab
	front    *Proxy
	origins  map[string]*Origin
	release  chan struct{}
	requests map[string]int
}

func newThreeAgents(l *lab) *threeAgents {
	a := &threeAgents{lab: l, origins: map[string]*Origin{}, release: make(chan struct{}), requests: map[string]int{}}
	l.t.Cleanup(func() { close(a.release); synctest.Wait() })
	l.addNode("front", frontAddr)
	l.addNode("other", "10.0.0.9:80")
	names := []string{"www1", "www2", "www3"}
	for i, name := range names {
		l.addNode(name, fmt.Sprintf("10.0.0.%d:80", 2+i), "web")
	}
	l.addNode("dead", deadAddr, "web")
	for i, name := range names {
		at := fmt.Sprintf("127.0.0.1:%d", 8081+i)
		l.serve(at, a.origin(name))
		a.origins[name] = newTestOrigin("web", at)
		l.serveAgent(name, fmt.Sprintf("10.0.0.%d:80", 2+i), &Settings{Origins: []*Origin{a.origins[name]}})
	}
	a.front = l.serveAgent("front", frontAddr, &Settings{})
	return a
}

func (a *threeAgents) origin(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		if r.URL.Path == "/hold" {
			<-a.release
		}
		a.mu.Lock()
		a.requests[name]++
		a.mu.Unlock()
		w.Header().Set("Backhand-Load", "n=77 c=77 mu=77")
		w.Header().Set("Backhand-Limit", "77")
		w.Header().Set("Backhand-Proof", "v1 77")
		w.Header().Set(http.TrailerPrefix+"Backhand-Load", "n=77 c=77 mu=77")
		fmt.Fprintf(w, "%s %d", name, n)
		for f := range r.Header {
			if strings.HasPrefix(f, "Backhand") {
				fmt.Fprintf(w, " sees %s", f)
			}
		}
	}
}

// hopFrom returns the hop header that the named node sends.
func hopFrom(name string) string {
	return "Backhand-Hop: " + string(hop.Info{Sender: idOf(name), Farm: "web", Client: netip.MustParseAddr(clientAddr), Proto: "http"}.Append(nil))
}

// holdRequests starts n requests on node i that stay in flight. The requests appear to be
// forwarded by another node.
func (a *threeAgents) holdRequests(i, n int) {
	for range n {
		c := a.conn("10.0.0.9", fmt.Sprintf("10.0.0.%d:80", 1+i))
		go func() {
			_, _ = io.WriteString(c, strings.ReplaceAll(rawRequest("GET", "/hold", hopFrom("other")), "\n", "\r\n"))
		}()
	}
	synctest.Wait()
}

// A front sends a load limit with each request. A node whose load exceeds that limit must refuse
// the request, and another node serves it. The request to the last candidate carries no limit.
func TestLoadLimit(t *testing.T) {
	get, big := rawRequest("GET", "/"), strings.Repeat("x", 100<<10)
	post := func(body string) string {
		return fmt.Sprintf("POST / HTTP/1.1\nHost: x\nContent-Length: %d\n\n%s", len(body), body)
	}
	chunked := "POST / HTTP/1.1\nHost: x\nTransfer-Encoding: chunked\n\n"
	for _, tc := range []struct {
		what     string
		busy     [3]int // requests already in flight
		chain    []string
		tries    int
		request  string
		want     string
		refusals int
		attempts int
	}{
		{"without a limit", [3]int{2}, []string{"order www1 www2"}, 3, get, "www1 0", 0, 1},
		{"as busy as the limit", [3]int{2}, []string{"order www1 www2", "limit 2 2"}, 3, get, "www1 0", 0, 1},
		{"busier than the limit", [3]int{2}, []string{"order www1 www2", "limit 1.5 2"}, 3, get, "www2 0", 1, 1},
		{"a limit near zero", [3]int{1}, []string{"order www1 www2", "limit 0.0000000001 2"}, 3, get, "www2 0", 1, 1},
		{"a POST with a buffered body", [3]int{2}, []string{"order www1 www2", "limit 1 2"}, 3, post("hello"), "www2 5", 1, 1},
		{"a complete chunked body", [3]int{2}, []string{"order www1 www2", "limit 1 2"}, 3, chunked + "5\nhello\n0\n\n", "www2 5", 1, 1},
		{"a body that is too long", [3]int{2}, []string{"order www1 www2", "limit 1 2"}, 3, post(big), "www1 102400", 0, 1},
		{
			"a chunked body that is too long",
			[3]int{2},
			[]string{"order www1 www2", "limit 1 2"},
			3,
			chunked + "19000\n" + big + "\n0\n\n", "www1 102400", 0, 1,
		},
		{"no refusals allowed", [3]int{2}, []string{"order www1 www2", "limit 1 0"}, 3, get, "www1 0", 0, 1},
		{"no other member", [3]int{2}, []string{"order www1", "limit 1 2"}, 3, get, "www1 0", 0, 1},
		{"no other may be tried", [3]int{2}, []string{"order www1 www2", "limit 1 2"}, 1, get, "www1 0", 0, 1},
		{"the last may not refuse", [3]int{2, 2, 0}, []string{"order www1 www2 www3", "limit 1 1"}, 3, get, "www2 0", 1, 1},
		{"two may refuse", [3]int{2, 2, 0}, []string{"order www1 www2 www3", "limit 1 2"}, 3, get, "www3 0", 2, 1},
		{"no more than tries allows", [3]int{2, 2, 2}, []string{"order www1 www2 www3", "limit 1 8"}, 2, get, "www2 0", 1, 1},
		{"all are busy", [3]int{2, 2, 2}, []string{"order www1 www2 www3", "limit 1 8"}, 5, get, "www3 0", 2, 1},
		{"the other one is dead", [3]int{2}, []string{"order www1 dead", "limit 1 2"}, 3, get, "www1 0", 1, 2},
		{"two are busy, and the third is dead", [3]int{2, 2}, []string{"order www1 www2 dead", "limit 1 8"}, 5, get, "www1 0", 2, 2},
		{"the first one is dead", [3]int{0, 2}, []string{"order dead www2 www3", "limit 1 2"}, 3, get, "www3 0", 1, 2},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			a := newThreeAgents(l)
			for i, n := range tc.busy {
				a.holdRequests(i+1, n)
			}
			s := l.webSite(tc.chain...)
			s.Tries = tc.tries
			a.front.SetSite(s)
			got, o := l.send(tc.request), l.outcome()
			if got.body != tc.want || o.Refusals != tc.refusals || o.Attempts != tc.attempts || o.Err != nil {
				t.Errorf("%s: got %q after %d refusals and %d attempts, %v; want %q, %d, %d",
					tc.what, got.body, o.Refusals, o.Attempts, o.Err, tc.want, tc.refusals, tc.attempts)
			}
			for name := range got.Header {
				if strings.HasPrefix(name, "Backhand") {
					t.Errorf("%s: the client received %s", tc.what, name)
				}
			}
			refused := 0
			for i, name := range []string{"www1", "www2", "www3"} {
				live := l.liveOf("web", name)
				if live.Failed() != 0 || live.Outstanding() != 0 || live.Pending(time.Now(), time.Minute) != 0 {
					t.Errorf("%s: %s failed %d, outstanding %d", tc.what, name, live.Failed(), live.Outstanding())
				}
				if load := a.origins[name].Meter.Load(time.Now()); load.InFlight != float64(tc.busy[i]) {
					t.Errorf("%s: %s has %v in flight, want %d", tc.what, name, load.InFlight, tc.busy[i])
				}
				if h := live.LastHeard(); live.Refused() > 0 && (h.InFlight != float64(tc.busy[i]) || h.Own != 0) && !strings.HasPrefix(tc.want, name) {
					t.Errorf("%s: %s reported load %+v with its refusal", tc.what, name, h)
				}
				refused += int(live.Refused())
			}
			if refused != tc.refusals {
				t.Errorf("%s: %d refusals are counted, want %d", tc.what, refused, tc.refusals)
			}
		})
	}
}

// If the last candidate's origin is down, the front must go back to members that refused the
// request only because they were busy.
func TestBusyMemberIsPreferredToDownOrigin(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		a := newThreeAgents(l)
		a.holdRequests(1, 2)
		a.holdRequests(2, 2)
		a.origins["www3"].Ready = func() (bool, string) { return false, "gone" }
		s := l.webSite("order www1 www2 www3", "limit 1 8")
		s.Tries = 3
		a.front.SetSite(s)
		got, o := l.get("/"), l.outcome()
		if got.body != "www1 0" || o.Refusals != 3 || o.Attempts != 1 {
			t.Errorf("%d %q after %d refusals and %d attempts, %v; want www1's answer after 3 and 1", got.StatusCode, got.body, o.Refusals, o.Attempts, o.Err)
		}
	})
}

// If the last candidate does not respond, the front must soon go back to members that refused the
// request only because they were busy.
func TestBusyMemberIsPreferredToUnresponsiveOne(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		a := newThreeAgents(l)
		a.holdRequests(1, 2)
		a.holdRequests(2, 2)
		l.net.SetBlackholed(deadAddr, true)
		a.front.SetSite(l.webSite("order www1 www2 dead", "limit 1 8"))
		got, o := l.get("/"), l.outcome()
		if got.body != "www1 0" || o.Refusals != 2 || o.Took.Round(time.Millisecond) != time.Second {
			t.Errorf("%d %q after %v and %d refusals, %v; want www1's answer after a second", got.StatusCode, got.body, o.Took, o.Refusals, o.Err)
		}
	})
}

func TestLoadLimitIsCheckedBeforeTheOrigin(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		a := newThreeAgents(l)
		a.holdRequests(1, 2)
		a.front.SetSite(l.webSite("order www1 www2", "limit 1 2"))
		l.get("/")
		time.Sleep(time.Second)
		var m node.Service
		a.origins["www1"].Meter.Read(&m, time.Now())
		if math.Round(m.Arrivals) != 2 || math.Round(m.Refusals) != 1 || m.Errors != 0 || m.InFlight != 2 || m.Served != 0 {
			t.Errorf("unexpected meter reading %+v", m)
		}
		if a.requests["www1"] != 0 || a.requests["www2"] != 1 {
			t.Errorf("the origins were asked %v", a.requests)
		}
	})
}

// A load limit applies only if it is well formed and comes from a trusted agent.
func TestIgnoredLoadLimits(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		a := newThreeAgents(l)
		a.holdRequests(1, 2)
		a.front.SetSite(l.webSite("order www1"))
		for _, tc := range []struct {
			what, to, from string
			fields         []string
			refused        string
		}{
			{"a limit over a hop", "10.0.0.2:80", "10.0.0.9", []string{hopFrom("other"), "Backhand-Limit: 1"}, "busy"},
			{"a limit that is not exceeded", "10.0.0.2:80", "10.0.0.9", []string{hopFrom("other"), "Backhand-Limit: 2"}, ""},
			{"a limit that is no number", "10.0.0.2:80", "10.0.0.9", []string{hopFrom("other"), "Backhand-Limit: 1e0"}, ""},
			{"a limit below zero", "10.0.0.2:80", "10.0.0.9", []string{hopFrom("other"), "Backhand-Limit: -1"}, ""},
			{"two limits", "10.0.0.2:80", "10.0.0.9", []string{hopFrom("other"), "Backhand-Limit: 1", "Backhand-Limit: 1"}, ""},
			{"another spelling", "10.0.0.2:80", "10.0.0.9", []string{hopFrom("other"), "Backhand_Limit: 1"}, ""},
			{"a client's limit at the agent", "10.0.0.2:80", clientAddr, []string{"Backhand-Limit: 1", "Backhand-Load: n=1 c=1 mu=1"}, ""},
			{"a client's limit at the front", frontAddr, clientAddr, []string{"Backhand-Limit: 1", "Backhand-Load: n=1 c=1 mu=1"}, ""},
			{"a limit on an untrusted hop", "10.0.0.2:80", clientAddr, []string{hopFrom("other"), "Backhand-Limit: 9"}, "hop"},
		} {
			got := l.sendTo(tc.to, tc.from, rawRequest("GET", "/", tc.fields...))
			if refused := got.Header.Get("Backhand-Refused"); refused != tc.refused || (refused == "" && got.body != "www1 0") {
				t.Errorf("%s: %d, refused %q, %q", tc.what, got.StatusCode, refused, got.body)
			}
			load := got.Header["Backhand-Load"]
			if over := tc.from == "10.0.0.9"; len(load) > 1 || (len(load) == 1) != over {
				t.Errorf("%s: got load header %q", tc.what, load)
			}
		}
	})
}

// If all connections to its origin are in use, an agent must refuse a request from a front, so that
// another member can serve the request.
func TestFullQueueOnAHop(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		a := newThreeAgents(l)
		full := *a.origins["www1"]
		full.Conns = ConnSettings{Conns: 2, Queue: 10 * time.Millisecond}
		l.handler["www1"].SetSite(&Settings{Origins: []*Origin{&full}})
		a.holdRequests(1, 2)
		got := l.sendTo("10.0.0.2:80", "10.0.0.9", rawRequest("GET", "/", hopFrom("other")))
		if got.StatusCode != 503 || got.Header.Get("Backhand-Refused") != "busy" || got.Header.Get("Backhand-Load") != "n=2 c=4 mu=0" {
			t.Errorf("%d %v %q", got.StatusCode, got.Header, got.body)
		}
		a.front.SetSite(l.webSite("order www1 www2"))
		if got, o := l.get("/"), l.outcome(); got.body != "www2 0" || o.Refusals != 1 || o.Attempts != 1 {
			t.Errorf("%q after %d refusals and %d attempts", got.body, o.Refusals, o.Attempts)
		}
		time.Sleep(time.Second)
		var m node.Service
		full.Meter.Read(&m, time.Now())
		if m.Errors != 0 || m.InFlight != 2 || m.Refusals == 0 {
			t.Errorf("unexpected meter reading %+v", m)
		}
	})
}

// The balancing step "predict" must count the requests redirected to a node since that node's last
// heartbeat. Proxied requests already count as active.
func TestPrediction(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		a := newThreeAgents(l)
		l.addPhysical("web", "p", "http://127.0.0.1:8089")
		l.serveConns("127.0.0.1:8089", func(_ int, c net.Conn, r *bufio.Reader) { rawResponder(200, "p")(0, c, r) })
		for _, n := range l.nodes {
			n.Sequence = 7
		}
		snap := l.snapshot("front")
		a.front.cfg.Snapshot = func() *node.Snapshot { return snap }
		for _, tc := range []struct {
			what, who string
			chain     []string
			want      int64
		}{
			{"a proxied request", "www1", []string{"order www1 www2", "predict"}, 0},
			{"a redirect", "www2", []string{"order www2", "predict", "redirect www2"}, 1},
			{"once more", "www2", []string{"order www2", "predict", "redirect www2"}, 2},
			{"a chain without predict", "www2", []string{"order www2", "redirect www2"}, 2},
			{"a static server, which has no heartbeats", "p", []string{"order p", "predict", "redirect p"}, 0},
			{"nobody", "www3", []string{"order nobody", "predict"}, 0},
		} {
			a.front.SetSite(l.webSite(tc.chain...))
			a.front.Explain(Question{Target: "/"})
			l.get("/")
			if got := l.liveOf("web", tc.who).Predicted(7); got != tc.want {
				t.Errorf("%s: %d are predicted, want %d", tc.what, got, tc.want)
			}
			if got := l.liveOf("web", tc.who).Predicted(8); got != 0 {
				t.Errorf("%s: %d are predicted for another beat", tc.what, got)
			}
		}
	})
}
