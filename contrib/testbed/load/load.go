// Package load sends the requests of a trace at the times at which they are due, whatever becomes of those before, and
// changes the members as the trace says. A latency counts from when a request was due. Connections to the fronts are
// kept; a request for which none is free makes one.
package load

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"backhand/contrib/testbed/h1"
	"backhand/contrib/testbed/trace"
)

// Spec says what to send where.
type Spec struct {
	Trace           trace.Spec
	Fronts          []string // addresses; if there is but one, it gets the requests of all
	Members         []string // addresses of the origins
	IdealControl    string   // address at which the ideal front is told what the members are told; "": there is none
	ExpectedMembers int      // the fronts are ready when each of them, an agent, sees so many members; 0: when they answer
	Warmup          time.Duration
	Duration        time.Duration // how long is measured, from Warm on
}

// Result says what came of it.
type Result struct {
	Records      []Record      // of the requests that were due while it was measured
	CPU          float64       // share of the machine's CPU time that was used meanwhile
	CPUPeak      float64       // in the worst second of it
	Refusals     float64       // that the fronts, agents, counted meanwhile
	SendDelayP99 time.Duration // how late the worst one in a hundred was sent
	FirstError   string        // of one that failed
}

// Record is what became of a request.
type Record struct {
	trace.Request
	Latency time.Duration // from when it was due to the end of the answer
	Status  int           // 0: none
	Member  int           // from 0; -1: not known
}

// DrainTimeout is how long answers are waited for after the last request was sent.
const DrainTimeout = 90 * time.Second

const (
	readyTimeout           = 20 * time.Second
	controlTimeout         = 5 * time.Second
	maxInFlight            = 15_000 // connections; the process may have few more
	tooManyInFlightMessage = "15,000 requests are under way: it was not sent"
)

type runner struct {
	spec      Spec
	fronts    []*h1.Pool
	client    *http.Client // for what is no work
	startTime time.Time

	requests      sync.WaitGroup
	inFlightSlots chan struct{} // places of requests that may be under way

	mu         sync.Mutex
	result     Result
	sendDelays []time.Duration
}

// Run makes the load.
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
	// What holds at the beginning is said before it.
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
	r.result.SendDelayP99 = quantile(r.sendDelays, .99)
	return r.result, nil
}

// send starts a request.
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
		r.result.FirstError = fmt.Sprintf("%v after the beginning: %v", q.At.Round(time.Millisecond), err)
	}
}
