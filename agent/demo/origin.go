package demo

import (
	"fmt"
	"html"
	"math"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/sampler"
)

// fakeOrigin is a simulated web server with fixed service times and a few worker slots. It also
// supplies the load metrics of its simulated host.
type fakeOrigin struct {
	name           string
	pageTime       time.Duration // per request other than a search, once it has a slot
	addr           string
	slots          chan struct{}
	server         *http.Server
	serving        sync.WaitGroup
	shopBroken     atomic.Bool
	lacksDatabase  atomic.Bool
	awaitsDatabase atomic.Bool

	mu        sync.Mutex
	inFlight  int
	batchJobs int     // processes that compete with the requests for the CPUs
	busy      float64 // busy slots, averaged over busyWindow
	load      float64 // inFlight and batchJobs, averaged over loadWindow
	updatedAt time.Time
}

const (
	shopPath   = "/shop/"
	searchPath = "/search/"
	searchTime = 250 * time.Millisecond
	// slowQueryTime is how long a page waits for a slow database. It needs no CPU, and so no slot.
	slowQueryTime = 800 * time.Millisecond

	originSlots      = 4
	batchJobsPerCPU  = 3
	originMemory     = 2 << 30
	memoryPerRequest = 24 << 20
	busyWindow       = time.Second
	loadWindow       = 5 * time.Second // shorter than a real load average, to suit a demo
)

// startOrigin starts the simulated web server of a host.
func startOrigin(name, ip string, pageTime time.Duration) (*fakeOrigin, error) {
	ln, err := net.Listen("tcp", ip+":0")
	if err != nil {
		return nil, err
	}
	t := &fakeOrigin{
		name: name, pageTime: pageTime, addr: ln.Addr().String(),
		slots: make(chan struct{}, originSlots), updatedAt: time.Now(),
	}
	t.server = &http.Server{Handler: t, ReadHeaderTimeout: 5 * time.Second}
	t.serving.Go(func() { _ = t.server.Serve(ln) }) // until stop closes it
	return t, nil
}

// stop closes the listener and aborts in-flight requests.
func (t *fakeOrigin) stop() {
	_ = t.server.Close()
	t.serving.Wait()
}

// ServeHTTP waits for a slot and for the service time, then responds with the server's name.
func (t *fakeOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Served-By", t.name)
	if t.lacksDatabase.Load() {
		http.Error(w, "cannot connect to the database", http.StatusInternalServerError)
		return
	}
	if t.shopBroken.Load() && strings.HasPrefix(r.URL.Path, shopPath) {
		http.Error(w, "the shop is broken on "+t.name, http.StatusInternalServerError)
		return
	}
	if t.awaitsDatabase.Load() && !pace.Sleep(r.Context(), slowQueryTime) {
		return
	}
	t.addInFlight(+1)
	defer t.addInFlight(-1)
	select {
	case t.slots <- struct{}{}:
		defer func() { <-t.slots }()
	case <-r.Context().Done():
		return
	}
	work := t.pageTime
	if r.URL.Path == searchPath {
		work = searchTime
	}
	if !pace.Sleep(r.Context(), work*time.Duration(t.slowdown())) {
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	fmt.Fprintf(w, "<!doctype html><title>Demo</title>\n%s served %s for %s\n",
		t.name, html.EscapeString(r.URL.Path), html.EscapeString(r.Header.Get("X-Forwarded-For")))
}

// startBatchJob occupies all CPUs with other work.
func (t *fakeOrigin) startBatchJob() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateAverages(time.Now())
	t.batchJobs, t.busy = batchJobsPerCPU*originSlots, originSlots
}

func (t *fakeOrigin) endBatchJob() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateAverages(time.Now())
	t.batchJobs = 0
}

// slowdown returns the number of processes that share a request's CPU, including the request.
func (t *fakeOrigin) slowdown() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return 1 + t.batchJobs/originSlots
}

func (t *fakeOrigin) addInFlight(by int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateAverages(time.Now())
	t.inFlight += by
}

// updateAverages advances the moving averages to now.
func (t *fakeOrigin) updateAverages(now time.Time) {
	dt := now.Sub(t.updatedAt)
	t.updatedAt = now
	mix := func(old, v float64, window time.Duration) float64 {
		keep := math.Exp(-dt.Seconds() / window.Seconds())
		return keep*old + (1-keep)*v
	}
	runnable := float64(t.inFlight + t.batchJobs)
	t.busy = mix(t.busy, min(runnable, originSlots), busyWindow)
	t.load = mix(t.load, runnable, loadWindow)
}

// Sample returns simulated host metrics.
func (t *fakeOrigin) Sample(now time.Time) (node.Stats, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateAverages(now)
	use := node.HostUse{Cores: originSlots, CPU: min(1, t.busy/originSlots)}
	if t.batchJobs > 0 {
		use.Unit = "backup.service"
	}
	return node.Stats{
		CPUs: originSlots, Load1: t.load, CPUIdle: max(0, 1-t.busy/originSlots), Use: use,
		MemTotal: originMemory, MemAvailable: originMemory - uint64(min(t.inFlight, 64))*memoryPerRequest,
	}, nil
}

// Distortion implements [sampler.Sampler].
func (*fakeOrigin) Distortion() sampler.Distortion { return sampler.Distortion{} }
