package proxy

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/candidacy"
	"backhand/gossip/admit"
	"backhand/gossip/node"
	"backhand/proxy/internal/proxytest"
	"backhand/proxy/internal/upstream/pool"
	"backhand/proxy/route"
)

// lab is a test cluster on an in-memory network, inside a synctest bubble.
type lab struct {
	t             *testing.T
	net           *proxytest.Network
	reg           *candidacy.Registry
	live          *node.LiveSet
	nodes         []*node.Node
	staticServers []node.Physical
	farms         []node.FarmInfo
	mu            sync.Mutex
	done          []*Outcome          // outcomes of the front's requests
	last          map[string]*Outcome // the last one of each agent, by name
	handler       map[string]*Proxy   // by name
	proofs        map[string]Proof    // by agent name; agents without an entry have no keys
	streams       bool                // the routes that are made from now on have buffer = false
}

// inLab runs a test in a synctest bubble with its own in-memory network.
func inLab(t *testing.T, f func(t *testing.T, l *lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(pool.LastResortDialTimeout + time.Second) }) // lets background dials end and net/http close its connections
		f(t, &lab{t: t, net: proxytest.NewNetwork(), reg: testRegistry(), live: node.NewLiveSet(), handler: map[string]*Proxy{}, last: map[string]*Outcome{}})
	})
}

// testRegistry returns a registry of deterministic balancing steps for tests.
func testRegistry() *candidacy.Registry {
	spec := func(name string, run func(words []string) candidacy.Func) candidacy.Spec {
		return candidacy.Spec{Name: name, Make: func(a *candidacy.Args) candidacy.Step {
			var words []string
			for w := a.Word(""); w != ""; w = a.Word("") {
				words = append(words, w)
			}
			return candidacy.Step{Run: run(words), Note: func(_ *candidacy.Request, m *node.Member) string { return "I am " + m.Name }}
		}}
	}
	return candidacy.NewRegistry(
		spec("order", func(names []string) candidacy.Func { // keeps the named members, in that order
			return func(_ *candidacy.Request, in []*node.Member) []*node.Member {
				var out []*node.Member
				for _, n := range names {
					for _, m := range in {
						if m.Name == n {
							out = append(out, m)
						}
					}
				}
				return out
			}
		}),
		spec("shuffle", func([]string) candidacy.Func {
			return func(req *candidacy.Request, in []*node.Member) []*node.Member {
				req.Rand.Shuffle(len(in), func(i, j int) { in[i], in[j] = in[j], in[i] })
				return in
			}
		}),
		spec("none", func([]string) candidacy.Func {
			return func(_ *candidacy.Request, in []*node.Member) []*node.Member { return in[:0] }
		}),
		spec("withSelf", func([]string) candidacy.Func {
			return func(req *candidacy.Request, in []*node.Member) []*node.Member {
				if req.Farm.Self == nil || slices.Contains(in, req.Farm.Self) {
					return in
				}
				return append(in, req.Farm.Self)
			}
		}),
		spec("redirect", func(words []string) candidacy.Func {
			return func(req *candidacy.Request, in []*node.Member) []*node.Member {
				host := strings.Join(words, " ")
				req.Redirect = candidacy.Redirect{On: true, Host: func(*candidacy.Request, *node.Member) string { return host }}
				return in
			}
		}),
		spec("first", func(names []string) candidacy.Func { // moves one member to the front
			return func(_ *candidacy.Request, in []*node.Member) []*node.Member {
				if i := slices.IndexFunc(in, func(m *node.Member) bool { return m.Name == names[0] }); i >= 0 {
					in[0], in[i] = in[i], in[0]
				}
				return in
			}
		}),
		spec("limit", func(words []string) candidacy.Func { // arguments: the load limit, and how many members may refuse
			var limit float64
			var hops int
			_, _ = fmt.Sscan(strings.Join(words, " "), &limit, &hops)
			return func(req *candidacy.Request, in []*node.Member) []*node.Member {
				req.Limit, req.Hops = limit, hops
				return in
			}
		}),
		spec("predict", func([]string) candidacy.Func {
			return func(req *candidacy.Request, in []*node.Member) []*node.Member {
				req.Predict = true
				return in
			}
		}),
		spec("cookie", func(words []string) candidacy.Func { // keeps the member that the cookie names
			return func(req *candidacy.Request, in []*node.Member) []*node.Member {
				for _, v := range req.Fields.AppendCookies(nil, words[0]) {
					return slices.DeleteFunc(in, func(m *node.Member) bool { return m.Name != v })
				}
				return in
			}
		}),
	)
}

func (l *lab) chain(steps ...string) *candidacy.Chain {
	l.t.Helper()
	c, errs := l.reg.Parse(steps)
	if errs != nil {
		l.t.Fatal(errs)
	}
	return c
}

func (l *lab) routes(list ...route.Route) *Routes {
	l.t.Helper()
	for i := range list {
		if r := &list[i]; l.streams && r.Answer == 0 && r.Redirect == "" {
			r.Buffer = route.BufferNone
		}
	}
	rs, err := NewRoutes(list)
	if err != nil {
		l.t.Fatal(err)
	}
	return rs
}

// webSite returns a site with one route, which sends all requests to the farm web and balances them
// with the given steps.
func (l *lab) webSite(steps ...string) *Settings {
	return &Settings{Routes: l.routes(route.Route{Path: "/", Farm: "web", Chain: l.chain(steps...)})}
}

// streamingRoutes returns routes that only set buffer = false.
func (l *lab) streamingRoutes() *Routes {
	return l.routes(route.Route{Buffer: route.BufferNone})
}

func idOf(name string) node.ID {
	var id node.ID
	copy(id[:], name)
	return id
}

// addNode adds a node that serves the given farms and is known to all agents.
func (l *lab) addNode(name, addr string, farms ...string) *node.Node {
	n := &node.Node{
		ID: idOf(name), Name: name, Addr: netip.MustParseAddrPort(addr), State: node.Up, Interval: time.Second,
		Heard: time.Now(), From: netip.MustParseAddrPort(addr).Addr(),
	}
	for _, f := range farms {
		n.Services = append(n.Services, node.Service{Farm: f, Ready: true})
	}
	l.nodes = append(l.nodes, n)
	return n
}

func (l *lab) addPhysical(farm, name, rawURL string) {
	l.staticServers = append(l.staticServers, node.Physical{Farm: farm, Name: name, URL: mustURL(rawURL)})
}

// farmInfo returns a FarmInfo with the given state. The parameter off is the fallback for
// when the farm is disabled, and the parameter down for when it is unhealthy. A fallback is a farm
// name, a URL or empty.
func farmInfo(name string, is node.Standing, off, down string) node.FarmInfo {
	return node.FarmInfo{Name: name, Standing: is, Forwards: parseFallbacks(off, down)}
}

func parseFallbacks(off, down string) node.Forwards {
	to := func(s string) node.Forward {
		if strings.Contains(s, "://") {
			return node.Forward{URL: mustURL(s)}
		}
		return node.Forward{Farm: s}
	}
	return node.Forwards{Off: to(off), Down: to(down)}
}

// setView sets the named agent's view of the cluster: its farms, and the states of its
// static servers. Servers that are not listed are healthy.
func (l *lab) setView(name string, farms []node.FarmInfo, standing map[string]node.Standing) {
	l.farms = farms
	l.staticServers = slices.Clone(l.staticServers)
	for i := range l.staticServers {
		l.staticServers[i].Standing = standing[l.staticServers[i].Name]
	}
	snap := l.snapshot(name)
	synctest.Wait()
	l.handler[name].cfg.Snapshot = func() *node.Snapshot { return snap }
}

// pass lets time pass, while the front keeps hearing from every node.
func (l *lab) pass(d time.Duration) {
	time.Sleep(d)
	for i, n := range l.nodes {
		heard := *n
		heard.Heard = time.Now()
		l.nodes[i] = &heard
	}
	l.setView("front", l.farms, nil)
}

func mustURL(s string) *url.URL {
	u, err := url.Parse(s)
	if err != nil {
		panic(err)
	}
	return u
}

// snapshot returns the cluster state as the named node sees it.
func (l *lab) snapshot(self string) *node.Snapshot {
	l.mu.Lock()
	defer l.mu.Unlock()
	live := l.live
	if self != "front" {
		live = node.NewLiveSet()
	}
	return node.NewSnapshot(node.Parts{
		Taken: time.Now(), Self: idOf(self), Nodes: slices.Clone(l.nodes), Physicals: l.staticServers, Farms: l.farms, Live: live,
	})
}

// liveOf returns the front's live statistics for a member.
func (l *lab) liveOf(farm, name string) *node.Live {
	for _, m := range l.snapshot("front").Farm(farm).Members {
		if m.Name == name {
			return m.Live
		}
	}
	l.t.Fatalf("no member %s of %s", name, farm)
	return nil
}

// serveAgent creates a Proxy for the named node and serves it at addr.
func (l *lab) serveAgent(name, addr string, s *Settings) *Proxy {
	snap := l.snapshot(name)
	h := New(Config{
		Self: idOf(name), Snapshot: func() *node.Snapshot { return snap },
		Accept:    netip.MustParsePrefix("10.0.0.0/24").Contains,
		LocalAddr: netip.MustParseAddrPort(addr).Addr,
		Dial:      l.net.Dial,
		Proof:     l.proofs[name],
		Seed:      func() uint64 { return 1 },
		Done: func(o *Outcome) {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.last[name] = o.Clone()
			if name == "front" {
				l.done = append(l.done, l.last[name])
			}
		},
	}, s)
	l.handler[name] = h
	l.listen(addr, h, ServerConfig{})
	l.t.Cleanup(h.pools.CloseIdle)
	return h
}

// listen starts a server for h at addr.
func (l *lab) listen(addr string, h *Proxy, cfg ServerConfig) *Server {
	srv, ln := h.NewServer(cfg), l.net.Listen(addr)
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := srv.Serve(ln); err != nil {
			l.t.Errorf("serving %s: %v", addr, err)
		}
	})
	l.t.Cleanup(func() {
		_ = srv.Close()
		wg.Wait()
	})
	return srv
}

// The serve method runs a web server with the handler h at addr.
func (l *lab) serve(addr string, h http.Handler) *http.Server {
	srv := &http.Server{Handler: h}
	ln := l.net.Listen(addr)
	go func() { _ = srv.Serve(ln) }()
	l.t.Cleanup(func() { _ = srv.Close() })
	return srv
}

// newTestOrigin returns an Origin for the farm at addr, with a load meter.
func newTestOrigin(farm, addr string) *Origin {
	return &Origin{Farm: farm, URL: mustURL("http://" + addr), Meter: admit.NewMeter(4, time.Now())}
}

// outcome waits until all goroutines are blocked and returns the front's last Outcome.
func (l *lab) outcome() *Outcome {
	l.t.Helper()
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.done) == 0 {
		l.t.Fatal("the front reported no outcome")
	}
	return l.done[len(l.done)-1]
}

func (l *lab) outcomeCount() int {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.done)
}

// conn opens a client connection between the two given addresses.
func (l *lab) conn(from, to string) net.Conn {
	l.t.Helper()
	c, err := l.net.Dial(l.t.Context(), netip.MustParseAddr(from), to)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { _ = c.Close() })
	return c
}

// reply is a response that was read to its end.
type reply struct {
	*http.Response
	body string
}

const clientAddr, frontAddr = "192.0.2.7", "10.0.0.1:80"

// send writes a raw request from the client to the front and reads the response.
func (l *lab) send(request string) reply { return l.sendTo(frontAddr, clientAddr, request) }

func (l *lab) sendTo(to, from, request string) reply {
	l.t.Helper()
	// An Outcome is reported after the response. Let earlier requests report theirs first, so that
	// outcomes are in the order of the requests.
	if onTestGoroutine() {
		synctest.Wait()
	}
	c := l.conn(from, to)
	defer c.Close()
	go func() { _, _ = io.WriteString(c, strings.ReplaceAll(request, "\n", "\r\n")) }()
	return l.read(c, strings.Fields(request)[0])
}

// onTestGoroutine reports whether the caller runs on the test's own goroutine. Only one goroutine
// may call synctest.Wait at a time.
func onTestGoroutine() bool {
	return bytes.Contains(debug.Stack(), []byte("\ntesting.tRunner("))
}

func (l *lab) read(c net.Conn, method string) reply {
	l.t.Helper()
	res, err := http.ReadResponse(bufio.NewReader(c), &http.Request{Method: method})
	if err != nil {
		l.t.Fatalf("reading the response: %v", err)
	}
	b, err := io.ReadAll(res.Body)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		l.t.Fatalf("reading the body after %q: %v", b, err)
	}
	return reply{res, string(b)}
}

// get sends a GET to the front.
func (l *lab) get(target string, fields ...string) reply {
	l.t.Helper()
	return l.send(rawRequest("GET", target, fields...))
}

func rawRequest(method, target string, fields ...string) string {
	return fmt.Sprintf("%s %s HTTP/1.1\nHost: example.com\n%s\n", method, target, joinLines(fields))
}

func joinLines(fields []string) string {
	s := ""
	for _, f := range fields {
		s += f + "\n"
	}
	return s
}

// respondWithName returns a handler whose response body is the given name.
func respondWithName(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, name)
	}
}

// echo responds with the request line, Host, headers, body and trailers that it received.
func echo(w http.ResponseWriter, r *http.Request) {
	var b strings.Builder
	body, _ := io.ReadAll(r.Body)
	fmt.Fprintf(&b, "%s %s\nHost: %s\n", r.Method, r.RequestURI, r.Host)
	_ = r.Header.Write(&b)
	fmt.Fprintf(&b, "\n%s\n", body)
	_ = r.Trailer.Write(&b)
	_, _ = io.WriteString(w, strings.ReplaceAll(b.String(), "\r\n", "\n"))
}

// echoedHeader returns the values of the named request header in a response body from the echo
// handler.
func echoedHeader(text, name string) []string {
	var out []string
	for l := range strings.SplitSeq(text, "\n") {
		if v, ok := strings.CutPrefix(l, name+": "); ok {
			out = append(out, v)
		}
	}
	return out
}

// Clone returns a copy that stays valid after Config.Done returns.
func (o *Outcome) Clone() *Outcome {
	c := *o
	c.Faults = slices.Clone(o.Faults)
	c.TraceID = strings.Clone(o.TraceID)
	for _, s := range []*string{&c.Method, &c.Target, &c.Proto, &c.Host, &c.Referer, &c.UserAgent, &c.ID} {
		*s = strings.Clone(*s)
	}
	return &c
}
