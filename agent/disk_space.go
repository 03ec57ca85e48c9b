package agent

import (
	"context"
	"sync/atomic"
	"time"

	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/statedir"
	"backhand/agent/internal/report/diskspace"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/sampler"
)

const stateDirCheckInterval = 10 * time.Second

// diskState holds the last measurements of the disks, because beats must not wait for a slow one.
type diskState struct {
	isStateDirFull atomic.Bool
	announced      atomic.Pointer[node.Disk] // nil unless the sampler measures disks
}

func (s *diskState) applyTo(n *node.Node) {
	n.DiskFull = s.isStateDirFull.Load()
	if d := s.announced.Load(); d != nil {
		n.Stats.Disk = *d
	}
}

// watchDiskSpace keeps a.disks current.
func (a *Agent) watchDiskSpace(ctx context.Context) {
	// A statfs that hangs cannot be interrupted, so the shutdown does not wait for this goroutine.
	go func() {
		for pace.Tick(ctx, stateDirCheckInterval) {
			a.disks.isStateDirFull.Store(a.state.IsDiskFull())
		}
	}()
	host, ok := a.opt.Sampler.(sampler.DiskSampler)
	if !ok {
		return
	}
	watcher := statedir.ReadJSON[diskspace.Watcher](a.state, diskspace.File)
	var errLog component.ErrorLog
	for isRunning := true; isRunning; isRunning = pace.Tick(ctx, diskspace.Interval) {
		disks, err := host.Disks(ctx)
		if ctx.Err() != nil {
			return
		}
		errLog.Record(a.log, "cannot list this host's disks, so one may fill without a warning", err)
		announced, mustSave := watcher.Observe(disks, time.Now())
		a.disks.announced.Store(&announced)
		if mustSave && len(disks) > 0 {
			statedir.SaveJSON(a.state, diskspace.File, watcher)
		}
	}
}
