package tracing

import (
	"context"
	"errors"
	"math"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/gossip/pace"
	"backhand/proxy"
	"backhand/status"
)

// fakeCollectors counts spans by endpoint. The endpoints "dead" and "hanging" fail.
type fakeCollectors struct {
	*Exporter
	t        *testing.T
	list     *component.List
	cfg      *config.Config
	countsMu sync.Mutex
	counts   map[string]int
}

type fakeSender struct {
	*fakeCollectors
	endpoint string
}

func (f fakeSender) send(ctx context.Context, spans []proxy.Span) (int, error) {
	switch f.endpoint {
	case "hanging":
		pace.Sleep(ctx, 10*time.Second)
		fallthrough
	case "dead":
		return len(spans), errors.New("no response")
	}
	f.countsMu.Lock()
	defer f.countsMu.Unlock()
	f.counts[f.endpoint] += len(spans)
	return 0, nil
}

func startExporter(t *testing.T, endpoint string) *fakeCollectors {
	f := &fakeCollectors{Exporter: New("test"), t: t, counts: map[string]int{}}
	f.newSender = func(s settings) sender { return fakeSender{f, s.Endpoint} }
	f.cfg = &config.Config{Tracing: config.Tracing{Endpoint: endpoint}}
	f.list = componenttest.Run(t, f.cfg, f.Exporter)
	return f
}

func (f *fakeCollectors) reload(endpoint string) {
	next := &config.Config{Tracing: config.Tracing{Endpoint: endpoint}}
	commit, _ := f.list.Prepare(f.cfg, next)
	commit()
	f.cfg = next
}

// addSpans queues n spans, one at a time, and then waits for the given duration.
func (f *fakeCollectors) addSpans(n int, wait time.Duration) {
	for range n {
		f.enqueue(make([]proxy.Span, 1))
	}
	synctest.Sleep(wait)
}

// check verifies the number of spans that the endpoint "good" has received and the number of lost
// spans, and that the reported finding contains the given text.
func (f *fakeCollectors) check(received int, lost uint64, finding string) {
	f.t.Helper()
	var info status.Info
	f.AddStatus(&info, time.Now())
	text := ""
	if len(info.Findings) > 0 {
		text = info.Findings[0].Text
	}
	f.countsMu.Lock()
	defer f.countsMu.Unlock()
	if f.counts["good"] != received || info.SpansLost != lost || !strings.Contains(text, finding) || (finding == "" && text != "") {
		f.t.Errorf("got %d spans, %d lost and %q; want %d, %d and %q", f.counts["good"], info.SpansLost, text,
			received, lost, finding)
	}
}

func TestBatchesAndFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startExporter(t, "good")
		f.addSpans(3, batchDelay/2)
		f.check(0, 0, "")
		f.addSpans(1, batchDelay/2)
		f.check(4, 0, "")
		f.addSpans(maxBatch, 0)
		f.check(4+maxBatch, 0, "")
		f.addSpans(1, 0)
		f.list.Stop()
		f.check(5+maxBatch, 0, "")
	})
}

func TestHangingCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startExporter(t, "hanging")
		f.addSpans(1, batchDelay)
		start := time.Now()
		f.addSpans(maxQueuedSpans+7, 0)
		f.check(0, 7, "too slowly")
		f.reload("good")
		synctest.Wait()
		f.check(maxQueuedSpans, 8, "")
		if took := time.Since(start); took != 0 {
			t.Errorf("requests and a reload waited for %v", took)
		}
	})
}

func TestShutdownWithHangingCollector(t *testing.T) {
	for wait, want := range map[time.Duration]time.Duration{0: flushTimeout, time.Minute: 0} {
		synctest.Test(t, func(t *testing.T) {
			f := startExporter(t, "hanging")
			f.addSpans(1, wait)
			f.addSpans(3*maxBatch, 0)
			start := time.Now()
			f.list.Stop()
			if time.Since(start) != want {
				t.Errorf("after %v, the shutdown took %v, want %v", wait, time.Since(start), want)
			}
		})
	}
}

func TestReloadTurnsTracingOffAndOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startExporter(t, "dead")
		f.addSpans(2, batchDelay)
		f.check(0, 2, "no response")
		f.addSpans(1, 0)
		f.reload("")
		f.addSpans(1, batchDelay)
		f.check(0, 2, "")
		f.reload("good")
		f.addSpans(1, batchDelay)
		f.check(1, 2, "")
	})
}

func TestQueueFollowsMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	synctest.Test(t, func(t *testing.T) {
		f := startExporter(t, "hanging")
		f.addSpans(1, batchDelay)
		debug.SetMemoryLimit(64 << 20)
		f.list.Repair()
		f.addSpans(1025, 0)
		f.check(0, 1, "too slowly")
	})
}
