package watch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const beatEvery = 100 * time.Millisecond

// pipeListener accepts in-memory connections, so that the tests can use a simulated clock.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error   { close(l); return nil }
func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// fakeAgent is a fake agent that lists itself and one peer. Every tenth request to it fails.
type fakeAgent struct {
	listener           pipeListener
	began              time.Time
	lossStart, lossEnd time.Duration // the agent receives no beats between these times
	rows               int           // number of peers that the agent lists

	mu       sync.Mutex
	works    int
	requests int // number of metrics requests
}

func newFakeAgent(t *testing.T, deaf, hears time.Duration) *fakeAgent {
	a := &fakeAgent{began: time.Now(), lossStart: deaf, lossEnd: hears, rows: 1}
	a.listener = make(pipeListener)
	server := &http.Server{Handler: a}
	go server.Serve(a.listener)
	t.Cleanup(func() {
		synctest.Wait() // for dials of cancelled requests
		server.Close()
	})
	return a
}

func (a *fakeAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/work" {
		time.Sleep(requestWork)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch r.URL.Path {
	case "/backhand/view.json":
		if err := json.NewEncoder(w).Encode(a.view(time.Now())); err != nil {
			panic(err)
		}
	case "/backhand/metrics":
		a.requests++
		fmt.Fprintf(w, "backhand_chain_dropped_total{route=\"/\",step=\"1 byAge 6b\"} %d\n", 3*a.requests)
		fmt.Fprintf(w, "backhand_chain_dropped_total{route=\"/\",step=\"2 byRandom\"} %d\n", 50*a.requests)
	case "/work":
		a.works++
		if a.works%10 == 0 {
			http.Error(w, "no", http.StatusServiceUnavailable)
		}
	}
}

func (a *fakeAgent) view(now time.Time) (v view) {
	since := now.Sub(a.began)
	heard := since.Truncate(beatEvery)
	if since >= a.lossStart && since < a.lossEnd {
		heard = a.lossStart.Truncate(beatEvery)
	}
	v.Now = now
	for i := range 1 + a.rows {
		r := viewRow{ID: fmt.Sprint(i), Self: i == 0, Candidate: true}
		r.Host.Interval, r.Host.SendLate = beatEvery.Seconds(), .003
		if i > 0 {
			r.Host.Age = (since - heard).Seconds()
		}
		v.Rows = append(v.Rows, r)
	}
	return v
}

func spec(all ...*fakeAgent) Spec {
	s := Spec{BeatInterval: beatEvery, RequestInterval: 20 * time.Millisecond, Warmup: 300 * time.Millisecond, Duration: 1700 * time.Millisecond}
	agents := map[string]*fakeAgent{}
	for i, a := range all {
		addr := fmt.Sprintf("agent%d.test:80", i)
		s.Nodes, agents[addr] = append(s.Nodes, addr), a
	}
	s.dial = func(_ context.Context, _, addr string) (net.Conn, error) {
		client, server := net.Pipe()
		agents[addr].listener <- server
		return client, nil
	}
	return s
}

func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := Run(t.Context(), spec(newFakeAgent(t, 500*time.Millisecond, 1500*time.Millisecond), newFakeAgent(t, 0, 0)))
		if err != nil {
			t.Fatal(err)
		}
		if r.Pairs != 2 || r.Alarms != 1 || r.UncertainAlarms != 0 || r.Dropped != 6 || r.MaxSendDelay != 3*time.Millisecond || r.FailedPolls != 0 {
			t.Errorf("got %+v, want 2 pairs, 1 alarm, 6 dropped and a send delay of 3 ms", r)
		}
		if r.BeatsDue != 34 || r.BeatsReceived < r.BeatsDue-11 || r.BeatsReceived > r.BeatsDue-7 {
			t.Errorf("got %d of %d beats, want 34 due and about 10 lost", r.BeatsReceived, r.BeatsDue)
		}
		if r.Requests != 170 || r.Failed != 18 || !strings.Contains(r.FirstError, "503") {
			t.Errorf("%d of %d requests failed, first error %q; want 18 of 170 and 503", r.Failed, r.Requests, r.FirstError)
		}
		if r.Slowest != requestWork {
			t.Errorf("got Slowest %v, want %v", r.Slowest, requestWork)
		}
	})
}

func TestIncompleteCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newFakeAgent(t, 0, 0), newFakeAgent(t, 0, 0)
		b.rows = 0
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if _, err := Run(ctx, spec(a, b)); err == nil || !strings.Contains(err.Error(), "sees 1 serving nodes, want 2") {
			t.Errorf("got %v, want an error that the agent sees only itself", err)
		}
	})
}

func TestNodeDisappearsFromView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newFakeAgent(t, 0, 0), newFakeAgent(t, 0, 0)
		time.AfterFunc(500*time.Millisecond, func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.rows = 0
		})
		if _, err := Run(t.Context(), spec(a, b)); err == nil || !strings.Contains(err.Error(), "lists 0 other nodes") {
			t.Errorf("got %v, want an error that a node has disappeared", err)
		}
	})
}

func TestInterrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := spec(newFakeAgent(t, 0, 0), newFakeAgent(t, 0, 0))
		s.Duration = time.Minute
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		began := time.Now()
		if _, err := Run(ctx, s); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > 10*time.Second {
			t.Errorf("got %v after %v, want a deadline error within 10s", err, time.Since(began))
		}
	})
}
