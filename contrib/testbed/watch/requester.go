package watch

import (
	"context"
	"fmt"
	"sync"
	"time"

	"backhand/contrib/testbed/h1"
)

// requester sends requests to one agent in an open loop.
type requester struct {
	pool   *h1.Pool
	mu     sync.Mutex
	result Result
}

const (
	requestWork     = 5 * time.Millisecond
	responseTimeout = 20 * time.Second
)

// sendRequests sends requests periodically until to, and records those sent at or after from.
func (r *requester) sendRequests(ctx context.Context, from, to time.Time, every time.Duration) {
	request := fmt.Appendf(nil, "GET /work HTTP/1.1\r\nHost: www.example.com\r\nX-Work: %d\r\n\r\n", requestWork.Microseconds())
	var wait sync.WaitGroup
	defer r.pool.Close()
	defer wait.Wait()
	tick := time.NewTicker(every)
	defer tick.Stop()
	for now := time.Now(); now.Before(to); {
		measured := !now.Before(from)
		wait.Go(func() {
			began := time.Now()
			a, err := r.pool.Do(request, responseTimeout)
			if err == nil && a.Status() != 200 {
				err = fmt.Errorf("%q %q", a.Header, a.Body)
			}
			if measured {
				r.recordResult(time.Since(began), began.Sub(from), err)
			}
		})
		select {
		case now = <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (r *requester) recordResult(latency, at time.Duration, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result.Requests++
	if err == nil {
		r.result.Slowest = max(r.result.Slowest, latency)
		return
	}
	r.result.Failed++
	if r.result.FirstError == "" {
		r.result.FirstError = fmt.Sprintf("%s, %v after the start: %v", r.pool.Addr, at.Round(time.Millisecond), err)
	}
}
