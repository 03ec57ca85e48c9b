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
	"backhand/proxy"
)

// findingConnLimit is the kind of finding that clients wait, or are refused, for want of files or memory.
const findingConnLimit = "room"

const (
	connLimitInterval   = 250 * time.Millisecond
	connLimitFindingTTL = 10 * time.Minute
	memoryPerConn       = 128 << 10 // that a new connection is taken to need: buffers on both sides, TLS, stacks, and the kernel's share
	minConnLimit        = 64        // that are let in however little memory is left
)

// connLimiter is the part that keeps the agent within the files and the memory of its process: see [proxy.Room].
type connLimiter struct {
	component.Base
	agent *Agent

	memoryLimit   uint64 // of memory, as the collector was told
	delayedConns  int64
	lastForcedGC  time.Time // when the collector was last asked for a cycle
	gcCycle       uint64    // of the collector, at the last look
	connsAtLastGC int       // connections whose memory that cycle has seen
	prevConns     int       // connections at the last look
}

// newConnLimiter returns it. An agent that shares its process cannot know how much of that is its own.
func (a *Agent) newConnLimiter() component.Component {
	if a.opt.Process == nil {
		return component.Base{}
	}
	return &connLimiter{agent: a}
}

func (r *connLimiter) Prepare(old, _ *config.Config) (c component.Change, _ error) {
	if old == nil {
		c.Commit = func(*component.Group) { r.updateLimits(time.Now()) } // a crowd may be waiting already
	}
	return c, nil
}

func (r *connLimiter) Run(ctx context.Context) {
	for component.Sleep(ctx, connLimitInterval) {
		r.updateLimits(time.Now())
	}
}

func (r *connLimiter) updateLimits(now time.Time) {
	var size proxy.Room
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		size.Files = int(min(files.Cur, math.MaxInt32))
	}
	open, delayed := r.agent.handler.Crowd()
	if self := r.agent.self.Load(); self != nil && self.Stats.MemTotal > 0 {
		r.setMemoryLimit(self.Stats.MemTotal)
		size.Conns = r.maxConns(open)
	}
	r.agent.handler.SetRoom(size)
	if delayed == r.delayedConns {
		return
	}
	r.delayedConns = delayed
	limit, setting := fmt.Sprintf("%d file descriptors", size.Files), "LimitNOFILE or ulimit -n"
	if size.Most(r.agent.handler.InFlight()) == size.Conns {
		limit, setting = fmt.Sprintf("%d MiB of memory", r.memoryLimit>>20), "MemoryMax or the container's limit"
	}
	r.agent.problems.ReportUntil(now.Add(connLimitFindingTTL), findingConnLimit,
		"client connections were delayed or rejected because the agent is limited to "+limit,
		"raise "+setting+", or set connections_per_address if a few clients hold most connections", now)
}

// setMemoryLimit has the collector work harder before the kernel ends the process, which also counts sockets and the program itself.
func (r *connLimiter) setMemoryLimit(limit uint64) {
	if limit != r.memoryLimit && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(limit / 8 * 5))
	}
	r.memoryLimit = limit
}

// maxConns returns for how many connections there is memory. Half of the limit may be in use. What those need that are open is measured,
// so that thousands of idle ones fit where hundreds of busy ones do; but only the collector knows, as of its last cycle.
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
	return clients + clients/7 // with the eighth for peers
}
