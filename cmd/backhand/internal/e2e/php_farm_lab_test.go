//go:build long && linux

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

const assetsPerPage = 15

var phpPagePaths = []string{"/index.php", "/shop/cart.php", "/blog/post.php"}

// A host whose php-fpm has died still serves static files quickly, but that must not make the
// front send it more PHP requests. After a rolling deploy, all members must get requests again.
func TestPHPFarmSurvivesDeadFPMAndRollingDeploy(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "nginx", "php-fpm")
	c := newHeartbeatLab(t, 4)
	var hosts []*phpHost
	allUp := map[string]status.State{}
	for _, h := range c.members {
		hosts = append(hosts, startPHPHost(t, h))
		c.start(t, h, "run", readExampleFrom(t, "web.toml", "[[serve]]"))
		allUp[h.Name] = status.Up
	}
	c.start(t, c.front, "run", readExampleFrom(t, "balancer.toml", "[[route]]")+"[status]\nallow = ['10.58.4.0/24']\n")
	c.waitFor(t, allUp)
	client := c.visitor.HTTPClient(t)
	client.Transport = &http.Transport{DialContext: c.visitor.Dial, MaxIdleConnsPerHost: 64}
	defer client.CloseIdleConnections()
	browseFor := func(d time.Duration) (pages, failed int64) {
		stop := startBrowsing(t, client, c.url(""))
		time.Sleep(d)
		return stop()
	}

	if pages, failed := browseFor(5 * time.Second); failed > 0 {
		t.Fatalf("%d of %d pages failed on a healthy farm", failed, pages)
	}

	broken := hosts[1]
	broken.fpm.Stop(t)
	pages, failed := browseFor(30 * time.Second)
	t.Logf("without php-fpm on %s, %d of %d pages failed", broken.Name, failed, pages)
	if failed*20 >= pages {
		t.Errorf("%d%% of the pages failed, want under 5%%", 100*failed/pages)
	}
	findings := c.view(t).Findings
	if !slices.ContainsFunc(findings, func(f finding.Finding) bool {
		return f.Kind == "demoted" && strings.Contains(f.Text, broken.Name)
	}) {
		t.Errorf("no demoted finding names %s: %+v", broken.Name, findings)
	}
	broken.startFPM(t)

	stop := startBrowsing(t, client, c.url(""))
	for _, h := range hosts {
		runCommand := func(name string) {
			cmd := h.Command(t.Context(), c.program, name, "--config", c.files[h.Name])
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%s on %s: %v: %s", name, h.Name, err, out)
			}
		}
		runCommand("drain")
		h.nginx.Stop(t)
		h.fpm.Stop(t)
		h.startFPM(t)
		h.nginx.Start(t)
		runCommand("undrain")
		c.waitFor(t, allUp)
	}
	if pages, failed := stop(); failed > 0 {
		t.Errorf("%d of %d pages failed during the deploy", failed, pages)
	}

	const share = 20
	runLoop := func(minServed int) error {
		served := map[string]int{}
		for range share * len(hosts) {
			name, err := bodyOK(client.Get(c.url(phpPagePaths[0])))
			if err != nil {
				t.Fatal(err)
			}
			served[name]++
		}
		t.Logf("a sequential loop reached %v", served)
		for _, h := range hosts {
			if n := served[h.Name]; n < minServed {
				return fmt.Errorf("%s served %d requests of the loop, want at least %d", h.Name, n, minServed)
			}
		}
		return nil
	}
	if err := runLoop(1); err != nil {
		t.Error(err)
	}
	// The first loop may be uneven: for a second or two, the front trusts the load that the
	// members reported during the last page.
	lab.Eventually(t, 30*time.Second, func() error { return runLoop(share * 9 / 10) })
}

// readExampleFrom returns one of the example configuration files, starting at the given table.
func readExampleFrom(t *testing.T, name, table string) string {
	t.Helper()
	text, err := os.ReadFile(repository + "/contrib/examples/" + name)
	_, rest, found := strings.Cut(string(text), "\n"+table)
	if !found {
		t.Fatalf("%s has no %s: %v", name, table, err)
	}
	return table + rest
}

// A phpHost runs nginx and php-fpm. Its pages take 50 ms and return the host's name.
type phpHost struct {
	*lab.Host
	nginx     *agenttest.Origin
	fpm       *lab.Process
	fpmConfig string
}

func startPHPHost(t *testing.T, host *lab.Host) *phpHost {
	t.Helper()
	h := &phpHost{Host: host, fpmConfig: filepath.Join(t.TempDir(), "fpm.conf")}
	const config = `[global]
error_log = /dev/stderr
[www]
user = www-data
listen = 127.0.0.1:9000
pm = static
pm.max_children = 5
`
	if err := os.WriteFile(h.fpmConfig, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	h.startFPM(t)
	files := map[string]string{}
	for _, path := range phpPagePaths {
		files[path] = fmt.Sprintf("<?php usleep(50000); echo %q;", h.Name)
	}
	for i := range assetsPerPage {
		files[assetPath(i)] = strings.Repeat("p { margin: 0 }\n", 200)
	}
	h.nginx = agenttest.StartNginx(t, host, agenttest.Site{Pages: files, Config: `
		location ~ \.php$ {
			include /etc/nginx/fastcgi.conf;
			fastcgi_pass 127.0.0.1:9000;
		}`})
	return h
}

func assetPath(i int) string { return fmt.Sprintf("/static/style%d.css", i) }

// startFPM starts php-fpm and waits until it accepts connections.
func (h *phpHost) startFPM(t *testing.T) {
	t.Helper()
	programs, _ := filepath.Glob("/usr/sbin/php-fpm*") // lab.Need has found one
	h.fpm = h.Start(t, programs[0], "--nodaemonize", "--fpm-config", h.fpmConfig)
	lab.Eventually(t, 20*time.Second, func() error {
		conn, err := h.Dial(t.Context(), "tcp", "127.0.0.1:9000")
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// startBrowsing loads ten pages per second until stop is called, which waits for the last page.
func startBrowsing(t *testing.T, client *http.Client, base string) (stop func() (pages, failed int64)) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var started, failures atomic.Int64
	wg.Go(func() {
		for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
			path := phpPagePaths[int(started.Add(1))%len(phpPagePaths)]
			wg.Go(func() {
				if !loadPage(client, base, path) {
					failures.Add(1)
				}
			})
		}
	})
	t.Cleanup(wg.Wait)
	return func() (pages, failed int64) {
		cancel()
		wg.Wait()
		return started.Load(), failures.Load()
	}
}

// loadPage requests a page and then its static files, and reports whether all succeeded. The files
// are requested even if the page fails, so that the mix of requests stays the same.
func loadPage(client *http.Client, base, path string) bool {
	var failed atomic.Bool
	get := func(path string) {
		if _, err := bodyOK(client.Get(base + path)); err != nil {
			failed.Store(true)
		}
	}
	get(path)
	var wg sync.WaitGroup
	for i := range assetsPerPage {
		wg.Go(func() { get(assetPath(i)) })
	}
	wg.Wait()
	return !failed.Load()
}
