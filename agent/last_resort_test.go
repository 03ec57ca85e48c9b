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

	"backhand/status"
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
		if h.announces = layout == "announcing"; h.announces || layout == "static" {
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

				s.set(429, 200)
				s.front.wantVerdict(status.LevelErrors, "All health checks of web are failing")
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
				if n := s.hits.Load(); n > 44 || len(used) != 2 && layout != "symmetric" {
					c.t.Errorf("got %d checks in 20 s and responses from %v, want 40 and both members", n, used)
				}
				s.front.wantVerdict(status.LevelLook, "succeed, but all health checks are failing")
				s.front.wantFinding(findingFarm, "last resort")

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

				for _, deliberate := range []int32{503, 404} {
					s.set(deliberate, 200)
					want("/cart", 503, "")
				}
			})
		})
	}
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
