package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// Options configures the demo.
type Options struct {
	For     time.Duration // run time; 0 runs until the context is done
	Rate    int           // visitors' requests per second; 0 for no visitors and no crawler
	Out     io.Writer     // receives the narration
	Log     *slog.Logger  // receives the agents' logs
	Version string
}

const (
	numNodes        = 3
	maxPortAttempts = 50
	minServingNodes = 2  // the demo fails if fewer nodes served requests
	minRequests     = 50 // needed before that check applies
)

// ports holds the port for beats, and the first port to try for the proxy.
type ports struct{ gossip, proxy int }

// cluster is the running demo.
type cluster struct {
	opt     Options
	ports   ports
	name    string
	dir     string
	program string // the path of this binary in printed commands
	port    string // proxy port of every agent
	origins []*fakeOrigin
	agents  []*agent.Agent
	load    *loadGenerator

	clients, running sync.WaitGroup // the goroutines of the load generator, and of the agents
	agentStops       []context.CancelFunc
	agentErrs        [numNodes]error
	abort            context.CancelFunc // ends the demo
}

// Run runs the demo until ctx is done or opt.For has elapsed. It returns an error unless requests
// were spread over several members.
func Run(ctx context.Context, opt Options) error {
	c := &cluster{opt: opt, ports: ports{gossip: 4445, proxy: 8080}}
	if opt.For > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, opt.For)
		defer cancel()
	}
	return c.run(ctx, func(ctx context.Context) { c.playScenes(ctx, c.scenes()) })
}

// run starts the cluster and its visitors, calls play, and stops them again.
func (c *cluster) run(ctx context.Context, play func(context.Context)) (err error) {
	c.dir, err = os.MkdirTemp(chooseTempDir(), "backhand-demo-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	c.port, err = c.pickPort(c.ports.proxy)
	if err != nil {
		return err
	}
	if err := os.WriteFile(c.keyPath(), []byte(wire.NewKey(1).Line()+"\n"), 0o600); err != nil {
		return err
	}
	c.name = "demo-" + node.NewID().Short() // keeps concurrent demos apart
	c.program, c.load = linkProgram(c.dir), newLoadGenerator(c.port)
	ctx, c.abort = context.WithCancel(ctx)
	for i := range joiningNode {
		c.startAgent(i)
	}
	if ctx.Err() == nil {
		c.printIntro()
		c.waitForDiscovery(ctx)
		if c.opt.Rate > 0 {
			c.clients.Go(func() { c.load.runVisitors(ctx, c.opt.Rate) })
		}
		play(ctx)
	}
	if err := c.stop(); err != nil {
		return err
	}
	return c.checkResult()
}

// stop stops the clients, agents and origins, in that order so that no request fails.
func (c *cluster) stop() error {
	c.abort()
	c.clients.Wait()
	for _, stop := range c.agentStops {
		stop()
	}
	c.running.Wait()
	for _, t := range c.origins {
		t.stop()
	}
	return cmp.Or(c.agentErrs[:]...)
}

// chooseTempDir returns the temporary directory, or /tmp if the paths of the agents' control
// sockets would exceed the kernel's limit there, or if the printed commands would need quoting.
func chooseTempDir() string {
	const maxLen = 107 - len("/backhand-demo-4294967295/www1/"+agent.ControlSocket)
	dir, err := filepath.Abs(os.TempDir())
	if err == nil && len(dir) <= maxLen && regexp.MustCompile(`^[\w/.-]+$`).MatchString(dir) {
		return dir
	}
	return "/tmp"
}

// startAgent runs node i until stop is called. An error ends the demo.
func (c *cluster) startAgent(i int) {
	a, err := c.newAgent(i)
	if err != nil {
		c.agentErrs[i] = err
		c.abort()
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	c.agents, c.agentStops = append(c.agents, a), append(c.agentStops, stop)
	c.running.Go(func() {
		c.agentErrs[i] = a.Run(ctx)
		if c.agentErrs[i] != nil {
			c.abort()
		}
	})
}

// newAgent creates node i's simulated origin, configuration file and agent.
func (c *cluster) newAgent(i int) (*agent.Agent, error) {
	// Pages are quicker at high rates, so that visitors alone need only one host's slots.
	t, err := startOrigin(i, originSlots*time.Second/time.Duration(max(c.opt.Rate, 50)))
	if err != nil {
		return nil, fmt.Errorf("simulated origin of %s: %w", nodeName(i), err)
	}
	c.origins = append(c.origins, t)
	file, registry := c.configPath(i), candidacy.Builtin()
	if err := os.WriteFile(file, []byte(c.nodeConfig(i, t.addr)), 0o600); err != nil {
		return nil, err
	}
	load := func() (*config.Config, error) { return loadConfig(file, registry) }
	cfg, err := load()
	if err != nil {
		return nil, err
	}
	return agent.New(cfg, agent.Options{
		Load: load, Registry: registry, Sampler: t,
		Log: c.opt.Log.With("node", t.name), Version: c.opt.Version,
		Note: "Single-machine demo: each node reports the load of its simulated origin, " +
			"not of this host.",
	})
}

// loadConfig is config.Load for a simulated host, which has one CPU per slot on any machine.
func loadConfig(file string, registry *candidacy.Registry) (*config.Config, error) {
	env, err := config.System()
	if err != nil {
		return nil, err
	}
	env.CPUs = originSlots
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	cfg, err := config.Parse(file, text, env, registry, config.ForRun())
	if err == nil {
		cfg.Path, cfg.Warnings = file, nil // trusting loopback is intended here
	}
	return cfg, err
}

// nodeConfig returns node i's configuration file. Only its addresses, name and directory differ
// from those of the other nodes.
func (c *cluster) nodeConfig(i int, origin string) string {
	return fmt.Sprintf(`# Demo node %[1]s. To apply changes while the demo runs: backhand reload --config FILE
cluster = %[2]q

[node]
address   = "%[3]s:%[4]s"
name      = %[1]q
state_dir = %[5]q

[gossip]
send   = ["239.255.221.20:%[7]d,0"] # TTL 0: nothing leaves this machine
accept = ["127.0.0.0/8"]
keys   = %[8]q

[[serve]]
farm   = "web"
origin = "http://%[6]s"

[[listen]]
address = "%[3]s:%[4]s"

[[route]]
path        = "/" # no chain, so the default (auto) applies
farm        = "web"
keep_copies = "24h"

[[route]]
path        = "/shop/"
farm        = "web"
keep_copies = "0s" # a saved page could not take orders

[[route]]
path  = "/classic/" # uses the example chain from mod_backhand
farm  = "web"
chain = ["removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"]
`, nodeName(i), c.name, nodeIP(i), c.port, filepath.Join(c.dir, nodeName(i)), origin,
		c.ports.gossip, c.keyPath())
}

// waitForDiscovery waits until all agents know each other, so that no request meets an empty farm
// or a member that does not yet trust its sender, and then sends clients to all of them. It gives
// up after a timeout and leaves the diagnosis to checkResult.
func (c *cluster) waitForDiscovery(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	lacksMembers := func(a *agent.Agent) bool {
		web := a.Snapshot().Farm("web")
		return web == nil || len(web.Candidates) != len(c.agents)
	}
	for slices.ContainsFunc(c.agents, lacksMembers) && component.Sleep(ctx, 20*time.Millisecond) {
	}
	c.load.numHosts.Store(int32(len(c.agents)))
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
		first, first+maxPortAttempts-1, numNodes)
}

var errAddress = errors.New("127.0.0.2 is not available on this system; the demo requires Linux")

func checkPortFree(port int) error {
	for i := range numNodes {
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

func nodeName(i int) string { return "www" + strconv.Itoa(i+1) }

func nodeIP(i int) string { return "127.0.0." + strconv.Itoa(i+1) }

func (c *cluster) url(path string) string { return "http://" + nodeIP(0) + ":" + c.port + path }

func (c *cluster) configPath(i int) string { return filepath.Join(c.dir, nodeName(i)+".toml") }

func (c *cluster) keyPath() string { return filepath.Join(c.dir, "keys") }

func sumCounts(m map[string]int) (n int) {
	for _, v := range m {
		n += v
	}
	return n
}
