package proxy

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
	"backhand/gossip/pagekey"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/route"
)

// startTwoAgents starts a front and one member agent whose origin echoes requests.
func startTwoAgents(l *lab) (front, member *Proxy) {
	l.addNode("front", frontAddr)
	l.addNode("www1", "10.0.0.2:80", "web")
	l.serve("127.0.0.1:8080", http.HandlerFunc(echo))
	front = l.serveAgent("front", frontAddr, l.webSite("order www1"))
	member = l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}})
	return front, member
}

func TestTwoAgents(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.streams = true
		_, member := startTwoAgents(l)
		got := l.send("POST /a%7eb?x=1;y=2 HTTP/1.1\nHost: www.example.com:8080\nTransfer-Encoding: chunked\nTrailer: X-Sum\n" +
			"Backhand-Load: 9\nbackhand_hop: v1\nBackhand-Proof: x\nTE: trailers, gzip\nConnection: TE\n\n" +
			"5\nhello\n0\nX-Sum: 42\nX-More: 43\nBackhand-Sum: 1\n\n")
		if got.StatusCode != 200 {
			t.Fatalf("%d: %s", got.StatusCode, got.body)
		}
		for _, tc := range []struct{ field, want string }{
			{"Host", "www.example.com:8080"},
			{"X-Forwarded-For", "192.0.2.7"},
			{"X-Forwarded-Proto", "http"},
			{"X-Forwarded-Host", "www.example.com:8080"},
			{"X-Forwarded-Port", "8080"},
			{"Forwarded", `for=192.0.2.7;host="www.example.com:8080";proto=http;by=_` + headers.Pseudonym(idOf("front"))},
			{"Te", "trailers"},
			{"X-Sum", "42"},
			{"X-More", "43"},
		} {
			if d := cmp.Diff([]string{tc.want}, echoedHeader(got.body, tc.field)); d != "" {
				t.Errorf("the origin received %s (-want +got):\n%s", tc.field, d)
			}
		}
		front, www1 := headers.Pseudonym(idOf("front")), headers.Pseudonym(idOf("www1"))
		if d := cmp.Diff([]string{loopEntry("front") + ", " + loopEntry("www1")}, echoedHeader(got.body, "Cdn-Loop")); d != "" {
			t.Errorf("the origin received CDN-Loop (-want +got):\n%s", d)
		}
		if via := echoedHeader(got.body, "Via"); via != nil {
			t.Errorf("the origin received Via %q", via)
		}
		if d := cmp.Diff([]string{"1.1 " + www1, "1.1 " + front}, got.Header["Via"]); d != "" {
			t.Errorf("the client received Via (-want +got):\n%s", d)
		}
		if !strings.HasPrefix(got.body, "POST /a%7eb?x=1;y=2\n") || !strings.Contains(got.body, "\n\nhello\n") {
			t.Errorf("the origin received another request line or body:\n%s", got.body)
		}
		if strings.Contains(strings.ToLower(got.body), "backhand-load") || strings.Contains(strings.ToLower(got.body), "backhand_hop") ||
			strings.Contains(got.body, "Backhand-Hop") || strings.Contains(got.body, "Backhand-Proof") || strings.Contains(got.body, "Backhand-Sum") {
			t.Errorf("the origin received headers of agents:\n%s", got.body)
		}
		want := &Outcome{
			Client: netip.MustParseAddr(clientAddr), Method: "POST", Target: "/a%7eb?x=1;y=2", Proto: "HTTP/1.1",
			Host: "www.example.com:8080", Route: "/", Farm: "web", Status: 200, Bytes: int64(len(got.body)), Attempts: 1,
			Page: pagekey.Of("web", "POST", "www.example.com:8080", "/a%7eb?x=2"),
		}
		o := *l.outcome()
		if o.Member == nil || o.Member.Name != "www1" {
			t.Errorf("the outcome has member %+v", o.Member)
		}
		o.Start, o.Wait, o.Took, o.ServerTime, o.Cost, o.Member, o.ID = time.Time{}, 0, 0, 0, 0, nil, ""
		if d := cmp.Diff(want, &o, cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); d != "" {
			t.Errorf("outcome (-want +got):\n%s", d)
		}
		live := l.liveOf("web", "www1")
		if live.Outstanding() != 0 || live.Chosen() != 1 || live.Failed() != 0 {
			t.Errorf("the front counts %d outstanding, %d chosen, %d failed; want 0, 1, 0", live.Outstanding(), live.Chosen(), live.Failed())
		}
		if self := member.cfg.Snapshot().Farm("web").Self; self.Live.Chosen() != 0 {
			t.Error("the member counted the front's choice as its own")
		}
		time.Sleep(time.Second) // fake time
		var s node.Service
		member.site.Load().Origins[0].Meter.Read(&s, time.Now())
		if s.Served != 1 || s.InFlight != 0 || s.Completions != 1 || s.Arrivals != 1 {
			t.Errorf("unexpected meter reading at the member: %+v", s)
		}
	})
}

// Each case is proxied to a local origin that echoes the request.
func TestForwardedRequestHeaders(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web")
		l.serve("127.0.0.1:8080", http.HandlerFunc(echo))
		s := l.webSite()
		s.Origins = []*Origin{newTestOrigin("web", "127.0.0.1:8080")}
		s.Trusted = []netip.Prefix{netip.MustParsePrefix("192.0.2.9/32")}
		l.serveAgent("front", frontAddr, s)
		for _, tc := range []struct {
			what, from string
			head       []string
			want       map[string][]string // headers at the origin; nil means absent
		}{
			{
				"headers named in Connection are removed first", clientAddr,
				[]string{"Connection: X-Forwarded-For, Backhand-Hop, X-Own", "X-Own: 1", "X-Other: 2"},
				map[string][]string{"X-Forwarded-For": {"192.0.2.7"}, "Backhand-Hop": nil, "X-Own": nil, "X-Other": {"2"}, "Connection": nil},
			},
			{
				"hop-by-hop fields", clientAddr,
				[]string{"Keep-Alive: 5", "Proxy-Connection: x", "Proxy-Authorization: x", "TE: gzip", "Upgrade: h2c", "Connection: Upgrade, HTTP2-Settings", "HTTP2-Settings: x"},
				map[string][]string{
					"Keep-Alive": nil, "Proxy-Connection": nil, "Proxy-Authorization": nil, "Te": nil, "Upgrade": nil, "Http2-Settings": nil,
				},
			},
			{
				"forwarding headers from a client", clientAddr,
				[]string{"X-Forwarded-For: 1.2.3.4", "X-Forwarded-Port: 1", "X_Forwarded_For: 1.2.3.4", "Forwarded: for=1.2.3.4", "X-Forwarded-Server: x"},
				map[string][]string{
					"X-Forwarded-For": {"192.0.2.7"}, "X-Forwarded-Port": {"80"}, "X_forwarded_for": nil, "X-Forwarded-Server": nil,
					"Forwarded": {"for=192.0.2.7;host=example.com;proto=http;by=_" + headers.Pseudonym(idOf("front"))},
				},
			},
			{
				"other client identity headers", clientAddr,
				[]string{"X-Real-IP: 1.2.3.4", "Client-IP: 1.2.3.4", "True-Client-IP: 1.2.3.4", "X_Real_IP: 1.2.3.4", "X-Real-IPs: 5"},
				map[string][]string{
					"X-Real-Ip": nil, "Client-Ip": nil, "True-Client-Ip": nil, "X_real_ip": nil, "X-Real-Ips": {"5"},
				},
			},
			{
				"client identity headers from a trusted proxy", "192.0.2.9",
				[]string{"X-Real-IP: 1.2.3.4", "Client-IP: 1.2.3.4", "True-Client-IP: 1.2.3.4", "X_Real_IP: 5.6.7.8"},
				map[string][]string{
					"X-Real-Ip": {"1.2.3.4"}, "Client-Ip": {"1.2.3.4"}, "True-Client-Ip": {"1.2.3.4"}, "X_real_ip": nil,
				},
			},
			{
				"forwarding headers from a trusted proxy", "192.0.2.9",
				[]string{"X-Forwarded-For: 1.2.3.4", "X-Forwarded-Port: 1", "X_Forwarded_For: 5.6.7.8"},
				map[string][]string{"X-Forwarded-For": {"1.2.3.4, 192.0.2.9"}, "X-Forwarded-Port": {"1"}, "X_forwarded_for": nil},
			},
			{
				"internal headers", clientAddr,
				[]string{"Backhand-Load: 1", "Backhand-Limit: 2", "Backhand-Proof: 4", "BACKHAND_Refused: x", "Backhanded: 3"},
				map[string][]string{
					"Backhand-Load": nil, "Backhand-Limit": nil, "Backhand-Proof": nil, "Backhand_refused": nil, "Backhanded": {"3"},
				},
			},
			{
				"Via and CDN-Loop of other proxies", clientAddr,
				[]string{"Via: 1.0 other (a, b)", "CDN-Loop: cdn; loops=1", "Connection: CDN-Loop"},
				map[string][]string{"Via": {"1.0 other (a, b)"}, "Cdn-Loop": {"cdn; loops=1, " + loopEntry("front")}},
			},
			{
				"the Proxy header, which CGI turns into HTTP_PROXY", "192.0.2.9",
				[]string{"Proxy: http://192.0.2.66", "PROXY: http://192.0.2.66"},
				map[string][]string{"Proxy": nil},
			},
			{
				"no extra headers are added", clientAddr, nil,
				map[string][]string{"User-Agent": nil, "Accept-Encoding": nil, "Accept": nil},
			},
			{
				"an idempotency key passes", clientAddr,
				[]string{"Idempotency-Key: 7", "Cookie: a=b; c=d"},
				map[string][]string{"Idempotency-Key": {"7"}, "Cookie": {"a=b; c=d"}},
			},
		} {
			got := l.sendTo(frontAddr, tc.from, rawRequest("GET", "/", tc.head...))
			for name, want := range tc.want {
				if d := cmp.Diff(want, echoedHeader(got.body, name)); d != "" {
					t.Errorf("%s: the origin received %s (-want +got):\n%s", tc.what, name, d)
				}
			}
		}
	})
}

func TestLocalResponses(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.serve("127.0.0.1:8080", respondWithName("physical"))
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		h := l.serveAgent("front", frontAddr, &Settings{
			Routes: l.routes(
				route.Route{Path: "/app", Farm: "web", Chain: l.chain()},
				route.Route{Path: "/none", Farm: "nobody", Chain: l.chain()},
			),
			StatusPath: "/backhand/", Status: respondWithName("status"),
		})
		for _, tc := range []struct {
			what, request string
			status        int
			body          string // expected substring
			reason        string
		}{
			{"a route", rawRequest("GET", "/app/x"), 200, "physical", ""},
			{"an absolute target", "GET http://example.com/app HTTP/1.1\nHost: other\n\n", 200, "physical", ""},
			{"CONNECT", "CONNECT a:80 HTTP/1.1\nHost: a:80\n\n", 405, "does not support", "method"},
			{"a loop", rawRequest("GET", "/app", "Via: 1.1 x, 1.1 "+strings.ToUpper(headers.Pseudonym(idOf("front")))), 508, "loop detected", "loop"},
			{"no route", rawRequest("GET", "/else"), 404, "No route", "route"},
			{"an ambiguous path", rawRequest("GET", "/app/../else"), 400, `ambiguous because it contains "app/.."`, "readings"},
			{"a path that is encoded without need", rawRequest("GET", "/%61pp"), 200, "physical", ""},
			{"an ambiguous path with only one route", rawRequest("GET", "/app/x/../y"), 200, "physical", ""},
			{"a path with a fragment", rawRequest("GET", "/app#x"), 400, "unencoded character", "target"},
			{"a farm without members", rawRequest("GET", "/none"), 503, `farm "nobody"`, "empty"},
			{"the status page", rawRequest("GET", "/backhand/x"), 200, "status", "status"},
			{"the bare status path", rawRequest("GET", "/backhand?a=1"), 200, "status", "status"},
			{"the status page, percent-encoded", rawRequest("GET", "/%62ackhand/x"), 200, "status", "status"},
			{"the status page behind two slashes", rawRequest("GET", "//backhand/x"), 200, "status", "status"},
			{"the status page with parameters", rawRequest("GET", "/backhand;a/x"), 200, "status", "status"},
			{"the status page with a slash encoded", rawRequest("GET", "/backhand%2Fx"), 400, `because it contains "backhand%2Fx"`, "readings"},
			{"the status page behind a backslash", rawRequest("GET", "/\\backhand"), 400, "is ambiguous", "readings"},
			{"a route behind two slashes", rawRequest("GET", "//app/x"), 200, "physical", ""},
			{"two slashes after a dot segment", rawRequest("GET", "/x/..//app/x"), 400, "is ambiguous", "readings"},
			{"a backslash that bypasses a route", rawRequest("GET", "/\\app/x"), 400, "is ambiguous", "readings"},
			{"a backslash as segment separator", rawRequest("GET", "/app\\x"), 400, "is ambiguous", "readings"},
			{"slashes that change no route", rawRequest("GET", "/app//x\\y//"), 200, "physical", ""},
			{"parameters of a segment, which do not count", rawRequest("GET", "/app;a/x"), 200, "physical", ""},
			{"parameters that some read as a dot segment", rawRequest("GET", "/app/..;a/x"), 400, `because it contains "..;a"`, "readings"},
			{"a target of another scheme", rawRequest("GET", "x:/foo://h/app"), 400, "does not match the method", "target_form"},
			{"the status page through a dot segment", rawRequest("GET", "/app/../backhand/"), 400, "is ambiguous", "readings"},
			{"the status page precedes loop detection", rawRequest("GET", "/backhand/", "Via: 1.1 "+headers.Pseudonym(idOf("front"))), 200, "status", "status"},
			{"TRACE that may go no further", rawRequest("TRACE", "/app", "Max-Forwards: 0"), 405, "", "method"},
			{"OPTIONS that may go no further", rawRequest("OPTIONS", "/app", "Max-Forwards: 0"), 204, "", "options"},
			{"a hop header from a client", rawRequest("GET", "/app", "Backhand-Hop: v1 x web 1.2.3.4 http"), 421, "not trusted", "hop"},
		} {
			got := l.send(tc.request)
			if got.StatusCode != tc.status || !strings.Contains(got.body, tc.body) {
				t.Errorf("%s: got %d %q, want %d and %q", tc.what, got.StatusCode, got.body, tc.status, tc.body)
			}
			if o := l.outcome(); o.Status != tc.status || o.Reason != tc.reason || (o.Err != nil) != (tc.status >= 400) {
				t.Errorf("%s: outcome %d, %q, %v; want %d, %q", tc.what, o.Status, o.Reason, o.Err, tc.status, tc.reason)
			}
			if missing := missingHeader(got); missing != "" {
				t.Errorf("%s: the field %s is missing or wrong in %v", tc.what, missing, got.Header)
			}
			if tc.status >= 400 && (!strings.HasSuffix(withoutRequestID(got.body), ".\n") || got.Header.Get("Content-Type") != "text/plain; charset=utf-8") {
				t.Errorf("%s: got %q, want a sentence in plain text", tc.what, got.body)
			}
		}
		if n := h.InFlight(); n != 0 {
			t.Errorf("got %d requests in flight, want 0", n)
		}
	})
}

// missingHeader returns the name of a header that the status requires but the response lacks.
func missingHeader(got reply) string {
	for status, want := range map[int][2]string{
		405: {"Allow", "GET"}, 204: {"Allow", "GET"}, 503: {"Retry-After", "1"},
		421: {"Backhand-Refused", "hop"},
	} {
		if got.StatusCode == status && !strings.HasPrefix(got.Header.Get(want[0]), want[1]) {
			return want[0]
		}
	}
	return ""
}

func TestUnroutedRequestGoesToLocalOrigin(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web", "api")
		l.serve("127.0.0.1:8080", respondWithName("web"))
		l.serve("127.0.0.1:8081", respondWithName("api"))
		web, api := newTestOrigin("web", "127.0.0.1:8080"), newTestOrigin("api", "127.0.0.1:8081")
		h := l.serveAgent("front", frontAddr, &Settings{Origins: []*Origin{web}})
		marked := *api
		marked.Default = true
		for _, tc := range []struct {
			what    string
			origins []*Origin
			status  int
			body    string
		}{
			{"the only one", []*Origin{web}, 200, "web"},
			{"the one that is marked", []*Origin{web, &marked}, 200, "api"},
			{"two, none marked", []*Origin{web, api}, 404, "No route"},
			{"one that is down", []*Origin{newTestOrigin("web", "127.0.0.1:9")}, 502, `farm "web"`},
		} {
			h.SetSite(&Settings{Origins: tc.origins})
			got := l.get("/")
			if got.StatusCode != tc.status || !strings.Contains(got.body, tc.body) {
				t.Errorf("%s: got %d %q, want %d %q", tc.what, got.StatusCode, got.body, tc.status, tc.body)
			}
			if o := l.outcome(); o.Route != "" || o.Self != (tc.status != 404) {
				t.Errorf("%s: the outcome has route %q, self %v", tc.what, o.Route, o.Self)
			}
		}
	})
}

func TestHop(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startTwoAgents(l)
		l.addNode("www2", "10.0.0.3:80", "web")
		hopOf := func(sender, farm string) string {
			return "Backhand-Hop: " + string(hop.Info{Sender: idOf(sender), Farm: farm, Client: netip.MustParseAddr("192.0.2.7"), Proto: "https"}.Append(nil))
		}
		for _, tc := range []struct {
			what, from, field string
			status            int
			refused           string
		}{
			{"from the front itself", "10.0.0.1", hopOf("front", "web"), 200, ""},
			{"from a client", "192.0.2.7", hopOf("front", "web"), 421, "hop"},
			{"from an accepted address that has another id", "10.0.0.3", hopOf("front", "web"), 421, "hop"},
			{"from an accepted address without a node", "10.0.0.77", hopOf("front", "web"), 421, "hop"},
			{"from an unknown node", "10.0.0.1", hopOf("ghost", "web"), 421, "hop"},
			{"malformed", "10.0.0.1", "Backhand-Hop: v1 web", 421, "hop"},
			{"for a farm that is not served", "10.0.0.1", hopOf("front", "api"), 503, "origin"},
		} {
			got := l.sendTo("10.0.0.2:80", tc.from, rawRequest("GET", "/", tc.field, "X-Forwarded-For: 192.0.2.7", "Forwarded: for=192.0.2.7", "X-Real-IP: 192.0.2.7"))
			if got.StatusCode != tc.status || got.Header.Get("Backhand-Refused") != tc.refused {
				t.Errorf("%s: %d, refused %q; want %d, %q", tc.what, got.StatusCode, got.Header.Get("Backhand-Refused"), tc.status, tc.refused)
			}
			if tc.status != 200 {
				continue
			}
			if d := cmp.Diff([]string{"192.0.2.7"}, echoedHeader(got.body, "X-Forwarded-For")); d != "" {
				t.Errorf("%s: a hop changed X-Forwarded-For (-want +got):\n%s", tc.what, d)
			}
			if d := cmp.Diff([]string{"192.0.2.7"}, echoedHeader(got.body, "X-Real-Ip")); d != "" {
				t.Errorf("%s: a hop changed X-Real-IP (-want +got):\n%s", tc.what, d)
			}
			if d := cmp.Diff([]string{"for=192.0.2.7"}, echoedHeader(got.body, "Forwarded")); d != "" {
				t.Errorf("%s: a hop changed Forwarded (-want +got):\n%s", tc.what, d)
			}
		}
	})
}

// A request is forwarded between agents at most once. The receiving agent serves it locally, even
// if its own balancing chain would pick another member.
func TestOneHopOnly(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addNode("www2", "10.0.0.3:80", "web")
		l.serve("127.0.0.1:8081", respondWithName("one"))
		l.serve("127.0.0.1:8082", respondWithName("two"))
		l.serveAgent("front", frontAddr, l.webSite("order www1"))
		s := l.webSite("order www2")
		s.Origins = []*Origin{newTestOrigin("web", "127.0.0.1:8081")}
		l.serveAgent("www1", "10.0.0.2:80", s)
		l.serveAgent("www2", "10.0.0.3:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8082")}})
		if got := l.get("/"); got.body != "one" {
			t.Errorf("a request that came over a hop is served by %q, want one", got.body)
		}
		if got := l.sendTo("10.0.0.2:80", clientAddr, rawRequest("GET", "/")); got.body != "two" {
			t.Errorf("a request from a client is served by %q, want two", got.body)
		}
	})
}

func TestHopHeadersDependOnMemberKind(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web")
		l.addNode("direct", "10.0.0.5:80", "web").AnnounceOnly = true
		l.addPhysical("web", "phys", "http://127.0.0.1:8088")
		for _, addr := range []string{"10.0.0.5:80", "127.0.0.1:8088", "127.0.0.1:8080"} {
			l.serve(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Backhand-Load", "n=1 c=1 mu=1")
				w.Header().Set("Backhand-Proof", "v1")
				w.Header().Set("Backhand-Refused", "origin")
				w.Header().Set("Trailer", "Backhand-Sum, X-Sum")
				w.WriteHeader(503) // an ordinary response, since only agents can refuse requests
				echo(w, r)
				w.Header().Set("Backhand-Sum", "1")
				w.Header().Set("X-Sum", "2")
				w.Header().Set(http.TrailerPrefix+"Backhand-Late", "3")
				w.Header().Set(http.TrailerPrefix+"X-Late", "4")
			}))
		}
		h := l.serveAgent("front", frontAddr, l.webSite())
		for _, who := range []string{"direct", "phys", "front"} {
			s := l.webSite("order " + who)
			s.Origins = []*Origin{newTestOrigin("web", "127.0.0.1:8080")}
			h.SetSite(s)
			got := l.get("/")
			if got.StatusCode != 503 || strings.Contains(got.body, "Backhand") {
				t.Errorf("%s gets:\n%s", who, got.body)
			}
			for name := range got.Header {
				if strings.HasPrefix(name, "Backhand") {
					t.Errorf("%s: the client received %s", who, name)
				}
			}
			if d := cmp.Diff(http.Header{"X-Sum": {"2"}, "X-Late": {"4"}}, got.Trailer); d != "" {
				t.Errorf("%s: trailers (-want +got):\n%s", who, d)
			}
			o := l.outcome()
			if o.Member == nil || o.Member.Name != who || o.Self != (who == "front") || o.Err != nil || o.Refusals != 0 {
				t.Errorf("%s: outcome %+v", who, o)
			}
			if live := l.liveOf("web", who); live.Failed() != 1 || live.Refused() != 0 || live.Outstanding() != 0 {
				t.Errorf("%s: failed %d, refused %d, outstanding %d; want 1, 0, 0", who, live.Failed(), live.Refused(), live.Outstanding())
			}
			if h := l.liveOf("web", who).LastHeard(); who != "front" && h.At != 0 {
				t.Errorf("%s is not an agent, but its load report was recorded: %+v", who, h)
			}
		}
	})
}

func TestResponsesPassUnchanged(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			h := w.Header()
			switch r.URL.Path {
			case "/plain":
				h["Content-Type"], h["Date"] = nil, []string{"Thu, 01 Jan 1970 00:00:00 GMT"}
				_, _ = io.WriteString(w, "<html>")
			case "/hints":
				h.Set("Link", "</x>; rel=preload")
				h.Set("Backhand-Load", "1")
				w.WriteHeader(103)
				h.Del("Backhand-Load")
				w.WriteHeader(204)
			case "/hidden":
				h.Set("Connection", "X-Private, Via")
				h.Set("X-Private", "1")
				h.Set("Keep-Alive", "1")
				h.Set("Content-Encoding", "gzip")
				_, _ = w.Write([]byte{0x1f, 0x8b})
			}
		}))
		l.serveAgent("front", frontAddr, l.webSite())
		if got := l.get("/plain"); got.Header["Content-Type"] != nil || got.Header.Get("Date")[:3] != "Thu" || got.body != "<html>" {
			t.Errorf("a response without type comes as %+v", got.Header)
		}
		got := l.get("/hidden")
		if got.Header["X-Private"] != nil || got.Header["Keep-Alive"] != nil || got.body != "\x1f\x8b" || len(got.Header["Via"]) != 1 {
			t.Errorf("hop-by-hop headers of a response: %+v, body %q", got.Header, got.body)
		}
		c := l.conn(clientAddr, frontAddr)
		go func() { _, _ = io.WriteString(c, "GET /hints HTTP/1.1\r\nHost: x\r\n\r\n") }()
		r := bufio.NewReader(c)
		first, err := http.ReadResponse(r, nil)
		if err != nil || first.StatusCode != 103 || first.Header.Get("Link") == "" || first.Header.Get("Backhand-Load") != "" {
			t.Errorf("early hints come as %+v, %v", first, err)
		}
		if second, err := http.ReadResponse(r, nil); err != nil || second.StatusCode != 204 {
			t.Errorf("after the early hints: got %+v, %v, want 204", second, err)
		}
	})
}

func TestRedirect(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web")
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", respondWithName("p"))
		l.serve("127.0.0.1:8081", respondWithName("self"))
		h := l.serveAgent("front", frontAddr, l.webSite())
		for _, tc := range []struct {
			what     string
			chain    []string
			location string // empty: proxied instead of redirected
			body     string
		}{
			{"to a host", []string{"order p", "redirect www.example:8080"}, "http://www.example:8080/a%7e?b;c", "This request is redirected"},
			{"proxied if there is no host", []string{"order p", "redirect"}, "", "p"},
			{"never to oneself", []string{"order front", "redirect www.example"}, "", "self"},
			{"proxied if the host has a path", []string{"order p", "redirect evil.example/x"}, "", "p"},
			{"proxied if the host has a space", []string{"order p", "redirect evil.example X"}, "", "p"},
		} {
			s := l.webSite(tc.chain...)
			s.Origins = []*Origin{newTestOrigin("web", "127.0.0.1:8081")}
			h.SetSite(s)
			got := l.get("/a%7e?b;c")
			if got.Header.Get("Location") != tc.location || !strings.HasPrefix(got.body, tc.body) || (got.StatusCode == 302) != (tc.location != "") {
				t.Errorf("%s: %d, Location %q, %q", tc.what, got.StatusCode, got.Header.Get("Location"), got.body)
			}
			if o := l.outcome(); o.Err != nil || (o.Status == 302 && (o.Reason != "redirect" || o.Attempts != 0 || o.Member.Name != "p")) {
				t.Errorf("%s: outcome %+v", tc.what, o)
			}
		}
	})
}

func TestSetSiteDoesNotAffectRequestsInFlight(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		goOn := make(chan struct{})
		l.addPhysical("old", "o", "http://127.0.0.1:8081")
		l.addPhysical("new", "n", "http://127.0.0.1:8082")
		l.serve("127.0.0.1:8081", respondWithName("old"))
		l.serve("127.0.0.1:8082", respondWithName("new"))
		l.addPhysical("gate", "g", "http://127.0.0.1:8083")
		l.serve("127.0.0.1:8083", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { <-goOn; _, _ = io.WriteString(w, "late") }))
		site := func(farm string) *Settings {
			return &Settings{Routes: l.routes(
				route.Route{Path: "/", Farm: farm, Chain: l.chain()}, route.Route{Path: "/gate", Farm: "gate", Chain: l.chain()},
			)}
		}
		h := l.serveAgent("front", frontAddr, site("old"))
		slow := make(chan reply, 1)
		go func() { slow <- l.get("/gate") }()
		// This request's body arrives after the reload, and so its member is chosen after the
		// reload too. The old configuration must still apply.
		c := l.conn(clientAddr, frontAddr)
		write(t, c, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\na")
		synctest.Wait()
		if h.InFlight() != 2 {
			t.Errorf("%d requests in flight, want 2", h.InFlight())
		}
		next := site("new")
		next.ResponseHead = time.Hour // also replaces the connections
		h.SetSite(next)
		write(t, c, "b")
		if got := l.read(c, "POST"); got.body != "old" {
			t.Errorf("a request from before the reload goes to %q", got.body)
		}
		if got := l.get("/"); got.body != "new" {
			t.Errorf("a request after the reload goes to %q", got.body)
		}
		drained := make(chan error, 2)
		go func() { drained <- h.Drain(t.Context()) }()
		go func() { drained <- h.Drain(t.Context()) }()
		synctest.Wait()
		select {
		case err := <-drained:
			t.Fatalf("Drain did not wait: %v", err)
		default:
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := h.Drain(short); err == nil || !strings.Contains(err.Error(), "1 requests") {
			t.Errorf("Drain with a one-second deadline returned %v", err)
		}
		close(goOn)
		if got := <-slow; got.body != "late" {
			t.Errorf("the slow request got %q", got.body)
		}
		for range 2 {
			if err := <-drained; err != nil {
				t.Errorf("Drain: %v", err)
			}
		}
		if l.outcomeCount() != 3 {
			t.Errorf("%d outcomes, want 3", l.outcomeCount())
		}
	})
}

func write(t *testing.T, w io.Writer, s string) {
	t.Helper()
	if _, err := io.WriteString(w, s); err != nil {
		t.Fatal(err)
	}
}

func TestFailedHandshakesAreLoggedWithRateLimit(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		const addr = "10.0.0.1:443"
		var log bytes.Buffer
		h := l.serveAgent("front", frontAddr, &Settings{})
		h.cfg.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		l.listen(addr, h, ServerConfig{TLS: &tls.Config{}})
		for _, n := range []int{logBurst + 5, 1} {
			time.Sleep(logPeriod)
			for range n {
				_ = tls.Client(l.conn(clientAddr, addr), &tls.Config{ServerName: "a.test"}).Handshake()
			}
			synctest.Wait()
		}
		got := log.String()
		if strings.Count(got, "server_name=a.test") != logBurst+1 || !strings.Contains(got, "suppressed=5") {
			t.Error(got)
		}
	})
}
