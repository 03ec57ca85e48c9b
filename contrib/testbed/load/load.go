// Package load plays a trace in an open loop: it sends each request when it is due, regardless of
// earlier responses, and applies the trace's events to the members. Latency counts from the due
// time. Connections to the fronts are reused, and a request dials a new one if none is idle.
package load

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"backhand/contrib/internal/stats"
	"backhand/contrib/testbed/h1"
	"backhand/contrib/testbed/trace"
)

// Spec describes the trace and its targets.
type Spec struct {
	Trace           trace.Spec
	Fronts          []string // addresses; a single front gets all requests
	Members         []string // addresses of the origins
	IdealControl    string   // control address of the ideal balancer, or ""
	ExpectedMembers int      // members that each front must see; 0 if fronts are not agents
	Warmup          time.Duration
	Duration        time.Duration // measured period, after Warmup
}

// Result is the outcome of the measured period.
type Result struct {
	Records      []Record      // requests that were due in the period
	CPU          float64       // fraction of the machine's CPU time used
	CPUPeak      float64       // the same for the busiest second
	Refusals     float64       // refusals counted by the fronts, if they are agents
	SendDelayP99 time.Duration // 99th percentile of how late requests were sent
	FirstError   string
}

// Record is the outcome of one request.
type Record struct {
	trace.Request
	Latency time.Duration // from the due time to the end of the response
	Status  int           // 0 if there was no response
	Member  int           // index, or -1 if unknown
}

// DrainTimeout is how long to wait for responses after the last request was sent.
const DrainTimeout = 90 * time.Second

const (
	readyTimeout           = 20 * time.Second
	controlTimeout         = 5 * time.Second
	maxInFlight            = 15_000 // keeps connections below the file descriptor limit
	tooManyInFlightMessage = "15,000 requests in flight: request not sent"
)

type runner struct {
	spec      Spec
	fronts    []*h1.Pool
	client    *http.Client // for control, readiness and metrics requests
	startTime time.Time

	requests      sync.WaitGroup
	inFlightSlots chan struct{} // semaphore of size maxInFlight

	mu         sync.Mutex
	result     Result
	sendDelays []time.Duration
}

// Run plays the trace.
func Run(ctx context.Context, s Spec) (Result, error) {
	t, err := s.Trace.Generate()
	if err != nil {
		return Result{}, err
	}
	r := &runner{spec: s, client: &http.Client{Timeout: controlTimeout}, inFlightSlots: make(chan struct{}, maxInFlight)}
	defer r.client.CloseIdleConnections()
	for _, a := range s.Fronts {
		r.fronts = append(r.fronts, &h1.Pool{Addr: a})
	}
	if err := r.waitReady(ctx); err != nil {
		return Result{}, err
	}
	return r.playTrace(ctx, t)
}

func (r *runner) playTrace(ctx context.Context, t trace.Trace) (Result, error) {
	// Apply the initial state before the clock starts.
	for len(t.Events) > 0 && t.Events[0].At == 0 {
		if err := r.applyEvent(ctx, t.Events[0]); err != nil {
			return Result{}, err
		}
		t.Events = t.Events[1:]
	}
	clock, err := newPreciseTimer()
	if err != nil {
		return Result{}, err
	}
	defer clock.close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.startTime = time.Now().Add(100 * time.Millisecond)
	var background sync.WaitGroup
	background.Go(func() {
		if err := r.playEvents(ctx, t.Events); err != nil {
			cancel(err)
		}
	})
	background.Go(func() {
		if err := r.monitorCPU(ctx); err != nil {
			cancel(err)
		}
	})
	for _, q := range t.Requests {
		if err := clock.sleep(time.Until(r.startTime.Add(q.At))); err != nil {
			return Result{}, err
		}
		if ctx.Err() != nil {
			return Result{}, context.Cause(ctx)
		}
		r.send(q)
	}
	background.Wait()
	r.requests.Wait()
	if err := context.Cause(ctx); err != nil {
		return Result{}, err
	}
	r.result.SendDelayP99 = stats.Quantile(r.sendDelays, .99)
	return r.result, nil
}

func (r *runner) send(q trace.Request) {
	late := time.Since(r.startTime.Add(q.At))
	if !r.isMeasured(q.At) {
		late = 0
	}
	select {
	case r.inFlightSlots <- struct{}{}:
	default:
		r.recordResult(Record{Request: q, Member: -1}, late, errors.New(tooManyInFlightMessage))
		return
	}
	r.requests.Go(func() {
		r.roundTrip(q, late)
		<-r.inFlightSlots
	})
}

func (r *runner) roundTrip(q trace.Request, late time.Duration) {
	pool := r.fronts[q.Front%len(r.fronts)]
	request := fmt.Appendf(nil, "GET /work HTTP/1.1\r\nHost: www.example.com\r\nX-Work: %d\r\n\r\n", q.Work.Microseconds())
	end := r.startTime.Add(r.spec.Trace.Duration + DrainTimeout)
	a, err := pool.Do(request, time.Until(end))
	record := Record{Request: q, Latency: time.Since(r.startTime.Add(q.At)), Member: -1}
	if err == nil {
		record.Status = a.Status()
		if m, err := strconv.Atoi(h1.HeaderValue(a.Header, "X-Member")); err == nil {
			record.Member = m
		}
	}
	if err == nil && record.Status != 200 {
		err = fmt.Errorf("%q %q", a.Header, a.Body)
	}
	r.recordResult(record, late, err)
}

func (r *runner) isMeasured(at time.Duration) bool {
	return at >= r.spec.Warmup && at < r.spec.Warmup+r.spec.Duration
}

func (r *runner) recordResult(q Record, late time.Duration, err error) {
	if !r.isMeasured(q.At) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result.Records = append(r.result.Records, q)
	r.sendDelays = append(r.sendDelays, late)
	if err != nil && r.result.FirstError == "" {
		r.result.FirstError = fmt.Sprintf("%v after the start: %v", q.At.Round(time.Millisecond), err)
	}
}
