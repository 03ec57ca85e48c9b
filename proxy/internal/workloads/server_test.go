//go:build long

package workloads

import (
	"cmp"
	"context"
	"io"
	"math"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/admit"
	"backhand/gossip/node"
)

// serverSpec describes a simulated web server. If all workers are busy, requests wait in a queue.
// If more workers are busy than there are cores, they share the cores.
type serverSpec struct {
	cpus, workers, cores int
	slowness, thrash     float64
	weight               float64 // 0: 1
	connections          int
	secondPool           int  // workers for requests of the kind "pooled"
	static               bool // it has no agent, even if the others do
	joinsLate            bool // it is absent at first
}

// workerPool runs jobs on the simulated clock. Like PHP, it finishes a job whose client has left.
type workerPool struct {
	serverSpec

	mu       sync.Mutex
	paused   bool
	coldness float64 // the next job takes 1 + coldness times as long
	progress float64 // work done for each running job since the start
	at       time.Time
	running  []modelJob // sorted by the field end
	backlog  []modelJob
	timer    *time.Timer

	other      otherWork
	cpuSeconds float64 // since the last beat
}

type modelJob struct {
	end  float64 // value of progress at which the job is done; for a queued job, its amount of work
	done chan struct{}
}

func newWorkerPool(spec serverSpec) *workerPool {
	p := &workerPool{serverSpec: spec, at: time.Now()}
	p.timer = time.AfterFunc(time.Hour, func() { p.change(func() {}) })
	return p
}

func (p *workerPool) speed() float64 {
	if p.paused || len(p.running) == 0 {
		return 0
	}
	cores := float64(cmp.Or(p.cores, p.workers))
	n := max(float64(len(p.running)), cores)
	return p.speedBesideOtherWork() * cores / n / (1 + p.thrash*(n-cores)) / cmp.Or(p.slowness, 1)
}

// change advances the running jobs to the current time, calls f, and schedules the next job
// completion.
func (p *workerPool) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cpuSeconds += time.Since(p.at).Seconds() * p.busyCPUs()
	p.progress, p.at = p.progress+time.Since(p.at).Seconds()*p.speed(), time.Now()
	f()
	for ; len(p.running) > 0 && p.running[0].end <= p.progress; p.running = p.running[1:] {
		close(p.running[0].done)
	}
	for ; len(p.backlog) > 0 && len(p.running) < p.workers; p.backlog = p.backlog[1:] {
		job := modelJob{p.progress + p.backlog[0].end, p.backlog[0].done}
		i, _ := slices.BinarySearchFunc(p.running, job, func(a, b modelJob) int { return cmp.Compare(a.end, b.end) })
		p.running = slices.Insert(p.running, i, job)
	}
	if p.speed() > 0 {
		p.timer.Reset(seconds((p.running[0].end-p.progress)/p.speed()) + time.Microsecond)
	}
}

// submitJob returns a channel that is closed when the work is done.
func (p *workerPool) submitJob(work float64) <-chan struct{} {
	done := make(chan struct{})
	p.change(func() {
		p.backlog = append(p.backlog, modelJob{work * (1 + p.coldness), done})
		p.coldness *= 0.97 // caches and compilers warm up by use
	})
	return done
}

func (p *workerPool) slowBy(factor float64) { p.change(func() { p.slowness = factor }) }
func (p *workerPool) pauseWork()            { p.change(func() { p.paused = true }) }
func (p *workerPool) resumeWork()           { p.change(func() { p.paused = false }) }
func (p *workerPool) clearCaches()          { p.change(func() { p.coldness = 9 }) }

// modelServer is a simulated web server with an application behind it.
type modelServer struct {
	*workerPool
	second *workerPool
	run    *workloadRun
	addr   string
	meter  *admit.Meter
	index  int

	busyWorkers                chan struct{} // a semaphore; see runApplication
	unhealthy, failedLastCheck bool          // see checkApplication

	status          atomic.Int64 // if not 0, every request gets this status at once
	appStatus       atomic.Int64 // like status, but static files still work
	fault           atomic.Int64 // 0, or a constant such as faultFlaky
	lacksAssets     atomic.Bool  // requests of the kind "new-asset" get 404
	absent          atomic.Bool  // the server is not a member of the farm
	down            atomic.Bool  // the server refuses connections
	streams, served atomic.Int64
	servedLocally   atomic.Int64 // for the front with the same index

	stop func() // set by startServer
}

// Partial failures of the application. They affect requests of the kinds "app" and "tokens".
const (
	faultFlaky      = iota + 1 // a quarter of the requests fail
	faultNoWrites              // POSTs fail
	faultNoDatabase            // all requests fail after 3 s
)

// databaseShare is the part of workload.waitShare that is spent in the shared database.
const databaseShare = 0.7

// isInService reports whether a front with a health check would use the server.
func (s *modelServer) isInService() bool { return !s.absent.Load() && !s.down.Load() && !s.unhealthy }

// applyFault reports whether the server's fault makes the request fail.
func (s *modelServer) applyFault(r *http.Request, work float64) bool {
	switch s.fault.Load() {
	case faultFlaky:
		return node.Mix(math.Float64bits(work))%4 == 0
	case faultNoWrites:
		return r.Method == http.MethodPost
	case faultNoDatabase:
		return sleepCtx(s.run.ctx, 3)
	}
	return false
}

// runApplication occupies a worker while it computes, queries the database and waits for other
// services. It continues if the client leaves.
func (s *modelServer) runApplication(work float64) {
	await := func(done <-chan struct{}) {
		select {
		case <-done:
		case <-s.run.ctx.Done():
		}
	}
	s.busyWorkers <- struct{}{}
	wait := work * s.run.waitShare
	await(s.submitJob(work - wait))
	await(s.run.database.submitJob(wait * databaseShare))
	sleepCtx(s.run.ctx, wait*(1-databaseShare))
	<-s.busyWorkers
}

func (s *modelServer) startServer() {
	life, endStreams := context.WithCancel(s.run.ctx)
	srv := &http.Server{Handler: s, BaseContext: func(net.Listener) context.Context {
		return context.WithValue(context.Background(), serverLifetimeKey{}, life)
	}}
	ln := s.run.net.Listen(s.addr)
	go func() { _ = srv.Serve(ln) }()
	context.AfterFunc(s.run.ctx, func() { _ = srv.Close() })
	s.stop = func() {
		endStreams()
		_ = srv.Shutdown(life) // returns at once, because life has ended
	}
	s.down.Store(false)
}

// serverLifetimeKey is the context key for a value that is itself a context, which ends when the
// server stops.
type serverLifetimeKey struct{}

// stopServer closes the listener and ends streaming responses, but lets other requests finish.
func (s *modelServer) stopServer() {
	s.down.Store(true)
	s.stop()
}

// faultStatus returns the error status that the server currently gives to the given kind of
// request, or 0 if it serves such requests normally.
func (s *modelServer) faultStatus(kind string) int {
	switch {
	case kind == "new-asset" && s.lacksAssets.Load():
		return http.StatusNotFound
	case kind == "static", kind == "new-asset":
		return int(s.status.Load())
	case kind == "scan":
		return cmp.Or(int(s.status.Load()), http.StatusNotFound)
	case kind == "broken":
		return cmp.Or(int(s.status.Load()), http.StatusInternalServerError)
	}
	return int(cmp.Or(s.status.Load(), s.appStatus.Load()))
}

// ServeHTTP simulates the job in the request's Job header. The header gives the kind of request,
// its amount of work, its status code, whether it is measured, and its front's index.
func (s *modelServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	job := strings.Fields(r.Header.Get("Job"))
	kind := job[0]
	work, _ := strconv.ParseFloat(job[1], 64)
	status, _ := strconv.Atoi(job[2])
	_, _ = io.Copy(io.Discard, r.Body)
	front, _ := strconv.Atoi(job[4])
	if job[3] == "true" {
		s.served.Add(1)
		if front == s.index {
			s.servedLocally.Add(1)
		}
	}
	if s.run.zoneDelay > 0 && front%2 != s.index%2 {
		sleepCtx(r.Context(), s.run.zoneDelay)
	}
	if (kind == "app" || kind == "tokens") && s.applyFault(r, work) {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	if status := s.faultStatus(kind); status != 0 {
		w.Header().Set("Wrong", "yes") // tells the client that this response is a failure, even with status 200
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
		var cancel func()
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(ctx.Value(serverLifetimeKey{}).(context.Context), cancel)()
	}
	switch kind {
	case "static", "new-asset", "poll": // these requests need no worker
		sleepCtx(ctx, work)
	case "app":
		s.runApplication(work)
	case "events":
		<-ctx.Done()
	case "download":
		for err := error(nil); err == nil; {
			_, err = w.Write(make([]byte, 64<<10))
		}
	case "websocket":
		c, _, _ := http.NewResponseController(w).Hijack()
		context.AfterFunc(ctx, func() { _ = c.Close() })
		_, _ = io.WriteString(c, "HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(io.Discard, c)
	case "nested", "nested-nat": // calls the site through the balancer
		inner := &modelClient{kind: "page", run: s.run}
		if kind == "nested" {
			inner.client = netip.MustParseAddrPort(agentAt(0)).Addr().String()
		}
		if !inner.sendRequest(ctx, "/page", work, false) {
			status = http.StatusInternalServerError
		}
	case "tokens":
		for done := s.submitJob(work); ; {
			select {
			case <-done:
				return
			case <-ctx.Done():
				return
			case <-time.After(250 * time.Millisecond):
				_, _ = io.WriteString(w, "data: token\n\n")
				_ = flush()
			}
		}
	default:
		pool := s.workerPool
		if kind == "pooled" {
			pool = s.second
		}
		select {
		case <-pool.submitJob(work):
		case <-ctx.Done():
		}
	}
	if status != 0 {
		w.WriteHeader(status)
	}
}

func staysOpen(kind string) bool {
	return slices.Contains([]string{"events", "poll", "download", "websocket"}, kind)
}
