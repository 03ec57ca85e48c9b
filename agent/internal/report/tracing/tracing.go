// Package tracing exports the proxy's spans to an OpenTelemetry collector, as configured in
// [tracing]. It is the only package that uses the OpenTelemetry SDK, whose global state it leaves
// to programs that embed the agent.
package tracing

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/gossip/finding"
	"backhand/proxy"
	"backhand/status"
)

const (
	maxQueuedSpans = 8192
	spanSize       = 2 << 10 // bytes, with long attributes
	maxBatch       = 512     // spans
	batchDelay     = time.Second
	// flushTimeout is the longest that a collector can delay a shutdown.
	flushTimeout = 500 * time.Millisecond
	// overflowReported is how long the finding for a full queue lasts.
	overflowReported = time.Minute
)

// Exporter is the component that queues spans and sends them in batches.
//
// It has its own queue, because the SDK's batch processor reports drops and errors only to global
// handlers, and would make the goroutines of requests build the SDK's spans.
type Exporter struct {
	component.Base
	version   string
	newSender func(settings) sender // replaced by tests
	wake      chan struct{}         // signals the first span in the queue, and a full batch
	budget    samplingBudget

	mu         sync.Mutex
	settings   *settings // nil if tracing is off; replaced by each reload
	queue      []proxy.Span
	queueLimit int
	lost       uint64
	cancelSend context.CancelFunc // ends the export in flight
	failure    *finding.Finding   // nil unless the last export failed

	overflowStart, lastOverflow time.Time
}

// settings is the configuration of a sender.
type settings struct {
	config.Tracing
	cluster, node, version string
}

// sender sends spans to one collector. It is used by one goroutine.
type sender interface {
	// send returns the number of spans that the collector did not accept, and an error without
	// credentials if that is not 0.
	send(ctx context.Context, spans []proxy.Span) (lost int, err error)
}

// New returns an Exporter for an agent of the given version.
func New(version string) *Exporter {
	return &Exporter{
		version: version, wake: make(chan struct{}, 1), cancelSend: func() {},
		newSender: func(s settings) sender { return &otlpSender{settings: s} },
	}
}

// ProxySettings returns the value of [proxy.Settings.Tracing] for cfg. current returns the
// configuration in use, whose keys change without a reload.
func (e *Exporter) ProxySettings(cfg *config.Config, current func() *config.Config) *proxy.Tracing {
	t := cfg.Tracing
	if t.Endpoint == "" {
		return nil
	}
	return &proxy.Tracing{
		Ratio: t.SampleRatio, IgnoreProxies: t.IgnoreProxies, Export: e.enqueue,
		Sample: newSampler(cfg, current, &e.budget), Hide: cfg.Redactor(),
	}
}

// Prepare implements [component.Component]. Queued spans go to the new endpoint.
func (e *Exporter) Prepare(old, cfg *config.Config) (component.Change, error) {
	return component.Change{Commit: func(*component.Group) {
		e.mu.Lock()
		defer e.mu.Unlock()
		if old != nil && old.Tracing.Endpoint != cfg.Tracing.Endpoint {
			e.cancelSend()
			e.failure, e.lastOverflow = nil, time.Time{}
		}
		if cfg.Tracing.Endpoint == "" {
			e.settings, e.queue = nil, nil
			return
		}
		e.settings = &settings{cfg.Tracing, cfg.Cluster, cfg.Node.Name, e.version}
		e.queueLimit = queueLimit()
	}}, nil
}

// Repair follows the memory limit, which the agent sets after this component has started.
func (e *Exporter) Repair(*component.Group) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.settings != nil {
		e.queueLimit = queueLimit()
	}
}

// queueLimit returns the number of spans that fit into 1/32 of the heap's limit.
func queueLimit() int { return int(min(debug.SetMemoryLimit(-1)/32/spanSize, maxQueuedSpans)) }

// enqueue queues all spans of a request, or drops and counts them.
func (e *Exporter) enqueue(spans []proxy.Span) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.settings == nil: // a reload has turned tracing off during the request
	case len(e.queue)+len(spans) > e.queueLimit:
		now := time.Now()
		if now.Sub(e.lastOverflow) >= overflowReported {
			e.overflowStart = now
		}
		e.lost, e.lastOverflow = e.lost+uint64(len(spans)), now
	default:
		e.queue = append(e.queue, spans...)
		if len(e.queue) == len(spans) || e.hasFullBatch() {
			e.signal()
		}
	}
}

func (e *Exporter) hasFullBatch() bool { return len(e.queue) >= min(maxBatch, e.queueLimit/2) }

func (e *Exporter) signal() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// Run exports spans until ctx is done, and then flushes the queue unless the collector is failing.
func (e *Exporter) Run(ctx context.Context) {
	sendCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.failure != nil {
			cancel()
		} else {
			time.AfterFunc(flushTimeout, cancel)
		}
	})()
	var current activeSender
	for sendCtx.Err() == nil {
		isStopping := !e.waitForBatch(ctx)
		if !e.sendBatch(sendCtx, &current) && isStopping {
			return
		}
	}
}

// waitForBatch waits until a batch is full or has waited for batchDelay. It returns false at once
// if ctx is done.
func (e *Exporter) waitForBatch(ctx context.Context) bool {
	var due <-chan time.Time
	for ctx.Err() == nil {
		e.mu.Lock()
		isEmpty, isFull := len(e.queue) == 0, e.hasFullBatch()
		e.mu.Unlock()
		switch {
		case isEmpty:
		case isFull:
			return true
		case due == nil:
			due = time.After(batchDelay)
		}
		select {
		case <-due:
			return true
		case <-e.wake:
		case <-ctx.Done():
		}
	}
	return false
}

// activeSender is a sender and the settings for which it was created.
type activeSender struct {
	sender
	settings *settings
}

// sendBatch sends the oldest spans, and reports whether there were any.
func (e *Exporter) sendBatch(ctx context.Context, current *activeSender) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	e.mu.Lock()
	s, n := e.settings, min(len(e.queue), maxBatch)
	batch := slices.Clone(e.queue[:n])
	e.queue, e.cancelSend = slices.Delete(e.queue, 0, n), cancel
	e.mu.Unlock()
	if n == 0 {
		return false
	}
	if current.settings != s { // also after an unchanged reload, to read renewed certificates
		*current = activeSender{e.newSender(*s), s}
	}
	lost, err := current.send(ctx, batch)

	e.mu.Lock()
	defer e.mu.Unlock()
	e.lost += uint64(lost)
	switch {
	case ctx.Err() != nil: // by a reload or shutdown
	case err == nil:
		e.failure = nil
	default:
		since := time.Now()
		if e.failure != nil {
			since = e.failure.Since
		}
		e.failure = new(finding.New(finding.Tracing, fmt.Sprintf("spans cannot be exported: %v", err),
			"check the collector, tracing.endpoint and the OTEL_EXPORTER_OTLP variables", since))
	}
	return true
}

// AddStatus reports the number of lost spans and the reason. The agent logs the finding.
func (e *Exporter) AddStatus(info *status.Info, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	info.SpansLost = e.lost
	switch {
	case e.failure != nil:
		info.Findings = append(info.Findings, *e.failure)
	case now.Sub(e.lastOverflow) < overflowReported:
		info.Findings = append(info.Findings, finding.New(finding.Tracing,
			"spans are dropped, because the collector accepts them too slowly",
			"lower tracing.sample_ratio, or check the collector", e.overflowStart))
	}
}
