// Package watch looks at the agents of a network that loses beats: what each hears of the others, and what becomes of
// requests to it. It counts false alarms, which are nodes that count as gone although they live, and requests that fail.
package watch

import (
	"context"
	"net/http"
	"sync"
	"time"

	"backhand/contrib/testbed/h1"
)

// Spec says what to look at.
type Spec struct {
	Nodes           []string      // addresses of the agents; each serves the farm, and hands requests on to all
	BeatInterval    time.Duration // between two beats of a node
	RequestInterval time.Duration // between two requests to each node
	Warmup          time.Duration // for which there are requests before anything counts
	Duration        time.Duration // for which it counts
}

// Result says what was seen.
type Result struct {
	Pairs           int // of a node that hears, and one that is heard
	BeatsDue        int // beats, each as often as there are others to hear it
	BeatsReceived   int // of these
	Alarms          int // false ones
	UncertainAlarms int // that may have been some: nobody looked for so long that a beat may have been overlooked
	FailedPolls     int // looks that got no answer
	// UnobservedBeats is how many beats came and went between two looks.
	UnobservedBeats int
	Dropped         int           // how often a request found a candidate too old
	MaxSendDelay    time.Duration // how much later than planned a beat was sent, at most

	Requests   int
	Failed     int
	Slowest    time.Duration // of the requests that did not fail
	FirstError string        // of one that did
}

const (
	pollTimeout       = 5 * time.Second
	readyTimeout      = 30 * time.Second
	readyPollInterval = 200 * time.Millisecond
	// pollsPerBeat are how many there are in an interval: of two beats, which are at least 0.9 of it apart, each is seen.
	pollsPerBeat = 2
)

// Run looks at the agents, once all have heard of all.
func Run(ctx context.Context, s Spec) (Result, error) {
	client := &http.Client{Transport: &http.Transport{}, Timeout: pollTimeout}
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
		if err := e.waitReady(ctx); err != nil {
			return err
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
	var wait sync.WaitGroup
	for i, e := range observers {
		requesters[i] = &requester{pool: &h1.Pool{Addr: e.addr}}
		wait.Go(func() { requesters[i].sendRequests(ctx, from, to, s.RequestInterval) })
		wait.Go(func() {
			if err := e.pollLoop(ctx, from, to, s.BeatInterval/pollsPerBeat); err != nil {
				cancel(err)
			}
		})
	}
	wait.Wait()
	if err := context.Cause(ctx); err != nil {
		return all, err
	}
	for i := range observers {
		all.add(observers[i].result)
		all.add(requesters[i].result)
	}
	return all, nil
}

func (r *Result) add(o Result) {
	r.Pairs += o.Pairs
	r.BeatsDue += o.BeatsDue
	r.BeatsReceived += o.BeatsReceived
	r.Alarms += o.Alarms
	r.UncertainAlarms += o.UncertainAlarms
	r.FailedPolls += o.FailedPolls
	r.UnobservedBeats += o.UnobservedBeats
	r.Dropped += o.Dropped
	r.MaxSendDelay = max(r.MaxSendDelay, o.MaxSendDelay)
	r.Requests += o.Requests
	r.Failed += o.Failed
	r.Slowest = max(r.Slowest, o.Slowest)
	if r.FirstError == "" {
		r.FirstError = o.FirstError
	}
}
