package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/gossip/node"
)

// Options configures the demo.
type Options struct {
	For     time.Duration // run time; 0 runs until the context is done
	Rate    int           // generated requests per second; 0 for none
	Out     io.Writer     // receives the narration
	Log     *slog.Logger  // receives the agents' logs
	Version string
}

// demoNodes lists the nodes. The first is the load balancer. Speeds vary, as in a real fleet.
var demoNodes = []struct {
	name string
	work time.Duration
}{
	{"www1", 30 * time.Millisecond},
	{"www2", 20 * time.Millisecond},
	{"www3", 30 * time.Millisecond},
	{"www4", 45 * time.Millisecond},
	{"www5", 90 * time.Millisecond},
}

const (
	crashingNode     = "www3"
	crashInterval    = 20 * time.Second
	firstCrashDelay  = 6 * time.Second
	crashDuration    = 6 * time.Second
	progressInterval = 2 * time.Second
	maxPortAttempts  = 50
	minServingNodes  = 3  // the demo fails if fewer nodes served requests
	minRequests      = 50 // needed before that check applies
)

// ports holds the port for beats, and the first ports to try for the proxy and the Athena API.
type ports struct{ gossip, proxy, athena int }

// cluster is the running demo.
type cluster struct {
	opt        Options
	ports      ports
	dir        string
	port       string // proxy port of every agent
	athenaPort string // Athena API port of every agent
	origins    []*fakeOrigin
	servers    []*fakeOrigin // servers without an agent
	agents     []*agent.Agent
	load       *loadGenerator

	outputMu sync.Mutex // serializes writes to opt.Out
}

// Run runs the demo until ctx is done or opt.For has elapsed. It returns an error unless requests
// were spread over at least three members.
func Run(ctx context.Context, opt Options) error {
	return runOnPorts(ctx, opt, ports{gossip: 4445, proxy: 8080, athena: 4446})
}

func runOnPorts(ctx context.Context, opt Options, p ports) (err error) {
	if opt.For > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, opt.For)
		defer cancel()
	}
	c := &cluster{opt: opt, ports: p}
	if c.dir, err = os.MkdirTemp(chooseTempDir(), "backhand-demo-"); err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	defer c.stopOrigins()
	if err := c.build(); err != nil {
		return err
	}
	return c.run(ctx)
}

// chooseTempDir returns the temporary directory, or /tmp if the paths of the agents' control
// sockets would exceed the kernel's limit there.
func chooseTempDir() string {
	const maxLen = 107 - len("/backhand-demo-4294967295/www1/"+agent.ControlSocket)
	if dir, err := filepath.Abs(os.TempDir()); err == nil && len(dir) <= maxLen {
		return dir
	}
	return "/tmp"
}

// build performs all setup that can fail. It starts only the simulated servers.
func (c *cluster) build() (err error) {
	if c.port, err = c.pickPort(c.ports.proxy); err != nil {
		return err
	}
	if c.athenaPort, err = c.pickPort(c.ports.athena); err != nil {
		return err
	}
	if err := c.addServers(); err != nil {
		return err
	}
	name := "demo-" + node.NewID().Short() // keeps concurrent demos apart
	for i := range demoNodes {
		if err := c.addAgent(name, i); err != nil {
			return err
		}
	}
	c.load = newLoadGenerator(max(1, c.opt.Rate), c.url("/"), c.url("/classic/"), c.url(reportsPath))
	return nil
}

// addAgent creates node i's simulated origin, configuration file and agent.
func (c *cluster) addAgent(cluster string, i int) error {
	spec, registry := demoNodes[i], candidacy.Builtin()
	t, err := newFakeOrigin(spec.name, spec.work, nodeIP(i))
	if err != nil {
		return fmt.Errorf("simulated origin of %s: %w", spec.name, err)
	}
	c.origins = append(c.origins, t)
	file := c.configPath(spec.name)
	if err := os.WriteFile(file, []byte(c.nodeConfig(cluster, i)), 0o600); err != nil {
		return err
	}
	load := func() (*config.Config, error) {
		cfg, err := config.Load(file, registry, config.ForRun())
		if err == nil {
			cfg.Warnings = nil // trusting loopback is intended here
		}
		return cfg, err
	}
	cfg, err := load()
	if err != nil {
		return err
	}
	a, err := agent.New(cfg, agent.Options{
		Load: load, Registry: registry, Sampler: t, Log: c.opt.Log.With("node", spec.name), Version: c.opt.Version,
		Note: "Single-machine demo: each node reports the load of its simulated origin, " +
			"not of this host.",
	})
	if err != nil {
		return err
	}
	c.agents = append(c.agents, a)
	return nil
}

// nodeConfig returns node i's configuration file, as it would be on a real host.
func (c *cluster) nodeConfig(cluster string, i int) string {
	text := fmt.Sprintf(`# Demo node %[1]s. To apply changes while the demo runs: backhand reload --config FILE
cluster = %[2]q

[node]
address   = "%[3]s:%[4]s"
name      = %[1]q
state_dir = %[5]q

[gossip]
send   = ["239.255.221.20:%[9]d,0"] # TTL 0: nothing leaves this machine
accept = ["127.0.0.0/8"]
interval = "250ms" # the default of 1s is too slow for sorting by load at this request rate

[[serve]]
farm     = "web"
origin   = "http://%[6]s"
capacity = %[7]d

[[listen]]
address = "%[3]s:%[4]s"
%[8]s`, demoNodes[i].name, cluster, nodeIP(i), c.port, filepath.Join(c.dir, demoNodes[i].name), c.origins[i].addr, originSlots, c.reportsConfig(i),
		c.ports.gossip)
	if i == 0 {
		text += `
[[route]]
path  = "/" # no chain, so the default (auto) applies; this node also serves requests
farm  = "web"

[[route]]
path  = "/classic/" # uses the example chain from mod_backhand
farm  = "web"
chain = ["removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"]
` + reportsRoute
	}
	return text
}

func (c *cluster) run(ctx context.Context) error {
	runCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	runErrs := make(chan error, len(c.agents))
	for _, a := range c.agents {
		wg.Go(func() {
			if err := a.Run(runCtx); err != nil {
				runErrs <- err
				cancel()
			}
		})
	}
	c.printIntro()
	for i, t := range c.servers { // at once, because expect_update already applies
		wg.Go(func() { c.pushStats(runCtx, t, c.athenaURL(i)) })
	}
	c.waitForDiscovery(runCtx)
	loading, stopLoad := context.WithCancel(runCtx)
	var loads sync.WaitGroup
	if c.opt.Rate > 0 {
		loads.Go(func() { c.load.run(loading) })
	}
	wg.Go(func() { c.simulateCrashes(runCtx) })
	wg.Go(func() { c.runBackgroundJobs(runCtx) })
	c.printProgress(runCtx)
	// Stop the load first, or the agents would wait for its requests.
	stopLoad()
	loads.Wait()
	wg.Wait()
	select {
	case err := <-runErrs:
		return err
	default:
		return c.checkResult()
	}
}

// stopOrigins stops all simulated servers.
func (c *cluster) stopOrigins() {
	for _, t := range slices.Concat(c.origins, c.servers) {
		t.crash()
	}
}

// pickPort finds a port that is free on every node's address, which keeps the URLs simple.
func (c *cluster) pickPort(first int) (string, error) {
	for p := first; p < first+maxPortAttempts; p++ {
		if err := checkPortFree(p); err != nil {
			if errors.Is(err, errAddress) {
				return "", err
			}
			continue
		}
		if p != first {
			c.printf("port %d is in use; using port %d instead", first, p)
		}
		return strconv.Itoa(p), nil
	}
	return "", fmt.Errorf("no free port between %d and %d on 127.0.0.1 to 127.0.0.%d",
		first, first+maxPortAttempts-1, len(demoNodes))
}

var errAddress = errors.New("127.0.0.2 is not available on this system; the demo requires Linux")

func checkPortFree(port int) error {
	for i := range demoNodes {
		ln, err := net.Listen("tcp", net.JoinHostPort(nodeIP(i), strconv.Itoa(port)))
		if err != nil {
			if i > 0 && !isInUse(err) {
				return fmt.Errorf("%w (%w)", errAddress, err)
			}
			return err
		}
		ln.Close()
	}
	return nil
}

func isInUse(err error) bool { return errors.Is(err, syscall.EADDRINUSE) }

func nodeIP(i int) string { return "127.0.0." + strconv.Itoa(i+1) }

func (c *cluster) url(path string) string { return "http://" + nodeIP(0) + ":" + c.port + path }

func (c *cluster) configPath(name string) string { return filepath.Join(c.dir, name+".toml") }

func sumCounts(m map[string]int) (n int) {
	for _, v := range m {
		n += v
	}
	return n
}
