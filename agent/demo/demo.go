package demo

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/control"
	"backhand/gossip"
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

	// IdenticalHosts selects three hosts that are each front and web server, and their events,
	// instead of one front and four web servers.
	IdenticalHosts bool
}

// cluster is the running demo.
type cluster struct {
	story
	opt     Options
	name    string
	dir     string
	program string // the path of the backhand binary
	port    string // proxy port of every agent
	load    *loadGenerator

	gossipPort     int         // for multicast
	multicastErr   error       // why the agents use unicast instead, or nil
	dropsMulticast atomic.Bool // the simulated switch has failed

	clients, running sync.WaitGroup     // the goroutines of the load generator, and of the agents
	abort            context.CancelFunc // ends the demo
}

// Run runs the demo until ctx is done or opt.For has elapsed. It returns an error unless requests
// were spread over several members.
func Run(ctx context.Context, opt Options) error {
	if opt.For > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, opt.For)
		defer cancel()
	}
	c := newCluster(opt)
	return c.run(ctx, ports{gossip: gossip.DefaultPort, proxy: 8080}, c.playScenes)
}

// newCluster returns a cluster with the story that opt selects. It starts nothing.
func newCluster(opt Options) *cluster {
	c := &cluster{opt: opt, name: "demo-" + node.NewID().Short()} // keeps concurrent demos apart
	c.story = c.frontStory()
	if opt.IdenticalHosts {
		c.story = c.identicalHostsStory()
	}
	return c
}

// run starts the cluster and its visitors, calls play, and stops them again.
func (c *cluster) run(ctx context.Context, ports ports, play func(context.Context)) (err error) {
	c.dir, err = os.MkdirTemp(chooseTempDir(), "backhand-demo-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	ports, err = c.pickPorts(ports)
	if err != nil {
		return err
	}
	if err := os.WriteFile(c.keyPath(), []byte(wire.NewKey(1).Line()+"\n"), 0o600); err != nil {
		return err
	}
	c.port, c.gossipPort, c.multicastErr = strconv.Itoa(ports.proxy), ports.gossip, tryMulticast(ports.gossip)
	c.program, c.load = linkProgram(c.dir), newLoadGenerator(c.port)
	ctx, c.abort = context.WithCancel(ctx)
	for _, h := range c.hosts[:len(c.hosts)-1] {
		c.startHost(h)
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
func (c *cluster) stop() (err error) {
	c.abort()
	c.clients.Wait()
	for _, h := range c.startedHosts() {
		h.stopAgent()
	}
	c.running.Wait()
	for _, h := range c.hosts {
		if h.origin != nil {
			h.origin.stop()
		}
		err = cmp.Or(err, h.err)
	}
	return err
}

// chooseTempDir returns the temporary directory, or /tmp if the paths of the agents' control
// sockets would exceed the kernel's limit there, or if the printed commands would need quoting.
func chooseTempDir() string {
	const maxLen = 107 - len("/backhand-demo-4294967295/www1/"+control.Socket)
	dir, err := filepath.Abs(os.TempDir())
	if err == nil && len(dir) <= maxLen && regexp.MustCompile(`^[\w/.-]+$`).MatchString(dir) {
		return dir
	}
	return "/tmp"
}

func (c *cluster) url(path string) string { return "http://" + hostIP(0) + ":" + c.port + path }
