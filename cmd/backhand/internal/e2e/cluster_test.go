//go:build long && linux

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// labCluster is a typical small cluster on lab hosts: a dedicated front, two hosts with
// Apache and mod_php, and one with nginx. All four run the agent.
type labCluster struct {
	t       *testing.T
	lab     *lab.Lab
	dir     string
	program string
	front   *lab.Host
	visitor *lab.Host
	members []*lab.Host
	origins []*agenttest.Origin
	agents  map[string]*lab.Process
	files   map[string]string
	gossip  string // additional [gossip] settings
	isIdle  bool   // the agents see an idle machine, whatever else runs on it
}

func startLabCluster(t *testing.T) *labCluster {
	lab.Need(t, "root", "ip", "nft", "apache2", "php", "nginx")
	l := lab.New(t, 5)
	c := &labCluster{
		t: t, lab: l, dir: t.TempDir(), program: agenttest.BuildAgent(t), front: l.Host(1), visitor: l.Host(5),
		members: []*lab.Host{l.Host(2), l.Host(3), l.Host(4)},
		agents:  map[string]*lab.Process{}, files: map[string]string{},
	}
	c.origins = []*agenttest.Origin{
		// The first Apache has no extra settings, so it sees the client's address only in
		// X-Forwarded-For.
		agenttest.StartApache(t, c.members[0], site("")),
		// The second Apache has the settings from the README, with which mod_remoteip moves the
		// client's address from the header to REMOTE_ADDR.
		agenttest.StartApache(t, c.members[1], site("RemoteIPHeader X-Forwarded-For\nRemoteIPInternalProxy 127.0.0.1\n")),
		agenttest.StartNginx(t, c.members[2], site("set_real_ip_from 127.0.0.1;\nreal_ip_header X-Forwarded-For;\n")),
	}
	for _, h := range c.members {
		c.start(t, h, "run", `
[[serve]]
farm   = "web"
origin = "http://127.0.0.1:8080"

[[listen]]
address = ":80"
`)
	}
	c.start(t, c.front, "run", `
[[listen]]
address = ":80"

[[route]]
path  = "/"
farm  = "web"
chain = ["removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"]

[status]
allow = ["127.0.0.0/8", "10.58.4.0/24"]
`)
	c.waitFor(t, map[string]status.State{c.members[0].Name: "up", c.members[1].Name: "up", c.members[2].Name: "up"})
	return c
}

func site(config string) agenttest.Site { return agenttest.Site{Config: config} }

// start starts an agent on a host, with the common settings followed by the rest of its
// configuration.
func (c *labCluster) start(t *testing.T, h *lab.Host, command, rest string) {
	t.Helper()
	file := filepath.Join(c.dir, h.Name+".toml")
	text := fmt.Sprintf(`cluster = "web"

[node]
address   = "%s:80"
name      = %q
state_dir = %q

[gossip]
send   = ["239.255.221.20:4445,1"]
accept = ["10.58.4.0/24"]
%s
%s`, h.Addr, h.Name, filepath.Join(c.dir, h.Name), c.gossip, rest)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{c.program, command, "--config", file}
	if c.isIdle {
		args = append([]string{"unshare", "--mount", "sh", "testdata/idle_machine.sh", file + ".stat"}, args...)
	}
	p := h.Start(t, args[0], args[1:]...)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := p.WaitFor(ctx, "running"); err != nil {
		t.Fatalf("the agent at %s: %v:\n%s", h.Name, err, p.Output())
	}
	c.agents[h.Name], c.files[h.Name] = p, file
}

// client returns the lab host from which requests are sent. It runs no agent.
func (c *labCluster) client() *lab.Host { return c.visitor }

func (c *labCluster) url(path string) string { return "http://" + c.front.Addr.String() + path }

// view returns the front's view of the cluster, as shown on its status page.
func (c *labCluster) view(t *testing.T) (v status.View) {
	t.Helper()
	res, err := c.client().HTTPClient(t).Get(c.url("/backhand/view.json"))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		t.Fatalf("view.json: %v %v: %s", res.Status, err, body)
	}
	if err := json.Unmarshal(body, &v); err != nil {
		t.Fatal(err)
	}
	return v
}

// waitFor waits until the front sees the members in the given states.
func (c *labCluster) waitFor(t *testing.T, want map[string]status.State) {
	t.Helper()
	lab.Eventually(t, 15*time.Second, func() error {
		seen := map[string]status.State{}
		for _, r := range c.view(t).Rows {
			if r.Farm != "" {
				seen[r.Name] = r.State
			}
		}
		for name, state := range want {
			if seen[name] != state {
				return fmt.Errorf("the front sees %v, want %v", seen, want)
			}
		}
		return nil
	})
}

// loadRun sends a steady stream of requests with several methods, and collects their results.
type loadRun struct {
	mu      sync.Mutex
	results []loadResult
	stop    context.CancelFunc
	done    chan struct{}
}

type loadResult struct {
	at     time.Time // when it was sent
	method string
	label  string // of the origin that responded
	err    error
}

// startLoad sends requests from the client's host through the front, a few at a time, until
// it is stopped.
func (c *labCluster) startLoad(t *testing.T, methods ...string) *loadRun {
	ctx, cancel := context.WithCancel(t.Context())
	l := &loadRun{stop: cancel, done: make(chan struct{})}
	client := c.client().HTTPClient(t)
	var wg sync.WaitGroup
	for w := range 4 {
		wg.Go(func() {
			tick := time.NewTicker(20 * time.Millisecond) // 200 requests per second in total
			defer tick.Stop()
			for i := w; ; i++ {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
				}
				l.add(c.request(client, methods[i%len(methods)]))
			}
		})
	}
	go func() { wg.Wait(); close(l.done) }()
	t.Cleanup(func() { cancel(); <-l.done })
	return l
}

func (c *labCluster) request(client *http.Client, method string) loadResult {
	r := loadResult{at: time.Now(), method: method}
	var body io.Reader
	if method == http.MethodPost || method == http.MethodPut {
		body = strings.NewReader("a=1")
	}
	req, err := http.NewRequest(method, c.url("/whoami.php?q=a;b"), body)
	if err == nil {
		var res *http.Response
		res, err = client.Do(req)
		if err == nil {
			var a agenttest.Answer
			a, err = agenttest.ReadAnswer(res)
			if err == nil && a.Method != method {
				err = fmt.Errorf("the origin saw method %q", a.Method)
			}
			r.label = a.Label
		}
	}
	r.err = err
	return r
}

func (l *loadRun) add(r loadResult) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.results = append(l.results, r)
}

// finish stops the load and returns all results.
func (l *loadRun) finish() []loadResult {
	l.stop()
	<-l.done
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.results
}

// waitForRequests waits until n additional requests have finished.
func (l *loadRun) waitForRequests(t *testing.T, n int) {
	t.Helper()
	l.mu.Lock()
	want := len(l.results) + n
	l.mu.Unlock()
	lab.Eventually(t, 30*time.Second, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.results) < want {
			return fmt.Errorf("%d of %d requests finished", len(l.results), want)
		}
		return nil
	})
}

// waitForOrigin waits until the origin serves a new request. After failures, that takes a trial.
func (l *loadRun) waitForOrigin(t *testing.T, label string) {
	t.Helper()
	start := time.Now()
	lab.Eventually(t, 15*time.Second, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !slices.ContainsFunc(l.results, func(r loadResult) bool { return r.label == label && r.at.After(start) }) {
			return fmt.Errorf("%s has served no request", label)
		}
		return nil
	})
}

// checkLoadResults fails the test for every failed request that was sent after the given time. It
// returns how many of the requests since that time each origin served.
func checkLoadResults(t *testing.T, results []loadResult, since time.Time) map[string]int {
	t.Helper()
	by, failed := map[string]int{}, 0
	for _, r := range results {
		switch {
		case r.at.Before(since):
		case r.err == nil:
			by[r.label]++
		case failed < 10:
			t.Errorf("%s, sent at %s: %v", r.method, r.at.Format("15:04:05.000"), r.err)
			failed++
		default:
			failed++
		}
	}
	if failed > 0 {
		t.Errorf("%d of %d requests failed", failed, len(results))
	}
	return by
}

func TestSeedClusterOnRealHosts(t *testing.T) {
	c := startLabCluster(t)
	t.Run("requests are spread over the three members", c.testDistribution)
	t.Run("a PHP page sees the client's address", c.testClientAddress)
	t.Run("a host outside accept is counted but never becomes a candidate", c.testForeignNode)
	t.Run("requests go to the others when Apache is stopped on one of three", c.testOriginStops)
	t.Run("a disconnected member is dropped within byAge and returns automatically", c.testLinkDown)
	t.Run("a draining member gets no new requests", c.testDrain)
	t.Run("an agent that is asked to stop loses no request", c.testGracefulShutdown)
}

func (c *labCluster) testDistribution(t *testing.T) {
	l := c.startLoad(t, http.MethodGet)
	// The hosts share a load average, but announce a change up to a beat apart. Span several beats.
	l.waitForRequests(t, 600)
	by := checkLoadResults(t, l.finish(), time.Time{})
	for _, h := range c.members {
		if by[h.Name] < 60 {
			t.Errorf("%s served %d of 600 requests, want at least 60; all: %v", h.Name, by[h.Name], by)
		}
	}
}

func (c *labCluster) testClientAddress(t *testing.T) {
	browser := c.client().HTTPClient(t)
	seen := map[string]bool{}
	lab.Eventually(t, 10*time.Second, func() error {
		req, err := http.NewRequest(http.MethodGet, c.url("/whoami.php"), nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("X-Forwarded-For", "203.0.113.66") // spoofed
		req.Host = "shop.example"
		res, err := browser.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		a, err := agenttest.ReadAnswer(res)
		if err != nil {
			t.Fatal(err)
		}
		client := c.client().Addr.String()
		want := map[string][2]string{ // REMOTE_ADDR, X-Forwarded-For
			c.members[0].Name: {"127.0.0.1", client}, c.members[1].Name: {client, ""}, c.members[2].Name: {client, client},
		}[a.Label]
		if got := [2]string{a.RemoteAddr, a.ForwardedFor}; got != want {
			t.Errorf("%s saw REMOTE_ADDR and X-Forwarded-For %q, want %q", a.Label, got, want)
		}
		if a.Host != "shop.example" {
			t.Errorf("%s saw Host %q", a.Label, a.Host)
		}
		seen[a.Label] = true
		if len(seen) < len(c.members) {
			return fmt.Errorf("only %v have responded", seen)
		}
		return nil
	})
}

func (c *labCluster) testForeignNode(t *testing.T) {
	foreign := c.lab.AddForeign(netip.MustParsePrefix("192.168.77.9/24"))
	before := rejectedBeats(c.view(t), "cidr")
	c.startForeign(t, foreign)
	lab.Eventually(t, 10*time.Second, func() error {
		v := c.view(t)
		if n := rejectedBeats(v, "cidr"); n < before+3 {
			return fmt.Errorf("%d beats were rejected for their address, %d before", n, before)
		}
		for _, r := range v.Rows {
			if strings.HasPrefix(r.Address, foreign.Addr.String()) {
				t.Errorf("the untrusted host has a row: %+v", r)
			}
		}
		return nil
	})
}

// startForeign starts an agent that uses the cluster's name, but has an address outside the
// cluster's gossip.accept. The new agent accepts beats from all hosts.
func (c *labCluster) startForeign(t *testing.T, h *lab.Host) {
	file := filepath.Join(c.dir, "foreign.toml")
	text := fmt.Sprintf(`cluster = "web"
[node]
address   = "%s:80"
state_dir = %q
[gossip]
send   = ["239.255.221.20:4445,1"]
accept = ["0.0.0.0/0"]
[[serve]]
farm   = "web"
origin = "http://127.0.0.1:8080"
[[listen]]
address = ":80"
`, h.Addr, filepath.Join(c.dir, "foreign"))
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	h.Start(t, c.program, "run", "--config", file)
}

func rejectedBeats(v status.View, reason string) uint64 {
	i := slices.IndexFunc(v.Beats.Rejected, func(c status.Count) bool { return c.Name == reason })
	if i < 0 {
		return 0
	}
	return v.Beats.Rejected[i].N
}

func (c *labCluster) testOriginStops(t *testing.T) {
	victim := c.members[0].Name
	l := c.startLoad(t, http.MethodGet, http.MethodPost, http.MethodPut, http.MethodDelete)
	l.waitForRequests(t, 100)
	c.origins[0].Finish(t) // as systemctl stop apache2 does
	stopped := time.Now()
	c.waitFor(t, map[string]status.State{victim: status.Down})
	l.waitForRequests(t, 200)
	c.origins[0].Start(c.t) // it outlives this subtest
	c.waitFor(t, map[string]status.State{victim: status.Up})
	l.waitForOrigin(t, victim)
	l.waitForRequests(t, 200)
	// Apache closes its idle connections, and may do so just as a POST arrives. The agent cannot know
	// that it was not processed, and must not repeat it. Each of the four clients can lose one.
	lost := 0
	results := slices.DeleteFunc(l.finish(), func(r loadResult) bool {
		if r.method != http.MethodPost || r.at.After(stopped) || lost == 4 ||
			!strings.Contains(fmt.Sprint(r.err), "closed the connection before responding") {
			return false
		}
		lost++
		return true
	})
	checkLoadResults(t, results, time.Time{})
	after := slices.IndexFunc(results, func(r loadResult) bool { return r.label == victim && r.at.After(stopped) })
	if after < 0 {
		t.Errorf("%s served nothing after it returned", victim)
	}
}

func (c *labCluster) testLinkDown(t *testing.T) {
	victim := c.members[1]
	l := c.startLoad(t, http.MethodGet, http.MethodPost)
	l.waitForRequests(t, 100)
	c.lab.Cut(victim.Number)
	cut := time.Now()
	// "byAge 6" drops a member after six seconds of silence. Allow one more second for a beat in
	// transit.
	judged := cut.Add(7 * time.Second)
	lab.Eventually(t, 10*time.Second, func() error {
		if left := time.Until(judged); left > 0 {
			return fmt.Errorf("%v to go", left)
		}
		return nil
	})
	l.waitForRequests(t, 200)
	c.waitFor(t, map[string]status.State{victim.Name: status.Stale})
	c.testStatusPage(t, map[string]string{victim.Name: "stale"})
	healed := time.Now()
	c.lab.Heal(victim.Number)
	c.waitFor(t, map[string]status.State{victim.Name: status.Up})
	l.waitForOrigin(t, victim.Name)
	l.waitForRequests(t, 200)
	results := l.finish()
	checkLoadResults(t, results, judged)
	for _, r := range results {
		if r.label == victim.Name && r.at.After(judged) && r.at.Before(healed) {
			t.Errorf("%s was chosen %v after its cable was pulled", victim.Name, r.at.Sub(cut))
		}
	}
	if !slices.ContainsFunc(results, func(r loadResult) bool { return r.label == victim.Name && r.at.After(healed) }) {
		t.Errorf("%s served nothing after it was reconnected", victim.Name)
	}
}

func (c *labCluster) testDrain(t *testing.T) {
	h := c.members[2]
	c.command(t, h, "drain")
	c.waitFor(t, map[string]status.State{h.Name: status.Draining})
	l := c.startLoad(t, http.MethodGet, http.MethodPost)
	l.waitForRequests(t, 200)
	if by := checkLoadResults(t, l.finish(), time.Time{}); by[h.Name] != 0 {
		t.Errorf("a draining member served %d of %v", by[h.Name], by)
	}
	c.command(t, h, "undrain")
	c.waitFor(t, map[string]status.State{h.Name: status.Up})
}

func (c *labCluster) testGracefulShutdown(t *testing.T) {
	h := c.members[1]
	l := c.startLoad(t, http.MethodGet, http.MethodPost, http.MethodPut)
	l.waitForRequests(t, 100)
	p := c.agents[h.Name]
	p.Stop(t)
	if code := p.ExitCode(); code != 0 {
		t.Errorf("the agent ended with %d, want 0:\n%s", code, p.Output())
	}
	l.waitForRequests(t, 200)
	checkLoadResults(t, l.finish(), time.Time{})
}

// command runs a backhand command for the agent on a host.
func (c *labCluster) command(t *testing.T, h *lab.Host, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	out, err := h.Command(ctx, c.program, append(args, "--config", c.files[h.Name])...).CombinedOutput()
	if err != nil {
		t.Fatalf("backhand %v at %s: %v:\n%s", args, h.Name, err, out)
	}
	return string(out)
}

func TestAnnounceBesideAnApacheThatKeepsPort80(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "apache2", "php")
	l := lab.New(t, 3)
	c := &labCluster{
		t: t, lab: l, dir: t.TempDir(), program: agenttest.BuildAgent(t), front: l.Host(1), visitor: l.Host(3),
		agents: map[string]*lab.Process{}, files: map[string]string{},
	}
	h := l.Host(2)
	agenttest.StartApache(t, h, agenttest.Site{
		Addr:   netip.AddrPortFrom(h.Addr, 80),
		Config: "RemoteIPHeader X-Forwarded-For\nRemoteIPInternalProxy " + c.front.Addr.String() + "\n",
	})
	c.start(t, h, "announce", fmt.Sprintf(`
[[serve]]
farm       = "web"
origin     = "http://%s:80"
status_url = "http://%s:80/server-status?auto"
`, h.Addr, h.Addr))
	c.start(t, c.front, "run", `
[[listen]]
address = ":80"

[[route]]
path  = "/"
farm  = "web"
chain = ["byAge 6", "byBusyChildren"]

[status]
allow = ["127.0.0.0/8", "10.58.4.0/24"]
`)
	lab.Eventually(t, 10*time.Second, func() error {
		for _, r := range c.view(t).Rows {
			if r.Name == h.Name && r.Candidate && r.Direct && r.Service.Workers > 0 {
				return nil
			}
		}
		return fmt.Errorf("the front does not see %s or its workers", h.Name)
	})
	res, err := l.Host(3).HTTPClient(t).Get(c.url("/whoami.php"))
	if err != nil {
		t.Fatal(err)
	}
	a, err := agenttest.ReadAnswer(res)
	if err != nil {
		t.Fatal(err)
	}
	if a.Label != h.Name || a.RemoteAddr != l.Host(3).Addr.String() {
		t.Errorf("served by %q for %q, want %q for %q", a.Label, a.RemoteAddr, h.Name, l.Host(3).Addr)
	}
}
