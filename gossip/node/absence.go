package node

import (
	"slices"
	"time"
)

// A session that is stored on a member usually survives a restart or a release, and is lost once
// another member has answered one of its pages. So those pages wait for a member that is away.

const (
	// SessionWait is how long after the beginning of an absence requests wait for their member.
	SessionWait = 15 * time.Second
	// PlannedWait replaces it for a deployment or a reboot. It is less than the 100 s after which
	// Cloudflare gives up.
	PlannedWait = 90 * time.Second
)

// NoteAbsence records that the member cannot serve a request. The absence ends with its next
// response, when a snapshot shows its return, or when nothing has confirmed it for SessionWait.
func (l *Live) NoteAbsence(now time.Time) {
	if !isRecent(l.absentAt.Load(), now) {
		l.absentSince.Store(Nanos(now))
	}
	l.absentAt.Store(Nanos(now))
}

func isRecent(at int64, now time.Time) bool { return at != 0 && now.Sub(FromNanos(at)) < SessionWait }

func (l *Live) endAbsence() {
	if l.absentAt.Load() != 0 {
		l.absentAt.Store(0)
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

// restartAbsences resets the start of each absence when a farm works again. Members recover from a
// shared fault in turn, and the first must not take the sessions of the others.
func (f *Farm) restartAbsences(alive []*Member, now time.Time) {
	works := func(m *Member) bool { return m.assessment.LastResort && m.assessment.State == HealthWorking }
	f.HasNoStandIn = len(alive) == 0 && !slices.ContainsFunc(f.Members, works)
	for i := 0; !f.HasNoStandIn && f.history.wasEmpty && i < len(f.Members); i++ {
		f.Members[i].Live.absentSince.Store(Nanos(now))
	}
	f.history.wasEmpty = f.HasNoStandIn
}

// NotePlannedAbsence records, for each snapshot, that the member is deploying or rebooting.
func (l *Live) NotePlannedAbsence(now time.Time) { l.plannedAt.Store(Nanos(now)) }

// ServesSessions reports whether m can get the requests of its sessions. They try a member even if
// it has just refused a connection.
func (f *Farm) ServesSessions(m *Member, now time.Time) bool {
	return (slices.Contains(f.Candidates, m) || slices.Contains(f.Draining, m)) && !m.IsSilent(now)
}

// WaitFor returns how much longer the sessions of m wait for it, if it is away. m is nil if the
// member is unknown. It may then be a node that this agent has yet to hear, or to track.
func (f *Farm) WaitFor(m *Member, now time.Time) time.Duration {
	if m == nil && !slices.ContainsFunc(f.Members, func(m *Member) bool { return m.Node != nil }) {
		return 0
	} else if m == nil {
		return SessionWait - now.Sub(f.NoteSession(now))
	} else if m.Service != nil && m.Service.Why == ReasonFailedDeployment { // it needs an operator
		return 0
	}
	wait := SessionWait
	if isRecent(m.Live.plannedAt.Load(), now) {
		wait = PlannedWait
	}
	if isRecent(m.Live.absentAt.Load(), now) {
		wait -= now.Sub(FromNanos(m.Live.absentSince.Load()))
	}
	return wait
}

// NoteSession records that a client is pinned to a member of the farm, and returns when this agent
// first saw such a client.
func (f *Farm) NoteSession(now time.Time) (since time.Time) {
	if f.history == nil {
		return now.Add(-SessionWait)
	}
	if !f.HasSessions() {
		f.history.sessionsSince.CompareAndSwap(0, Nanos(now))
	}
	return FromNanos(f.history.sessionsSince.Load())
}

// HasSessions reports whether NoteSession has been called.
func (f *Farm) HasSessions() bool { return f.history != nil && f.history.sessionsSince.Load() != 0 }
