//go:build long && linux

package e2e

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// apacheGroup is the multicast group to which Apache sends its heartbeats in these tests.
const apacheGroup = "239.0.1.1:27999"

// newHeartbeatLab creates a lab with a front, the given number of members and a
// client host. It starts no agents.
func newHeartbeatLab(t *testing.T, members int) *labCluster {
	l := lab.New(t, members+2)
	c := &labCluster{
		t: t, lab: l, dir: t.TempDir(), program: agenttest.BuildAgent(t), front: l.Host(1), visitor: l.Host(members + 2),
		agents: map[string]*lab.Process{}, files: map[string]string{},
	}
	for i := range members {
		c.members = append(c.members, l.Host(i+2))
	}
	return c
}

// addMulticastRoute adds a multicast route to a host, because Apache does not choose an interface
// itself.
func addMulticastRoute(t *testing.T, h *lab.Host) {
	t.Helper()
	if out, err := h.Command(t.Context(), "ip", "route", "add", "224.0.0.0/4", "dev", h.Dev).CombinedOutput(); err != nil {
		t.Fatalf("route for multicast at %s: %v: %s", h.Name, err, out)
	}
}

// startHeartbeatApache starts a real Apache with mod_heartbeat, on port 80 of the host.
func startHeartbeatApache(t *testing.T, h *lab.Host, config string) *agenttest.Origin {
	t.Helper()
	addMulticastRoute(t, h)
	return agenttest.StartApache(t, h, agenttest.Site{
		Addr: netip.AddrPortFrom(h.Addr, 80), Pages: map[string]string{"slow.php": "<?php sleep(8); echo 'slow';"},
		Config: "LoadModule heartbeat_module /usr/lib/apache2/modules/mod_heartbeat.so\nHeartbeatAddress " + apacheGroup + "\n" + config,
	})
}

// whoami requests a URL with the given client. It returns the name of the server that responded, or
// "" if the status is not 200.
func (c *labCluster) whoami(client *http.Client, url string) (label string, code int, err error) {
	res, err := client.Get(url)
	if err != nil {
		return "", 0, err
	}
	if res.StatusCode != http.StatusOK {
		_, err := io.Copy(io.Discard, res.Body)
		return "", res.StatusCode, errors.Join(err, res.Body.Close())
	}
	a, err := agenttest.ReadAnswer(res)
	return a.Label, res.StatusCode, err
}

// countByServer sends n requests and counts the responses by server.
func (c *labCluster) countByServer(t *testing.T, url string, n int) map[string]int {
	t.Helper()
	client := c.visitor.HTTPClient(t)
	by := map[string]int{}
	for range n {
		label, code, err := c.whoami(client, url)
		if err != nil {
			t.Fatal(err)
		}
		if label == "" {
			label = strconv.Itoa(code)
		}
		by[label]++
	}
	return by
}

// rowsAt returns the rows of the front's status page for an address and port.
func (c *labCluster) rowsAt(t *testing.T, addr string) (out []status.Row) {
	t.Helper()
	for _, r := range c.view(t).Rows {
		if r.Address == addr && r.Farm == "web" {
			out = append(out, r)
		}
	}
	return out
}

// runConcurrently runs tests concurrently and waits for them. Each has its own lab and is mostly
// idle.
func runConcurrently(t *testing.T, tests map[string]func(*testing.T)) {
	t.Helper()
	t.Run("all", func(t *testing.T) {
		for name, test := range tests {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t)
			})
		}
	})
}

// These tests run agents together with real third-party servers.
func TestInteropWithOtherServers(t *testing.T) {
	runConcurrently(t, map[string]func(*testing.T){
		"HAProxy is steered": testHAProxyAgentCheck, "HAProxy keeps healthy servers": testHAProxyDirectServers,
		"mod_heartbeat makes a member":       testModHeartbeat,
		"mod_heartmonitor chooses this host": testModHeartmonitor, "web servers know the client": testWebServerRecipes,
	})
}

func testModHeartbeat(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "apache2", "php")
	c := newHeartbeatLab(t, 1)
	h := c.members[0]
	apache := startHeartbeatApache(t, h, "")
	c.start(t, c.front, "run", fmt.Sprintf(`
[heartbeat]
listen = %q
farm   = "web"

[[listen]]
address = ":80"

[[route]]
path       = "/"
farm       = "web"
when_empty = "503"

[status]
allow = ["127.0.0.0/8", "10.58.4.0/24"]
`, apacheGroup))
	addr := h.Addr.String() + ":80"
	wait := func(what string, holds func(r status.Row) bool) {
		t.Helper()
		lab.Eventually(t, 20*time.Second, func() error {
			rows := c.rowsAt(t, addr)
			if len(rows) == 1 && holds(rows[0]) {
				return nil
			}
			return fmt.Errorf("%s: the front sees %+v", what, rows)
		})
	}
	wait("Apache is an untrusted member", func(r status.Row) bool {
		return r.State == status.Up && r.Candidate && r.Untrusted && r.Name == h.Addr.String() && r.Service.Workers > 0
	})
	if by := c.countByServer(t, c.url("/whoami.php"), 20); by[h.Name] != 20 {
		t.Errorf("the members got %v, want all 20 requests on this host", by)
	}

	client := c.visitor.HTTPClient(t)
	for range 3 {
		go func() {
			if res, err := client.Get(c.url("/slow.php")); err == nil {
				_ = res.Body.Close()
			}
		}()
	}
	wait("its busy workers show", func(r status.Row) bool { return r.Service.InFlight >= 3 })

	t.Run("a silent host gets no more requests", func(t *testing.T) {
		apache.Stop(t)
		wait("it is stale", func(r status.Row) bool { return r.State == status.Stale })
		if by := c.countByServer(t, c.url("/whoami.php"), 3); by["503"] != 3 {
			t.Errorf("without a member: got %v, want three 503s", by)
		}
	})
	t.Run("an agent on the host takes its place", func(t *testing.T) {
		apache.Start(t)
		wait("it is back", func(r status.Row) bool { return r.State == status.Up })
		c.start(t, h, "announce", fmt.Sprintf("[[serve]]\nfarm = \"web\"\norigin = \"http://%s\"\n", addr))
		wait("the agent alone is listed", func(r status.Row) bool { return r.State == status.Up && !r.Untrusted && r.Name == h.Name })
		if by := c.countByServer(t, c.url("/whoami.php"), 5); by[h.Name] != 5 {
			t.Errorf("the members got %v, want all 5 requests on this host", by)
		}
	})
}

// startHeartmonitorApache starts a real Apache, configured as in the manual. Apache balances /app/
// over two members according to their heartbeats, and lists the first member last. The function
// returns the file in which mod_heartmonitor stores the heartbeats.
func startHeartmonitorApache(t *testing.T, h *lab.Host) (storage string) {
	t.Helper()
	addMulticastRoute(t, h)
	// Apache's user must be able to write to this directory. That user cannot enter t.TempDir.
	dir, err := os.MkdirTemp("", "backhand-heartmonitor-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	storage = filepath.Join(dir, "heartbeats")
	var conf strings.Builder
	for _, m := range []string{"proxy", "proxy_http", "slotmem_shm", "proxy_balancer", "heartmonitor", "lbmethod_heartbeat"} {
		fmt.Fprintf(&conf, "LoadModule %s_module /usr/lib/apache2/modules/mod_%[1]s.so\n", m)
	}
	// Use the manual's example, but with HeartbeatMaxServers 0. Apache then stores heartbeats in a
	// file that the test can read, instead of in shared memory.
	example := webServerExample(t, "apache", "lbmethod=heartbeat")
	if !strings.Contains(example, "HeartbeatListen "+apacheGroup) {
		t.Errorf("the manual does not use the group %s:\n%s", apacheGroup, example)
	}
	conf.WriteString(strings.Replace(example, "HeartbeatMaxServers 100", "HeartbeatMaxServers 0\nHeartbeatStorage "+storage, 1))
	agenttest.StartApache(t, h, agenttest.Site{Addr: netip.AddrPortFrom(h.Addr, 80), Config: conf.String()})
	return storage
}

// waitForStoredBeat waits until mod_heartmonitor has stored a host's heartbeat.
func waitForStoredBeat(t *testing.T, storage string, h *lab.Host, want string) {
	t.Helper()
	lab.Eventually(t, 30*time.Second, func() error {
		text, err := os.ReadFile(storage)
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(text)) {
			if addr, said, _ := strings.Cut(line, " "); addr == h.Addr.String() && strings.HasPrefix(said, "&"+want+"&") {
				return nil
			}
		}
		return fmt.Errorf("mod_heartmonitor has not stored %q for %s; its file has:\n%s", want, h.Addr, text)
	})
}

// waitForStaleBeat waits until mod_heartmonitor has recorded that a host has been silent for too
// long to get requests.
func waitForStaleBeat(t *testing.T, storage string, h *lab.Host) {
	t.Helper()
	lab.Eventually(t, 30*time.Second, func() error {
		text, err := os.ReadFile(storage)
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(text)) {
			_, seen, _ := strings.Cut(line, "&lastseen=")
			seen, _, _ = strings.Cut(seen, "&")
			if n, _ := strconv.Atoi(seen); strings.HasPrefix(line, h.Addr.String()+" ") && n < 10 {
				return fmt.Errorf("mod_heartmonitor still receives heartbeats from %s:\n%s", h.Addr, text)
			}
		}
		return nil
	})
}

func testModHeartmonitor(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "apache2", "php", "nginx")
	c := newHeartbeatLab(t, 2)
	ours, theirs := c.members[0], c.members[1]
	// The second member runs the real mod_heartbeat, with about 16 ready workers to compare with
	// the agent's announcement.
	startHeartbeatApache(t, theirs, "StartServers 16\nMinSpareServers 16\nMaxSpareServers 20\n")
	// Apache's balancer lists the agent's host last. This is the hardest case for a drain, because
	// Apache sends requests to its last member even if that reports ready=0.
	storage := startHeartmonitorApache(t, c.front)
	agenttest.StartNginx(t, ours, site(""))
	c.start(t, ours, "run", fmt.Sprintf(`
[[serve]]
farm    = "web"
origin  = "http://127.0.0.1:8080"
workers = 64

[heartbeat]
send = %q

[[listen]]
address = ":80"
`, apacheGroup))
	app := c.url("/app/whoami.php")
	lab.Eventually(t, 30*time.Second, func() error {
		if by := c.countByServer(t, app, 10); by[ours.Name] == 0 || by[theirs.Name] == 0 {
			return fmt.Errorf("Apache does not choose both: %v", by)
		}
		return nil
	})
	waitForStoredBeat(t, storage, ours, "ready=64&busy=0")
	// The agent reports 64 ready workers and Apache about 16, so the agent should get about 80% of
	// the requests. The chance that it gets less than half is 1 in 10^12.
	if by := c.countByServer(t, app, 100); by[ours.Name] < 50 || by[theirs.Name] == 0 || len(by) != 2 {
		t.Errorf("of 100 requests the members got %v, want at least 50 on the agent and some on Apache", by)
	}

	c.command(t, ours, "drain")
	waitForStoredBeat(t, storage, ours, "ready=0&busy=0")
	waitForStaleBeat(t, storage, ours)
	if by := c.countByServer(t, app, 30); by[theirs.Name] != 30 {
		t.Errorf("during the drain, the members got %v, want all on Apache", by)
	}
	c.command(t, ours, "undrain")
	waitForStoredBeat(t, storage, ours, "ready=64&busy=0")
	if by := c.countByServer(t, app, 30); by[ours.Name] == 0 {
		t.Errorf("after the drain, the members got %v, want some on the agent", by)
	}
}
