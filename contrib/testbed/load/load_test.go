package load

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/contrib/testbed/trace"
)

// A fakeMember is a fake HTTP server that can act as an origin or a load balancer. It records the
// control requests with which the load generator tells it to slow down or fail.
type fakeMember struct {
	*httptest.Server
	mu       sync.Mutex
	controls []string
	works    int
}

func newFakeMember(t *testing.T) *fakeMember {
	m := &fakeMember{}
	m.Server = httptest.NewServer(m)
	t.Cleanup(m.Close)
	return m
}

func (m *fakeMember) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	w.Header().Set("X-Member", "1")
	switch r.URL.Path {
	case "/control":
		m.controls = append(m.controls, r.URL.RawQuery)
	case "/backhand/metrics":
		fmt.Fprintf(w, "# HELP backhand_refusals_total x\nbackhand_refusals_total{route=\"/\"} %d\n", m.works)
		fmt.Fprintf(w, "backhand_member_candidate{member=\"a\"} 1\nbackhand_member_candidate{member=\"b\"} 1\n")
		fmt.Fprint(w, strings.Repeat("# more than fits in one piece\n", 1000))
	case "/work":
		m.works++
		if strings.HasSuffix(r.Header.Get("X-Work"), "0") { // a tenth, in any order of arrival
			http.Error(w, "no", http.StatusServiceUnavailable)
		}
	}
}

func addr(m *fakeMember) string { return m.Listener.Addr().String() }

func spec(m ...*fakeMember) Spec {
	return Spec{
		Trace: trace.Spec{
			Seed: 1, Fronts: 1, Members: 2, Slots: 1, Slow: 1, SlowBy: 3, MeanWork: 5 * time.Millisecond, Variation: 1, Load: .5,
			Duration: 1200 * time.Millisecond, FailAt: 300 * time.Millisecond,
		},
		Fronts: []string{addr(m[0])}, Members: []string{addr(m[1]), addr(m[2])}, IdealControl: addr(m[3]),
		ExpectedMembers: 2, Warmup: 200 * time.Millisecond, Duration: time.Second,
	}
}

func TestRun(t *testing.T) {
	front, a, b, ideal := newFakeMember(t), newFakeMember(t), newFakeMember(t), newFakeMember(t)
	s := spec(front, a, b, ideal)
	r, err := Run(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	drawn, err := s.Trace.Generate()
	if err != nil {
		t.Fatal(err)
	}
	want := 0
	for _, q := range drawn.Requests {
		if q.At >= s.Warmup && q.At < s.Warmup+s.Duration {
			want++
		}
	}
	for _, q := range r.Records {
		wantStatus := http.StatusOK
		if q.Work.Microseconds()%10 == 0 {
			wantStatus = http.StatusServiceUnavailable
		}
		if q.Status != wantStatus {
			t.Errorf("request at %v: got status %d, want %d", q.At, q.Status, wantStatus)
		}
		if q.Member != 1 || q.Latency <= 0 {
			t.Errorf("got member %d, latency %v; want member 1 and a positive latency", q.Member, q.Latency)
		}
	}
	if len(r.Records) != want || front.works != len(drawn.Requests) {
		t.Errorf("got %d records, want %d; %d requests were sent, want %d", len(r.Records), want, front.works, len(drawn.Requests))
	}
	if !strings.Contains(r.FirstError, "503") {
		t.Errorf("got first error %q, want 503", r.FirstError)
	}
	// The fake load balancer reports every request as refused in its metrics, so expect about one
	// refusal per request.
	if r.Refusals < float64(want)/2 || r.Refusals > float64(len(drawn.Requests)) || r.CPU <= 0 || r.CPU > 1 || r.CPUPeak < r.CPU {
		t.Errorf("implausible results: %v refusals of %d requests, CPU %v, peak CPU %v", r.Refusals, want, r.CPU, r.CPUPeak)
	}
	controls := append(append([]string(nil), a.controls...), b.controls...)
	if len(controls) != 3 || len(ideal.controls) != 3 {
		t.Errorf("members got controls %q and the ideal front %q; want 3 each (two speeds and a failure)", controls, ideal.controls)
	}
}

// The error must give the reason for waiting, even if the wait ends during a poll.
func TestFrontNotReady(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	front := &fakeMember{}
	var polls atomic.Int64
	front.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/backhand/metrics" && polls.Add(1) == 2 {
			cancel()
			<-r.Context().Done()
		}
		front.ServeHTTP(w, r)
	}))
	defer front.Close()
	s := spec(front, newFakeMember(t), newFakeMember(t), newFakeMember(t))
	s.ExpectedMembers = 3
	if _, err := Run(ctx, s); err == nil || !strings.Contains(err.Error(), "2 members of 3") {
		t.Errorf("got %v, want an error about 2 members of 3", err)
	}
}

func TestMemberControlFailure(t *testing.T) {
	front, a, b, ideal := newFakeMember(t), newFakeMember(t), newFakeMember(t), newFakeMember(t)
	s := spec(front, a, b, ideal)
	ideal.Close()
	if _, err := Run(t.Context(), s); err == nil {
		t.Error("got no error although the ideal front's control address is unreachable")
	}
}

func TestInterrupt(t *testing.T) {
	front, a, b, ideal := newFakeMember(t), newFakeMember(t), newFakeMember(t), newFakeMember(t)
	s := spec(front, a, b, ideal)
	s.Trace.Duration, s.Duration = time.Minute, 50*time.Second
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	began := time.Now()
	if _, err := Run(ctx, s); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > 10*time.Second {
		t.Errorf("got %v after %v, want a deadline error within 10s", err, time.Since(began))
	}
}

func TestPreciseTimer(t *testing.T) {
	c, err := newPreciseTimer()
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	for _, d := range []time.Duration{-time.Second, 0, time.Microsecond, 300 * time.Microsecond, 5 * time.Millisecond} {
		began := time.Now()
		if err := c.sleep(d); err != nil || time.Since(began) < d {
			t.Errorf("sleep(%v) returned %v after %v", d, err, time.Since(began))
		}
	}
}
