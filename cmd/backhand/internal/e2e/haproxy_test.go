//go:build long && linux

package e2e

import (
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// haproxy is a real HAProxy, which the test inspects through its CLI.
type haproxy struct{ socket string }

// These are the backends of the test's HAProxy, each of which has all members. The first is
// configured as in the manual, the second has server lines without a weight, and the third uses an
// algorithm with static weights.
const (
	weightedBackend   = "web"    // on port 80
	unweightedBackend = "plain"  // on port 81
	fixedBackend      = "static" // on port 82
)

func startHAProxy(t *testing.T, h *lab.Host, members ...*lab.Host) *haproxy {
	t.Helper()
	dir := t.TempDir()
	p := &haproxy{socket: filepath.Join(dir, "cli")}
	var conf strings.Builder
	fmt.Fprintf(&conf, `
global
	stats socket %s level admin
	maxconn 200
defaults
	mode http
	timeout connect 1s
	timeout client 20s
	timeout server 20s
	default-server check inter 500ms agent-check agent-port 4447 agent-inter 300ms
`, p.socket)
	example := webServerExample(t, "haproxy", "backend "+weightedBackend)
	for i, m := range members {
		line := fmt.Sprintf("server www%d %s:80 ", i+1, m.Addr)
		if !strings.Contains(example, line) {
			t.Fatalf("the manual has no line %q:\n%s", line, example)
		}
		example = strings.Replace(example, line, fmt.Sprintf("server %s %s:80 ", m.Name, m.Addr), 1)
	}
	fmt.Fprintf(&conf, "frontend in\n\tbind %s:80\n\tdefault_backend %s\n%s", h.Addr, weightedBackend, example)
	for i, b := range []struct{ name, balance, weight string }{{unweightedBackend, "roundrobin", ""}, {fixedBackend, "source", "weight 100"}} {
		fmt.Fprintf(&conf, "listen %s\n\tbind %s:%d\n\tbalance %s\n", b.name, h.Addr, 81+i, b.balance)
		for _, m := range members {
			fmt.Fprintf(&conf, "\tserver %s %s:80 %s\n", m.Name, m.Addr, b.weight)
		}
	}
	file := filepath.Join(dir, "haproxy.cfg")
	if err := os.WriteFile(file, []byte(conf.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	h.Start(t, "haproxy", "-W", "-db", "-f", file)
	return p
}

// runCLI runs a CLI command.
func (p *haproxy) runCLI(command string) (string, error) {
	conn, err := net.DialTimeout("unix", p.socket, 5*time.Second)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := io.WriteString(conn, command+"\n"); err != nil {
		return "", err
	}
	b, err := io.ReadAll(conn)
	return string(b), err
}

// haproxyServer is HAProxy's view of a server, from "show servers state" and from its statistics.
type haproxyServer struct {
	weight, admin, op int    // op: 2 is running, 0 is stopped; admin: 8 is drained by force
	status, agent     string // as on the statistics page: "UP", "DRAIN", "DOWN (agent)"; the agent's last reply
}

func (p *haproxy) server(backend, name string) (s haproxyServer, err error) {
	text, err := p.runCLI("show servers state " + backend)
	if err != nil {
		return s, err
	}
	var titles []string
	for line := range strings.Lines(text) {
		words := strings.Fields(strings.TrimPrefix(line, "# "))
		if strings.HasPrefix(line, "# ") {
			titles = words
			continue
		}
		if len(words) < 8 || words[3] != name {
			continue
		}
		for i, title := range titles {
			n, _ := strconv.Atoi(words[i])
			switch title {
			case "srv_uweight":
				s.weight = n
			case "srv_admin_state":
				s.admin = n
			case "srv_op_state":
				s.op = n
			}
		}
	}
	return s, p.stats(backend, name, &s)
}

func (p *haproxy) stats(backend, name string, s *haproxyServer) error {
	text, err := p.runCLI("show stat")
	if err != nil {
		return err
	}
	r := csv.NewReader(strings.NewReader(strings.TrimPrefix(text, "# ")))
	r.FieldsPerRecord = -1
	all, err := r.ReadAll()
	if err != nil {
		return err
	}
	for _, row := range all[1:] {
		if row[0] != backend || row[1] != name {
			continue
		}
		for i, title := range all[0] {
			switch title {
			case "status":
				s.status = row[i]
			case "last_agt":
				s.agent = row[i]
			}
		}
		return nil
	}
	return fmt.Errorf("HAProxy has no server %s", name)
}

func (p *haproxy) waitForServer(t *testing.T, h *lab.Host, within time.Duration, what string, holds func(haproxyServer) bool) {
	t.Helper()
	p.waitInBackends(t, []string{weightedBackend}, h, within, what, holds)
}

func (p *haproxy) waitInBackends(t *testing.T, backends []string, h *lab.Host, within time.Duration, what string, holds func(haproxyServer) bool) {
	t.Helper()
	lab.Eventually(t, within, func() error {
		for _, b := range backends {
			if s, err := p.server(b, h.Name); err != nil || !holds(s) {
				return fmt.Errorf("%s: HAProxy has %s/%s as %+v, %v", what, b, h.Name, s, err)
			}
		}
		return nil
	})
}

var allBackends = []string{weightedBackend, unweightedBackend, fixedBackend}

func takesRequests(s haproxyServer) bool { return s.admin == 0 && s.op == 2 && s.weight > 0 }

// blockingOrigin is an origin server that blocks requests for /hold until the test releases them.
// It answers other requests like the origins of package agenttest.
type blockingOrigin struct {
	release chan struct{}
	entered chan struct{}
	server  *http.Server
}

func startBlockingOrigin(t *testing.T, h *lab.Host, addr string) *blockingOrigin {
	t.Helper()
	ln, err := h.Listen(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	o := &blockingOrigin{release: make(chan struct{}), entered: make(chan struct{}, 100)}
	mux := http.NewServeMux()
	mux.HandleFunc("/whoami.php", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "label: %s\nmethod: %s\n", h.Name, r.Method)
	})
	mux.HandleFunc("/hold", func(_ http.ResponseWriter, r *http.Request) {
		o.entered <- struct{}{}
		select {
		case <-o.release:
		case <-r.Context().Done():
		}
	})
	o.server = &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = o.server.Serve(ln)
	}()
	t.Cleanup(func() {
		_ = o.server.Close()
		<-done
	})
	return o
}

// hold keeps the given number of requests in flight on a host until they are released.
func (o *blockingOrigin) hold(t *testing.T, c *labCluster, h *lab.Host, n int) {
	t.Helper()
	client := c.visitor.HTTPClient(t)
	for range n {
		go func() {
			if res, err := client.Get("http://" + h.Addr.String() + "/hold"); err == nil {
				_ = res.Body.Close()
			}
		}()
	}
	for range n {
		select {
		case <-o.entered:
		case <-time.After(10 * time.Second):
			t.Fatal("the requests do not reach the origin")
		}
	}
}

// haproxyCluster is an HAProxy in front of two agents, each of which has capacity for four
// concurrent requests.
type haproxyCluster struct {
	*labCluster
	*haproxy
	first, second *lab.Host
	origin        *blockingOrigin // of the first member
}

// startHAProxyCluster starts HAProxy and the agents. Each web server listens on the given address
// of its host.
func startHAProxyCluster(t *testing.T, command, webServer, rest string) *haproxyCluster {
	lab.Need(t, "root", "ip", "nft", "haproxy")
	c := &haproxyCluster{labCluster: newHeartbeatLab(t, 2)}
	c.isIdle = true // other work would lower the weights
	c.first, c.second = c.members[0], c.members[1]
	for _, h := range c.members {
		o := startBlockingOrigin(t, h, webServer)
		if h == c.first {
			c.origin = o
		}
		c.startAgent(t, h, command, webServer, rest)
	}
	c.haproxy = startHAProxy(t, c.front, c.first, c.second)
	for _, h := range c.members {
		c.waitInBackends(t, allBackends, h, 20*time.Second, "at first", takesRequests)
	}
	return c
}

func (c *haproxyCluster) startAgent(t *testing.T, h *lab.Host, command, webServer, rest string) {
	t.Helper()
	c.start(t, h, command, fmt.Sprintf(`
[[serve]]
farm     = "web"
origin   = "http://%s"
capacity = 4

[agent_check]
listen = "%s:4447"
%s`, strings.Replace(webServer, "0.0.0.0", "127.0.0.1", 1), h.Addr, rest))
}

func testHAProxyAgentCheck(t *testing.T) {
	const webServer = "127.0.0.1:8080"
	c := startHAProxyCluster(t, "run", webServer, "\n[[listen]]\naddress = \":80\"\n")
	t.Run("the weight follows the load", c.testWeightFollowsLoad)
	t.Run("drain and undrain", c.testHAProxyDrain)
	restart := func() { startBlockingOrigin(t, c.first, webServer) } // runs until the whole test ends
	t.Run("the origin dies", func(t *testing.T) { c.testOriginFailure(t, restart) })
	t.Run("the agent leaves", c.testAgentShutdown)
}

func (c *haproxyCluster) testWeightFollowsLoad(t *testing.T) {
	for _, h := range c.members {
		c.waitForServer(t, h, 20*time.Second, "idle", func(s haproxyServer) bool { return s.weight == 250 })
	}
	c.origin.hold(t, c.labCluster, c.first, 4) // all of its slots
	c.waitForServer(t, c.first, 30*time.Second, "all slots busy", func(s haproxyServer) bool { return s.weight == 100 && s.op == 2 })
	if s, err := c.server(weightedBackend, c.second.Name); err != nil || s.weight != 250 {
		t.Errorf("the idle server is %+v, %v, want weight 250", s, err)
	}
	if s, err := c.server(unweightedBackend, c.first.Name); err != nil || !takesRequests(s) || s.weight != 1 {
		t.Errorf("the busy server without a configured weight is %+v, %v, want it up with weight 1", s, err)
	}
	if by := c.countByServer(t, c.url("/whoami.php"), 70); by[c.first.Name] == 0 || by[c.first.Name] > 25 || len(by) != 2 {
		t.Errorf("of 70 requests the members got %v, want 2 in 7 on the busy one", by)
	}
	close(c.origin.release)
	c.waitForServer(t, c.first, 60*time.Second, "idle again", func(s haproxyServer) bool { return s.weight >= 200 })
}

func (c *haproxyCluster) testHAProxyDrain(t *testing.T) {
	c.command(t, c.first, "drain")
	c.waitInBackends(t, allBackends, c.first, 10*time.Second, "draining", func(s haproxyServer) bool { return s.weight == 0 })
	if by := c.countByServer(t, c.url("/whoami.php"), 20); by[c.second.Name] != 20 {
		t.Errorf("during the drain, the members got %v, want all on the second", by)
	}
	c.command(t, c.first, "undrain")
	c.waitInBackends(t, allBackends, c.first, 10*time.Second, "taken back", takesRequests)
	if by := c.countByServer(t, c.url("/whoami.php"), 20); by[c.first.Name] == 0 {
		t.Errorf("after the drain, the members got %v, want some on the first", by)
	}
}

func (c *haproxyCluster) testOriginFailure(t *testing.T, restart func()) {
	_ = c.origin.server.Close()
	c.waitForServer(t, c.first, 10*time.Second, "without origin", func(s haproxyServer) bool {
		return s.op == 0 && strings.HasPrefix(s.status, "DOWN") && strings.Contains(s.agent, "origin down: connect")
	})
	restart()
	c.waitForServer(t, c.first, 20*time.Second, "with its origin again", takesRequests)
}

// testAgentShutdown checks that no request fails when an agent stops. The agent must tell HAProxy
// to stop using it before it closes its port.
func (c *haproxyCluster) testAgentShutdown(t *testing.T) {
	load := c.startLoad(t, http.MethodGet)
	agent := c.agents[c.second.Name]
	if err := agent.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	c.waitForServer(t, c.second, 10*time.Second, "leaving", func(s haproxyServer) bool {
		return s.op == 0 && strings.Contains(s.agent, "about to stop")
	})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := agent.Wait(ctx); err != nil {
		t.Errorf("the agent exited with %v", err)
	}
	if by := c.countByServer(t, c.url("/whoami.php"), 10); by[c.first.Name] != 10 {
		t.Errorf("after the agent left, the members got %v, want all on the first", by)
	}
	for _, r := range load.finish() {
		if r.err != nil {
			t.Errorf("a request failed meanwhile: %v", r.err)
			break
		}
	}
}

// testHAProxyDirectServers covers web servers that HAProxy connects to directly. HAProxy must
// keep using a healthy server, whatever happens to its agent.
func testHAProxyDirectServers(t *testing.T) {
	const webServer = "0.0.0.0:80"
	c := startHAProxyCluster(t, "announce", webServer, "")
	bothServe := func(what string) {
		t.Helper()
		if by := c.countByServer(t, c.url("/whoami.php"), 20); by[c.first.Name] == 0 || by[c.second.Name] == 0 || len(by) != 2 {
			t.Errorf("%s: the members got %v of 20 requests, want some on each", what, by)
		}
	}
	end := func(h *lab.Host, s os.Signal) {
		t.Helper()
		agent := c.agents[h.Name]
		if err := agent.Signal(s); err != nil {
			t.Fatal(err)
		}
		select {
		case <-agent.Done():
		case <-time.After(20 * time.Second):
			t.Fatalf("the agent on %s does not exit", h.Name)
		}
	}
	bothServe("at first")

	end(c.first, os.Interrupt)
	end(c.second, os.Kill)
	bothServe("after both agents have ended")
	for _, h := range c.members {
		if s, err := c.server(weightedBackend, h.Name); err != nil || !takesRequests(s) {
			t.Errorf("without agents %s is %+v, %v", h.Name, s, err)
		}
	}

	// A server that an operator drained stays drained until undrained, even if its agent stops.
	c.startAgent(t, c.first, "announce", webServer, "")
	c.command(t, c.first, "drain")
	c.waitInBackends(t, allBackends, c.first, 10*time.Second, "drained", func(s haproxyServer) bool { return s.weight == 0 })
	end(c.first, os.Interrupt)
	if by := c.countByServer(t, c.url("/whoami.php"), 20); by[c.second.Name] != 20 {
		t.Errorf("drained and without an agent: the members got %v, want all on the second", by)
	}
	c.startAgent(t, c.first, "announce", webServer, "")
	c.command(t, c.first, "undrain")
	c.waitInBackends(t, allBackends, c.first, 15*time.Second, "taken back", takesRequests)
}
