package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// startFrontAtLimit starts a front that is at its connection limit for clients: of eight slots, one
// is reserved for other agents and seven are in use. It returns the front and the seven client
// connections. The second argument is the text that each client writes after connecting.
func startFrontAtLimit(l *lab, sent string) (*Proxy, []net.Conn) {
	l.addPhysical("web", "app", "http://10.0.0.9:80")
	l.serve("10.0.0.9:80", respondWithName("app"))
	site := l.webSite()
	site.ClientHead = time.Hour
	h := l.serveAgent("front", frontAddr, site)
	h.SetRoom(Room{Conns: 8})
	var inside []net.Conn
	for range 7 {
		c := l.conn(clientAddr, frontAddr)
		inside = append(inside, c)
		if sent != "" {
			_, _ = io.WriteString(c, sent)
		}
		if strings.HasSuffix(sent, "\r\n\r\n") {
			l.read(c, "GET")
		}
	}
	synctest.Wait()
	return h, inside
}

const wholeGET = "GET / HTTP/1.1\r\nHost: a\r\n\r\n"

func TestIdleConnectionsAreEvicted(t *testing.T) {
	for sent, want := range map[string]time.Duration{wholeGET: evictIdleTimeout, "": evictNewTimeout} {
		inLab(t, func(t *testing.T, l *lab) {
			startFrontAtLimit(l, sent)
			began := time.Now()
			if r, took := l.get("/"), time.Since(began); r.StatusCode != 200 || took < want || took > want+2*evictInterval {
				t.Errorf("after other clients sent %q: got %s after %v, want %v", sent, r.Status, took, want)
			}
		})
	}
}

func TestClientsTakeTurnsAtConnectionLimit(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		_, inside := startFrontAtLimit(l, wholeGET)
		next := l.conn(clientAddr, frontAddr)
		synctest.Wait()
		_, _ = io.WriteString(inside[0], wholeGET)
		if r := l.read(inside[0], "GET"); !r.Close {
			t.Error("a client keeps its connection while another one waits")
		}
		inside[0].Close()
		began := time.Now()
		_, _ = io.WriteString(next, wholeGET)
		if r := l.read(next, "GET"); r.Close || time.Since(began) >= evictInterval {
			t.Errorf("the waiting client got its response after %v, with Connection: close %v", time.Since(began), r.Close)
		}
	})
}

func TestStuckConnectionLimitRejectsAllButAgents(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		h, inside := startFrontAtLimit(l, "GET /")
		for _, want := range []time.Duration{slotWaitTimeout, 0} {
			began := time.Now()
			if got, _ := io.ReadAll(l.conn(clientAddr, frontAddr)); len(got) > 0 || time.Since(began) != want {
				t.Errorf("%q after %v, want the end after %v", got, time.Since(began), want)
			}
		}
		if r := l.sendTo(frontAddr, "10.0.0.2", rawRequest("GET", "/")); r.StatusCode != 200 {
			t.Errorf("a peer gets %s", r.Status)
		}
		for _, c := range inside {
			c.Close()
		}
		synctest.Wait()
		if open, waited := h.Crowd(); open != 0 || waited != 2 || l.get("/").StatusCode != 200 {
			t.Errorf("after all clients left: got %d open and %d waited, want 0 and 2", open, waited)
		}
	})
}

func TestConnectionLimitFromResources(t *testing.T) {
	for _, row := range []struct {
		what           string
		room           Room
		requests, want int
	}{
		{"few descriptors: two per connection", Room{Files: 256}, 0, 104},
		{"many descriptors: one per idle connection", Room{Files: 20000}, 0, 18590},
		{"many descriptors: two per busy connection", Room{Files: 20000}, 9359, 9359},
		{"memory is the tighter limit", Room{Files: 20000, Conns: 500}, 0, 500},
	} {
		if got := row.room.Most(row.requests); got != row.want {
			t.Errorf("%s: %d, want %d", row.what, got, row.want)
		}
	}
}

// startFrontAndMember starts a front with the given site, and a member's agent that forwards to the
// origin at localOriginAddr.
func (l *lab) startFrontAndMember(front *Settings, reach ConnSettings) *Proxy {
	l.addNode("front", frontAddr).Interval = time.Hour
	l.addNode("member", agentAt(0), "web").Interval = time.Hour
	own := newTestOrigin("web", localOriginAddr)
	own.Conns = reach
	l.serveAgent("member", agentAt(0), &Settings{Origins: []*Origin{own}})
	return l.serveAgent("front", frontAddr, front)
}

//ci:slow
func TestOpenStreamsDoNotLockOutPages(t *testing.T) {
	skipUnlessFullSuite(t)
	streams := 1100
	if os.Getenv("BACKHAND_TEST") == "all" {
		streams = 10_000
	}
	for _, tc := range []struct {
		limit, streams int
		want           string
	}{{0, streams, "page"}, {10, 10, "serve.connections"}} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serveConns(localOriginAddr, func(_ int, c net.Conn, r *bufio.Reader) {
				req, err := http.ReadRequest(r)
				if err != nil {
					return
				}
				_, _ = io.WriteString(c, map[string]string{
					"/":       "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\npage",
					"/ws":     "HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n",
					"/events": "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n",
				}[req.URL.Path])
				_, _ = r.ReadByte()
			})
			l.startFrontAndMember(l.webSite(), ConnSettings{Conns: tc.limit})
			for i := range tc.streams {
				c := l.conn(clientAddr, frontAddr)
				write(t, c, []string{
					"GET /ws HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n",
					"GET /events HTTP/1.1\r\nHost: x\r\n\r\n",
				}[i%2])
				if res, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || res.StatusCode > 200 {
					t.Fatalf("stream %d: %+v, %v", i, res, err)
				}
			}
			if got := l.get("/"); !strings.Contains(got.body, tc.want) {
				t.Errorf("connections = %d: %d %q", tc.limit, got.StatusCode, got.body)
			}
		})
	}
}
