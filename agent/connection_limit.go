package agent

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
	"backhand/agent/internal/component"
	"backhand/gossip/finding"
	"backhand/gossip/sampler"
	"backhand/proxy"
)

const (
	connLimitInterval     = 250 * time.Millisecond
	idleConnLimitInterval = 2 * connLimitInterval // see updateInterval
	connLimitFindingTTL   = 10 * time.Minute
	memoryPerConn         = 128 << 10 // estimate: buffers on both sides, TLS, stacks, kernel
	minConnLimit          = 64        // allowed regardless of free memory
)

// connLimiter derives the proxy's connection limit and HTTP/2 memory budget from the process's file
// descriptor and memory limits. See [proxy.Room].
type connLimiter struct {
	component.Base
	agent *Agent

	memoryLimit    uint64 // in bytes
	delayedConns   int64
	delayedStreams int64
	lastForcedGC   time.Time
	gcCycle        uint64 // GC cycle count at the last update
	connsAtLastGC  int    // connections included in that cycle's heap size
	prevConns      int    // open connections at the last update
}

// newConnLimiter returns a no-op if the agent is embedded, since its share of resources is unknown.
func (a *Agent) newConnLimiter() component.Component {
	if a.opt.Process == nil {
		return component.Base{}
	}
	return &connLimiter{agent: a}
}

func (r *connLimiter) Prepare(old, _ *config.Config) (c component.Change, _ error) {
	if old == nil {
		c.Commit = func(*component.Group) { r.updateLimits(time.Now()) } // clients may be queued
	}
	return c, nil
}

func (r *connLimiter) Run(ctx context.Context) {
	for component.Tick(ctx, r.updateInterval()) {
		r.updateLimits(time.Now())
	}
}

// updateInterval is longer while the open connections are far below the lowest possible limit.
func (r *connLimiter) updateInterval() time.Duration {
	if r.prevConns < minConnLimit/2 {
		return idleConnLimitInterval
	}
	return connLimitInterval
}

func (r *connLimiter) updateLimits(now time.Time) {
	var size proxy.Room
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		size.Files = int(min(files.Cur, math.MaxInt32))
	}
	open, delayed := r.agent.handler.Crowd()
	if limit := r.usableMemory(); limit > 0 {
		r.setMemoryLimit(limit)
		size.Conns, size.Memory = r.maxConns(open), int64(r.memoryLimit)
		size.StreamMemory = int64(r.memoryLimit / 8 * 3) // below the half at which connections wait
	}
	r.agent.handler.SetRoom(size)
	r.reportDelayedStreams(now)
	if delayed == r.delayedConns {
		return
	}
	r.delayedConns = delayed
	limit, setting := fmt.Sprintf("%d file descriptors", size.Files), "LimitNOFILE or ulimit -n"
	if size.Most(r.agent.handler.InFlight()) == size.Conns {
		limit, setting = fmt.Sprintf("%d MiB of memory", r.memoryLimit>>20), "MemoryMax, MemoryHigh or the container's limit"
	}
	r.agent.problems.ReportUntil(now.Add(connLimitFindingTTL), finding.Room,
		"client connections were delayed or rejected because the agent is limited to "+limit,
		"raise "+setting+", or set connections_per_address if a few clients hold most connections", now)
}

// usableMemory returns the host's memory or the limit of the agent's unit, or 0 if it is unknown.
func (r *connLimiter) usableMemory() (limit uint64) {
	if self := r.agent.self.Load(); self != nil {
		limit = self.Stats.MemTotal
	}
	if host, ok := r.agent.opt.Sampler.(interface{ Distortion() sampler.Distortion }); ok {
		if own := host.Distortion().Memory; own > 0 && (limit == 0 || own < limit) {
			return own
		}
	}
	return limit
}

func (r *connLimiter) reportDelayedStreams(now time.Time) {
	delayed := r.agent.handler.DelayedStreams()
	if delayed == r.delayedStreams {
		return
	}
	r.delayedStreams = delayed
	r.agent.problems.ReportUntil(now.Add(connLimitFindingTTL), finding.Room,
		fmt.Sprintf("HTTP/2 or HTTP/3 requests were delayed or refused because the agent is limited to %d MiB of memory", r.memoryLimit>>20),
		"raise MemoryMax or the container's limit", now)
}

// setMemoryLimit sets the runtime's soft limit well below the kernel's hard limit, which also
// counts sockets and the binary.
func (r *connLimiter) setMemoryLimit(limit uint64) {
	if limit != r.memoryLimit && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(limit / 8 * 5))
	}
	r.memoryLimit = limit
}

// maxConns returns how many connections fit into half of the memory limit. It uses the measured
// memory of the open connections, so thousands of idle ones fit where only hundreds of busy ones
// would. That measurement is only as recent as the last GC cycle.
func (r *connLimiter) maxConns(open int) int {
	all := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(all)
	cycle, inUse := all[0].Value.Uint64(), all[1].Value.Uint64()+all[2].Value.Uint64()
	more := int((int64(r.memoryLimit/2) - int64(inUse)) / memoryPerConn)
	if cycle != r.gcCycle {
		r.connsAtLastGC = min(r.prevConns, open)
	} else if open > max(r.connsAtLastGC+more/2, minConnLimit/2) && time.Since(r.lastForcedGC) > time.Second {
		runtime.GC()
		r.lastForcedGC = time.Now()
	}
	r.gcCycle, r.prevConns = cycle, open
	clients := max(r.connsAtLastGC+more, minConnLimit)
	return clients + clients/7 // one eighth of the total is reserved for peers
}
