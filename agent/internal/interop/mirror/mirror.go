package mirror

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/athena"
	"backhand/agent/config"
	"backhand/agent/internal/interop/farmstore"
	"backhand/gossip/node"
)

// Timing and limits for mirroring.
const (
	fullSyncInterval     = 5 * time.Minute
	mismatchSyncInterval = 30 * time.Second // full sync interval while configurations differ
	restartSyncDelay     = time.Second      // until a full sync after the target restarted
	idlePollInterval     = 10 * time.Second // detects failures and restarts while idle
	errorLogInterval     = time.Minute      // minimum time between logging different errors
	maxRetryDelay        = 5 * time.Second  // unless mirror.every is longer

	connectTimeout         = 2 * time.Second
	idleConnTimeout        = 50 * time.Second // shorter than the target's idle timeout
	maxResponseHeaderBytes = 64 << 10

	maxLoggedDifferences   = 5
	maxReportedDifferences = 1000 // the target truncates its list here
)

// updateSender sends state to a mirror target. It is implemented by athena.Target.
type updateSender interface {
	Send(ctx context.Context, said []node.MirroredState) (athena.MirrorResult, error)
}

// mirror replicates pushed state to one target: first all of it, then the changes.
type mirror struct {
	conf           config.Mirror
	target         updateSender
	closeIdleConns func()
	store          *farmstore.Store
	log            *slog.Logger
	cancel         context.CancelFunc // nil until started

	// Used only by run.
	sentUpTo            farmstore.Mark // 0 forces a full sync
	lastSuccess         time.Time
	loggedErr           string    // empty while mirroring works
	nextErrorLog        time.Time // earliest time to log a different error
	lastFullSync        time.Time
	targetInstance      string // identifies the target's process at that sync
	consecutiveFailures int

	mu             sync.Mutex
	fullSyncWanted bool
	status         mirrorState
}

// mirrorState is the status of a mirror, for display.
type mirrorState struct {
	lastSuccess time.Time // zero if never
	failures    uint64
	err         error    // from the last attempt
	differences []string // between the two configurations
}

// hasConfig reports whether conf is equivalent to the mirror's settings.
func (m *mirror) hasConfig(conf *config.Mirror) bool {
	a, b := m.conf, *conf
	return a.To.String() == b.To.String() && a.Every == b.Every && a.Token == b.Token &&
		a.Identity.ServerName == b.Identity.ServerName && a.Identity.Roots.Equal(b.Identity.Roots)
}

// run syncs the target until ctx is done.
func (m *mirror) run(ctx context.Context) {
	m.log.Info("mirroring to another Athena API server", "every", m.conf.Every)
	defer m.closeIdleConns()
	next := time.NewTimer(0)
	defer next.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		delay := m.syncOnce(ctx)
		if ctx.Err() != nil {
			return // any error was due to the cancellation
		}
		next.Reset(delay)
	}
}

// syncOnce sends the pending changes and returns the delay until the next call.
func (m *mirror) syncOnce(ctx context.Context) (delay time.Duration) {
	if m.fullSyncDue(time.Now()) {
		m.sentUpTo = 0
		m.closeIdleConns() // redial, in case the target's address has changed
	}
	updates, next := m.store.Changes(m.sentUpTo)
	if len(updates) == 0 && time.Since(m.lastSuccess) < idlePollInterval {
		return m.conf.Every
	}
	result, err := m.target.Send(ctx, updates)
	now := time.Now()
	if ctx.Err() != nil {
		return 0
	}
	m.logResult(err, now)
	if err != nil {
		m.recordFailure(err)
		return max(m.conf.Every, min(m.conf.Every<<min(m.consecutiveFailures-1, 8), maxRetryDelay))
	}
	m.consecutiveFailures, m.lastSuccess = 0, now
	full := m.sentUpTo == 0
	m.sentUpTo = next
	if full {
		m.lastFullSync, m.targetInstance = now, result.Engine
	} else if result.Engine != m.targetInstance {
		m.sentUpTo, m.targetInstance = 0, result.Engine
		delay = restartSyncDelay
	}
	m.recordSuccess(&result, full, now)
	if delay == 0 {
		delay = m.conf.Every
	}
	return min(delay, m.conf.Every)
}

// logResult logs when sending starts to fail, fails differently, or recovers.
func (m *mirror) logResult(err error, now time.Time) {
	switch {
	case err == nil && m.loggedErr == "":
	case err == nil:
		m.loggedErr = ""
		m.log.Info("mirroring works again")
	case m.loggedErr == "", m.loggedErr != err.Error() && !now.Before(m.nextErrorLog):
		if m.loggedErr != "" { // the first error is often transient, and must not hide the cause
			m.nextErrorLog = now.Add(errorLogInterval)
		}
		m.loggedErr = err.Error()
		m.log.Warn("cannot send updates to the mirror target; retrying", "err", err)
	}
}

// fullSyncDue reports whether to send the full state, and clears any request to do so.
func (m *mirror) fullSyncDue(now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	every := fullSyncInterval
	if len(m.status.differences) > 0 {
		every = mismatchSyncInterval
	}
	due := m.fullSyncWanted || now.Sub(m.lastFullSync) >= every
	m.fullSyncWanted = false
	return due
}

// requestFullSync makes the next sync send the full state.
func (m *mirror) requestFullSync() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fullSyncWanted = true
}

// recordFailure records a failed sync. The target's state is unknown, so the next sync is full.
func (m *mirror) recordFailure(err error) {
	m.sentUpTo = 0
	m.consecutiveFailures++
	m.mu.Lock()
	defer m.mu.Unlock()
	m.status.failures++
	m.status.err = err
}

// recordSuccess records the target's response. Only a full sync reveals all configuration
// differences, so a new difference triggers one.
func (m *mirror) recordSuccess(result *athena.MirrorResult, full bool, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.status.lastSuccess, m.status.err = now, nil
	known := m.status.differences
	if !full {
		isNew := func(d string) bool { return !slices.Contains(known, d) }
		m.fullSyncWanted = m.fullSyncWanted || (len(known) < maxReportedDifferences && slices.ContainsFunc(result.Differences, isNew))
		return
	}
	if slices.Equal(known, result.Differences) {
		return
	}
	m.status.differences = result.Differences
	switch some := result.Differences[:min(len(result.Differences), maxLoggedDifferences)]; {
	case len(some) == 0:
		m.log.Info("the mirror target's configuration now lists all of this agent's farms " +
			"and physicals")
	default:
		m.log.Warn("the mirror target's configuration differs; "+
			"mirroring only the farms and physicals that both list",
			"differences", len(result.Differences),
			"among_them", strings.Join(some, "; "))
	}
}

// state returns the current status.
func (m *mirror) state() mirrorState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.status
}
