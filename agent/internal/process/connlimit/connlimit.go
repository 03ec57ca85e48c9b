// Package connlimit derives the proxy's connection limit and HTTP/2 memory budget from the
// process's file descriptor and memory limits. See [proxy.Room].
package connlimit

import (
	"context"
	"fmt"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"golang.org/x/sys/unix"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/sampler"
	"backhand/proxy"
)

const (
	busyInterval  = 250 * time.Millisecond
	idleInterval  = time.Second // see updateInterval
	findingTTL    = 10 * time.Minute
	memoryPerConn = 128 << 10 // estimate: buffers on both sides, TLS, stacks, kernel
	minConnLimit  = 64        // allowed regardless of free memory
)

// Limiter is the component that keeps the limits up to date. It also sets the runtime's memory
// limit, so the agent must have the process to itself.
type Limiter struct {
	component.Base
	Handler  func() *proxy.Proxy
	Self     func() *node.Node // nil before the first sample
	Sampler  sampler.Sampler
	Problems *component.Problems

	memoryLimit    uint64 // in bytes
	delayedConns   int64
	delayedStreams int64
	lastForcedGC   time.Time
	gcCycle        uint64 // GC cycle count at the last update
	connsAtLastGC  int    // connections included in that cycle's heap size
	prevConns      int    // open connections at the last update
}

// Prepare implements [component.Component].
func (l *Limiter) Prepare(old, _ *config.Config) (c component.Change, _ error) {
	if old == nil {
		c.Commit = func(*component.Group) { l.updateLimits(time.Now()) } // clients may be queued
	}
	return c, nil
}

// Run implements [component.Component].
func (l *Limiter) Run(ctx context.Context) {
	for pace.Tick(ctx, l.updateInterval()) {
		l.updateLimits(time.Now())
	}
}

// updateInterval is longer while the open connections are far below the lowest possible limit.
func (l *Limiter) updateInterval() time.Duration {
	if l.prevConns < minConnLimit/2 {
		return idleInterval
	}
	return busyInterval
}

func (l *Limiter) updateLimits(now time.Time) {
	var size proxy.Room
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		size.Files = int(min(files.Cur, math.MaxInt32))
	}
	open, delayed := l.Handler().Crowd()
	if limit := l.usableMemory(); limit > 0 {
		l.setMemoryLimit(limit)
		size.Conns, size.Memory = l.maxConns(open), int64(l.memoryLimit)
		size.StreamMemory = int64(l.memoryLimit / 8 * 3) // below the half at which connections wait
	}
	l.Handler().SetRoom(size)
	l.reportDelayedStreams(now)
	if delayed == l.delayedConns {
		return
	}
	l.delayedConns = delayed
	limit, setting := fmt.Sprintf("%d file descriptors", size.Files), "LimitNOFILE or ulimit -n"
	if size.Most(l.Handler().InFlight()) == size.Conns {
		limit, setting = fmt.Sprintf("%d MiB of memory", l.memoryLimit>>20), "MemoryMax, MemoryHigh or the container's limit"
	}
	l.Problems.ReportUntil(now.Add(findingTTL), finding.Room,
		"client connections were delayed or rejected because the agent is limited to "+limit,
		"raise "+setting+", or set connections_per_address if a few clients hold most connections", now)
}

// usableMemory returns the host's memory or the limit of the agent's unit, or 0 if it is unknown.
func (l *Limiter) usableMemory() (limit uint64) {
	if self := l.Self(); self != nil {
		limit = self.Stats.MemTotal
	}
	if host, ok := l.Sampler.(interface{ Distortion() sampler.Distortion }); ok {
		if own := host.Distortion().Memory; own > 0 && (limit == 0 || own < limit) {
			return own
		}
	}
	return limit
}

func (l *Limiter) reportDelayedStreams(now time.Time) {
	delayed := l.Handler().DelayedStreams()
	if delayed == l.delayedStreams {
		return
	}
	l.delayedStreams = delayed
	l.Problems.ReportUntil(now.Add(findingTTL), finding.Room,
		fmt.Sprintf("HTTP/2 or HTTP/3 requests were delayed or refused because the agent is limited to %d MiB of memory", l.memoryLimit>>20),
		"raise MemoryMax or the container's limit", now)
}

// setMemoryLimit sets the runtime's soft limit well below the kernel's hard limit, which also
// counts sockets and the binary.
func (l *Limiter) setMemoryLimit(limit uint64) {
	if limit != l.memoryLimit && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(limit / 8 * 5))
	}
	l.memoryLimit = limit
}

// maxConns returns how many connections fit into half of the memory limit. It uses the measured
// memory of the open connections, so thousands of idle ones fit where only hundreds of busy ones
// would. That measurement is only as recent as the last GC cycle.
func (l *Limiter) maxConns(open int) int {
	all := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(all)
	cycle, inUse := all[0].Value.Uint64(), all[1].Value.Uint64()+all[2].Value.Uint64()
	more := int((int64(l.memoryLimit/2) - int64(inUse)) / memoryPerConn)
	if cycle != l.gcCycle {
		l.connsAtLastGC = min(l.prevConns, open)
	} else if open > max(l.connsAtLastGC+more/2, minConnLimit/2) && time.Since(l.lastForcedGC) > time.Second {
		runtime.GC()
		l.lastForcedGC = time.Now()
	}
	l.gcCycle, l.prevConns = cycle, open
	clients := max(l.connsAtLastGC+more, minConnLimit)
	return clients + clients/7 // one eighth of the total is reserved for peers
}
