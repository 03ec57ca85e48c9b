package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"

	"backhand/gossip/node"
	"backhand/proxy/internal/hop"
)

const checkFailed = "connect: no answer within 1s"

// When all members are down since their checks get no answer, requests go to them rather than to nobody: the check may be wrong.
// If it is right, the answer is what it would be without that.
func TestMembersThatAreDownByACheckAlone(t *testing.T) {
	down := node.Standing{Down: true, NoAnswer: true, Why: checkFailed}
	withdrawn := node.Standing{Down: true, Why: "GET /health: 503"}
	for _, tc := range []struct {
		what      string
		p, q      node.Standing
		listens   bool // q
		whenEmpty string
		forward   string
		status    int
		body      string
		empty     string
	}{
		{"both, and one of them is well", down, down, true, "", "", 200, "q", "down"},
		{"both, and that is right", down, down, false, "", "", 503, "", "503"},
		{"the route says what then", down, down, true, "503", "", 503, "", "503"},
		{"a forward says it", down, down, true, "", "reserve", 200, "r", "forward"},
		{"one has answered that it wants nothing", down, withdrawn, true, "", "", 503, "", "503"},
		{"the other one too", withdrawn, withdrawn, true, "", "", 503, "", "503"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addPhysical("web", "p", "http://127.0.0.1:8080") // refuses connections
			l.addPhysical("web", "q", "http://127.0.0.1:8081")
			l.addPhysical("reserve", "r", "http://127.0.0.1:8082")
			l.serve("127.0.0.1:8082", named("r"))
			if tc.listens {
				l.serve("127.0.0.1:8081", named("q"))
			}
			l.agent("front", frontAddr, &Site{Routes: l.routes(Route{Path: "/", Farm: "web", Chain: l.chain(), WhenEmpty: tc.whenEmpty})})
			l.see("front", []node.FarmInfo{farm("web", node.Standing{}, "", tc.forward)}, map[string]node.Standing{"p": tc.p, "q": tc.q})
			for range 5 {
				got, o := l.send(sized("POST", 3)), l.outcome()
				if got.StatusCode != tc.status || tc.body != "" && got.body != tc.body || o.Empty != tc.empty {
					t.Errorf("%s: %d %q, empty %q; want %d %q, %q", tc.what, got.StatusCode, got.body, o.Empty, tc.status, tc.body, tc.empty)
				}
			}
		})
	}
}

// One that could not be connected to is tried by one request at a time, and has them all as soon as that gets through.
func TestOneAtATimeWhileAllAreDown(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.agent("front", frontAddr, l.toWeb())
		l.see("front", nil, map[string]node.Standing{"p": {Down: true, NoAnswer: true, Why: checkFailed}})
		l.net.dark["127.0.0.1:8080"] = true
		many := func() (ok int) {
			var wg sync.WaitGroup
			var mu sync.Mutex
			for range 20 {
				wg.Go(func() {
					if got := l.get("/"); got.StatusCode == 200 {
						mu.Lock()
						ok++
						mu.Unlock()
					}
				})
			}
			wg.Wait()
			return ok
		}
		many()
		before := l.net.dialled("127.0.0.1:8080")
		many()
		if n := l.net.dialled("127.0.0.1:8080") - before; n > 2 { // the last resort is waited for a while longer
			t.Errorf("20 requests at once dialled %d times", n)
		}
		l.net.mu.Lock()
		delete(l.net.dark, "127.0.0.1:8080")
		l.net.mu.Unlock()
		l.serve("127.0.0.1:8080", named("p"))
		if got := l.get("/"); got.StatusCode != 200 {
			t.Errorf("as soon as it is back: %d %q", got.StatusCode, got.body)
		}
		if ok := many(); ok != 20 {
			t.Errorf("then %d of 20 are answered", ok)
		}
	})
}

// Over two agents, the one whose own origin is down tries it, if the whole farm is. One that does not know that refuses as before.
func TestLastResortOverAHop(t *testing.T) {
	for _, tc := range []struct {
		what, why string
		another   bool // member of the farm is well, as www1 sees it
		released  bool // www1 runs an agent that refuses whatever is down
		status    int
	}{
		{"by its check alone", checkFailed, false, false, 200},
		{"it has answered", "GET /health: 503", false, false, 503},
		{"another one is there, it seems", checkFailed, true, false, 503},
		{"an agent that knows nothing of that", checkFailed, false, true, 503},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr)
			www1 := l.addNode("www1", "10.0.0.2:80", "web")
			www1.Services[0].Ready, www1.Services[0].Why = false, tc.why
			l.serve("127.0.0.1:8080", named("www1"))
			l.agent("front", frontAddr, l.toWeb())
			if tc.another {
				l.addNode("www2", "10.0.0.3:80", "web")
			}
			own := origin("web", "127.0.0.1:8080")
			own.Ready = func() (bool, string) { return false, tc.why }
			if tc.released {
				l.rawMember("10.0.0.2:80", func(_ int, c net.Conn, r *bufio.Reader) {
					for {
						if _, err := http.ReadRequest(r); err != nil {
							return
						}
						_, _ = io.WriteString(c, "HTTP/1.1 503 X\r\nBackhand-Refused: origin\r\nContent-Length: 0\r\n\r\n")
					}
				})
			} else {
				l.agent("www1", "10.0.0.2:80", &Site{Origins: []*Origin{own}})
			}

			if got := l.get("/"); got.StatusCode != tc.status {
				t.Errorf("%s: %d %q (%v)", tc.what, got.StatusCode, got.body, l.outcome().Err)
			}
			if tc.another {
				if got := l.sendTo("10.0.0.2:80", "10.0.0.1", request("GET", "/", hopFrom("front"))); got.Header.Get(hop.HeaderRefused) != hop.RefusedOrigin {
					t.Errorf("%s, and it is asked all the same: %d %q", tc.what, got.StatusCode, got.body)
				}
			}
		})
	}
}
