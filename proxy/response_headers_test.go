package proxy

import (
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/textproto"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/route"
)

// respondWithStatus responds with the status code given in the query. It includes headers that a
// proxy would modify.
func respondWithStatus(w http.ResponseWriter, r *http.Request) {
	c, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(err)
	}
	defer c.Close()
	framing := "Connection: close, X-Private\r\nContent-Length: 0"
	if r.FormValue("status") == "101" {
		framing = "Connection: Upgrade, X-Private\r\nUpgrade: websocket"
	}
	fmt.Fprintf(c, "HTTP/1.1 %s X\r\n%s\r\nX-Private: 1\r\nLocation: /app/next\r\n"+
		"Set-Cookie: app=1\r\n\r\n", r.FormValue("status"), framing)
}

func TestResponseHeadersOfEachSource(t *testing.T) {
	site := func(l *lab) *Settings {
		l.reg = candidacy.Builtin()
		pages := errorPageRules(l.t, "site", "5xx")
		pages.InterceptErrors = new(true)
		return &Settings{
			Responses: pages, Listeners: []Listener{{ResponseFields: []route.Field{{Name: "X-Listener", Value: "1"}}}},
			Routes: l.routes(
				route.Route{
					Path: "/public", Farm: "web", To: "/app", Chain: l.chain("addSession"),
					ResponseFields: []route.Field{{Name: "X-Route", Value: "{method}"}},
				},
				route.Route{Path: "/public/closed", Allow: []netip.Prefix{}},
			),
		}
	}
	upgrade := []string{"Connection: Upgrade", "Upgrade: websocket"}
	forEachTopology(t, site, respondWithStatus, func(t *testing.T, l *lab) {
		for _, tc := range []struct {
			source, request, body string
			status                int
			hasDate, isRelayed    bool
		}{
			{"member", rawRequest("GET", "/public?status=200"), "", 200, true, true},
			{"tunnel", rawRequest("GET", "/public?status=101", upgrade...), "", 101, false, true},
			{"error page", rawRequest("GET", "/public?status=500"), "site 5xx", 500, true, true},
			{"agent", rawRequest("GET", "/public/closed"), "Access from this address is not allowed.\n", 403, true, false},
		} {
			r := l.send(tc.request)
			if r.StatusCode != tc.status || withoutRequestID(r.body) != tc.body {
				t.Errorf("%s: got %d %q, want %d %q", tc.source, r.StatusCode, r.body, tc.status, tc.body)
			}
			h := r.Header
			for _, check := range []struct {
				name      string
				got, want bool
			}{
				{"Date", len(h["Date"]) == 1, tc.hasDate},
				{"Via", h.Get("Via") != "", tc.isRelayed},
				{"mapped Location", h.Get("Location") == "/public/next", tc.isRelayed},
				{"session cookie", strings.Contains(fmt.Sprint(h["Set-Cookie"]), "BACKHAND="), tc.isRelayed && tc.status < 500},
				{"hop headers", h.Get("X-Private")+h.Get(hop.HeaderLoad) != "", false},
				{"header rules", h.Get("X-Listener") == "1" && h.Get("X-Route") == "GET", true},
			} {
				if check.got != check.want {
					t.Errorf("%s: %s: got %v, want %v in %v", tc.source, check.name, check.got, check.want, h)
				}
			}
		}
	})
}

func TestHeaderRulesApplyToEarlyHints(t *testing.T) {
	site := func(l *lab) *Settings {
		return l.siteWithRoutes(route.Route{Path: "/", Farm: "web", ResponseFields: []route.Field{
			{Name: "Link", Regex: "http://localhost"},
			{Name: "X-Removed"},
			{Name: "X-Debug-*"},
			{Name: "X-Set", Value: "new"},
			{Name: "X-Extended", Value: "{value}; b"},
			{Name: "X-Extended", Value: "added", Add: true},
		}})
	}
	origin := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Link", "<http://localhost/a.css>")
		for _, name := range []string{"X-Removed", "X-Debug-Host", "X-Set", "X-Extended"} {
			w.Header().Set(name, "a")
		}
		w.WriteHeader(http.StatusEarlyHints)
	}
	forEachTopology(t, site, origin, func(t *testing.T, l *lab) {
		for _, protocols := range []*http.Protocols{nil, onlyH2C} {
			var got string
			ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
				Got1xxResponse: func(_ int, h textproto.MIMEHeader) error {
					got = fmt.Sprint(h)
					return nil
				},
			})
			req, _ := http.NewRequestWithContext(ctx, "GET", "http://example.com/", nil)
			fetch(l.transport(frontAddr, protocols), req)
			if want := "map[Link:[</a.css>] X-Extended:[a; b]]"; got != want {
				t.Errorf("protocols %v: got %s, want %s", protocols, got, want)
			}
		}
	})
}
