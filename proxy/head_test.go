package proxy

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// The port is that which the client has asked for, whoever hands the request on, and once.
func TestForwardedPort(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addPhysical("web", "app1", "http://127.0.0.1:8080")
		var seen []string
		l.serve("127.0.0.1:8080", http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { seen = r.Header["X-Forwarded-Port"] }))
		h := l.agent("front", frontAddr, &Site{})
		l.agent("www1", "10.0.0.2:80", &Site{Origins: []*Origin{origin("web", "127.0.0.1:8080")}})
		const proxyAddr = "192.0.2.9"
		for _, member := range []string{"app1", "www1"} {
			s := l.toWeb("order " + member)
			s.Trusted = []netip.Prefix{netip.MustParsePrefix(proxyAddr + "/32")}
			h.SetSite(s)
			for _, tc := range []struct{ what, from, request, want string }{
				{"none in Host", clientAddr, "GET / HTTP/1.1\nHost: a\n\n", "80"},
				{"one in Host", clientAddr, "GET / HTTP/1.1\nHost: [::1]:8443\n\n", "8443"},
				{"no Host", clientAddr, "GET / HTTP/1.0\n\n", "80"},
				{"the client's own word", clientAddr, "GET / HTTP/1.1\nHost: a\nX-Forwarded-Port: 1\nX-Forwarded-Proto: https\n\n", "80"},
				{"that of a proxy", proxyAddr, "GET / HTTP/1.1\nHost: a\nX-Forwarded-Port: 1\n\n", "1"},
				{"a proxy with TLS that says none", proxyAddr, "GET / HTTP/1.1\nHost: a\nX-Forwarded-Proto: https\n\n", "443"},
				{"a proxy that says it with the host", proxyAddr, "GET / HTTP/1.1\nHost: a:1\nX-Forwarded-Host: b:2\n\n", "2"},
			} {
				if l.sendTo(frontAddr, tc.from, tc.request); !slices.Equal(seen, []string{tc.want}) {
					t.Errorf("%s, at %s: %q, want %s", tc.what, member, seen, tc.want)
				}
			}
		}
	})
}

// Servers behind CGI, FastCGI and WSGI know bodies of known length only: what is here has one.
func TestBodiesHaveALength(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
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
		h := l.agent("front", frontAddr, &Site{})
		l.agent("www1", "10.0.0.2:80", &Site{Origins: []*Origin{origin("web", "127.0.0.1:8080")}})
		for _, member := range []string{"app1", "www1", "app2"} {
			h.SetSite(l.toWeb("order " + member))
			for _, tc := range []struct{ what, request, want string }{
				{"in chunks", "POST / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n3\nabc\n2\nde\n0\n\n", `["5"] [] abcde map[]`},
				{"in no chunk", "PATCH / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n0\n\n", `["0"] []  map[]`},
				{"with trailers", "POST / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n3\nabc\n0\nX-Sum: 1\n\n", `[] [chunked] abc map[X-Sum:[1]]`},
				{"none, where there may be one", "POST / HTTP/1.1\nHost: a\n\n", `["0"] []  map[]`},
				{"none", "GET / HTTP/1.1\nHost: a\n\n", `[] []  map[]`},
				{"none, of another method", "DELETE / HTTP/1.1\nHost: a\n\n", `[] []  map[]`},
			} {
				if member == "app2" && strings.Contains(tc.request, "X-Sum") {
					continue // net/http shows only trailers that were announced in HTTP/2
				}
				if got := l.send(tc.request); got.body != tc.want {
					t.Errorf("%s, at %s: %s, want %s", tc.what, member, got.body, tc.want)
				}
			}
		}
	})
}

// In HTTP/2 a request without a body need not say so.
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
			{"POST", io.NopCloser(strings.NewReader("")), `["0"] []`}, // it ends with a frame of its own
			{"POST", io.NopCloser(strings.NewReader("hello")), `["5"] []`},
		} {
			req, err := http.NewRequestWithContext(t.Context(), tc.method, "http://example.com/", tc.body)
			if err != nil {
				t.Fatal(err)
			}
			if _, body := fetch(tr, req); body != tc.want {
				t.Errorf("%s: the member gets %s, want %s", tc.method, body, tc.want)
			}
		}
	})
}
