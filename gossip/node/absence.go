package node

import (
	"slices"
	"time"
)

// A session that is stored on a member usually survives a restart or a release. So a member that is
// away keeps its sessions for a while, and their requests wait for it at first.

const (
	// SessionWait is how long after the beginning of an absence requests wait for their member. It
	// covers a restart, and a deployment with a quick command.
	SessionWait = 15 * time.Second
	// LongAbsence is the time after which a member loses its sessions. It covers a slow deployment
	// and a reboot.
	LongAbsence = 10 * time.Minute
)

// NoteAbsence records that the member cannot serve a request, and returns since when that is so. The
// absence ends with its next response, or when a snapshot shows its return.
func (l *Live) NoteAbsence(now time.Time) (since time.Time) {
	l.absentSince.CompareAndSwap(0, Nanos(now))
	return now.Add(-l.Absence(now))
}

// Absence returns how long the member has been away, or 0.
func (l *Live) Absence(now time.Time) time.Duration {
	if since := l.absentSince.Load(); since != 0 {
		return max(now.Sub(FromNanos(since)), 0)
	}
	return 0
}

func (l *Live) endAbsence() {
	if l.absentSince.Load() != 0 {
		l.absentSince.Store(0)
	}
}

// updateAbsence records, for each snapshot, whether the member can serve its sessions.
func (l *Live) updateAbsence(isAway bool, now time.Time) {
	if isAway {
		l.NoteAbsence(now)
	} else if l.wasAway {
		l.endAbsence()
	}
	l.wasAway = isAway
}

// ServesSessions reports whether m can get the requests of its sessions. While they wait for it,
// they try a member even if it has just refused a connection.
func (f *Farm) ServesSessions(m *Member, now time.Time) bool {
	return (slices.Contains(f.Candidates, m) || slices.Contains(f.Draining, m)) && !m.IsSilent(now) &&
		(!m.Live.Unreachable(now) || m.Live.Absence(now) < SessionWait)
}

// MayReturnSoon reports whether requests should wait for a member that is away. They do not wait for
// a host that has gone silent without notice or has a failed deployment, or for a server that an
// operator has switched off.
func (m *Member) MayReturnSoon(now time.Time) bool {
	if m.Physical != nil {
		return !m.Physical.Standing.Off
	}
	return (!m.IsSilent(now) || m.Node.State == Leaving) && m.Service.Why != ReasonFailedDeployment
}

// NoteSession records that a client is pinned to a member of the farm, and returns when this agent
// first saw such a client.
func (f *Farm) NoteSession(now time.Time) (since time.Time) {
	if f.history == nil {
		return now
	}
	if !f.HasSessions() {
		f.history.sessionsSince.CompareAndSwap(0, Nanos(now))
	}
	return FromNanos(f.history.sessionsSince.Load())
}

// HasSessions reports whether NoteSession has been called.
func (f *Farm) HasSessions() bool { return f.history != nil && f.history.sessionsSince.Load() != 0 }
