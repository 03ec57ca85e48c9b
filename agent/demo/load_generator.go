package demo

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/pace"
)

const (
	maxInFlight  = 4096 // keeps visitors' requests from piling up if the cluster stalls
	numVisitors  = 12
	crawlerConns = 120
	// The crawler uses the networks from 127.firstCrawlerNet.0.0/16 on, and visitors those below.
	firstCrawlerNet = 32
)

// loadGenerator simulates the site's clients and records their results.
type loadGenerator struct {
	port      string
	numFronts atomic.Int32 // among which DNS would spread the clients

	mu     sync.Mutex
	recent results        // since the last takeResults
	served map[string]int // by member
	failed map[string]int // by reason
}

func newLoadGenerator(port string) *loadGenerator {
	return &loadGenerator{port: port, served: map[string]int{}, failed: map[string]int{}}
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
			i := rand.N(numVisitors)
			l.record(l.fetchPage(visitors[i], i, paths[rand.N(len(paths))]))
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
			for pace.Sleep(ctx, searchTime) {
				network := byte(firstCrawlerNet + rand.N(255-firstCrawlerNet))
				crawler := newClient(net.IPv4(127, network, byte(rand.N(256)), byte(1+rand.N(254))))
				l.record(l.fetchPage(crawler, int(network), fmt.Sprint(searchPath, "?q=", rand.Uint32())))
				crawler.CloseIdleConnections()
			}
		})
	}
	wg.Wait()
}

// get requests a page from the front that DNS would give to the client with that number. It takes
// no context, since aborted requests would count as failures.
func (l *loadGenerator) get(client *http.Client, number int, target string) (*http.Response, error) {
	host := net.JoinHostPort(hostIP(number%int(l.numFronts.Load())), l.port)
	req, err := http.NewRequest(http.MethodGet, "http://"+host+target, nil)
	if err != nil {
		return nil, err
	}
	req.Host = net.JoinHostPort(hostIP(0), l.port) // the site has one name
	req.Header.Set("Accept", "text/html")
	return client.Do(req)
}

func (l *loadGenerator) fetchPage(client *http.Client, number int, target string) result {
	path, _, _ := strings.Cut(target, "?")
	r, start := result{path: path}, time.Now()
	res, err := l.get(client, number, target)
	if err == nil {
		defer res.Body.Close()
		r.member = res.Header.Get("X-Served-By")
		r.isCopy = res.Header.Get("Cache-Status") != ""
		_, err = io.Copy(io.Discard, io.LimitReader(res.Body, 64<<10))
	}
	if err != nil {
		r.failure = err.Error()
	} else if res.StatusCode != http.StatusOK && !r.isCopy {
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
