// Package watch monitors agents on a network that loses beats. It counts false alarms (live nodes
// that are considered gone) and failed requests.
package watch

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"backhand/contrib/internal/wait"
	"backhand/contrib/testbed/h1"
)

// Spec describes the cluster to monitor.
type Spec struct {
	Nodes           []string // agent addresses; each is both a member and a front
	BeatInterval    time.Duration
	RequestInterval time.Duration // per node
	Warmup          time.Duration // load before the measured period
	Duration        time.Duration // measured period

	dial func(ctx context.Context, network, addr string) (net.Conn, error) // replaces TCP in tests
}

// Result is the outcome of the measured period.
type Result struct {
	Pairs           int // ordered sender-receiver pairs
	BeatsDue        int // one per interval and pair
	BeatsReceived   int // on any path, as far as the polls show them
	Alarms          int // false alarms
	UncertainAlarms int // possible alarms during polling gaps that could hide a beat
	FailedPolls     int
	Dropped         int           // candidates dropped by byAge
	MaxSendDelay    time.Duration // longest delay in sending a beat

	Requests   int
	Failed     int
	Slowest    time.Duration // highest latency of a successful request
	FirstError string
}

const (
	pollTimeout       = 5 * time.Second
	readyTimeout      = 30 * time.Second
	readyPollInterval = 200 * time.Millisecond
	// pollsPerBeat is enough to see every regular beat, as those are at least 0.9 intervals apart.
	pollsPerBeat = 2
)

// Run waits until all agents see each other, then monitors them.
func Run(ctx context.Context, s Spec) (Result, error) {
	client := &http.Client{Transport: &http.Transport{DialContext: s.dial}, Timeout: pollTimeout}
	defer client.CloseIdleConnections()
	observers := make([]*observer, len(s.Nodes))
	for i, addr := range s.Nodes {
		observers[i] = &observer{addr: addr, client: client, nodes: len(s.Nodes), peers: map[string]*silenceTracker{}}
	}
	if err := waitAllReady(ctx, observers); err != nil {
		return Result{}, err
	}
	return s.measure(ctx, observers)
}

func waitAllReady(ctx context.Context, observers []*observer) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for _, e := range observers {
		if err := wait.Until(ctx, readyPollInterval, func() error { return e.checkReady(ctx) }); err != nil {
			return fmt.Errorf("%s is not ready: %w", e.addr, err)
		}
	}
	return nil
}

func (s Spec) measure(ctx context.Context, observers []*observer) (all Result, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	from := time.Now().Add(s.Warmup)
	to := from.Add(s.Duration)
	requesters := make([]*requester, len(observers))
	var wg sync.WaitGroup
	for i, e := range observers {
		requesters[i] = &requester{pool: &h1.Pool{Addr: e.addr, Dial: s.dial}}
		wg.Go(func() { requesters[i].sendRequests(ctx, from, to, s.RequestInterval) })
		wg.Go(func() {
			if err := e.pollLoop(ctx, from, to, s.BeatInterval/pollsPerBeat); err != nil {
				cancel(err)
			}
		})
	}
	wg.Wait()
	if err := context.Cause(ctx); err != nil {
		return all, err
	}
	for i := range observers {
		all.add(observers[i].result)
		all.add(requesters[i].result)
	}
	all.BeatsDue = all.Pairs * int(s.Duration/s.BeatInterval)
	return all, nil
}

func (r *Result) add(o Result) {
	r.Pairs += o.Pairs
	r.BeatsReceived += o.BeatsReceived
	r.Alarms += o.Alarms
	r.UncertainAlarms += o.UncertainAlarms
	r.FailedPolls += o.FailedPolls
	r.Dropped += o.Dropped
	r.MaxSendDelay = max(r.MaxSendDelay, o.MaxSendDelay)
	r.Requests += o.Requests
	r.Failed += o.Failed
	r.Slowest = max(r.Slowest, o.Slowest)
	if r.FirstError == "" {
		r.FirstError = o.FirstError
	}
}
