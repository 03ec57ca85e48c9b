package agent

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/finding"
)

const routeToWeb = "[[route]]\npath = '/'\nfarm = 'web'\n"

func farmOfOne(name, url string) string {
	return fmt.Sprintf("[[farm]]\nname = %q\nmember = [{ name = '%[1]s1', url = %q }]\n", name, url)
}

func serveWeb(url string) string { return fmt.Sprintf("[[serve]]\nfarm = 'web'\norigin = %q\n", url) }

func (f *fixture) waitForReadiness(want int) {
	f.t.Helper()
	f.eventually(func() error {
		if code, body := f.get("/backhand/ready"); code != want {
			return fmt.Errorf("readiness: %d %s, want %d", code, body, want)
		}
		return nil
	})
}

func TestReadinessOfANewAgent(t *testing.T) {
	t.Parallel()
	up, down := startOrigin(t, "up").URL, "http://"+freePort(t)
	for name, tt := range map[string]struct {
		text            string
		ready, noRoutes bool
	}{
		"no member is known":   {text: routeToWeb},
		"the member is down":   {text: routeToWeb + farmOfOne("web", down)},
		"the origin is down":   {text: serveWeb(down)},
		"no routes":            {noRoutes: true},
		"only the status page": {text: "clients = false\n", ready: true},
		"only serves":          {text: serveWeb(up), ready: true},
		"only redirects":       {text: "[[route]]\npath = '/'\nredirect = 'https://example.com/'\n", ready: true},
		"one of two farms is down": {
			text:  routeToWeb + farmOfOne("web", down) + "[[route]]\npath = '/api'\nfarm = 'api'\n" + farmOfOne("api", up),
			ready: true,
		},
		"only a fallback is up": {
			text: routeToWeb + farmOfOne("web", down) + "forward_down = 'sorry'\n" + farmOfOne("sorry", up),
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			notified := make(chan string, 8)
			f := startAgent(t, "{head}\n"+tt.text, Options{Notify: func(s string) error { notified <- s; return nil }})
			if state := <-notified; state != notifyReady {
				t.Errorf("the service manager was told %q", state)
			}
			f.waitForReadiness(map[bool]int{true: 200, false: 503}[tt.ready])
			if err := f.Reload(); err != nil {
				t.Error(err)
			}
			found := f.View().Findings
			if slices.ContainsFunc(found, func(f finding.Finding) bool { return f.Kind == finding.NoRoutes.Name }) != tt.noRoutes {
				t.Errorf("findings: %+v", found)
			}
		})
	}
}

func TestOnlyAMaintenancePageEndsTheWaitForAMember(t *testing.T) {
	t.Parallel()
	page := filepath.Join(t.TempDir(), "sorry.html")
	if err := os.WriteFile(page, []byte("sorry"), 0o644); err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		text string
		want int
	}{
		"no page":       {"", 503},
		"a 404 page":    {fmt.Sprintf("error_pages = { 404 = %q }\n", page), 503},
		"a 503 page":    {fmt.Sprintf("error_pages = { 503 = %q }\n", page), 200},
		"a global page": {fmt.Sprintf("[proxy]\nerror_pages = { 5xx = %q }\n", page), 200},
		"a fallback":    {"[[farm]]\nname = 'web'\nforward_down = 'http://" + freePort(t) + "/'\n", 200},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := prepareAgent(t, "{head}\n"+routeToWeb+tt.text)
			if err := f.open(Options{}); err != nil {
				t.Fatal(err)
			}
			f.started = time.Now().Add(-maxReadinessWait)
			f.run()
			f.waitForReadiness(tt.want)
		})
	}
}

func TestDrainedFarmDoesNotDelayReadiness(t *testing.T) {
	t.Parallel()
	f := startAgent(t, "{head}\n"+routeToWeb+serveWeb("http://"+freePort(t)), Options{})
	if err := f.Drain(); err != nil {
		t.Fatal(err)
	}
	f.eventually(func() error { return f.readiness.checkReady(t.Context()) })
}

func TestDrainCountsProxiedRequestsButNoTunnels(t *testing.T) {
	t.Parallel()
	arrived, finish := make(chan bool, 1), make(chan bool)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			conn, _, _ := http.NewResponseController(w).Hijack()
			defer conn.Close()
			fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		}
		arrived <- true
		<-finish
	}))
	t.Cleanup(web.Close)
	defer close(finish)
	f := startAgent(t, "{head}\n"+routeToWeb+farmOfOne("web", web.URL), Options{})
	for _, headers := range []string{"Connection: Upgrade\r\nUpgrade: websocket\r\n", ""} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(f.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: www\r\n%s\r\n", headers)
		<-arrived
	}
	f.eventually(func() error {
		if s, err := f.client().Command(t.Context(), control.Command{}); err != nil || s.Requests != 1 {
			return fmt.Errorf("%+v, %v; want one request", s, err)
		}
		return nil
	})
}
