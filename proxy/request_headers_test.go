package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/route"
)

// X-Forwarded-Port appears once and has the port that the client used, however the request is
// forwarded.
func TestForwardedPort(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addPhysical("web", "app1", "http://127.0.0.1:8080")
		var seen []string
		l.serve("127.0.0.1:8080", http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { seen = r.Header["X-Forwarded-Port"] }))
		h := l.serveAgent("front", frontAddr, &Settings{})
		l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}})
		const proxyAddr = "192.0.2.9"
		for _, member := range []string{"app1", "www1"} {
			s := l.webSite("order " + member)
			s.Trusted = []netip.Prefix{netip.MustParsePrefix(proxyAddr + "/32")}
			h.SetSite(s)
			for _, tc := range []struct{ what, from, request, want string }{
				{"no port in Host", clientAddr, "GET / HTTP/1.1\nHost: a\n\n", "80"},
				{"a port in Host", clientAddr, "GET / HTTP/1.1\nHost: [::1]:8443\n\n", "8443"},
				{"no Host", clientAddr, "GET / HTTP/1.0\n\n", "80"},
				{"an untrusted client's header", clientAddr, "GET / HTTP/1.1\nHost: a\nX-Forwarded-Port: 1\nX-Forwarded-Proto: https\n\n", "80"},
				{"a trusted proxy's header", proxyAddr, "GET / HTTP/1.1\nHost: a\nX-Forwarded-Port: 1\n\n", "1"},
				{"a TLS proxy that sends no port", proxyAddr, "GET / HTTP/1.1\nHost: a\nX-Forwarded-Proto: https\n\n", "443"},
				{"a port in X-Forwarded-Host", proxyAddr, "GET / HTTP/1.1\nHost: a:1\nX-Forwarded-Host: b:2\n\n", "2"},
			} {
				l.sendTo(frontAddr, tc.from, tc.request)
				if !slices.Equal(seen, []string{tc.want}) {
					t.Errorf("%s, at %s: %q, want %s", tc.what, member, seen, tc.want)
				}
			}
		}
	})
}

// CGI, FastCGI and WSGI applications need a Content-Length, so a fully buffered body gets one.
func TestBodiesHaveALength(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.streams = true
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addPhysical("web", "app1", "http://127.0.0.1:8080")
		l.addPhysical("web", "app2", "h2c://127.0.0.1:8082")
		see := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			fmt.Fprintf(w, "%q %v %s %v", r.Header["Content-Length"], r.TransferEncoding, body, r.Trailer)
		})
		l.serve("127.0.0.1:8080", see)
		l.serveH2C("127.0.0.1:8082", see)
		h := l.serveAgent("front", frontAddr, &Settings{})
		l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}})
		for _, member := range []string{"app1", "www1", "app2"} {
			h.SetSite(l.webSite("order " + member))
			for _, tc := range []struct{ what, request, want string }{
				{"in chunks", "POST / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n3\nabc\n2\nde\n0\n\n", `["5"] [] abcde map[]`},
				{"an empty chunked body", "PATCH / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n0\n\n", `["0"] []  map[]`},
				{"with trailers", "POST / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n3\nabc\n0\nX-Sum: 1\n\n", `[] [chunked] abc map[X-Sum:[1]]`},
				{"a POST without a body", "POST / HTTP/1.1\nHost: a\n\n", `["0"] []  map[]`},
				{"none", "GET / HTTP/1.1\nHost: a\n\n", `[] []  map[]`},
				{"a DELETE without a body", "DELETE / HTTP/1.1\nHost: a\n\n", `[] []  map[]`},
			} {
				if member == "app2" && strings.Contains(tc.request, "X-Sum") {
					continue // in HTTP/2, net/http exposes only trailers that were announced
				}
				if got := l.send(tc.request); got.body != tc.want {
					t.Errorf("%s, at %s: %s, want %s", tc.what, member, got.body, tc.want)
				}
			}
		}
	})
}

// HTTP/2 clients may omit Content-Length from a request without a body. The proxy adds the header
// for methods such as POST, where members expect it.
func TestHTTP2WithoutABodyHasALength(t *testing.T) {
	see := func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%q %v", r.Header["Content-Length"], r.TransferEncoding)
	}
	inHTTP2(t, see, func(t *testing.T, _ *lab, tr *http.Transport) {
		for _, tc := range []struct {
			method string
			body   io.Reader
			want   string
		}{
			{"POST", http.NoBody, `["0"] []`},
			{"PUT", http.NoBody, `["0"] []`},
			{"GET", http.NoBody, `[] []`},
			{"DELETE", http.NoBody, `[] []`},
			{"POST", io.NopCloser(strings.NewReader("")), `["0"] []`}, // ends with a separate empty frame
			{"POST", io.NopCloser(strings.NewReader("hello")), `["5"] []`},
		} {
			req, err := http.NewRequestWithContext(t.Context(), tc.method, "http://example.com/", tc.body)
			if err != nil {
				t.Fatal(err)
			}
			if _, body := fetch(tr, req); body != tc.want {
				t.Errorf("%s: the member received %s, want %s", tc.method, body, tc.want)
			}
		}
	})
}

// Balancing steps must see the same headers when Explain simulates a request as when the request is
// real.
func TestQuestionHeaders(t *testing.T) {
	q := Question{Target: "/a?b=3", Header: http.Header{
		"Cookie": {"a=1", "a=2", "a=\n"}, "X-User": {"7"}, "no token": {"x"},
		"Content-Length": {"x"}, "Transfer-Encoding": {"x"}, "Connection": {"X-User"}, "Host": {"a b"},
	}}
	head, err := q.rawRequest()
	var req h1.Request
	if _, parse := h1.ParseRequest(head, nil, &req); err != nil || parse != nil {
		t.Fatalf("%q: %v, %v", head, err, parse)
	}
	f := headers.RequestValues{Section: &req.Section, RawQuery: "b=3"}
	got := [][]string{f.AppendCookies(nil, "a"), f.AppendQuery(nil, "b"), f.AppendHeader(nil, "x-user")}
	if d := cmp.Diff([][]string{{"1", "2"}, {"3"}, {"7"}}, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if n := len(f.Section.Fields); n != 3 {
		t.Errorf("%d headers", n)
	}
}

func TestMaxForwards(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", http.HandlerFunc(echo))
		l.serveAgent("front", frontAddr, l.webSite())
		for _, tc := range []struct{ method, in, want string }{
			{"OPTIONS", "3", "2"}, {"TRACE", "1", "0"}, {"GET", "0", "0"}, {"GET", "x", "x"},
		} {
			got := echoedHeader(l.send(rawRequest(tc.method, "/", "Max-Forwards: "+tc.in)).body, "Max-Forwards")
			if d := cmp.Diff([]string{tc.want}, got); d != "" {
				t.Errorf("%s with %s (-want +got):\n%s", tc.method, tc.in, d)
			}
		}
	})
}

// Fields that are forbidden in trailers are dropped from the trailers of requests and responses,
// even if the Trailer header announced them.
func TestForbiddenTrailersAreDropped(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.streams = true
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		all := []string{
			"Authorization", "Cookie", "Set-Cookie", "Content-Type", "content_encoding", "Host", "Proxy-Authorization", "If-Match", "Expect",
			"Max-Forwards", "Range", "Age", "Date", "Location", "Vary", "Cache-Control", "X-Real-IP", "X-Forwarded-For", "Via", "Backhand-Load",
		}
		want := http.Header{"Content-Digest": {"d"}, "Etag": {"e"}, "Grpc-Status": {"0"}}
		l.serve("127.0.0.1:8080", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			if d := cmp.Diff(want, r.Trailer); d != "" {
				t.Errorf("the origin received trailers (-want +got):\n%s", d)
			}
			w.Header().Set("Trailer", "Set-Cookie, ETag")
			_, _ = io.WriteString(w, "x")
			for _, name := range all {
				w.Header().Set(http.TrailerPrefix+name, "late")
			}
			for name, v := range want {
				w.Header()[http.TrailerPrefix+name] = v
			}
		}))
		l.serveAgent("front", frontAddr, l.webSite())
		late := "Content-Length: 7\nContent-Digest: d\nETag: e\nGrpc-Status: 0\n"
		for _, name := range all {
			late += name + ": late\n"
		}
		for _, announced := range []string{"", "Trailer: Cookie, Authorization, ETag\n"} {
			got := l.send("POST / HTTP/1.1\nHost: x\nTransfer-Encoding: chunked\n" + announced + "\n3\nabc\n0\n" + late + "\n")
			if d := cmp.Diff(want, got.Trailer); d != "" {
				t.Errorf("the client received trailers (-want +got):\n%s", d)
			}
		}
	})
}

// sectionOf parses header lines.
func sectionOf(lines ...string) *h1.Section {
	return &requestOf(lines...).Section
}

// requestOf returns a parsed GET for example.com with the given header lines.
func requestOf(lines ...string) *h1.Request {
	req := new(h1.Request)
	head := "GET / HTTP/1.1\r\nHost: example.com\r\n"
	for _, l := range lines {
		head += l + "\r\n"
	}
	if _, err := h1.ParseRequest([]byte(head+"\r\n"), nil, req); err != nil {
		panic(err)
	}
	return req
}

func TestStepsThatReadHeadersDoNotAllocate(t *testing.T) {
	f := candidacytest.Cluster("www1\nwww2\nwww3")
	fields := &headers.RequestValues{
		Section: sectionOf("Cookie: a=1; PHPSESSID=0a000002abc", "X-User: seven"), RawQuery: "id=3&PHPSESSID=0a000001",
	}
	for _, step := range []string{
		"bySession", "bySession none", "byHash cookie:a", "byHash query:id", "byHash header:X-User",
	} {
		c := candidacytest.Chain(candidacy.Builtin(), step)
		req := candidacytest.Request(f)
		list := make([]*node.Member, 0, 4)
		n := testing.AllocsPerRun(20, func() {
			req.Reset()
			req.Farm, req.Fields, req.Now = f, fields, candidacytest.Now()
			c.Select(req, c.AppendCandidates(list, req, nil))
		})
		if n > 0 {
			t.Errorf("%s allocates %v times", step, n)
		}
	}
}

func TestRawUTF8PassesAndObeysAccessRules(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(localOriginAddr, http.HandlerFunc(echo))
		closed := route.Rules{Allow: []netip.Prefix{}}
		l.startFrontAndMember(&Settings{Routes: l.routes(
			route.Route{Farm: "web", Chain: l.chain()}, route.Route{Path: "/büro", Rules: closed},
			route.Route{Path: "/caf%C3%A9", Rules: closed}, route.Route{Files: []string{"ö*"}, Rules: closed},
		)}, ConnSettings{})
		for target, want := range map[string]int{
			"/größe/voilà?q=größe": 200, "/?latin1=gr\xf6\xdfe": 200,
			"/büro/a": 403, "/b%c3%bcro": 403, "/café": 403, "/a/öl": 403,
			"/büro\xa0": 400, "/büro\u00a0": 400, "/büro\ufeff": 400, "/\xc0\xafbüro": 400,
		} {
			got := l.get(target)
			if got.StatusCode != want || (want == 200 && !strings.HasPrefix(got.body, "GET "+target+"\n")) {
				t.Errorf("%q: %d %q, want %d", target, got.StatusCode, got.body, want)
			}
		}
	})
}

func TestSignedExpectReachesOrigin(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(localOriginAddr, http.HandlerFunc(echo))
		l.startFrontAndMember(l.webSite(), ConnSettings{})
		for _, rest := range []string{"0\r\n\r\n", "2\r\n\r\nhi"} {
			c := l.conn(clientAddr, frontAddr)
			write(t, c, "PUT / HTTP/1.1\r\nHost: x\r\nExpect: 100-Continue\r\n"+
				"Authorization: AWS4-HMAC-SHA256 SignedHeaders=expect;host\r\nContent-Length: "+rest)
			r := bufio.NewReader(c)
			res, err := http.ReadResponse(r, nil)
			if err == nil && res.StatusCode == 100 {
				res, err = http.ReadResponse(r, nil)
			}
			if err != nil {
				t.Fatal(err)
			}
			if seen, _ := io.ReadAll(res.Body); !strings.Contains(string(seen), "Expect: 100-Continue\n") {
				t.Errorf("the origin received:\n%s", seen)
			}
		}
	})
}

// An origin always receives the Via entries of third-party proxies. It receives the entries of
// agents only if the via setting is on. This must also hold if the front is an older version that
// always adds its entry.
func TestViaOverAHop(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addNode("direct", "10.0.0.3:80", "web").AnnounceOnly = true
		var seen []string
		see := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { seen = r.Header["Via"] })
		l.serve("127.0.0.1:8080", see)
		l.serve("10.0.0.3:80", see)
		front, www1 := headers.Pseudonym(idOf("front")), headers.Pseudonym(idOf("www1"))
		h := l.serveAgent("front", frontAddr, l.webSite())
		behind := l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}})
		for _, tc := range []struct {
			what, member string
			via          bool
			want         []string
		}{
			{"an agent", "www1", false, []string{"1.0 x"}},
			{"a server that its agent only announces", "direct", false, []string{"1.0 x"}},
			{"an agent with Via enabled", "www1", true, []string{"1.0 x", "1.1 " + front, "1.1 " + www1}},
			{"an announced server with Via enabled", "direct", true, []string{"1.0 x", "1.1 " + front}},
		} {
			s := l.webSite("order " + tc.member)
			s.Via = tc.via
			h.SetSite(s)
			behind.SetSite(&Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}, Via: tc.via})
			l.get("/", "Via: 1.0 x")
			if !slices.Equal(seen, tc.want) {
				t.Errorf("%s: the server received Via %q, want %q", tc.what, seen, tc.want)
			}
		}
	})
}

// A loop through another proxy ends in 508 even if that proxy removes some headers.
func TestLoopsOverOtherProxies(t *testing.T) {
	for what, drops := range map[string][]string{
		"a proxy that forwards all headers":       nil,
		"a proxy that removes unknown headers":    {"Cdn-Loop"},
		"a proxy that removes forwarding headers": {"Via", "Forwarded", "X-Forwarded-For", "X-Forwarded-Host"},
		"a proxy that resets Via":                 {"Via"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr)
			l.addNode("www1", "10.0.0.2:80", "web")
			passes := 0
			back := func(to string) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					fields := []string{"Connection: close"}
					for name, values := range r.Header {
						for _, v := range values {
							if !slices.Contains(drops, name) {
								fields = append(fields, name+": "+v)
							}
						}
					}
					passes++
					if passes > 10 {
						w.WriteHeader(http.StatusTeapot)
						return
					}
					got := l.sendTo(to, "10.0.0.9", rawRequest(r.Method, r.RequestURI, fields...))
					w.WriteHeader(got.StatusCode)
					_, _ = io.WriteString(w, got.body)
				})
			}
			l.addPhysical("web", "proxy", "http://10.0.0.9:8080")
			l.serve("10.0.0.9:8080", back(frontAddr))
			l.serve("127.0.0.1:8080", back(frontAddr))
			h := l.serveAgent("front", frontAddr, l.webSite())
			l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}})
			for _, member := range []string{"proxy", "www1"} {
				for _, trusted := range []bool{false, true} {
					s := l.webSite("order " + member)
					if trusted {
						s.Trusted = []netip.Prefix{netip.MustParsePrefix("10.0.0.9/32")}
					}
					h.SetSite(s)
					passes = 0
					if got := l.get("/"); got.StatusCode != 508 || passes > 2 {
						t.Errorf("%s behind %s, trusted %v: got %d after %d rounds, want 508", what, member, trusted, got.StatusCode, passes)
					}
				}
			}
		})
	}
}
