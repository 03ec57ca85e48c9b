package demo

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"time"

	"backhand/agent/internal/component"
)

const (
	maxInFlight  = 4096 // keeps visitors' requests from piling up if the cluster stalls
	numVisitors  = 8
	crawlerConns = 120
	// The crawler uses the networks from 127.firstCrawlerNet.0.0/16 on, and visitors those below.
	firstCrawlerNet = 32
)

// loadGenerator simulates the site's clients and records their results.
type loadGenerator struct {
	baseURL string

	mu     sync.Mutex
	recent results        // since the last takeResults
	served map[string]int // by member
	failed map[string]int // by reason
}

func newLoadGenerator(baseURL string) *loadGenerator {
	return &loadGenerator{baseURL: baseURL, served: map[string]int{}, failed: map[string]int{}}
}

// newClient returns a client that connects from a loopback address of its own, so that agents can
// tell the clients apart.
func newClient(address net.IP) *http.Client {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: address}}
	return &http.Client{
		Timeout:   30 * time.Second,
		Transport: &http.Transport{DialContext: dialer.DialContext, MaxIdleConnsPerHost: crawlerConns},
	}
}

// runVisitors requests random pages at a fixed rate (open loop) until ctx is done.
func (l *loadGenerator) runVisitors(ctx context.Context, rate int) {
	var visitors [numVisitors]*http.Client
	for i := range visitors {
		visitors[i] = newClient(net.IPv4(127, byte(1+i), 0, 1))
		defer visitors[i].CloseIdleConnections()
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	paths := []string{"/", shopPath}
	slots := make(chan struct{}, maxInFlight)
	tick := time.NewTicker(time.Second / time.Duration(rate))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		select {
		case slots <- struct{}{}:
		default:
			l.record(result{failure: "not sent: too many requests in flight"})
			continue
		}
		wg.Go(func() {
			defer func() { <-slots }()
			l.record(l.fetchPage(visitors[rand.N(numVisitors)], paths[rand.N(len(paths))]))
		})
	}
}

// runCrawler keeps crawlerConns searches in flight until ctx is done. Each has the visitors'
// headers, and comes from a new address.
func (l *loadGenerator) runCrawler(ctx context.Context) {
	var wg sync.WaitGroup
	for range crawlerConns {
		wg.Go(func() {
			// The pause bounds the request rate if searches fail at once.
			for component.Sleep(ctx, searchTime) {
				network := byte(firstCrawlerNet + rand.N(255-firstCrawlerNet))
				crawler := newClient(net.IPv4(127, network, byte(rand.N(256)), byte(1+rand.N(254))))
				l.record(l.fetchPage(crawler, searchPath))
				crawler.CloseIdleConnections()
			}
		})
	}
	wg.Wait()
}

// fetchPage sends one request. It takes no context, since aborted requests would count as failures.
func (l *loadGenerator) fetchPage(client *http.Client, path string) result {
	r, start := result{path: path}, time.Now()
	res, err := client.Get(l.baseURL + path)
	if err == nil {
		defer res.Body.Close()
		r.member = res.Header.Get("X-Served-By")
		_, err = io.Copy(io.Discard, io.LimitReader(res.Body, 64<<10))
	}
	if err != nil {
		r.failure = err.Error()
	} else if res.StatusCode != http.StatusOK {
		r.failure = fmt.Sprintf("%s for %s", res.Status, path)
	}
	r.took = time.Since(start)
	return r
}

func (l *loadGenerator) record(r result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recent = append(l.recent, r)
	if r.failure != "" {
		l.failed[r.failure]++
	} else {
		l.served[r.member]++
	}
}

// takeResults returns the results since its last call.
func (l *loadGenerator) takeResults() results {
	l.mu.Lock()
	defer l.mu.Unlock()
	recent := l.recent
	l.recent = nil
	return recent
}

// counts returns copies of the totals.
func (l *loadGenerator) counts() (served, failed map[string]int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.served), maps.Clone(l.failed)
}
