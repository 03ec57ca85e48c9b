package diskspace

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/statedir"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/sampler"
	"backhand/gossip/text/human"
)

const (
	stateDirCheckInterval = 10 * time.Second
	maxNamedDisks         = 5
)

// Monitor holds the last measurements of the disks, because beats must not wait for a slow one.
type Monitor struct {
	isStateDirFull atomic.Bool
	announced      atomic.Pointer[node.Disk] // nil unless the sampler measures disks
	denied         atomic.Pointer[[]string]  // the mount points that cannot be measured
}

// Warnings names the disks that would fill unseen.
func (m *Monitor) Warnings() []string {
	paths := m.denied.Load()
	if paths == nil || len(*paths) == 0 {
		return nil
	}
	return []string{"the agent may not enter a directory above " + human.List(*paths, maxNamedDisks) +
		", so it cannot warn when that disk fills: allow it with chmod o+x, or also mount an empty directory " +
		"of the disk elsewhere, with mount --bind"}
}

// Announce adds the measurements to a beat.
func (m *Monitor) Announce(n *node.Node) {
	n.DiskFull = m.isStateDirFull.Load()
	if d := m.announced.Load(); d != nil {
		n.Stats.Disk = *d
	}
}

// Run keeps m current until ctx is done.
func (m *Monitor) Run(ctx context.Context, s sampler.Sampler, state *statedir.Dir, log *slog.Logger) {
	// A statfs that hangs cannot be interrupted, so the shutdown does not wait for this goroutine.
	go func() {
		for pace.Tick(ctx, stateDirCheckInterval) {
			m.isStateDirFull.Store(state.IsDiskFull())
		}
	}()
	host, ok := s.(sampler.DiskSampler)
	if !ok {
		return
	}
	watcher := statedir.ReadJSON[Watcher](state, File)
	var errLog component.ErrorLog
	for isRunning := true; isRunning; isRunning = pace.Tick(ctx, Interval) {
		disks, err := host.Disks(ctx)
		if ctx.Err() != nil {
			return
		}
		errLog.Record(log, "cannot list this host's disks, so one may fill without a warning", err)
		var denied []string
		for _, d := range disks {
			if d.IsDenied {
				denied = append(denied, human.Printable(d.Path))
			}
		}
		m.denied.Store(&denied)
		disks = slices.DeleteFunc(disks, func(d sampler.Disk) bool { return d.IsDenied })
		announced, mustSave := watcher.Observe(disks, time.Now())
		m.announced.Store(&announced)
		if mustSave && len(disks) > 0 {
			statedir.SaveJSON(state, File, watcher)
		}
	}
}
