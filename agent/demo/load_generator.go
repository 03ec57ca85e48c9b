package demo

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"
)

// maxInFlight keeps requests from piling up if the cluster stalls.
const maxInFlight = 256

// loadGenerator sends requests at a fixed rate (open loop) and counts the results.
type loadGenerator struct {
	urls []string
	rate int
	http http.Client

	mu     sync.Mutex
	served map[string]int // by member
	failed map[string]int // by reason
}

func newLoadGenerator(rate int, urls ...string) *loadGenerator {
	return &loadGenerator{
		urls: urls, rate: rate, served: map[string]int{}, failed: map[string]int{},
		http: http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: maxInFlight}},
	}
}

// run sends requests until ctx is done, and then waits for them to finish.
func (l *loadGenerator) run(ctx context.Context) {
	defer l.http.CloseIdleConnections()
	var wg sync.WaitGroup
	defer wg.Wait()
	slots := make(chan struct{}, maxInFlight)
	tick := time.NewTicker(time.Second / time.Duration(l.rate))
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		select {
		case slots <- struct{}{}:
		default:
			l.increment(l.failed, "not sent: too many requests in flight")
			continue
		}
		wg.Go(func() {
			defer func() { <-slots }()
			l.sendRequest(ctx, l.urls[i%len(l.urls)])
		})
	}
}

// sendRequest ignores the cancellation of ctx, since aborted requests would count as failures.
func (l *loadGenerator) sendRequest(ctx context.Context, url string) {
	req, err := http.NewRequestWithContext(context.WithoutCancel(ctx), http.MethodGet, url, nil)
	if err != nil {
		l.increment(l.failed, err.Error())
		return
	}
	res, err := l.http.Do(req)
	if err != nil {
		l.increment(l.failed, err.Error())
		return
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, 64<<10))
	switch {
	case err != nil:
		l.increment(l.failed, err.Error())
	case res.StatusCode != http.StatusOK:
		l.increment(l.failed, fmt.Sprintf("%d %s", res.StatusCode, strings.TrimSpace(string(body))))
	default:
		l.increment(l.served, res.Header.Get("X-Served-By"))
	}
}

func (l *loadGenerator) increment(counts map[string]int, key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts[key]++
}

// counts returns copies of the counters.
func (l *loadGenerator) counts() (served, failed map[string]int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	served, failed = map[string]int{}, map[string]int{}
	maps.Copy(served, l.served)
	maps.Copy(failed, l.failed)
	return served, failed
}
