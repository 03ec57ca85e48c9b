//go:build long

package agent

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-sockaddr"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/agent/internal/process/hostnet/hostnettest"
	"backhand/candidacy"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/sampler"
	"backhand/gossip/wire"
)

var simLogs = flag.Bool("sim.logs", false, "add the agents' logs to the history of a simulated cluster")

// simCluster runs whole agents on an in-memory network with a simulated clock. If the test fails,
// it prints the history of commands, faults and responses.
type simCluster struct {
	t       *testing.T
	ctx     context.Context // ends with the test
	tasks   sync.WaitGroup
	dir     string
	env     config.Env
	network *hostnettest.Network
	began   time.Time
	hosts   []*simHost

	// These apply to the agents that start afterwards.
	unicast bool
	noKeys  bool

	historyMu sync.Mutex
	history   []string
}

// simulate calls test with an empty cluster, in a synctest bubble.
func simulate(t *testing.T, seed uint64, test func(*simCluster)) {
	hostSpeed() // needs the real clock
	env, err := config.System()
	if err != nil {
		t.Fatal(err)
	}
	env.CPUs = 2 // as idleSampler reports, whatever machine runs the test
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "keys"), []byte(wire.NewKey(1).Line()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := &simCluster{t: t, ctx: t.Context(), dir: dir, env: env, network: hostnettest.New(seed), began: time.Now()}
		t.Cleanup(c.close)
		test(c)
	})
}

func (c *simCluster) close() {
	c.historyMu.Lock()
	if c.t.Failed() || *simLogs {
		c.t.Logf("history:\n%s", strings.Join(c.history, "\n"))
	}
	c.historyMu.Unlock()
	for _, h := range c.hosts {
		h.machine().Crash()
	}
	c.tasks.Wait()
	time.Sleep(time.Hour) // lets all timers expire
}

// logf adds a line to the history.
func (c *simCluster) logf(format string, args ...any) {
	c.historyMu.Lock()
	defer c.historyMu.Unlock()
	c.history = append(c.history, fmt.Sprintf("%7.2fs ", time.Since(c.began).Seconds())+fmt.Sprintf(format, args...))
}

// errorf fails the test, unless it has ended.
func (c *simCluster) errorf(format string, args ...any) {
	c.t.Helper()
	if c.ctx.Err() == nil {
		c.logf("FAIL: "+format, args...)
		c.t.Errorf(format, args...)
	}
}

func (c *simCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// wantError requires an error that contains text.
func (c *simCluster) wantError(err error, text string) {
	c.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		c.t.Fatalf("got the error %v, want %q", err, text)
	}
}

// waitFor ends the test unless the condition holds within the timeout.
func (c *simCluster) waitFor(timeout time.Duration, description string, condition func() bool) {
	c.t.Helper()
	for end := time.Now().Add(timeout); !condition(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			c.t.Fatalf("waited %v for %s", timeout, description)
		}
	}
}

// eventually ends the test unless check succeeds within ten seconds.
func (c *simCluster) eventually(check func() error) {
	c.t.Helper()
	lab.Eventually(c.t, 10*time.Second, check)
}

// repeat calls f in the background, with pauses, until the test ends.
func (c *simCluster) repeat(pause time.Duration, f func()) {
	c.tasks.Go(func() {
		for pace.Sleep(c.ctx, pause) {
			f()
		}
	})
}

// setFault changes both directions of the links between h and the others.
func (c *simCluster) setFault(f hostnettest.Fault, h *simHost, others ...*simHost) {
	for _, other := range others {
		if other != h {
			c.network.SetFault(h.addr, other.addr, f)
			c.network.SetFault(other.addr, h.addr, f)
		}
	}
	c.logf("the links between %v and %v %s", h, others,
		[]string{"work", "are cut", "drop datagrams", "reject connections", "drop multicast"}[f])
}

// simHost is a host with an agent, an application, or both.
type simHost struct {
	cluster *simCluster
	name    string
	addr    netip.Addr
	app     *simApp // may be nil
	wiki    *simApp // of the second farm; may be nil

	clusterName string
	announces   bool
	settings    string   // follows the address of [[listen]] in the configuration file
	edits       []string // pairs of old and new text for the rest of that file
	version     string

	sampler simSampler
	booted  atomic.Pointer[simMachine]
	agent   *Agent
	log     componenttest.Buffer
	// stopAgent begins a graceful shutdown, and agentEnded is closed after it.
	stopAgent  context.CancelFunc
	agentEnded chan struct{}
}

// simMachine is the state of a host from a boot until a crash.
type simMachine struct {
	*hostnettest.Host
	ctx      context.Context // of all its processes
	kill     context.CancelFunc
	stateDir string
}

// maxSimHosts is the number of addresses in gossip.peers.
const maxSimHosts = 12

// addHost boots a host that runs nothing yet.
func (c *simCluster) addHost(name string) *simHost {
	addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(len(c.hosts) + 1)})
	h := &simHost{cluster: c, name: name, addr: addr, clusterName: "sim"}
	c.hosts = append(c.hosts, h)
	h.boot(filepath.Join(c.dir, addr.String()))
	return h
}

// addAgent starts a host with an agent. See simHost.settings.
func (c *simCluster) addAgent(name, settings string) *simHost {
	h := c.addHost(name)
	h.settings = settings
	h.start()
	return h
}

// addAgents starts agents with the same settings, and lets them discover each other.
func (c *simCluster) addAgents(settings string, names ...string) (all []*simHost) {
	for _, name := range names {
		all = append(all, c.addAgent(name, settings))
	}
	time.Sleep(3 * time.Second)
	return all
}

// serve starts a web server behind the agent, and returns the settings that add it to the farm web.
func (h *simHost) serve(handler http.HandlerFunc) string {
	h.serveAt("127.0.0.1:8080", handler)
	return serveWeb("http://127.0.0.1:8080")
}

func (h *simHost) serveAt(addr string, handler http.HandlerFunc) {
	ln, err := h.machine().Listen(nil, "tcp", addr)
	h.cluster.must(err)
	server := &http.Server{Handler: handler}
	context.AfterFunc(h.machine().ctx, func() { server.Close() })
	h.cluster.tasks.Go(func() { _ = server.Serve(ln) })
}

// addWebAgent starts a member of the farm web that responds with its name and X-Forwarded-For.
func (c *simCluster) addWebAgent(name, settings string) *simHost {
	h := c.addHost(name)
	h.settings = settings + h.serve(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, name, " ", r.Header.Get("X-Forwarded-For"))
	})
	h.start()
	return h
}

func (h *simHost) String() string { return h.name }

func (h *simHost) machine() *simMachine { return h.booted.Load() }

func (h *simHost) boot(stateDir string) {
	m := &simMachine{Host: h.cluster.network.Boot(h.addr), stateDir: stateDir}
	m.ctx, m.kill = context.WithCancel(h.cluster.ctx)
	h.booted.Store(m)
}

func (h *simHost) writeConfig() {
	c := h.cluster
	gossip := "send = ['239.255.221.20:4445,0']"
	if c.unicast {
		gossip = "peers = ["
		for i := range maxSimHosts {
			gossip += fmt.Sprintf("'10.0.0.%d:4445',", i+1)
		}
		gossip += "]"
	}
	if !c.noKeys {
		gossip += fmt.Sprintf("\nkeys = '%s/keys'", c.dir)
	}
	listen := fmt.Sprintf("[[listen]]\naddress = '%v:80'", h.addr)
	if h.announces {
		listen = ""
	}
	head := fmt.Sprintf(`cluster = %q
[node]
name = %q
address = '%v:80'
announce_only = %v
obey = ['drain', 'undrain', 'ban', 'unban']
[status]
allow = ['10.0.0.0/24']
[gossip]
accept = ['10.0.0.0/24']
%s
%s
`, h.clusterName, h.name, h.addr, h.announces, gossip, listen)
	head = strings.NewReplacer(h.edits...).Replace(head)
	c.must(os.WriteFile(h.configFile(), []byte(head+h.settings), 0o600))
}

func (h *simHost) configFile() string { return filepath.Join(h.cluster.dir, h.addr.String()+".toml") }

func (h *simHost) loadConfig() (*config.Config, error) {
	text, err := os.ReadFile(h.configFile())
	if err != nil {
		return nil, err
	}
	env := h.cluster.env
	env.Writable = func(string) error { return nil }
	env.Interfaces = sockaddr.IfAddrs{{
		SockAddr: sockaddr.MustIPv4Addr(h.addr.String() + "/24"),
		Index:    2, Name: "eth0", Flags: net.FlagUp | net.FlagMulticast,
	}}
	cfg, err := config.Parse(h.configFile(), text, env, candidacy.Builtin(), config.Lenient())
	if err == nil {
		cfg.Node.StateDir = h.machine().stateDir // may be too long for a real socket
	}
	return cfg, err
}

// simSampler is an idleSampler until use is set, and has no disks until those are.
type simSampler struct {
	use   atomic.Pointer[node.HostUse]
	disks atomic.Pointer[func() []sampler.Disk]
}

func (s *simSampler) Sample(now time.Time) (node.Stats, error) {
	if use := s.use.Load(); use != nil {
		return node.Stats{CPUs: 2, CPUIdle: 1 - use.CPU, Use: *use}, nil
	}
	return idleSampler{}.Sample(now)
}

// Write adds a line of the agent's log to the history.
func (h *simHost) Write(line []byte) (int, error) {
	_, text, _ := strings.Cut(strings.TrimSpace(string(line)), " ")
	h.cluster.logf("    %v: %s", h, text)
	return len(line), nil
}

// start starts the agent. Its ports are open when start returns.
func (h *simHost) start() {
	c := h.cluster
	c.t.Helper()
	c.logf("%v starts", h)
	h.writeConfig()
	cfg, err := h.loadConfig()
	c.must(err)
	log := io.Writer(&h.log)
	if *simLogs {
		log = io.MultiWriter(log, h)
	}
	a, err := New(cfg, Options{
		Load: h.loadConfig, Sampler: &h.sampler, Log: slog.New(slog.NewTextHandler(log, nil)), Version: h.version,
		Network: h.machine(),
	})
	c.must(err)
	ctx, cancel := context.WithCancel(h.machine().ctx)
	ended := make(chan struct{})
	h.agent, h.stopAgent, h.agentEnded = a, cancel, ended
	c.tasks.Go(func() {
		defer close(ended)
		if err := a.Run(ctx); err != nil {
			c.errorf("%v: %v", h, err)
		}
	})
}

// stop shuts the agent down gracefully.
func (h *simHost) stop() {
	h.cluster.logf("%v shuts down", h)
	h.stopAgent()
	<-h.agentEnded
}

// crash cuts the power. The agent's last writes, during its shutdown, do not survive a reboot.
func (h *simHost) crash() {
	h.cluster.logf("%v crashes", h)
	synctest.Wait()
	m := h.machine()
	h.cluster.must(os.CopyFS(m.stateDir+"+", os.DirFS(m.stateDir)))
	m.Crash()
	m.kill()
}

// reboot starts a host after a crash.
func (h *simHost) reboot() {
	h.boot(h.machine().stateDir + "+")
	if h.app != nil {
		h.app.listen()
	}
	h.start()
}

// reload applies other settings.
func (h *simHost) reload(settings string) {
	h.cluster.t.Helper()
	h.cluster.logf("%v reloads", h)
	h.settings = settings
	h.writeConfig()
	h.cluster.must(reloadBy(h.cluster.ctx, h.client(), false))
}

func (h *simHost) client() *control.Client {
	return control.NewClientOn(h.machine().stateDir, h.machine())
}

// findings returns the texts of the agent's findings of one kind.
func (h *simHost) findings(kind string) (text string) {
	for _, f := range h.agent.View().Findings {
		if f.Kind == kind {
			text += f.Text + "\n"
		}
	}
	return text
}

// wantFinding waits for a finding that contains text or, if text is empty, until there is none.
func (h *simHost) wantFinding(kind, text string) {
	h.cluster.t.Helper()
	for range 60 {
		if got := h.findings(kind); strings.Contains(got, text) && (got == "") == (text == "") {
			return
		}
		time.Sleep(time.Second)
	}
	h.cluster.t.Fatalf("%v reports %q, want %q", h, h.findings(kind), text)
}

// request sends a GET request with the given header lines from h to an address.
func (h *simHost) request(addr, path string, headers ...string) (*http.Response, string) {
	c := h.cluster
	c.t.Helper()
	conn, err := h.machine().Dial(c.ctx, new(net.Dialer), "tcp", addr)
	c.must(err)
	defer conn.Close()
	res, body, err := roundTrip(c.t, conn, strings.Replace(rawGET(headers...), "/", path, 1))
	c.must(err)
	return res, body
}

// get requests a page from the host's own agent.
func (h *simHost) get(path string, headers ...string) (status int, body string) {
	h.cluster.t.Helper()
	res, body := h.request(h.addr.String()+":80", path, headers...)
	return res.StatusCode, body
}

// wantStatus waits until the host responds to a path with the given status.
func (h *simHost) wantStatus(path string, want int) {
	h.cluster.t.Helper()
	h.cluster.eventually(func() error {
		if got, body := h.get(path); got != want {
			return fmt.Errorf("%v responds to %s with %d %q, want %d", h, path, got, body, want)
		}
		return nil
	})
}

// simClient sends HTTP requests from one address.
type simClient struct{ http.Client }

// newVisitor returns a client at the address 203.0.113.n.
func (c *simCluster) newVisitor(n byte) *simClient {
	return c.newClientOn(c.network.Boot(netip.AddrFrom4([4]byte{203, 0, 113, n})))
}

func (c *simCluster) newClientOn(h *hostnettest.Host) *simClient {
	context.AfterFunc(c.ctx, h.Crash)
	return &simClient{http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return h.Dial(ctx, new(net.Dialer), network, addr)
		},
	}}}
}

// get requests a page of www.example from a host. The status is 0 if there is no complete response.
func (v *simClient) get(h *simHost, path string) (status int, body string) {
	return v.send(http.MethodGet, fmt.Sprintf("http://%v%s", h.addr, path))
}

func (v *simClient) send(method, url string) (status int, body string) {
	req, _ := http.NewRequest(method, url, nil)
	req.Host = "www.example"
	res, err := v.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err.Error()
	}
	return res.StatusCode, string(text)
}

func (*simSampler) Distortion() sampler.Distortion { return sampler.Distortion{} }
