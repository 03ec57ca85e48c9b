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

// Options of a demo.
type Options struct {
	For     time.Duration // how long it runs; 0: until the context ends
	Rate    int           // requests a second that it sends itself; 0: none
	Out     io.Writer     // what a person reads
	Log     *slog.Logger  // what the agents log
	Version string
}

// The demoNodes: the first is the front that clients talk to. Speeds differ as those of real fleets do.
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
	crashingNode     = "www3"           // dies and comes back
	crashInterval    = 20 * time.Second // from one death to the next
	firstCrashDelay  = 6 * time.Second  // the first
	crashDuration    = 6 * time.Second
	progressInterval = 2 * time.Second
	firstPort        = 8080 // where clients ask
	firstAthenaPort  = 4446 // where programs ask, and tell
	maxPortAttempts  = 50   // how many are tried
	minServingNodes  = 3    // nodes that must have served, or the demo has not shown what it should
	minRequests      = 50   // requests after which that can be said
)

// cluster is the running demo.
type cluster struct {
	opt        Options
	dir        string
	port       string // where each agent takes requests
	athenaPort string // where programs ask each agent, and tell it
	origins    []*fakeOrigin
	servers    []*fakeOrigin // without agents
	agents     []*agent.Agent
	load       *loadGenerator

	outputMu sync.Mutex // held while a line is written to opt.Out
}

// Run runs the demo until the context or its time ends. It returns an error if the cluster did not do what the demo is there to
// show: requests went to at least three members.
func Run(ctx context.Context, opt Options) (err error) {
	if opt.For > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, opt.For)
		defer cancel()
	}
	c := &cluster{opt: opt}
	if c.dir, err = os.MkdirTemp("", "backhand-demo-"); err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	defer c.stopOrigins()
	if err := c.build(); err != nil {
		return err
	}
	return c.run(ctx)
}

// build makes everything that can fail, and starts nothing but the toys.
func (c *cluster) build() (err error) {
	if c.port, err = c.pickPort(firstPort); err != nil {
		return err
	}
	if c.athenaPort, err = c.pickPort(firstAthenaPort); err != nil {
		return err
	}
	if err := c.addServers(); err != nil {
		return err
	}
	name := "demo-" + node.NewID().Short() // two demos on one machine do not meet
	for i := range demoNodes {
		if err := c.addAgent(name, i); err != nil {
			return err
		}
	}
	c.load = newLoadGenerator(max(1, c.opt.Rate), c.url("/"), c.url("/auto/"), c.url(reportsPath))
	return nil
}

// addAgent makes one agent, with its toy origin and its file.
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
			cfg.Warnings = nil // that loopback is accepted is the point of a demo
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

// nodeConfig is the file of one node: the very one that a host of its own would have.
func (c *cluster) nodeConfig(cluster string, i int) string {
	text := fmt.Sprintf(`# Demo node %[1]s. To apply changes while the demo runs: backhand reload --config FILE
cluster = %[2]q

[node]
address   = "%[3]s:%[4]s"
name      = %[1]q
state_dir = %[5]q

[gossip]
send   = ["239.255.221.20:4445,0"] # TTL 0: nothing leaves this machine
accept = ["127.0.0.0/8"]
interval = "250ms" # the default of 1s is too slow for sorting by load at this request rate

[[serve]]
farm     = "web"
origin   = "http://%[6]s"
capacity = %[7]d

[[listen]]
address = "%[3]s:%[4]s"
%[8]s`, demoNodes[i].name, cluster, nodeIP(i), c.port, filepath.Join(c.dir, demoNodes[i].name), c.origins[i].addr, originSlots, c.reportsConfig(i))
	if i == 0 {
		text += `
[[route]]
path  = "/" # uses the example chain from mod_backhand
farm  = "web"
chain = ["removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"]

[[route]]
path  = "/auto/" # no chain, so the default (auto) applies; this node also serves requests
farm  = "web"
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
	c.waitForDiscovery(runCtx)
	loading, stopLoad := context.WithCancel(runCtx)
	var loads sync.WaitGroup
	if c.opt.Rate > 0 {
		loads.Go(func() { c.load.run(loading) })
	}
	wg.Go(func() { c.simulateCrashes(runCtx) })
	wg.Go(func() { c.runBackgroundJobs(runCtx) })
	for i, t := range c.servers {
		wg.Go(func() { c.pushStats(runCtx, t, c.athenaURL(i)) })
	}
	c.printProgress(runCtx)
	// The requests end before the agents go, for which they would wait otherwise.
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

// stopOrigins ends the toys.
func (c *cluster) stopOrigins() {
	for _, t := range slices.Concat(c.origins, c.servers) {
		t.crash()
	}
}

// pickPort finds a port that is free on all five addresses, for agents as for people it is simpler to have one.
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

// sleep waits, and reports false if the context ended first.
func sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
