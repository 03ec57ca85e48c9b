package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/admit"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/internal/upstream/pool"
	"backhand/proxy/route"
)

func TestCheckHopSender(t *testing.T) {
	now := time.Now()
	n := func(name, addr, from string, heard time.Duration) *node.Node {
		return &node.Node{
			ID: idOf(name), Name: name, Addr: netip.MustParseAddrPort(addr), From: netip.MustParseAddr(from),
			State: node.Up, Interval: time.Second, Heard: now.Add(-heard),
		}
	}
	silent := n("slow", "10.0.0.6:80", "10.0.0.6", 100*time.Second)
	silent.Interval = 20 * time.Second
	apache := n("apache", "10.0.0.7:80", "10.0.0.7", 0)
	apache.Untrusted = true
	snap := node.NewSnapshot(node.Parts{Taken: now, Self: idOf("me"), Live: node.NewLiveSet(), Nodes: []*node.Node{
		n("me", "10.0.0.1:80", "10.0.0.1", 0), n("front", "10.0.0.2:80", "10.0.0.3", time.Second),
		n("far", "172.16.0.1:80", "172.16.0.1", 0), n("old", "10.0.0.5:80", "10.0.0.5", 61*time.Second), silent,
		n("six", "[2001:db8::1]:80", "2001:db8::1", 0), apache,
	}})
	h := New(Config{
		Self: idOf("me"), Snapshot: func() *node.Snapshot { return snap },
		Accept: func(a netip.Addr) bool {
			return netip.MustParsePrefix("10.0.0.0/24").Contains(a) || netip.MustParsePrefix("2001:db8::/64").Contains(a)
		},
	}, &Settings{})
	for _, tc := range []struct{ what, name, from, want string }{
		{"the node's address", "front", "10.0.0.2", ""},
		{"the source of its beats", "front", "10.0.0.3", ""},
		{"IPv6", "six", "2001:db8::1", ""},
		{"another accepted address", "front", "10.0.0.9", "different address"},
		{"another node's address", "front", "10.0.0.5", "different address"},
		{"an address that is not accepted", "far", "172.16.0.1", "outside gossip.accept"},
		{"an unknown node", "ghost", "10.0.0.2", "is unknown"},
		{"a host that only sends heartbeats", "apache", "10.0.0.7", "is untrusted"},
		{"ourselves", "me", "10.0.0.1", "this node's own id"},
		{"silent for more than a minute", "old", "10.0.0.5", "silent"},
		{"silent for less than six long intervals", "slow", "10.0.0.6", ""},
	} {
		err := h.checkHopSender(hop.Info{Sender: idOf(tc.name)}, netip.MustParseAddr(tc.from), now)
		if (tc.want == "" && err != nil) || (tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want))) {
			t.Errorf("%s: %v, want %q", tc.what, err, tc.want)
		}
	}
	h.cfg.Accept = nil
	if h.checkHopSender(hop.Info{Sender: idOf("front")}, netip.MustParseAddr("10.0.0.2"), now) == nil {
		t.Error("a hop is trusted although Accept is unset")
	}
}

// Forwarding between agents must work over real sockets. A front at 127.0.0.2 sends concurrent
// requests to an agent at 127.0.0.3.
func TestAgentsOverTCP(t *testing.T) {
	backend := httptest.NewServer(respondWithName("origin"))
	defer backend.Close()
	u, _ := url.Parse(backend.URL)
	listen := func(addr string) net.Listener {
		ln, err := net.Listen("tcp", addr+":0")
		if err != nil {
			t.Skipf("this system has no address %s: %v", addr, err)
		}
		return ln
	}
	frontLn, memberLn := listen("127.0.0.2"), listen("127.0.0.3")
	addr := func(l net.Listener) netip.AddrPort { return netip.MustParseAddrPort(l.Addr().String()) }
	now := time.Now()
	// The nodes send no further beats, so a short interval would make them silent.
	nodes := []*node.Node{
		{ID: idOf("front"), Name: "front", Addr: addr(frontLn), State: node.Up, Interval: time.Minute, Heard: now},
		{
			ID: idOf("www1"), Name: "www1", Addr: addr(memberLn), State: node.Up, Interval: time.Minute, Heard: now,
			Services: []node.Service{{Farm: "web", Ready: true}},
		},
	}
	routes, err := NewRoutes([]route.Route{{Farm: "web", Chain: emptyChain(t)}})
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var hops int
	start := func(name string, ln net.Listener, s *Settings) *Proxy {
		snap := node.NewSnapshot(node.Parts{Taken: now, Self: idOf(name), Nodes: nodes, Live: node.NewLiveSet()})
		h := New(Config{
			Self: idOf(name), Snapshot: func() *node.Snapshot { return snap }, LocalAddr: addr(ln).Addr,
			Accept: netip.MustParsePrefix("127.0.0.0/8").Contains,
			Done: func(o *Outcome) {
				mu.Lock()
				defer mu.Unlock()
				if o.Hop {
					hops++
				}
			},
		}, s)
		srv := h.NewServer(ServerConfig{})
		go func() { _ = srv.Serve(ln) }()
		t.Cleanup(func() { _ = srv.Close(); _ = h.Drain(context.Background()) })
		return h
	}
	start("front", frontLn, &Settings{Routes: routes})
	member := start("www1", memberLn, &Settings{Origins: []*Origin{{Farm: "web", URL: u, Meter: admit.NewMeter(4, now)}}})
	postMany(t, "http://"+frontLn.Addr().String()+"/", 8, 20)
	if err := member.Drain(t.Context()); err != nil { // returns after the last Done
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	if hops != 160 {
		t.Errorf("got %d trusted hops, want 160", hops)
	}
}

// postMany sends POSTs from several concurrent clients, and checks that each gets the origin's
// response.
func postMany(t *testing.T, url string, clients, each int) {
	var wg sync.WaitGroup
	for range clients {
		wg.Go(func() {
			client := &http.Client{Transport: &http.Transport{}}
			defer client.CloseIdleConnections()
			for range each {
				res, err := client.Post(url, "text/plain", strings.NewReader("hi"))
				if err != nil {
					t.Error(err)
					return
				}
				b, _ := io.ReadAll(res.Body)
				_ = res.Body.Close()
				if res.StatusCode != 200 || string(b) != "origin" {
					t.Errorf("got %d %q", res.StatusCode, b)
				}
			}
		})
	}
	wg.Wait()
}

func TestDialAgentUsesOurAddress(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for from, want := range map[string]string{"127.0.0.9": "127.0.0.9", "::1": "127.0.0.1", "": "127.0.0.1"} {
		a, _ := netip.ParseAddr(from)
		c, err := pool.DialTCP(t.Context(), a, ln.Addr().String())
		if err != nil {
			t.Errorf("from %q: %v", from, err)
			continue
		}
		if got, _, _ := net.SplitHostPort(c.LocalAddr().String()); got != want {
			t.Errorf("from %q: dialled from %s, want %s", from, got, want)
		}
		_ = c.Close()
	}
}

// The proxy must reach a static server over TLS only if it trusts the server's certificate.
func TestTLSMember(t *testing.T) {
	srv := httptest.NewTLSServer(respondWithName("secret"))
	srv.Config.ErrorLog = nil
	defer srv.Close()
	u, _ := url.Parse(srv.URL)
	chain, _ := candidacy.NewRegistry().Parse(nil)
	routes, err := NewRoutes([]route.Route{{Farm: "web", Chain: chain}})
	if err != nil {
		t.Fatal(err)
	}
	roots := srv.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	for _, tc := range []struct {
		what   string
		tls    *tls.Config
		status int
	}{
		{"known", &tls.Config{RootCAs: roots}, 200},
		{"unknown", nil, 502},
	} {
		live := node.NewLiveSet()
		snap := node.NewSnapshot(node.Parts{
			Taken: time.Now(), Live: live, Physicals: []node.Physical{{Farm: "web", Name: "p", URL: u}},
		})
		h := New(Config{Snapshot: func() *node.Snapshot { return snap }}, &Settings{
			Routes: routes, Physicals: map[string]ConnSettings{"web": {TLS: tc.tls}},
		})
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		front := h.NewServer(ServerConfig{})
		go func() { _ = front.Serve(ln) }()
		res, err := http.Get("http://" + ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		m := snap.Farm("web").Members[0]
		if res.StatusCode != tc.status || m.Live.Unreachable(time.Now()) != (tc.status == 502) {
			t.Errorf("a certificate that is %s: %d, unreachable %v", tc.what, res.StatusCode, m.Live.Unreachable(time.Now()))
		}
		_ = front.Close()
		_ = h.Drain(t.Context())
	}
}

func TestLengthAndUnannouncedTrailersPassAHop(t *testing.T) {
	for _, size := range []int{5, 100 << 10} {
		inLab(t, func(t *testing.T, l *lab) {
			sent := strings.Repeat("x", size)
			l.serveH2C(h2cAddr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Header[hop.HeaderLength] != nil {
					t.Errorf("the origin received %v", r.Header)
				}
				w.Header().Set("Content-Length", strconv.Itoa(size))
				w.Header().Set(hop.HeaderLength, "1") // only agents may send this
				_, _ = io.WriteString(w, sent)
				w.Header().Set(http.TrailerPrefix+"X-Sum", "7")
			}))
			l.startHop("h2c://" + h2cAddr)
			res, got := fetch(l.h2cClient(), newRequest(t, "GET", "/", nil))
			if got != sent || res.ContentLength != int64(size) || res.Trailer.Get("X-Sum") != "7" || res.Header[hop.HeaderLength] != nil {
				t.Errorf("HTTP/2: %d of %d bytes, %v, trailers %v", len(got), size, res.Header, res.Trailer)
			}
			if r := l.get("/", hop.HeaderLength+": ?"); r.body != sent || r.ContentLength != int64(size) || r.Header[hop.HeaderLength] != nil {
				t.Errorf("HTTP/1.1: %d of %d bytes, %v", len(r.body), size, r.Header)
			}
		})
	}
}

const memberAgentAddr = "10.0.0.2:80"

// startHop starts a front that forwards all requests to a member's agent, whose origin is at the
// given URL.
func (l *lab) startHop(url string) {
	l.addNode("front", frontAddr)
	l.addNode("www", memberAgentAddr, "web")
	o := newTestOrigin("web", localOriginAddr)
	o.URL = mustURL(url)
	l.serveAgent("www", memberAgentAddr, &Settings{Origins: []*Origin{o}})
	l.serveAgent("front", frontAddr, l.webSite())
}

func TestAgentHeadersDoNotCountAgainstLimits(t *testing.T) {
	// Each function pads a message that has one header until it reaches a limit: the number of
	// headers, or their size. The parameter beyond is the amount by which to exceed the limit.
	for name, fill := range map[string]func(head string, beyond int) string{
		"fields": func(head string, beyond int) string {
			return head + strings.Repeat("A: b\n", h1.DefaultFields-1+beyond) + "\n"
		},
		"bytes": func(head string, beyond int) string {
			return head + "A: " + strings.Repeat("b", h1.DefaultHead-len(head)-len("\r\rA: \r\n\r\n")+beyond) + "\n\n"
		},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serveConns(localOriginAddr, func(_ int, c net.Conn, r *bufio.Reader) {
				for req, err := http.ReadRequest(r); err == nil; req, err = http.ReadRequest(r) {
					_, _ = io.WriteString(c, strings.ReplaceAll(fill("HTTP/1.1 200 OK\nContent-Length: 0\n", len(req.URL.RawQuery)), "\n", "\r\n"))
				}
			})
			l.startHop("http://" + localOriginAddr)
			const get = "GET / HTTP/1.1\nHost: x\n"
			said := hop.Info{Sender: idOf("front"), Farm: "web", Client: netip.MustParseAddr(clientAddr), Proto: "http"}
			asHop := get + hop.HeaderHop + ": " + string(said.Append(nil)) + "\n"
			for _, tc := range []struct {
				what, to, from, request string
				status                  int
			}{
				{"request and response at the limit", frontAddr, clientAddr, fill(get, 0), 200},
				{"a request beyond it", frontAddr, clientAddr, fill(get, 1), 431},
				{"a forged hop from the accepted network", memberAgentAddr, "10.0.0.99", fill(asHop, 1), 431},
				{"a client on a node's host", memberAgentAddr, "10.0.0.1", fill(get, 1), 431},
				{"a hop beyond the extra allowance", memberAgentAddr, "10.0.0.1", fill(asHop, hop.ExtraHeaderBytes+1), 431},
				{"a response beyond the limit", frontAddr, clientAddr, rawRequest("GET", "/?1"), 502},
			} {
				if r := l.sendTo(tc.to, tc.from, tc.request); r.StatusCode != tc.status {
					t.Errorf("%s, %s: %d %q, want %d", name, tc.what, r.StatusCode, r.body, tc.status)
				}
			}
		})
	}
}

func TestOriginErrorIsReportedOverAHop(t *testing.T) {
	for want, page := range map[string]http.HandlerFunc{
		"closed the connection": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"too many headers": func(w http.ResponseWriter, _ *http.Request) {
			w.Header()["Set-Cookie"] = slices.Repeat([]string{"a=b"}, 200)
		},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr)
			l.addNode("n", agentAt(0), "web")
			l.serve("127.0.0.1:8081", page)
			l.serveAgent("n", agentAt(0), &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8081")}})
			l.serveAgent("front", frontAddr, l.webSite("order n"))
			if got := l.get("/"); got.StatusCode != 502 || !strings.Contains(got.body, want) || got.Header.Get(hop.HeaderCause) != "" {
				t.Errorf("got %d %q, want 502 and %q", got.StatusCode, got.body, want)
			}
		})
	}
}

func TestHopNeverReachesTheStatusPage(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startHopWithSite(l.siteWithRoutes(route.Route{
			Path: "/app", Farm: "web", To: "/",
			RequestFields: []route.Field{{Name: "X-Forwarded-For"}, {Name: "Forwarded"}},
		}), respondWithName("origin"))
		for _, path := range []string{"/app/backhand", "/app/backhand/", "/app/%62ackhand/metrics"} {
			if r := l.get(path); r.body != "origin" {
				t.Errorf("%s: got %d %q, want the origin's response", path, r.StatusCode, r.body)
			}
		}
		forged := "Backhand-Hop: v1 " + strings.Repeat("1", 32) + " web 10.0.0.9 https"
		if r := l.get("/backhand/", forged); r.StatusCode != http.StatusMisdirectedRequest {
			t.Errorf("an untrusted hop got %d %q, want 421", r.StatusCode, r.body)
		}
	})
}
