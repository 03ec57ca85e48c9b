package proxy

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
)

// workload is a cluster and its traffic. It runs through real handlers, meters and chains, on the
// lab's network and simulated clock.
type workload struct {
	servers   []serverSpec
	flows     []flow
	events    func(after func(seconds float64), servers []*modelServer)
	fronts    int     // 0: 1
	from, to  float64 // seconds between which requests are measured; 0: 4 and 22
	timeout   float64 // of clients; 0: 60
	agentless bool

	leastConn   bool // balance by open connections, without agents on the members
	capacity    bool // configure the true capacity
	unprotected bool
	released    int // so many members announce no LoadDetail
}

// serverSpec describes a web server. Requests beyond workers wait in order, and workers beyond
// cores share them.
type serverSpec struct {
	cpus, workers, cores int
	slowness, thrash     float64
	connections          int
}

// flow is a Poisson process of requests with log-normal work.
type flow struct {
	kind             string // see modelServer.ServeHTTP
	rate, work       float64
	from, to         float64
	path             string // "": the kind
	client           string // its address; "": outside the cluster
	unmeasured, even bool   // even: all requests take the same time
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// sleepCtx reports whether the time passed before the context ended.
func sleepCtx(ctx context.Context, s float64) bool {
	select {
	case <-time.After(seconds(s)):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// modelServer finishes its work even if the client has left, as PHP does.
type modelServer struct {
	serverSpec
	run                     *workloadRun
	status, streams, served atomic.Int64
	absent                  atomic.Bool // it is not a member
	meter                   *node.Meter

	mu       sync.Mutex
	progress float64 // work done for each running job since the start
	at       time.Time
	running  []modelJob // by end
	backlog  []modelJob
	timer    *time.Timer
}

type modelJob struct {
	end  float64 // progress at which it is done; in the backlog, its work
	done chan struct{}
}

func (s *modelServer) speed() float64 {
	cores := float64(cmp.Or(s.cores, s.workers))
	n := max(float64(len(s.running)), cores)
	return cores / n / (1 + s.thrash*(n-cores)) / cmp.Or(s.slowness, 1)
}

// change applies f at the present time and schedules the next completion.
func (s *modelServer) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress, s.at = s.progress+time.Since(s.at).Seconds()*s.speed(), time.Now()
	f()
	for ; len(s.running) > 0 && s.running[0].end <= s.progress; s.running = s.running[1:] {
		close(s.running[0].done)
	}
	for ; len(s.backlog) > 0 && len(s.running) < s.workers; s.backlog = s.backlog[1:] {
		job := modelJob{s.progress + s.backlog[0].end, s.backlog[0].done}
		i, _ := slices.BinarySearchFunc(s.running, job, func(a, b modelJob) int { return cmp.Compare(a.end, b.end) })
		s.running = slices.Insert(s.running, i, job)
	}
	if len(s.running) > 0 {
		s.timer.Reset(seconds((s.running[0].end-s.progress)/s.speed()) + time.Microsecond)
	}
}

func (s *modelServer) slowBy(factor float64) { s.change(func() { s.slowness = factor }) }

func (s *modelServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var kind string
	var work float64
	var measured bool
	_, _ = fmt.Sscan(r.Header.Get("Job"), &kind, &work, &measured)
	_, _ = io.Copy(io.Discard, r.Body)
	if measured {
		s.served.Add(1)
	}
	if status := cmp.Or(int(s.status.Load()), map[string]int{"scan": 404, "broken": 500}[kind]); status != 0 {
		w.WriteHeader(status)
		return
	}
	ctx, flush := r.Context(), http.NewResponseController(w).Flush
	if kind == "events" || kind == "tokens" {
		w.Header().Set("Content-Type", "text/event-stream")
		_ = flush()
	}
	if staysOpen(kind) {
		s.streams.Add(1)
		defer s.streams.Add(-1)
	}
	switch kind {
	case "static", "poll": // without a worker
		sleepCtx(ctx, work)
	case "events":
		<-ctx.Done()
	case "download":
		for err := error(nil); err == nil; {
			_, err = w.Write(make([]byte, 64<<10))
		}
	case "websocket":
		c, _, _ := http.NewResponseController(w).Hijack()
		_, _ = io.WriteString(c, "HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(io.Discard, c)
	case "nested", "nested-nat": // calls the site through the balancer
		inner := flow{kind: "page", work: work, unmeasured: true}
		if kind == "nested" {
			inner.client = netip.MustParseAddrPort(agentAt(0)).Addr().String()
		}
		if !s.run.request(ctx, 0, inner) {
			w.WriteHeader(500)
		}
	default:
		done := make(chan struct{})
		s.change(func() { s.backlog = append(s.backlog, modelJob{work, done}) })
		for {
			select {
			case <-done:
				return
			case <-ctx.Done():
				return
			case <-time.After(250 * time.Millisecond):
				if kind == "tokens" {
					_, _ = io.WriteString(w, "data: token\n\n")
					_ = flush()
				}
			}
		}
	}
}

func staysOpen(kind string) bool {
	return slices.Contains([]string{"events", "poll", "download", "websocket"}, kind)
}

// workloadResult summarises the measured requests.
type workloadResult struct {
	mean, p99, failed float64 // ms, ms, percent
	lastFailure       float64 // when the last failed request began
	served, streams   []int   // by server
	capacities        []float64
	maxQueue          int
	demotedFor        float64 // the longest demotion
}

func (r workloadResult) String() string {
	return fmt.Sprintf("mean %.0f p99 %.0f failed %.1f%% (until %.1f) served %v streams %v capacity %v queue %d demoted %.1f",
		r.mean, r.p99, r.failed, r.lastFailure, r.served, r.streams, r.capacities, r.maxQueue, r.demotedFor)
}

type workloadRun struct {
	workload
	*lab
	models []*modelServer
	result workloadResult // guarded by lab.mu
}

func workloadFront(i int) string { return fmt.Sprintf("10.0.0.%d:80", 100+i) }

// request sends one request of the flow and reports whether it succeeded.
func (w *workloadRun) request(ctx context.Context, front int, f flow) bool {
	c, err := w.net.dial(ctx, netip.MustParseAddr(cmp.Or(f.client, clientAddr)), workloadFront(front))
	if err != nil {
		return false
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	const uploadParts, partSize = 10, 10_000
	method := cmp.Or(map[string]string{"tokens": "POST", "upload": "POST", "post": "POST"}[f.kind], "GET")
	fmt.Fprintf(c, "%s /%s HTTP/1.1\r\nHost: x\r\nJob: %s %f %v\r\n%s\r\n", method, cmp.Or(f.path, f.kind),
		f.kind, f.work, !f.unmeasured, map[string]string{
			"websocket": "Connection: upgrade\r\nUpgrade: websocket\r\n",
			"events":    "Accept: text/event-stream\r\n",
			"upload":    fmt.Sprintf("Content-Length: %d\r\n", uploadParts*partSize),
			"post":      fmt.Sprintf("Content-Length: %d\r\n", uploadParts*partSize),
		}[f.kind])
	if f.kind == "post" {
		_, _ = c.Write(make([]byte, uploadParts*partSize))
	}
	for i := 0; f.kind == "upload" && i < uploadParts && sleepCtx(ctx, 0.5); i++ {
		_, _ = c.Write(make([]byte, partSize))
	}
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return false
	}
	if res.StatusCode == 101 || f.kind == "download" {
		<-ctx.Done()
	}
	_, err = io.Copy(io.Discard, res.Body)
	return err == nil && res.StatusCode == 200
}

func leastConnections() candidacy.Spec {
	return candidacy.Spec{Name: "leastConn", Make: func(*candidacy.Args) candidacy.Step {
		return candidacy.Step{Run: func(req *candidacy.Request, in []*node.Member) []*node.Member {
			open := func(m *node.Member) int64 { return m.Live.Active() + m.Live.Streams() }
			req.Rand.Shuffle(len(in), func(i, j int) { in[i], in[j] = in[j], in[i] })
			slices.SortStableFunc(in, func(a, b *node.Member) int { return cmp.Compare(open(a), open(b)) })
			return in
		}}
	}}
}

// start starts the servers and agents, and their beats and snapshots until ctx ends.
func (w *workloadRun) start(ctx context.Context, seed uint64) {
	w.reg = candidacy.Builtin()
	chain := w.chain(candidacy.DefaultChain()...)
	if w.leastConn {
		w.reg, w.agentless = candidacy.NewRegistry(leastConnections()), true
		chain = w.chain("leastConn")
	}
	type agent struct {
		server *modelServer // nil for a front
		live   *node.LiveSet
		snap   atomic.Pointer[node.Snapshot]
	}
	var agents []*agent
	add := func(name, addr string, s *modelServer, site *Site) {
		w.addNode(name, addr)
		a, h, next := &agent{server: s, live: node.NewLiveSet()}, w.agent(name, addr, site), new(atomic.Uint64)
		next.Store(node.Mix(seed<<8 + uint64(len(agents))))
		h.cfg.Snapshot, h.cfg.Done, h.cfg.Seed = a.snap.Load, nil, func() uint64 { return node.Mix(next.Add(1)) }
		agents = append(agents, a)
	}
	for i, spec := range w.servers {
		own := origin("web", originAt(i))
		s := &modelServer{serverSpec: spec, run: w, meter: own.Meter, at: time.Now()}
		s.timer = time.AfterFunc(time.Hour, func() { s.change(func() {}) })
		w.models, own.Reach.Conns = append(w.models, s), spec.connections
		w.serve(originAt(i), s)
		options := node.MeterOptions{Slots: float64(spec.cpus), Learn: true, Protect: !w.unprotected, Connections: spec.connections}
		if w.capacity {
			options.Slots, options.Learn = float64(cmp.Or(spec.cores, spec.workers)), false
		}
		if s.meter.Configure(options, time.Now()); !w.agentless {
			add(fmt.Sprint("m", i), agentAt(i), s, &Site{Origins: []*Origin{own}})
		}
	}
	for i := range w.fronts {
		add(fmt.Sprint("f", i), workloadFront(i), nil, &Site{Routes: w.routes(Route{Farm: "web", Chain: chain})})
	}
	beat := func(i int) {
		n, a := *w.nodes[i], agents[i]
		n.Sequence, n.Heard, w.nodes[i] = n.Sequence+1, time.Now(), &n
		if a.server == nil {
			n.Stats.Dispatched = 1
			return
		}
		if snap := a.snap.Load(); snap != nil {
			a.server.meter.SetFarm(snap.Farm("web"))
		}
		n.Services = []node.Service{{Farm: "web", Ready: !a.server.absent.Load()}}
		if a.server.meter.Read(&n.Services[0], n.Heard); i < w.released {
			n.Services[0].LoadDetail = node.LoadDetail{}
		}
		w.result.maxQueue = max(w.result.maxQueue, n.Services[0].Queued)
	}
	step := func(tick int) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.phys = nil
		for i, s := range w.models {
			if w.agentless && !s.absent.Load() {
				w.addPhysical("web", fmt.Sprint("m", i), "http://"+originAt(i))
			}
		}
		for i := range agents {
			if tick == 0 || (tick+3*i)%10 == 0 {
				beat(i)
			}
		}
		for i, a := range agents {
			snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Self: w.nodes[i].ID, Nodes: w.nodes, Physicals: w.phys, Live: a.live})
			chain.Prepare(snap.Farm("web"), snap.Taken)
			a.snap.Store(snap)
			for _, m := range snap.Farm("web").Members {
				if !m.Demoted.IsZero() {
					w.result.demotedFor = max(w.result.demotedFor, time.Since(m.Demoted).Seconds())
				}
			}
		}
	}
	step(0)
	go func() {
		for tick := 1; sleepCtx(ctx, 0.1); tick++ {
			step(tick)
		}
	}()
}

// play runs the workload. The same seed gives the same requests.
func (w workload) play(t *testing.T, seed uint64) (result workloadResult) {
	w.fronts, w.from, w.to = cmp.Or(w.fronts, 1), cmp.Or(w.from, 4), cmp.Or(w.to, 22)
	inLab(t, func(t *testing.T, l *lab) {
		run, ctx := &workloadRun{workload: w, lab: l}, t.Context()
		run.start(ctx, seed)
		time.Sleep(3 * time.Second)
		begin := time.Now()
		if w.events != nil {
			go w.events(func(s float64) { sleepCtx(ctx, s-time.Since(begin).Seconds()) }, run.models)
		}
		var clients sync.WaitGroup
		var times []float64
		client := func(front int, f flow) {
			start := time.Now()
			ctx, cancel := context.WithTimeout(ctx, seconds(cmp.Or(w.timeout, 60)))
			defer cancel()
			if ok := run.request(ctx, front, f); !f.unmeasured {
				l.mu.Lock()
				defer l.mu.Unlock()
				if times = append(times, time.Since(start).Seconds()*1000); !ok {
					run.result.failed++
					run.result.lastFailure = max(run.result.lastFailure, start.Sub(begin).Seconds())
				}
			}
		}
		for i, f := range w.flows {
			clients.Go(func() {
				rng := rand.New(rand.NewPCG(seed, uint64(i)))
				for time.Sleep(seconds(f.from)); sleepCtx(ctx, rng.ExpFloat64()/f.rate) && time.Since(begin) < seconds(cmp.Or(f.to, w.to)); {
					one, front := f, rng.IntN(w.fronts)
					one.unmeasured = f.unmeasured || staysOpen(f.kind) || time.Since(begin) < seconds(w.from)
					if !f.even {
						one.work *= math.Exp(0.55*rng.NormFloat64() - 0.55*0.55/2)
					}
					if staysOpen(f.kind) {
						go func() {
							for run.request(ctx, front, one) { // a poll asks again
							}
						}()
					} else {
						clients.Go(func() { client(front, one) })
					}
				}
			})
		}
		clients.Wait()
		l.mu.Lock()
		defer l.mu.Unlock()
		result = run.result
		slices.Sort(times)
		for _, ms := range times {
			result.mean += ms / float64(len(times))
		}
		result.p99, result.failed = times[len(times)*99/100], 100*result.failed/float64(len(times))
		for _, s := range run.models {
			result.served = append(result.served, int(s.served.Load()))
			result.streams = append(result.streams, int(s.streams.Load()))
			result.capacities = append(result.capacities, s.meter.Load(time.Now()).Slots)
		}
	})
	return result
}
