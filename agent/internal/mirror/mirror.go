package mirror

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/farm"
	"backhand/gossip/node"
	"backhand/status/athena"
)

// How another engine is told.
const (
	fullSyncInterval     = 5 * time.Minute  // from one time that it is told everything to the next
	mismatchSyncInterval = 30 * time.Second // the same while its file and ours differ: somebody may be about to mend that
	restartSyncDelay     = time.Second      // until it is told everything, if it was started anew
	idlePollInterval     = 10 * time.Second // after which one that there is nothing to tell is looked at: is it there, was it started anew?
	errorLogInterval     = time.Minute      // between two lines of the log that say for which other reason one cannot be told
	maxRetryDelay        = 5 * time.Second  // between attempts at one that does not answer at most, unless [[mirror]] says more

	connectTimeout         = 2 * time.Second
	idleConnTimeout        = 50 * time.Second // for which a connection is kept: less than the other engine does
	maxResponseHeaderBytes = 64 << 10         // bytes of a reply's head

	maxLoggedDifferences   = 5    // differences that a line of the log names
	maxReportedDifferences = 1000 // that another engine names: with so many it cannot be said which are new
)

// updateSender tells another engine: an athena.Target.
type updateSender interface {
	Tell(ctx context.Context, said []node.Said) (athena.Told, error)
}

// mirror tells one other engine what is said here: all of it at first, and then what is new.
type mirror struct {
	conf           config.Mirror
	target         updateSender
	closeIdleConns func() // its connections
	store          *farm.Store
	log            *slog.Logger
	cancel         context.CancelFunc // nil while it does not run

	// Only run uses these.
	sentUpTo            farm.Mark // up to where it was told
	lastSuccess         time.Time // when it took something last
	loggedErr           string    // why it cannot be told, as the log has it; "": it can
	nextErrorLog        time.Time // when the log may say another reason
	lastFullSync        time.Time // when it was told everything
	targetInstance      string    // which start of it that was
	consecutiveFailures int       // in a row

	mu             sync.Mutex
	fullSyncWanted bool // it is to be told everything
	status         mirrorState
}

// mirrorState is how it goes, for people.
type mirrorState struct {
	lastSuccess time.Time // when it took something last; zero: never
	failures    uint64
	err         error    // of the last attempt
	differences []string // of the two files
}

// hasConfig reports whether another [[mirror]] is the hasConfig.
func (m *mirror) hasConfig(conf *config.Mirror) bool {
	a, b := m.conf, *conf
	return a.To.String() == b.To.String() && a.Every == b.Every && a.Token == b.Token &&
		a.Identity.ServerName == b.Identity.ServerName && a.Identity.Roots.Equal(b.Identity.Roots)
}

// run tells the engine until the context ends.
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
			return // what went wrong then, did so for that
		}
		next.Reset(delay)
	}
}

// syncOnce tells the engine what is new, and returns after how long to do so again.
func (m *mirror) syncOnce(ctx context.Context) (delay time.Duration) {
	if m.fullSyncDue(time.Now()) {
		m.sentUpTo = 0
		m.closeIdleConns() // so that an engine whose name has moved is followed
	}
	updates, next := m.store.Said(m.sentUpTo)
	if len(updates) == 0 && time.Since(m.lastSuccess) < idlePollInterval {
		return m.conf.Every
	}
	result, err := m.target.Tell(ctx, updates)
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

// logResult logs when the engine begins not to take what it is told, when the reason is another, and when it takes it again.
func (m *mirror) logResult(err error, now time.Time) {
	switch {
	case err == nil && m.loggedErr == "":
	case err == nil:
		m.loggedErr = ""
		m.log.Info("mirroring works again")
	case m.loggedErr == "", m.loggedErr != err.Error() && !now.Before(m.nextErrorLog):
		m.loggedErr, m.nextErrorLog = err.Error(), now.Add(errorLogInterval)
		m.log.Warn("cannot send updates to the mirror target; retrying", "err", err)
	}
}

// fullSyncDue reports whether the engine is to be told everything.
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

// requestFullSync has the engine told everything, at its next turn.
func (m *mirror) requestFullSync() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fullSyncWanted = true
}

// recordFailure notes that the engine was not told, or nobody knows whether it was.
func (m *mirror) recordFailure(err error) {
	m.sentUpTo = 0
	m.consecutiveFailures++
	m.mu.Lock()
	defer m.mu.Unlock()
	m.status.failures++
	m.status.err = err
}

// recordSuccess notes what the engine said. All differences are known only when it was told everything: one that is new has it told so.
func (m *mirror) recordSuccess(result *athena.Told, full bool, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.status.lastSuccess, m.status.err = now, nil
	known := m.status.differences
	if !full {
		isNew := func(d string) bool { return !slices.Contains(known, d) }
		m.fullSyncWanted = m.fullSyncWanted || len(known) < maxReportedDifferences && slices.ContainsFunc(result.Differences, isNew)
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

// state returns how it goes.
func (m *mirror) state() mirrorState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.status
}
