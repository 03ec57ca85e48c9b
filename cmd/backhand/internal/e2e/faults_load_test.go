//go:build long && linux

package e2e

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// faultLoad repeats the same request and records which origin responded.
type faultLoad struct {
	clients *loadClients
	mu      sync.Mutex
	results []faultResult
	begun   [faultClients]time.Time // start of each client's current request; zero if idle
}

type faultResult struct {
	at    time.Time // when it was sent
	label string    // of the origin that responded
	err   error
}

// Each of 24 clients sends a request every 75 ms, for 320 requests per second.
const (
	faultClients = 24
	faultPause   = 75 * time.Millisecond
)

func startFaultLoad(t *testing.T, from *lab.Host, url string) *faultLoad {
	l := &faultLoad{clients: newLoadClients(t)}
	for i := range faultClients {
		// Each client has its own connections, so that it never gets one that another has broken.
		client := &http.Client{Transport: &http.Transport{DialContext: from.Dial, DisableCompression: true}, Timeout: 20 * time.Second}
		l.clients.start(faultPause, func() bool {
			l.recordStart(i, time.Now())
			l.recordResult(i, faultRequest(client, url))
			return true
		}, client.CloseIdleConnections)
	}
	return l
}

func (l *faultLoad) recordStart(client int, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun[client] = at
}

func (l *faultLoad) recordResult(client int, r faultResult) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun[client] = time.Time{}
	l.results = append(l.results, r)
}

// checkNonePending returns an error if any request that started before the given time is still in
// flight.
func (l *faultLoad) checkNonePending(before time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, at := range l.begun {
		if !at.IsZero() && at.Before(before) {
			return fmt.Errorf("a request has been waiting for %v", time.Since(at))
		}
	}
	return nil
}

func faultRequest(client *http.Client, url string) faultResult {
	r := faultResult{at: time.Now()}
	res, err := client.Get(url)
	if err == nil {
		r.label = res.Header.Get("X-Label")
		_, err = readLoadResponse(res)
	}
	r.err = err
	return r
}

// loadSummary summarizes the load's results in an interval.
type loadSummary struct {
	requests int
	failed   []faultResult
	last     map[string]time.Time // start of the last request that each member answered
	skipped  map[string]int       // longest run of requests that each member did not answer
}

// summarize summarizes the requests that started in the given interval. All of these
// requests must have finished.
func (l *faultLoad) summarize(from, to time.Time) loadSummary {
	s := loadSummary{last: map[string]time.Time{}, skipped: map[string]int{}}
	l.mu.Lock()
	defer l.mu.Unlock()
	before := map[string]int{}    // s.requests at each member's previous response
	for _, r := range l.results { // in order of completion
		if r.at.Before(from) || r.at.After(to) {
			continue
		}
		s.requests++
		if r.err != nil {
			s.failed = append(s.failed, r)
		}
		if r.label == "" {
			continue
		}
		if r.at.After(s.last[r.label]) {
			s.last[r.label] = r.at
		}
		s.skipped[r.label] = max(s.skipped[r.label], s.requests-before[r.label])
		before[r.label] = s.requests
	}
	for label, n := range before {
		s.skipped[label] = max(s.skipped[label], s.requests-n)
	}
	return s
}

// finish stops the clients, and fails the test if they made fewer than 1,000 requests.
func (l *faultLoad) finish(t *testing.T) {
	t.Helper()
	l.clients.stop()
	if len(l.results) < 1000 {
		t.Errorf("only %d requests were made, want at least 1000", len(l.results))
	}
}
