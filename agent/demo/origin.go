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

// fakeOrigin is a web server that takes a given time for each request, a few at once, and can be killed. It also stands in for
// the load figures of the host that it would run on.
type fakeOrigin struct {
	name        string
	serviceTime time.Duration // for one request on a free slot
	addr        string        // where it listens; the same each time it comes back
	slots       chan struct{}

	mu        sync.Mutex
	server    *http.Server  // nil while it is dead
	stopped   chan struct{} // closed when it no longer serves
	inFlight  int           // requests, and slots of chores
	busy      float64       // slots that are busy, averaged over the last second or so
	load      float64       // requests in flight, averaged over a few seconds: the toy's load average
	updatedAt time.Time
}

const (
	originSlots      = 4
	originMemory     = 2 << 30
	memoryPerRequest = 24 << 20 // what a request takes of it
	busyWindow       = time.Second
	loadWindow       = 5 * time.Second // a real load average looks back over a minute; a demo is short
)

func newFakeOrigin(name string, work time.Duration, ip string) (*fakeOrigin, error) {
	t := &fakeOrigin{name: name, serviceTime: work, addr: net.JoinHostPort(ip, "0"), slots: make(chan struct{}, originSlots), updatedAt: time.Now()}
	return t, t.start()
}

// start makes the toy answer.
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
		_ = s.Serve(ln) // until die closes it
	}(t.server, t.stopped)
	return nil
}

// crash closes the port and breaks off what is under way, as a crash would.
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

// ServeHTTP waits for a slot, works, and says who it was.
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

// occupySlots keeps that many slots busy until the context ends, as a job of the server's own would.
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

// stats returns what the toy would tell of itself: the requests and jobs that it has under way, and its load average.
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

// updateAverages brings the averages up to now.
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

// Sample stands in for the host's figures.
func (t *fakeOrigin) Sample(now time.Time) (node.Stats, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateAverages(now)
	return node.Stats{
		CPUs: originSlots, Load1: t.load, CPUIdle: max(0, 1-t.busy/originSlots),
		MemTotal: originMemory, MemAvailable: originMemory - uint64(min(t.inFlight, 64))*memoryPerRequest,
	}, nil
}
