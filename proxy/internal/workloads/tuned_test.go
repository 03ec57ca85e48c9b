//go:build long

package workloads

import (
	"cmp"
	"context"
	"math"
	"slices"

	"backhand/gossip/node"
)

// This file extends the model of leastconn with the settings of an operator who knows the servers:
// true weights, maxconn with one queue per front, and a health check of the application.
// Static files have their own backend, and idempotent requests are retried after a 5xx.

// throughput returns the seconds of work that a server can do per second.
func (w *workload) throughput(s serverSpec) float64 {
	cpuTime := (1 - w.waitShare) * cmp.Or(s.slowness, 1)
	return min(float64(cmp.Or(s.cores, s.workers))/cpuTime, float64(s.workers)/(cpuTime+w.waitShare))
}

// maxConn returns one front's limit for a server. The server can use about twice the concurrency
// that fills its cores, and the fronts' peaks rarely coincide.
func (w *workload) maxConn(s serverSpec) int {
	cpuTime := (1 - w.waitShare) * cmp.Or(s.slowness, 1)
	saturating := float64(cmp.Or(s.cores, s.workers)) * (cpuTime + w.waitShare) / cpuTime
	return int(math.Ceil(min(2*saturating+2, float64(s.workers)) / math.Sqrt(float64(w.fronts))))
}

// weighConnections returns the sort key of a member with so many open connections. As in HAProxy,
// idle servers are equal whatever their weights.
func (w *workloadRun) weighConnections(m *node.Member, open int64) float64 {
	if open == 0 {
		return 0
	}
	if !w.tuned {
		return float64(open+1) / m.Weight()
	}
	s := w.servers[slices.IndexFunc(w.models, func(s *modelServer) bool { return s.addr == m.URL.Host })]
	if open >= int64(w.maxConn(s)) {
		return 1e8
	}
	return float64(open+1) / w.throughput(s)
}

// checkApplication runs one health check, with fall 2 and rise 2. The caller holds workloadRun.mu.
func (s *modelServer) checkApplication() {
	fails := s.faultStatus("page") >= 400 || s.fault.Load() == faultNoDatabase
	s.change(func() { fails = fails || s.paused })
	if fails == s.failedLastCheck {
		s.unhealthy = fails
	}
	s.failedLastCheck = fails
}

// backendQueue holds a front's requests while all servers are at maxconn. workloadRun.mu guards it.
type backendQueue struct {
	open    int
	waiting []chan struct{}
}

// admitWaiting passes on as many queued requests as the servers in service may receive.
func (w *workloadRun) admitWaiting(q *backendQueue) {
	limit := 0
	for i, s := range w.models {
		if s.isInService() {
			limit += w.maxConn(w.servers[i])
		}
	}
	for ; len(q.waiting) > 0 && (q.open < limit || limit == 0); q.waiting = q.waiting[1:] {
		q.open++
		close(q.waiting[0])
	}
}

// awaitConnection waits in a front's queue until a connection is free or ctx ends.
func (w *workloadRun) awaitConnection(ctx context.Context, front int) (release func()) {
	q, admitted := &w.queues[front], make(chan struct{})
	w.mu.Lock()
	q.waiting = append(q.waiting, admitted)
	w.admitWaiting(q)
	w.mu.Unlock()
	select {
	case <-admitted:
	case <-ctx.Done():
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if i := slices.Index(q.waiting, admitted); i >= 0 {
			q.waiting = slices.Delete(q.waiting, i, i+1)
			return
		}
		q.open--
		w.admitWaiting(q)
	}
}
