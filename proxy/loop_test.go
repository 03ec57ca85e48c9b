package proxy

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"backhand/gossip/node"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/route"
)

// loopEntry returns the CDN-Loop entry that the named node adds to a request for the farm web.
func loopEntry(name string) string {
	return fmt.Sprintf("%s; pass=%s", headers.Pseudonym(idOf(name)), headers.NewPass("", "web"))
}

const innerAddr = "10.0.0.1:81" // the second listener of the front

// returningProxy returns a handler that simulates a third-party proxy. For each request, the
// handler increments the given counter and forwards the request to the address and path that the
// function next returns.
func (l *lab) returningProxy(rounds *atomic.Int32, next func(r *http.Request) (addr, path string)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if rounds.Add(1) > 3*headers.MaxPasses {
			w.WriteHeader(http.StatusTeapot)
			return
		}
		addr, path := next(r)
		fields := []string{"Connection: close"}
		for name, values := range r.Header {
			fields = append(fields, name+": "+values[0]) // drops repeated header lines, as some proxies do
		}
		got := l.sendTo(addr, "10.0.0.9", rawRequest("GET", path, fields...))
		w.WriteHeader(got.StatusCode)
		_, _ = io.WriteString(w, got.body)
	}
}

func TestReturningRequests(t *testing.T) {
	type next = func(r *http.Request) (addr, path string)
	to := func(addr, path string) next { return func(*http.Request) (string, string) { return addr, path } }
	for name, tc := range map[string]struct {
		path           string
		next           next
		status, rounds int
	}{
		"another port and farm":     {"/", to(innerAddr, "/tool"), 200, 1},
		"another farm":              {"/", to(frontAddr, "/tool"), 200, 1},
		"a local response":          {"/", to(frontAddr, "/ping"), 204, 1},
		"the same farm":             {"/", to(frontAddr, "/other"), 508, 1},
		"a growing path":            {"/", func(r *http.Request) (string, string) { return frontAddr, "/x" + r.URL.Path }, 508, 1},
		"a loop on the second port": {"/", to(innerAddr, "/"), 508, 2},
		"a fallback that returns":   {"/down", to(frontAddr, "/down"), 508, 1},
		"two farms in turn": {"/f0", func(r *http.Request) (string, string) {
			return frontAddr, map[string]string{"/f0": "/f1", "/f1": "/f0"}[r.URL.Path]
		}, 508, 2},
		"ever new farms": {"/f0", func(r *http.Request) (string, string) {
			return frontAddr, fmt.Sprint("/f", strings.Count(r.Header.Get("CDN-Loop"), headers.Pseudonym(idOf("front"))))
		}, 508, headers.MaxPasses},
		"a service behind another port": {"/login", to(innerAddr, "/tool"), 200, 1},
		"a service that returns":        {"/login", to(frontAddr, "/login"), 508, 1},
	} {
		for _, overHop := range []bool{false, true} {
			inLab(t, func(t *testing.T, l *lab) {
				var rounds atomic.Int32
				l.serve("10.0.0.9:8080", l.returningProxy(&rounds, tc.next))
				l.serve("10.0.0.9:8081", respondWithName("tool"))
				l.farms = []node.FarmInfo{{Name: "down", Forwards: node.Forwards{Down: node.Forward{Farm: "auth"}}}}
				routes := []route.Route{
					{Farm: "auth"},
					{Path: "/tool", Farm: "tool"},
					{Path: "/down", Farm: "down"},
					{Path: "/ping", Answer: 204},
					{Path: "/login", Farm: "tool", ForwardAuth: l.forwardAuth()},
				}
				farms, origins := []string{"tool", "auth"}, []*Origin{newTestOrigin("tool", "10.0.0.9:8081"), newTestOrigin("auth", "10.0.0.9:8080")}
				for i := range headers.MaxPasses + 1 {
					farm := fmt.Sprint("f", i)
					routes = append(routes, route.Route{Path: "/" + farm, Farm: farm})
					farms, origins = append(farms, farm), append(origins, newTestOrigin(farm, "10.0.0.9:8080"))
				}
				l.addNode("front", frontAddr)
				want := tc.rounds
				if overHop {
					l.addNode("a", "10.0.0.2:80", farms...)
					l.serveAgent("a", "10.0.0.2:80", &Settings{Origins: origins})
					if name == "a loop on the second port" {
						want = 1 // the member's agent has only one listener
					}
				} else {
					for _, o := range origins {
						l.addPhysical(o.Farm, o.Farm, o.URL.String())
					}
				}
				l.listen(innerAddr, l.serveAgent("front", frontAddr, l.siteWithRoutes(routes...)), ServerConfig{Name: "inner"})
				if got := l.get(tc.path).StatusCode; got != tc.status || int(rounds.Load()) != want {
					t.Errorf("%s, hop %v: got %d after %d rounds, want %d after %d", name, overHop, got, rounds.Load(), tc.status, want)
				}
			})
		}
	}
}
