package proxy

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/proxy/route"
)

func hourlyRate(n int, by string) route.Rules {
	return route.Rules{Rate: route.Rate{Requests: n, Per: time.Hour}, RateBy: by}
}

func TestRateKeySpellingsShareABucket(t *testing.T) {
	for by, tc := range map[string]struct{ first, other, same string }{
		"header:X-Api-Key": {"X-Api-Key: Bearer k1", "X-Api-Key: k2", "x-api-key: bearer   K1|X_Api_Key: Bearer k1|" +
			"X-Api-Key: a\nX-Api-Key: Bearer k1|X-Api-Key: Bearer k1\nX-Api-Key: b|X-Api-Key:\nX-Api-Key: Bearer\tk1"},
		"cookie:my_sid": {"Cookie: my_sid=k1", "Cookie: my_sid=k2", `Cookie: a=b;my_sid = "k1"|Cookie: MY.SID=%6b%31|` +
			"Cookie: my_sid=a; my_sid=k1|Cookie: my_sid=b\nCookie: my%5Fsid=k1"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			h := l.startHopWithSite(l.siteWithRoutes(route.Route{Farm: "web", Rules: hourlyRate(1, by)}), echo)
			want := func(status int, client, fields string) {
				t.Helper()
				if r := l.getAsHTTPS(client, "/", strings.Split(fields, "\n")...); r.StatusCode != status {
					t.Errorf("%s with %q: status %d, want %d", client, fields, r.StatusCode, status)
				}
			}
			name, _, _ := strings.Cut(tc.other, "k2")
			want(200, "192.0.2.1", tc.first)
			want(200, "192.0.2.1", tc.other)
			for fields := range strings.SplitSeq(tc.same, "|") {
				want(429, "192.0.2.2", fields)
			}
			want(200, "192.0.2.3", name+"192.0.2.1")
			want(200, "192.0.2.1", "A: b")
			want(429, "192.0.2.1", name)
			want(200, "192.0.2.2", "A: b")
			var many []string
			for i := range 40 {
				many = append(many, fmt.Sprint(name, "n", i))
				l.get("/", many[i], "X-Forwarded-For: 10.1.1.1")
			}
			want(400, "192.0.2.4", strings.Join(many, "\n"))
			if f := h.Findings(); len(f) > 0 {
				t.Errorf("clients with their own keys share no limit, but the findings are %v", f)
			}
		})
	}
}

func TestRateByKeyAddsToTheLimitByAddress(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		byAddress, byKey := hourlyRate(4, ""), hourlyRate(2, "header:K")
		byAddress.RateHeaders, byKey.RateHeaders = true, true
		h := l.startHopWithSite(l.siteWithRoutes(route.Route{Farm: "web", Rules: byAddress}, route.Route{Path: "/api", Rules: byKey}), echo)
		for i, want := range []string{"a 200 2 1 1800", "a 200 2 0 3600", "a 429 2 0 3600", "b 200 4 0 3600", "c 429 4 0 3600"} {
			r := l.get("/api", "K: "+want[:1])
			if got := want[:2] + describeQuota(r.StatusCode, r.Header); got != want {
				t.Errorf("request %d: got %q, want %q", i, got, want)
			}
		}
		text := fmt.Sprint(h.Explain(Question{Target: "/api", Client: netip.MustParseAddr(clientAddr)}))
		if !strings.Contains(text, "4/h, burst 4") || !strings.Contains(text, "2/h, burst 2, by header:k") {
			t.Errorf("the explanation lacks a limit: %s", text)
		}
	})
}

func describeQuota(status int, h http.Header) string {
	get := func(name string) string { return strings.Join(h.Values("X-RateLimit-"+name), ",") }
	return fmt.Sprint(status, " ", get("Limit"), " ", get("Remaining"), " ", get("Reset"))
}

func TestRateHeadersOverHTTP2AndFromTheApplication(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		rules := hourlyRate(3, "")
		rules.RateHeaders = true
		l.startHopWithSite(l.siteWithRoutes(route.Route{Farm: "web", Rules: rules}), func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-RateLimit-Limit", "99")
			w.Header().Set("X-RateLimit-Remaining", r.URL.RawQuery)
		})
		tr := l.transport(frontAddr, onlyH2C)
		for _, tc := range [][2]string{{"50", "200 3 2 1200"}, {"0", "200 99 0 "}, {"", "200 3 0 3600"}, {"", "429 3 0 3600"}} {
			res, _ := fetch(tr, newRequest(t, "GET", "/?"+tc[0], nil))
			if got := describeQuota(res.StatusCode, res.Header); got != tc[1] {
				t.Errorf("the application has %q left: got %q, want %q", tc[0], got, tc[1])
			}
		}
	})
}

// directPeers delivers rate limit messages between agents without any delay.
type directPeers []*Proxy

func (directPeers) SendingKey() uint8   { return 1 }
func (directPeers) Secret(uint8) []byte { return []byte("secret") }

func (p directPeers) Send(note []byte) int {
	for _, h := range p {
		_ = h.ReceiveRates(note, p)
	}
	return 1
}

func TestSharedRatesMatchRoutesInAnyOrder(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		route := func(name, condition string, n int) route.Route {
			r := route.Route{Name: name, When: condition, Answer: 204, Rules: hourlyRate(n, "")}
			r.RateShared = true
			return r
		}
		const a, b, c = `path == "/a"`, `path == "/b"`, `path == "/c"`
		const otherAddr = "10.0.0.2:80"
		first := l.serveAgent("front", frontAddr, l.siteWithRoutes(route("1", a, 1), route("2", b, 1), route("3", c, 1)))
		second := l.serveAgent("other", otherAddr, l.siteWithRoutes(route("1", b, 1), route("2", a, 1), route("3", c, 2)))
		go first.SendRates(t.Context(), directPeers{second})
		l.get("/a")
		l.get("/c")
		time.Sleep(time.Second)
		second.SetSite(l.siteWithRoutes(route("3", c, 2), route("1", b, 1), route("2", a, 1)))
		for _, step := range []string{"/a 429", "/b 204", "/c 204", "/c 204"} { // other rates count separately
			if r := l.sendTo(otherAddr, clientAddr, rawRequest("GET", step[:2])); fmt.Sprint(r.StatusCode) != step[3:] {
				t.Errorf("status %d, want %s", r.StatusCode, step)
			}
		}
	})
}

func FuzzRateBy(f *testing.F) {
	for _, text := range []string{"user", "header:X-Api-Key", "cookie:", "client:a"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, err := NewRoutes([]route.Route{{Answer: 204, Rules: hourlyRate(1, text)}})
		if (err == nil) != (CheckRateBy(text) == nil) {
			t.Errorf("NewRoutes and CheckRateBy disagree: %v", err)
		}
	})
}
