//go:build long

package workloads

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/candidacy"
	"backhand/gossip/admit"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/proxy/internal/proxytest"
	"backhand/proxy/internal/upstream/pool"
	"backhand/proxy/route"
)

// The workload type describes a simulated cluster and its traffic. It runs with the real proxy and
// balancing code, on an in-memory network and a simulated clock.
type workload struct {
	servers  []serverSpec
	flows    []flow
	events   workloadEvents
	fronts   int      // 0: 1
	from, to float64  // seconds between which requests are measured; 0: 4 and 22
	timeout  float64  // of clients; 0: 60
	sticky   bool     // a cookie keeps each client on its member
	groups   []string // under which its results are reported

	waitShare     float64 // the part of the work of "app" requests that needs no CPU
	databaseCores int     // 0: ample
	zoneDelay     float64 // seconds added if the indexes of front and server differ in parity

	// The next three fields select the topology. By default, each member has an agent that proxies,
	// and the fronts run on separate hosts.
	agentless    bool // the members are static servers
	announce     bool // the members' agents only send heartbeats
	memberFronts bool // the first members are the fronts

	// clientsAt lists the fronts from which each client draws one, and may repeat them. If it is
	// set, heartbeats have the measured request rates. By default, all fronts are equal.
	clientsAt []int

	classic     bool // use mod_backhand's classic chain instead of the default
	leastConn   bool // balance by open connections, without agents on the members
	randomTies  bool // with leastConn, break ties at random instead of in turn
	tuned       bool // with leastConn, see tuned_test.go
	capacity    bool // configure the true capacity
	unprotected bool
	hidesUse    bool // beats say nothing about the host, and so about its other work
	released    int  // number of members that, like older agents, announce no LoadDetail
}

// workloadEvents is a script that changes the servers during a run. Its first parameter is a
// function that waits until the given number of seconds since the start.
type workloadEvents = func(after func(seconds float64), servers []*modelServer)

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// sleepCtx sleeps for s seconds. It returns false if ctx ends first.
func sleepCtx(ctx context.Context, s float64) bool {
	select {
	case <-time.After(seconds(s)):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// workloadResult summarises the measured requests.
type workloadResult struct {
	requests        int
	mean, p99       float64 // ms, of the requests that succeeded or timed out
	failed          float64 // percent
	lastFailure     float64 // when the last failed request began
	local           float64 // percent served by the host that accepted them, with memberFronts
	served, streams []int   // by server
	capacities      []float64
	maxQueue        int
}

func (r workloadResult) String() string {
	return fmt.Sprintf("mean %.0f p99 %.0f failed %.1f%% (until %.1f) served %v streams %v capacity %v queue %d",
		r.mean, r.p99, r.failed, r.lastFailure, r.served, r.streams, r.capacities, r.maxQueue)
}

type workloadRun struct {
	workload
	t          *testing.T
	net        *proxytest.Network
	reg        *candidacy.Registry
	ctx        context.Context // ends with the run
	begin      time.Time       // of the traffic
	models     []*modelServer
	database   *workerPool
	frontAddrs []string
	idle       []chan *modelConn // by front

	mu            sync.Mutex // guards the fields below
	nodes         []*node.Node
	staticServers []node.Physical
	result        workloadResult
	times         []float64      // ms
	queues        []backendQueue // by front
	sent          []int          // by front: requests since its last heartbeat
}

// elapsed returns the seconds since the traffic began.
func (w *workloadRun) elapsed() float64 { return time.Since(w.begin).Seconds() }

// recordRequest records a measured request that has just ended.
func (w *workloadRun) recordRequest(start float64, ok, timedOut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.result.requests++
	if ok || timedOut { // a quick error must not improve the latency
		w.times = append(w.times, 1000*(w.elapsed()-start))
	}
	if !ok {
		w.result.failed++
		w.result.lastFailure = max(w.result.lastFailure, start)
	}
}

// leastConnections models HAProxy's leastconn, in which members that tie take turns.
func (w *workloadRun) leastConnections() candidacy.Spec {
	return candidacy.Spec{Name: "leastConn", Make: func(*candidacy.Args) candidacy.Step {
		var mu sync.Mutex
		turn, lastTurn := 0, map[string]int{}
		return candidacy.Step{Run: func(req *candidacy.Request, in []*node.Member) []*node.Member {
			if len(in) < 2 {
				return in
			}
			mu.Lock()
			defer mu.Unlock()
			open := func(m *node.Member) float64 {
				if m.Live.Unreachable(req.Now) {
					return 1e9
				}
				return w.weighConnections(m, m.Live.Active()+m.Live.Streams())
			}
			if w.randomTies {
				req.Rand.Shuffle(len(in), func(i, j int) { in[i], in[j] = in[j], in[i] })
			}
			slices.SortStableFunc(in, func(a, b *node.Member) int {
				return cmp.Or(cmp.Compare(open(a), open(b)), cmp.Compare(lastTurn[a.Key], lastTurn[b.Key]))
			})
			turn++
			if !w.randomTies {
				lastTurn[in[0].Key] = turn
			}
			return in
		}}
	}}
}

// modelAgent is a simplified replacement for package agent in workload simulations.
type modelAgent struct {
	server  *modelServer     // nil unless it is a member
	chain   *candidacy.Chain // nil unless it is a front
	live    *node.LiveSet
	snap    atomic.Pointer[node.Snapshot]
	refused atomic.Bool // the last connection to the server failed
	beatNow atomic.Bool
}

// newChain returns the balancing chain for one front.
func (w *workloadRun) newChain() *candidacy.Chain {
	steps := candidacy.DefaultChain()
	if w.leastConn {
		steps = []string{"leastConn"}
	} else if w.classic {
		steps = []string{"byAge", "byRandom", "byLogWindow", "byLoad"}
	}
	if w.sticky {
		steps = slices.Concat([]string{"bySession"}, steps, []string{"addSession"})
	}
	chain, errs := w.reg.Parse(steps)
	if errs != nil {
		w.t.Fatal(errs)
	}
	return chain
}

// startAgent starts an agent that acts as a member, as a front, or as both.
func (w *workloadRun) startAgent(name, addr string, s *modelServer, isFront bool, seed uint64) *modelAgent {
	a, site := &modelAgent{server: s, live: node.NewLiveSet()}, &proxy.Settings{}
	if s != nil && w.announce {
		w.addNode(name, s.addr).AnnounceOnly = true // the node reports its meter, but requests bypass its agent
		return a
	}
	if s != nil {
		site.Origins = []*proxy.Origin{{
			Farm: "web", URL: &url.URL{Scheme: "http", Host: s.addr}, Meter: s.meter, Conns: proxy.ConnSettings{Conns: s.connections},
			Ready:         func() (bool, string) { return !a.refused.Load(), "down" },
			ConnectFailed: func() { a.refused.Store(true); a.beatNow.Store(true) },
		}}
	}
	if isFront {
		a.chain = w.newChain()
		// The model has no logins to save by waiting for a member, and least connections does not wait.
		r := route.Route{Farm: "web", Chain: a.chain, Sticky: new(false)}
		if w.tuned {
			r.RetryOn = []int{500, 502, 503, 504}
		}
		routes, err := proxy.NewRoutes([]route.Route{r})
		if err != nil {
			w.t.Fatal(err)
		}
		site.Routes = routes
		w.frontAddrs, w.idle = append(w.frontAddrs, addr), append(w.idle, make(chan *modelConn, 64))
	}
	self, next := w.addNode(name, addr), new(atomic.Uint64)
	next.Store(node.Mix(seed<<8 + uint64(len(w.nodes)-1)))
	w.serve(addr, proxy.New(proxy.Config{
		Self: self.ID, Snapshot: a.snap.Load, LocalAddr: self.Addr.Addr, Dial: w.net.Dial,
		Accept: netip.MustParsePrefix("10.0.0.0/24").Contains,
		Seed:   func() uint64 { return node.Mix(next.Add(1)) },
	}, site))
	return a
}

// addNode adds a node that all agents know.
func (w *workloadRun) addNode(name, addr string) *node.Node {
	at := netip.MustParseAddrPort(addr)
	n := &node.Node{Name: name, Addr: at, From: at.Addr(), State: node.Up, Interval: time.Second, Heard: time.Now()}
	copy(n.ID[:], name)
	w.nodes = append(w.nodes, n)
	return n
}

// serve serves h at addr until the run ends.
func (w *workloadRun) serve(addr string, h *proxy.Proxy) {
	srv, ln := h.NewServer(proxy.ServerConfig{}), w.net.Listen(addr)
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := srv.Serve(ln); err != nil {
			w.t.Errorf("serving %s: %v", addr, err)
		}
	})
	w.t.Cleanup(func() {
		_ = srv.Close()
		wg.Wait()
		_ = h.Drain(w.ctx) // closes the idle connections without waiting, because the run has ended
	})
}

func agentAt(i int) string  { return fmt.Sprintf("10.0.0.%d:80", 2+i) }
func originAt(i int) string { return fmt.Sprintf("127.0.0.1:%d", 8080+i) }

// sendBeat simulates a heartbeat: it updates node i with the current state of the given agent.
func (w *workloadRun) sendBeat(i int, a *modelAgent) {
	n := *w.nodes[i]
	period := time.Since(n.Heard).Seconds()
	n.Sequence, n.Heard, w.nodes[i] = n.Sequence+1, time.Now(), &n
	if a.chain != nil && w.clientsAt == nil {
		n.Stats.Dispatched = 1
	} else if a.chain != nil && period > 0 {
		front := slices.Index(w.frontAddrs, n.Addr.String())
		n.Stats.Dispatched, w.sent[front] = float64(w.sent[front])/period, 0
	}
	if a.server == nil {
		return
	}
	if snap := a.snap.Load(); snap != nil {
		a.server.meter.SetFarm(snap.Farm("web"))
	}
	a.refused.Store(a.server.down.Load())
	n.Services = []node.Service{{Farm: "web", Ready: !a.server.absent.Load() && !a.refused.Load(), Weight: a.server.weight}}
	a.server.meter.Read(&n.Services[0], n.Heard)
	if !w.hidesUse {
		n.Stats.Use = a.server.readUse(period)
	}
	a.server.meter.BoundCapacity(n.Stats.Use, n.Services[0].Average)
	if i < w.released {
		n.Services[0].LoadDetail = node.LoadDetail{}
	}
	w.result.maxQueue = max(w.result.maxQueue, n.Services[0].Queued)
}

// startCluster starts the servers and agents, and the periodic heartbeats and snapshot updates.
func (w *workloadRun) startCluster(seed uint64) {
	w.reg = candidacy.Builtin()
	w.reg.Add(w.leastConnections())
	w.database = newWorkerPool(serverSpec{workers: 1e6, cores: w.databaseCores})
	w.queues, w.sent = make([]backendQueue, w.fronts), make([]int, w.fronts)
	w.agentless = w.agentless || w.leastConn
	var agents []*modelAgent // in the order of w.nodes
	physicals := map[*modelServer]node.Physical{}
	for i, spec := range w.servers {
		s := &modelServer{
			workerPool: newWorkerPool(spec), second: newWorkerPool(serverSpec{workers: spec.secondPool}),
			run: w, addr: originAt(i), meter: admit.NewMeter(4, time.Now()),
			index: i, busyWorkers: make(chan struct{}, spec.workers),
		}
		s.absent.Store(spec.joinsLate)
		s.startServer()
		w.models = append(w.models, s)
		options := admit.MeterOptions{Slots: float64(spec.cpus), Learn: true, Protect: !w.unprotected, Connections: spec.connections}
		if w.capacity {
			options.Slots, options.Learn = float64(cmp.Or(spec.cores, spec.workers)), false
		}
		s.meter.Configure(options, time.Now())
		name := fmt.Sprint("m", i)
		if w.agentless || spec.static {
			physicals[s] = node.Physical{Farm: "web", Name: name, URL: &url.URL{Scheme: "http", Host: s.addr}, Weight: spec.weight}
		} else {
			agents = append(agents, w.startAgent(name, agentAt(i), s, w.memberFronts && i < w.fronts, seed))
		}
	}
	for i := len(w.frontAddrs); i < w.fronts; i++ {
		agents = append(agents, w.startAgent(fmt.Sprint("f", i), fmt.Sprintf("10.0.0.%d:80", 100+i), nil, true, seed))
	}
	step := func(tick int) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.staticServers = nil
		for _, s := range w.models {
			if w.tuned && tick%10 == 0 {
				s.checkApplication()
			}
			if p, ok := physicals[s]; ok && s.isInService() {
				w.staticServers = append(w.staticServers, p)
			}
		}
		beatsAt := func(i, tick int) bool { return tick == 0 || (tick+3*i)%10 == 0 }
		for i, a := range agents {
			if a.beatNow.Swap(false) || beatsAt(i, tick) {
				w.sendBeat(i, a)
			}
		}
		for i, a := range agents {
			if a.chain == nil && tick > 0 && !beatsAt(i, tick+1) {
				continue // a member's snapshot is needed only for its next heartbeat
			}
			snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Self: w.nodes[i].ID, Nodes: w.nodes, Physicals: w.staticServers, Live: a.live})
			if f := snap.Farm("web"); f != nil && a.chain != nil {
				a.chain.Prepare(f, snap.Taken)
			}
			a.snap.Store(snap)
		}
		for i := 0; w.tuned && i < w.fronts; i++ {
			w.admitWaiting(&w.queues[i])
		}
	}
	step(0)
	go func() {
		for tick := 1; sleepCtx(w.ctx, 0.1); tick++ {
			step(tick)
		}
	}()
}

func (w *workloadRun) drawFront(rng *rand.Rand) int {
	if w.clientsAt != nil {
		return drawOne(rng, w.clientsAt...)
	}
	return rng.IntN(w.fronts)
}

// runClients starts the clients of all flows, and waits for all of them except those that hold
// streams open.
func (w *workloadRun) runClients(seed uint64) {
	var clients sync.WaitGroup
	for i, f := range w.flows {
		if w.tuned && f.unmeasured && (f.kind == "static" || f.kind == "scan") {
			continue // another backend serves them, without a worker
		}
		clients.Go(func() {
			rng, end := rand.New(rand.NewPCG(seed, uint64(i))), cmp.Or(f.to, w.to)
			for at := f.from + rng.ExpFloat64()/f.rate; at < end; at += rng.ExpFloat64() / f.rate {
				time.Sleep(seconds(at - w.elapsed()))
				for range 1 + f.together {
					c := &modelClient{flow: f, run: w, front: w.drawFront(rng), rng: rand.New(rand.NewPCG(seed, rng.Uint64()))}
					if staysOpen(f.kind) {
						go c.holdStream()
					} else {
						clients.Go(c.visitSite)
					}
				}
			}
		})
	}
	clients.Wait()
}

// simulate runs the workload. The same seed gives the same requests.
func (w workload) simulate(t *testing.T, seed uint64) (result workloadResult) {
	w.fronts, w.from, w.to = cmp.Or(w.fronts, 1), cmp.Or(w.from, 4), cmp.Or(w.to, 22)
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(pool.LastResortDialTimeout + time.Second) }) // lets background dials end
		run := &workloadRun{workload: w, t: t, net: proxytest.NewNetwork(), ctx: t.Context()}
		run.startCluster(seed)
		time.Sleep(3 * time.Second)
		run.begin = time.Now()
		if w.events != nil {
			go w.events(func(at float64) {
				if !sleepCtx(run.ctx, at-run.elapsed()) {
					runtime.Goexit() // skip the events after the end
				}
			}, run.models)
		}
		run.runClients(seed)
		run.mu.Lock()
		defer run.mu.Unlock()
		result = run.result
		if result.requests == 0 {
			t.Fatal("no request was measured")
		}
		result.failed *= 100 / float64(result.requests)
		slices.Sort(run.times)
		for _, ms := range run.times {
			result.mean += ms / float64(len(run.times))
		}
		if len(run.times) > 0 {
			result.p99 = run.times[len(run.times)*99/100]
		}
		for _, s := range run.models {
			result.local += 100 * float64(s.servedLocally.Load()) / float64(result.requests)
			result.served = append(result.served, int(s.served.Load()))
			result.streams = append(result.streams, int(s.streams.Load()))
			result.capacities = append(result.capacities, s.meter.Load(time.Now()).Slots)
		}
	})
	return result
}
