//go:build long

package agent

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// checkedSite has two members that are checked at /, and lets a test set their statuses.
type checkedSite struct {
	front             *simHost
	home, other, hits atomic.Int32 // hits counts the checks
}

func startCheckedSite(c *simCluster, layout, routeSettings string) *checkedSite {
	s, farm := new(checkedSite), ""
	s.home.Store(200)
	s.other.Store(200)
	if layout == "static" {
		farm = "[[farm]]\nname = 'web'\ncheck = '/'\n"
	}
	for _, name := range []string{"www1", "www2"} {
		h, addr := c.addHost(name), "127.0.0.1:8080"
		h.announces = layout == "announcing"
		if h.announces || layout == "static" {
			addr = h.addr.String() + ":80"
		}
		ln, err := h.machine().Listen(nil, "tcp", addr)
		c.must(err)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			code := s.other.Load()
			if r.URL.Path == "/" {
				code = s.home.Load()
				s.hits.Add(1)
			}
			w.WriteHeader(int(code))
			fmt.Fprint(w, name)
		})}
		context.AfterFunc(c.ctx, func() { server.Close() })
		c.tasks.Go(func() { _ = server.Serve(ln) })
		switch layout {
		case "static":
			farm += fmt.Sprintf("[[farm.member]]\nname = %q\nurl = 'http://%s'\n", name, addr)
			continue
		case "symmetric":
			s.front, h.settings = h, routeToWeb+routeSettings
		}
		h.settings += serveWeb("http://"+addr) + "check = '/'\n"
		h.start()
	}
	if s.front == nil {
		s.front = c.addAgent("lb", routeToWeb+routeSettings+farm)
	}
	time.Sleep(4 * time.Second)
	return s
}

func (s *checkedSite) set(home, other int32) {
	s.home.Store(home)
	s.other.Store(other)
	time.Sleep(4 * time.Second)
}

func TestCheckThatFailsEverywhere(t *testing.T) {
	page := filepath.Join(t.TempDir(), "sorry.html")
	if err := os.WriteFile(page, []byte("sorry"), 0o600); err != nil {
		t.Fatal(err)
	}
	routes := ""
	for path, setting := range map[string]string{
		"closed": "when_empty = '503'",
		"local":  "chain = ['off']\nwhen_empty = 'any'",
		"held":   "hold = '3s'",
		"page":   fmt.Sprintf("error_pages = { 503 = %q }", page),
		"retry":  fmt.Sprintf("error_pages = { 503 = %q }\nretry_on = [502]", page),
		"sticky": "chain = ['bySession', 'auto', 'addSession']",
	} {
		routes += fmt.Sprintf("[[route]]\npath = '/%s'\nfarm = 'web'\n%s\n", path, setting)
	}
	for _, layout := range []string{"symmetric", "proxying", "announcing", "static"} {
		t.Run(layout, func(t *testing.T) {
			simulate(t, 1, func(c *simCluster) {
				s := startCheckedSite(c, layout, routes)
				want := func(path string, code int, text string, headers ...string) {
					c.t.Helper()
					if got, body := s.front.get(path, headers...); got != code || !strings.Contains(body, text) {
						c.t.Fatalf("with a check of %d, %s returns %d %q, want %d %q", s.home.Load(), path, got, body, code, text)
					}
				}
				res, owner := s.front.request(s.front.addr.String()+":80", "/sticky")
				cookie, _, _ := strings.Cut(res.Header.Get("Set-Cookie"), ";")

				s.set(403, 200)
				s.front.wantVerdict(finding.LevelErrors, "all health checks of web are failing")
				s.hits.Store(0)
				used := map[string]bool{}
				for range 50 {
					want("/sticky", 200, owner, "Cookie: "+cookie)
					for range 2 {
						_, name := s.front.get("/cart")
						used[name] = true
					}
					time.Sleep(400 * time.Millisecond)
				}
				if n := s.hits.Load(); n > 44 || (len(used) != 2 && layout != "symmetric") {
					c.t.Errorf("got %d checks in 20 s and responses from %v, want 40 and both members", n, used)
				}
				s.front.wantVerdict(finding.LevelLook, "succeed, but all health checks are failing")
				s.front.wantFinding(finding.Farm.Name, "last resort")

				s.set(500, 200)
				want("/cart", 200, "www")
				want("/page", 200, "www")
				want("/local", 200, "www")
				want("/closed", 503, "")

				s.set(502, 502)
				want("/cart", 502, "www")
				want("/page", 503, "sorry")
				want("/retry", 503, "sorry")
				time.AfterFunc(time.Second, func() { s.other.Store(200) })
				want("/held", 200, "www")

				s.set(404, 200)
				want("/cart", 200, "www")
				want("/sticky", 200, owner, "Cookie: "+cookie)
				want("/closed", 503, "")

				s.set(503, 200)
				want("/cart", 200, "www")
				want("/sticky", 200, owner, "Cookie: "+cookie)
				want("/closed", 503, "")
				s.set(503, 503)
				want("/cart", 503, "www")
				want("/page", 503, "sorry")
				s.front.wantVerdict(finding.LevelErrors, "maintenance")
				s.front.wantFinding(finding.Farm.Name, "end the maintenance mode")
			})
		})
	}
}

// The hosts enter and leave the maintenance mode in turn, and each user stays logged in.
func TestMaintenanceWithAHealthPage(t *testing.T) {
	for setting, wantAdmin := range map[string]int{"": 503, "check_maintenance = true\n": 200} {
		simulate(t, 1, func(c *simCluster) {
			var hosts []*simHost
			var isClosed [2]atomic.Bool
			for i := range isClosed {
				h := c.addHost(fmt.Sprint("www", i+1))
				h.settings = routeToWeb + stickyChain + h.serve(func(w http.ResponseWriter, r *http.Request) {
					if isClosed[i].Load() && r.URL.Path != "/admin" {
						w.WriteHeader(http.StatusServiceUnavailable)
					}
					fmt.Fprint(w, h.name)
				}) + "check = '/health'\n" + setting
				h.start()
				hosts = append(hosts, h)
			}
			time.Sleep(7 * time.Second)
			cookies := map[string]string{} // by member
			for range 4 {
				res, owner := hosts[0].request(hosts[0].addr.String()+":80", "/")
				cookies[owner], _, _ = strings.Cut(res.Header.Get("Set-Cookie"), ";")
			}
			check := func(want int) {
				for _, owner := range hosts {
					got, body := hosts[0].get("/admin", "Cookie: "+cookies[owner.name])
					if got != want || (got == http.StatusOK && body != owner.name) {
						c.errorf("with %q, a user of %v gets %d %q, want %d", setting, owner, got, body, want)
					}
				}
			}
			// A user may wait for a host, so the hosts change by themselves.
			play := func(d time.Duration) {
				for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
					if wantAdmin == http.StatusOK {
						check(http.StatusOK)
					}
				}
			}
			for first := range isClosed {
				isClosed[first].Store(true)
				time.AfterFunc(time.Second, func() { isClosed[1-first].Store(true) })
				play(6 * time.Second)
				check(wantAdmin)
				isClosed[first].Store(false)
				time.AfterFunc(4*time.Second, func() { isClosed[1-first].Store(false) })
				play(8 * time.Second)
				time.Sleep(15 * time.Second)
			}
		})
	}
}

// A hanging check keeps a worker, so further checks must not take the others.
func TestHangingCheckLeavesWorkersForPages(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		h, workers, repaired := c.addHost("www1"), make(chan struct{}, 3), make(chan struct{})
		var hangs atomic.Bool
		h.settings = routeToWeb + h.serve(func(_ http.ResponseWriter, r *http.Request) {
			workers <- struct{}{}
			defer func() { <-workers }()
			if r.URL.Path == "/health" && hangs.Load() {
				<-repaired
			}
		}) + "check = '/health'\ncheck_timeout = '10s'\n"
		h.start()
		visitor, failed := c.newVisitor(1), 0
		visitor.Timeout = time.Second
		for second := range 100 {
			time.Sleep(time.Second)
			hangs.Store(second >= 5)
			if code, _ := visitor.get(h, "/page"); code != http.StatusOK {
				failed++
			}
		}
		if failed > 0 || h.healthOf(h).Faults&node.FaultCheck == 0 {
			c.errorf("%d pages failed, and the health is %+v; want none, and a failing check", failed, h.healthOf(h))
		}
		close(repaired)
		c.waitFor(4*time.Second, "a passing check", func() bool { return !h.healthOf(h).Has(node.FaultCheck) })
	})
}

func TestRestartedAgentBecomesReadyWithALastResort(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := startCheckedSite(c, "symmetric", "")
		s.set(500, 200)
		s.front.stop()
		s.front.start()
		time.Sleep(maxReadinessWait)
		s.front.wantStatus("/backhand/ready", http.StatusOK)
	})
}
