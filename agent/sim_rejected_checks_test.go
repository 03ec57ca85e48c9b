//go:build long

package agent

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/finding"
)

// checkedTables are the two kinds of members with a health check, for the server of simHost.serve.
var checkedTables = map[string]string{
	"origin": serveWeb("http://127.0.0.1:8080"),
	"static": "[[farm]]\nname = 'web'\nmember = [{ name = 'm', url = 'http://127.0.0.1:8080' }]\n",
}

// ruledSite is a site whose application gets its statuses from a function. With 0, it closes the
// connection.
type ruledSite struct {
	*simCluster
	rule atomic.Pointer[func(*http.Request) int]
}

func (c *simCluster) startRuledSite(hosts int, settings string, rule func(*http.Request) int) *ruledSite {
	s := &ruledSite{simCluster: c}
	s.rule.Store(&rule)
	for i := range hosts {
		h := c.addHost(fmt.Sprint("www", i+1))
		h.serve(func(w http.ResponseWriter, r *http.Request) {
			code := (*s.rule.Load())(r)
			if code == 0 {
				panic(http.ErrAbortHandler)
			}
			w.Header().Set("Content-Type", "text/html")
			w.Header().Set("Cache-Control", "public") // which allows copies
			w.WriteHeader(code)
			fmt.Fprint(w, "page with ", code)
		})
		h.settings = settings
		h.start()
	}
	s.apply(rule)
	return s
}

// apply changes the rule, and waits until the agents have noticed.
func (s *ruledSite) apply(rule func(*http.Request) int) {
	s.rule.Store(&rule)
	time.Sleep(12 * time.Second)
}

func onAllPaths(code int) func(*http.Request) int { return func(*http.Request) int { return code } }

func onPath(path string, code int) func(*http.Request) int {
	return func(r *http.Request) int {
		if r.URL.Path == path {
			return code
		}
		return http.StatusOK
	}
}

func TestRejectedCheckClosesOnlyOnPurpose(t *testing.T) {
	longPath := "/" + strings.Repeat("a", 60)
	for _, tc := range []struct {
		table, check, more string
		code, want         int
	}{
		{"origin", "/", "", 404, 200},
		{"origin", "/", "", 403, 200},
		{"origin", "/health", "", 401, 200},
		{"origin", "/health", "", 404, 200},
		{"origin", "/health", "", 503, 503},
		{"static", "/", "", 404, 200},
		{"static", "/health", "", 410, 200},
		{"static", "/", "check_status = [200]\n", 404, 503},
		{"static", longPath, "check_status = [200]\n", 403, 503},
		{"static", "/", "check_status = [200]\n", 429, 200},
	} {
		simulate(t, 1, func(c *simCluster) {
			s := c.startRuledSite(1, fmt.Sprintf("%s%scheck = %q\n%s", routeToWeb, checkedTables[tc.table], tc.check, tc.more), onAllPaths(200))
			s.apply(onPath(tc.check, tc.code))
			if got, _ := c.hosts[0].get("/article"); got != tc.want {
				c.errorf("%+v: got %d", tc, got)
			}
			c.hosts[0].wantFinding("farm", fmt.Sprint(": ", tc.code))
		})
	}
}

func TestStatusOfASiteThatRejectsItsChecks(t *testing.T) {
	for _, hosts := range []int{1, 3} {
		simulate(t, 1, func(c *simCluster) {
			s := c.startRuledSite(hosts, routeToWeb+checkedTables["origin"]+"check = '/'\n", onAllPaths(200))
			h := c.hosts[0]
			wantLevel := func(want finding.Level) {
				view := h.agent.View()
				text := fmt.Sprint(view.Verdict, view.Findings)
				if view.Verdict.Level != want || strings.Contains(text, "database") || !strings.Contains(text, "GET /: 404") {
					c.errorf("%d hosts: the status is %s, want the level %v", hosts, text, want)
				}
			}
			s.apply(onAllPaths(404))
			for range 20 {
				h.get("/article")
				time.Sleep(time.Second)
			}
			wantLevel(finding.LevelErrors)
			s.apply(onPath("/", 404))
			h.get("/article")
			time.Sleep(time.Minute) // one page suffices on a quiet site
			wantLevel(finding.LevelLook)
		})
	}
}

func TestHoldEndsOnceARejectingMemberServes(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := c.startRuledSite(1, routeToWeb+"hold = '3s'\n"+checkedTables["origin"]+"check = '/'\n", onAllPaths(200))
		s.apply(onPath("/", 404))
		for _, want := range []time.Duration{3 * time.Second, 0} { // at first, it may be starting
			began := time.Now()
			if code, _ := c.hosts[0].get("/article"); code != 200 || time.Since(began).Round(time.Second) != want {
				c.errorf("got %d after %v, want a wait of %v", code, time.Since(began), want)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestCheckFallsBackToTheRoutesName(t *testing.T) {
	const route = "[[route]]\nhost = ['*.example', 'www.example']\nfarm = 'web'\n"
	for name, table := range checkedTables {
		for _, code := range []int{0, 400, 403, 404, 421} {
			simulate(t, 1, func(c *simCluster) {
				var refused atomic.Int32
				c.startRuledSite(1, table+"check = '/health'\n", func(r *http.Request) int {
					if r.Host == "www.example" {
						return 200
					}
					refused.Add(1)
					return code
				})
				h := c.hosts[0]
				refused.Store(0)
				h.reload(route + h.settings)
				time.Sleep(10 * time.Second)
				if n := len(h.agent.Snapshot().Farm("web").Candidates); n != 1 || refused.Load() > 2 {
					c.errorf("%s, %d: %d members pass, after %d refused checks", name, code, n, refused.Load())
				}
			})
		}
		// The default site has the health page, and the application answers any path.
		simulate(t, 1, func(c *simCluster) {
			s := c.startRuledSite(1, route+table+"check = '/health'\n", onAllPaths(200))
			s.apply(func(r *http.Request) int { return map[bool]int{true: 200, false: 404}[r.Host == "www.example"] })
			if n := len(c.hosts[0].agent.Snapshot().Farm("web").Candidates); n != 0 {
				c.errorf("%s: %d members pass after the health page was removed", name, n)
			}
		})
	}
}

// No visitor sees the change before the outage.
func TestRejectedChecksDoubtTheCopies(t *testing.T) {
	const trusted = "[proxy]\ntrusted_proxies = ['10.0.0.0/24']\n"
	for name, tc := range map[string]struct {
		hosts      int
		table      string
		rule       func(*http.Request) int
		isReadable bool
	}{
		"password":          {1, checkedTables["origin"], onAllPaths(401), false},
		"deny all":          {3, checkedTables["origin"], onAllPaths(403), false},
		"check_status":      {1, checkedTables["static"] + "check_status = [200]\n", onAllPaths(401), false},
		"missing home page": {3, checkedTables["origin"], onPath("/", 404), true},
	} {
		simulate(t, 1, func(c *simCluster) {
			s := c.startRuledSite(tc.hosts, trusted+routeToWeb+keepCopies+tc.table+"check = '/'\n", onAllPaths(200))
			read := func(client string) bool {
				_, body := c.hosts[0].get("/article", "Accept: "+browserAccept, "X-Forwarded-For: "+client)
				time.Sleep(time.Second)
				return strings.Contains(body, "page with 200")
			}
			read("20.1.0.1")
			read("20.2.0.1")
			if held := c.hosts[0].agent.View().Copies.Held; held != 1 {
				c.errorf("%s: %d copies are held", name, held)
			}
			s.apply(tc.rule)
			s.apply(onAllPaths(500))
			if got := read("20.3.0.1"); got != tc.isReadable {
				c.errorf("%s: readable in an outage: %v", name, got)
			}
		})
	}
}
