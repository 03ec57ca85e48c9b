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

// noticeRoom is the kind of finding that clients wait, or are refused, for want of files or memory.
const noticeRoom = "room"

const (
	roomEvery  = 250 * time.Millisecond
	roomShown  = 10 * time.Minute
	connMemory = 128 << 10 // that a new connection is taken to need: buffers on both sides, TLS, stacks, and the kernel's share
	leastConns = 64        // that are let in however little memory is left
)

// room is the part that keeps the agent within the files and the memory of its process: see [proxy.Room].
type room struct {
	component.Plain
	agent *Agent

	limit     uint64 // of memory, as the collector was told
	waited    int64
	collected time.Time // when the collector was last asked for a cycle
	cycle     uint64    // of the collector, at the last look
	counted   int       // connections whose memory that cycle has seen
	before    int       // connections at the last look
}

// newRoom returns it. An agent that shares its process cannot know how much of that is its own.
func (a *Agent) newRoom() component.Part {
	if a.opt.Process == nil {
		return component.Plain{}
	}
	return &room{agent: a}
}

func (r *room) Prepare(old, _ *config.Config) (c component.Change, _ error) {
	if old == nil {
		c.Commit = func(*component.Group) { r.measure(time.Now()) } // a crowd may be waiting already
	}
	return c, nil
}

func (r *room) Run(ctx context.Context) {
	for component.Sleep(ctx, roomEvery) {
		r.measure(time.Now())
	}
}

func (r *room) measure(now time.Time) {
	var size proxy.Room
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		size.Files = int(min(files.Cur, math.MaxInt32))
	}
	open, waited := r.agent.handler.Crowd()
	if self := r.agent.self.Load(); self != nil && self.Stats.MemTotal > 0 {
		r.setLimit(self.Stats.MemTotal)
		size.Conns = r.conns(open)
	}
	r.agent.handler.SetRoom(size)
	if waited == r.waited {
		return
	}
	r.waited = waited
	limit, setting := fmt.Sprintf("%d file descriptors", size.Files), "LimitNOFILE or ulimit -n"
	if size.Most(r.agent.handler.InFlight()) == size.Conns {
		limit, setting = fmt.Sprintf("%d MiB of memory", r.limit>>20), "MemoryMax or the container's limit"
	}
	r.agent.notices.SayUntil(now.Add(roomShown), noticeRoom,
		"client connections were delayed or rejected because the agent is limited to "+limit,
		"raise "+setting+", or set connections_per_address if a few clients hold most connections", now)
}

// setLimit has the collector work harder before the kernel ends the process, which also counts sockets and the program itself.
func (r *room) setLimit(limit uint64) {
	if limit != r.limit && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(limit / 8 * 5))
	}
	r.limit = limit
}

// conns returns for how many connections there is memory. Half of the limit may be in use. What those need that are open is measured,
// so that thousands of idle ones fit where hundreds of busy ones do; but only the collector knows, as of its last cycle.
func (r *room) conns(open int) int {
	all := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(all)
	cycle, inUse := all[0].Value.Uint64(), all[1].Value.Uint64()+all[2].Value.Uint64()
	more := int((int64(r.limit/2) - int64(inUse)) / connMemory)
	if cycle != r.cycle {
		r.counted = min(r.before, open)
	} else if open > max(r.counted+more/2, leastConns/2) && time.Since(r.collected) > time.Second {
		runtime.GC()
		r.collected = time.Now()
	}
	r.cycle, r.before = cycle, open
	clients := max(r.counted+more, leastConns)
	return clients + clients/7 // with the eighth for peers
}
