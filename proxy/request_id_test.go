package proxy

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/route"
)

var generatedID = regexp.MustCompile(`^[0-9a-f]{32}$`)

// withoutRequestID removes the final "Request ID" line from the body of a built-in error page.
func withoutRequestID(body string) string {
	text, _, _ := strings.Cut(body, "Request ID: ")
	return text
}

// addLoggingAgent starts an agent with a JSON log as member i of a farm. It trusts all proxies.
func (l *lab) addLoggingAgent(name string, i int, farm string, h http.HandlerFunc) {
	l.addNode(name, agentAt(i), farm)
	l.serve(originAt(i), h)
	l.serveAgent(name, agentAt(i), &Settings{
		Origins: []*Origin{newTestOrigin(farm, originAt(i))}, Log: &LogFields{}, ResponseHead: time.Minute,
		Trusted: []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")},
	})
}

// requestIDAt returns the request ID of the last request that the named agent handled.
func (l *lab) requestIDAt(name string) string {
	l.t.Helper()
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last[name] == nil {
		l.t.Fatalf("%s received no request", name)
	}
	return l.last[name].ID
}

func closeConnection(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func TestRequestIDIsSharedByRetriesAndSubrequests(t *testing.T) {
	for _, proto := range []string{"HTTP/1.1", "HTTP/2.0"} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr)
			l.addLoggingAgent("a", 0, "web", closeConnection)
			l.addLoggingAgent("b", 1, "web", echo)
			l.addLoggingAgent("auth", 2, "auth", respondWithName("ok"))
			id := []route.Field{{Name: "X-Id", Value: "{id}"}}
			l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(route.Route{
				Farm: "web", Chain: l.chain("order a b"),
				ForwardAuth: l.forwardAuth(), RequestFields: id, ResponseFields: id,
			})})
			tr := l.h2cClient()
			if proto == "HTTP/1.1" {
				tr.Protocols = nil
			}
			res, err := (&http.Client{Transport: tr}).Get("http://example.com/")
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(res.Body)
			_ = res.Body.Close()
			got := append(echoedHeader(string(body), "X-Id"), res.Header.Get("X-Id"), l.requestIDAt("front"), l.requestIDAt("a"), l.requestIDAt("b"), l.requestIDAt("auth"))
			if res.Proto != proto || !generatedID.MatchString(got[0]) || !slices.Equal(got, slices.Repeat(got[:1], 6)) {
				t.Errorf("%s: the IDs are %q", res.Proto, got)
			}
		})
	}
}

func TestRequestIDIsSharedByHedge(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr).Interval = time.Hour
		l.addLoggingAgent("b", 1, "web", respondWithName("b"))
		l.nodes[1].Interval = time.Hour
		l.nodes = l.nodes[1:] // startPacedFarm adds the front again
		static := l.startPacedFarm(1, false, l.hedgedSite("order m0 b"))
		l.fillHedgeBudget(1)
		if id := l.requestIDAt("front"); id != "" {
			t.Errorf("a successful request without a hop has the ID %q", id)
		}
		static[0].configure(forEver, 200)
		if r := l.get("/"); r.body != "b" || l.outcome().Hedge != hedgeWon || l.requestIDAt("front") != l.requestIDAt("b") {
			t.Errorf("got %q; the front has %q and the member %q", r.body, l.requestIDAt("front"), l.requestIDAt("b"))
		}
	})
}

func TestRequestIDIsSharedByTunnel(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addLoggingAgent("a", 0, "web", func(w http.ResponseWriter, _ *http.Request) {
			c, _, _ := http.NewResponseController(w).Hijack()
			defer c.Close()
			_, _ = io.WriteString(c, "HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
			_, _ = io.Copy(io.Discard, c)
		})
		l.serveAgent("front", frontAddr, l.webSite())
		c := l.conn(clientAddr, frontAddr)
		_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
		status := l.read(c, "GET").StatusCode
		_, _ = io.WriteString(c, strings.Repeat("x", 100<<10)) // overwrites the buffers
		_ = c.Close()
		if id := l.requestIDAt("front"); status != 101 || !generatedID.MatchString(id) || l.requestIDAt("a") != id {
			t.Errorf("got %d; the front has %q and the member %q", status, id, l.requestIDAt("a"))
		}
	})
}

func TestRequestIDIsKeptOnlyFromTrustedProxy(t *testing.T) {
	const proxyAddr = "192.0.2.200"
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addLoggingAgent("a", 0, "web", echo)
		site := l.webSite()
		site.Trusted = []netip.Prefix{netip.MustParsePrefix(proxyAddr + "/32")}
		l.serveAgent("front", frontAddr, site)
		for _, c := range []struct {
			from, headers string
			isKept        bool
		}{
			{proxyAddr, "X-Request-Id: abc-1", true},
			{proxyAddr, "X-Request-Id: abc 1", false},
			{proxyAddr, "X-Request-Id: abc-1\nX-Request-Id: abc-2", false},
			{proxyAddr, "X_Request_Id: abc-1", false},
			{proxyAddr, "Backhand-Id: abc-1", false},
			{clientAddr, "X-Request-Id: abc-1", false},
			{clientAddr, "Backhand-Id: abc-1\nBackhand_Id: abc-1", false},
			{clientAddr, "Connection: Backhand-Id", false},
		} {
			r := l.sendTo(frontAddr, c.from, rawRequest("GET", "/", c.headers))
			if id := l.requestIDAt("front"); c.isKept != (id == "abc-1") || c.isKept == generatedID.MatchString(id) || l.requestIDAt("a") != id {
				t.Errorf("%+v: the front has %q and the member %q", c, id, l.requestIDAt("a"))
			}
			if !slices.Equal(echoedHeader(r.body, "X-Request-Id"), echoedHeader(c.headers, "X-Request-Id")) ||
				strings.Contains(r.body, "Backhand") || r.Header["X-Request-Id"] != nil {
				t.Errorf("%+v: the origin received\n%s\nand the client %v", c, r.body, r.Header)
			}
		}
		l.sendTo(frontAddr, proxyAddr, rawRequest("OPTIONS", "*", "Backhand-Id: x", "X-Request-Id: abc-1"))
		if l.requestIDAt("front") != "" {
			t.Errorf("an ID was determined needlessly: %q", l.requestIDAt("front"))
		}
		// A front of an older version sends no request ID. A request that falsely claims to come
		// from an agent cannot set the ID.
		hop := fmt.Sprintf("Backhand-Hop: v1 %v web %s http", idOf("front"), clientAddr)
		for from, header := range map[string]string{"10.0.0.1": "X-Other: 1", clientAddr: "Backhand-Id: abc-1"} {
			r := l.sendTo(agentAt(0), from, rawRequest("GET", "/", hop, header, "X-Request-Id: abc-1"))
			if !generatedID.MatchString(l.requestIDAt("a")) || (r.StatusCode == 200) != (from != clientAddr) {
				t.Errorf("a hop from %s got %d and the ID %q", from, r.StatusCode, l.requestIDAt("a"))
			}
		}
	})
}

func TestErrorResponsesShowRequestID(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr).Interval = time.Hour
		l.addLoggingAgent("a", 0, "web", func(w http.ResponseWriter, r *http.Request) {
			if r.Method == "POST" {
				closeConnection(w, r)
			}
			if r.Header.Get("Grpc-Timeout") != "" {
				<-r.Context().Done()
			}
			if id := r.FormValue("id"); id != "" {
				w.Header().Set("X-Request-Id", id)
			}
			w.WriteHeader(500)
		})
		pages := errorPageRules(t, "page", "5xx")
		pages.InterceptErrors = new(true)
		header := func(f route.Field) route.Rules { return route.Rules{ResponseFields: []route.Field{f}} }
		l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(
			route.Route{Farm: "web", Chain: l.chain()},
			route.Route{Path: "/empty", Farm: "none", Chain: l.chain()},
			route.Route{Path: "/answer", Answer: 404},
			route.Route{Path: "/redirect", Redirect: "/"},
			route.Route{Path: "/page", Responses: pages},
			route.Route{Path: "/set", Rules: header(route.Field{Name: "x-request-id", Value: "{id}"})},
			route.Route{Path: "/add", Rules: header(route.Field{Name: "X-Request-Id", Value: "{id}", Add: true})},
			route.Route{Path: "/remove", Rules: header(route.Field{Name: "X-Request-Id"})},
		)})
		for _, c := range []struct {
			method, target, header string
			inBody                 bool
		}{
			{"GET", "/empty", "{id}", true},
			{"HEAD", "/empty", "{id}", false},
			{"GET", "/malformed target", "{id}", true},
			{"POST", "/", "{id}", true}, // an error of the member's agent
			{"POST", "/set", "{id}", true},
			{"POST", "/add", "{id}", true},
			{"POST", "/remove", "", true},
			{"POST", "/page", "{id}", false},
			{"GET", "/page", "{id}", false},
			{"GET", "/page?id=app", "app", false},
			{"GET", "/", "", false},
			{"GET", "/?id=app", "app", false},
			{"GET", "/answer", "", false},
			{"GET", "/redirect", "", false},
		} {
			r := l.send(rawRequest(c.method, c.target))
			id := l.requestIDAt("front")
			if r.StatusCode >= 400 && !generatedID.MatchString(id) {
				t.Errorf("%+v: the outcome has the ID %q", c, id)
			}
			if strings.Join(r.Header["X-Request-Id"], ",") != strings.ReplaceAll(c.header, "{id}", id) ||
				strings.HasSuffix(r.body, ".\nRequest ID: "+id+"\n") != c.inBody || (!c.inBody && strings.Contains(r.body, "ID")) {
				t.Errorf("%+v with the ID %s: got %d %v %q", c, id, r.StatusCode, r.Header, r.body)
			}
		}
		r := l.send(rawRequest("PUT", "/", "Content-Type: application/grpc", "Grpc-Timeout: 1S"))
		if id := l.requestIDAt("front"); r.Header.Get("Grpc-Status") != "4" || r.Header.Get("X-Request-Id") != id || r.body != "" {
			t.Errorf("a gRPC deadline with the ID %q: got %v %q", id, r.Header, r.body)
		}
	})
}
