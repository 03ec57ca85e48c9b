package proxy

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

func TestInheritedAccessRules(t *testing.T) {
	const office, visitor, banned = "192.0.2.1", "198.51.100.1", "192.0.2.66"
	inLab(t, func(t *testing.T, l *lab) {
		open := route.Rules{NoInherit: true}
		l.startHopWithSite(l.siteWithRoutes(
			route.Route{Farm: "web", To: "/root", Allow: networks("192.0.2.0/24"), Deny: networks(banned + "/32")},
			route.Route{Path: "/released", Farm: "web", Rules: open},
			route.Route{Path: "/cart", Farm: "web"},
			route.Route{Path: "/cart/api", Farm: "web"},
			route.Route{Path: "/partners", Farm: "web", Allow: networks("0.0.0.0/0")},
			route.Route{Path: "/health", Rules: open},
			route.Route{Path: "/health/db", Farm: "web"},
			route.Route{Files: []string{"*.sql"}, Allow: networks(office + "/32")},
			route.Route{Path: "/private", Answer: 403},
			route.Route{Path: "/private", When: `query("canary") != ""`, Farm: "web"},
			route.Route{Path: "/old", Answer: 410},
			route.Route{Path: "/docs", Redirect: "https://docs.test/secret"},
			route.Route{Path: "/old/kept", Farm: "web"},
		), echo)
		for _, tc := range []struct{ from, target, want string }{
			{visitor, "/released", "200"},
			{visitor, "/cart", "403"},
			{office, "/cart", "200 GET /cart"},
			{banned, "/cart", "403"},
			{visitor, "/cart/api", "403"},
			{visitor, "/partners", "200"},
			{banned, "/partners", "403"},
			{"64:ff9b::" + banned, "/partners", "403 Access from this address is denied"},
			{visitor, "/health", "200 GET /root/health"},
			{visitor, "/health/db", "200"},
			{visitor, "/partners/dump.sql", "403"},
			{office, "/partners/dump.sql", "200"},
			{office, "/private?canary=1", "403"},
			{visitor, "/docs", "403"},
			{office, "/docs", "308"},
			{visitor, "/old", "410"},
			{visitor, "/old/kept", "403"},
			{office, "/old/kept", "200"},
		} {
			r := l.getAsHTTPS(tc.from, tc.target)
			status, body, _ := strings.Cut(tc.want, " ")
			if fmt.Sprint(r.StatusCode) != status || !strings.Contains(r.body, body) {
				t.Errorf("%s from %s: %d %s, want %s", tc.target, tc.from, r.StatusCode, r.body, tc.want)
			}
		}
	})
}

func TestListenerWithoutClientsServesOnlyHopsAndStatus(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		const member = "10.0.0.2:80"
		l.addNode("front", frontAddr)
		l.addNode("a", member, "web")
		l.serve("127.0.0.1:8080", http.HandlerFunc(echo))
		site := l.siteWithRoutes()
		site.Origins, site.Listeners[0].NoClients = []*Origin{newTestOrigin("web", "127.0.0.1:8080")}, true
		l.serveAgent("a", member, site)
		l.serveAgent("front", frontAddr, l.siteWithRoutes(route.Route{Farm: "web"}))
		if r := l.get("/admin"); r.StatusCode != 200 {
			t.Errorf("through the front: %d %s", r.StatusCode, r.body)
		}
		forged := "Backhand-Hop: v1 " + strings.Repeat("1", 32) + " web 10.0.0.9 https"
		for _, tc := range []struct {
			from, request string
			want          int
		}{
			{clientAddr, rawRequest("GET", "/admin"), 403},
			{tlsProxy, rawRequest("GET", "/admin", "X-Forwarded-For: 10.0.0.1"), 403},
			{clientAddr, rawRequest("GET", "/admin", forged), 421},
			{clientAddr, rawRequest("GET", "/admin", "Backhand-Hop: channel"), 421},
			{clientAddr, rawRequest("GET", "/backhand/../admin"), 400},
			{clientAddr, rawRequest("GET", "/backhand/"), 200},
		} {
			if r := l.sendTo(member, tc.from, tc.request); r.StatusCode != tc.want {
				t.Errorf("%q: %d, want %d", tc.request, r.StatusCode, tc.want)
			}
		}
	})
}

func siteWith(t rapid.TB, hasOrigin bool, list ...route.Route) *Settings {
	routes, err := NewRoutes(list)
	if err != nil {
		t.Fatal(err)
	}
	s := &Settings{Routes: routes, Listeners: []Listener{{Name: "a", Port: 80}, {Name: "b", Port: 443, TLS: true}}}
	if hasOrigin {
		s.Origins = []*Origin{newTestOrigin("web", "127.0.0.1:8080")}
	}
	return s
}

func explainerOf(s *Settings) func(Question) Explanation {
	snap := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
	return New(Config{Snapshot: func() *node.Snapshot { return snap }}, s).Explain
}
