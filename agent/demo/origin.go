package demo

import (
	"context"
	"fmt"
	"math"
	"net"
	"net/http"
	"sync"
	"time"

	"backhand/gossip/node"
)

// fakeOrigin is a simulated web server with a fixed service time and a few worker slots. It also
// supplies the load metrics of its simulated host.
type fakeOrigin struct {
	name        string
	serviceTime time.Duration // per request, once it has a slot
	addr        string        // listen address, kept across restarts
	slots       chan struct{}

	mu        sync.Mutex
	server    *http.Server  // nil while crashed
	stopped   chan struct{} // closed when Serve returns
	inFlight  int           // requests plus slots used by background jobs
	busy      float64       // busy slots, averaged over busyWindow
	load      float64       // inFlight, averaged over loadWindow
	updatedAt time.Time
}

const (
	originSlots      = 4
	originMemory     = 2 << 30
	memoryPerRequest = 24 << 20
	busyWindow       = time.Second
	loadWindow       = 5 * time.Second // shorter than a real load average, to suit a demo
)

func newFakeOrigin(name string, work time.Duration, ip string) (*fakeOrigin, error) {
	t := &fakeOrigin{name: name, serviceTime: work, addr: net.JoinHostPort(ip, "0"), slots: make(chan struct{}, originSlots), updatedAt: time.Now()}
	return t, t.start()
}

// start starts the HTTP server.
func (t *fakeOrigin) start() error {
	ln, err := net.Listen("tcp", t.addr)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.addr = ln.Addr().String()
	t.server, t.stopped = &http.Server{Handler: t, ReadHeaderTimeout: 5 * time.Second}, make(chan struct{})
	go func(s *http.Server, ended chan struct{}) {
		defer close(ended)
		_ = s.Serve(ln) // until crash closes it
	}(t.server, t.stopped)
	return nil
}

// crash closes the listener and aborts in-flight requests.
func (t *fakeOrigin) crash() {
	t.mu.Lock()
	s, ended := t.server, t.stopped
	t.server = nil
	t.mu.Unlock()
	if s != nil {
		_ = s.Close()
		<-ended
	}
}

// ServeHTTP waits for a slot and for the service time, then responds with the server's name.
func (t *fakeOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	t.addInFlight(+1)
	defer t.addInFlight(-1)
	select {
	case t.slots <- struct{}{}:
		defer func() { <-t.slots }()
	case <-r.Context().Done():
		return
	}
	work := time.NewTimer(t.serviceTime)
	defer work.Stop()
	select {
	case <-work.C:
	case <-r.Context().Done():
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Served-By", t.name)
	fmt.Fprintf(w, "%s served %s for %s\n", t.name, r.URL.Path, r.Header.Get("X-Forwarded-For"))
}

// occupySlots simulates a background job that uses the given number of slots until ctx is done.
func (t *fakeOrigin) occupySlots(ctx context.Context, slots int) {
	t.addInFlight(+slots)
	defer t.addInFlight(-slots)
	for range slots {
		select {
		case t.slots <- struct{}{}:
			defer func() { <-t.slots }()
		case <-ctx.Done():
			return
		}
	}
	<-ctx.Done()
}

// stats returns the number of requests and jobs in flight, and the load average.
func (t *fakeOrigin) stats(now time.Time) (jobs int, load float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateAverages(now)
	return t.inFlight, t.load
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
	t.busy = mix(t.busy, min(float64(t.inFlight), originSlots), busyWindow)
	t.load = mix(t.load, float64(t.inFlight), loadWindow)
}

// Sample returns simulated host metrics.
func (t *fakeOrigin) Sample(now time.Time) (node.Stats, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateAverages(now)
	return node.Stats{
		CPUs: originSlots, Load1: t.load, CPUIdle: max(0, 1-t.busy/originSlots),
		MemTotal: originMemory, MemAvailable: originMemory - uint64(min(t.inFlight, 64))*memoryPerRequest,
	}, nil
}
