package farmstore

import (
	"bytes"
	"cmp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"backhand/gossip/node"
)

// MaxBy is the maximum stored length, in bytes, of an update's author.
const MaxBy = 96

// stateAxis selects one of the two settable states: on/off or up/down.
type stateAxis uint8

const (
	onOff stateAxis = iota
	upDown
	numAxes = 2
)

func (p stateAxis) stateName(set bool) string {
	switch {
	case p == onOff && set:
		return "off"
	case p == onOff:
		return "on"
	case set:
		return "down"
	}
	return "up"
}

// drainStateName is the third value of onOff. It applies only to physicals.
const drainStateName = "drain"

// state is the latest value on one axis. The zero value is on or up, and was never set.
type state struct {
	disabled bool // off or down
	drain    bool // only for onOff, and never together with disabled
	reason   string
	author   string
	since    time.Time // when the value last changed, by the local clock
	version  version
}

// version orders the updates of a state. The zero value is older than all others.
type version struct {
	counter uint64  // at least the Unix time of the update in ms
	node    node.ID // node that accepted the update
}

// maxCounterLeadMillis, about 100 years, limits how far a counter may be ahead of the local clock.
// It tolerates wrong clocks but keeps a sender from exhausting the counter.
const maxCounterLeadMillis = 100 * 365 * 24 * 3600 * 1000

func unixMillis(t time.Time) uint64 { return uint64(max(0, t.UnixMilli())) }

func isPlausibleCounter(counter uint64, now time.Time) bool {
	return counter > 0 && counter <= unixMillis(now)+maxCounterLeadMillis
}

// next returns the version for an update made now.
func (v version) next(self node.ID, now time.Time) version {
	return version{max(v.counter+1, unixMillis(now)), self}
}

func (v version) compare(o version) int {
	return cmp.Or(cmp.Compare(v.counter, o.counter), bytes.Compare(v.node[:], o.node[:]))
}

// newerThan reports whether s supersedes o. Equal versions, caused by a clock that was set back or
// by forgery, are ordered by content so that all agents still agree.
func (s *state) newerThan(o *state) bool {
	c := s.version.compare(o.version)
	switch {
	case c != 0:
		return c > 0
	case s.disabled != o.disabled:
		return s.disabled
	case s.drain != o.drain:
		return s.drain
	}
	return cmp.Or(strings.Compare(s.reason, o.reason), strings.Compare(s.author, o.author)) > 0
}

func (s *state) wasSet() bool { return s.version != version{} }

func (s *state) stateName(p stateAxis) string {
	if s.drain {
		return drainStateName
	}
	return p.stateName(s.disabled)
}

func (s *state) sameValue(o *state) bool { return s.disabled == o.disabled && s.drain == o.drain }

// sameValueAndReason reports whether s and o are equivalent. The reason is ignored for on and up.
func (s *state) sameValueAndReason(o *state) bool {
	return s.sameValue(o) && ((!s.disabled && !s.drain) || s.reason == o.reason)
}

// checkResult is the result of this agent's health check of a member.
type checkResult struct {
	failed bool
	reason string
	since  time.Time // when failed last changed; zero if never
}

// entity is a farm or a physical with its replicated state.
type entity struct {
	isFarm       bool
	name         string
	states       [numAxes]state
	unsent       [numAxes]bool // set locally and not yet sent to other agents
	statesQueued bool          // in Store.stateQueue

	changeSeq uint64 // sequence number of the last change to mirror; see Mark

	statistics // physicals only
}

// standing returns the combined state of both axes.
func (e *entity) standing() node.Standing {
	off, down := &e.states[onOff], &e.states[upDown]
	s := node.Standing{Off: off.disabled, Drain: off.drain, Down: down.disabled}
	switch {
	case s.Off || s.Drain:
		s.Why, s.Since = off.reason, off.since
	case s.Down:
		s.Why, s.Since = down.reason, down.since
	default:
		s.Since = laterTime(off.since, down.since)
	}
	return s
}

// standing returns the member's combined state, including its health check and in/out.
func (m *member) standing(now time.Time) node.Standing {
	s := m.entity.standing()
	isExplicit := s.Off || s.Drain || s.Down
	s.Down = s.Down || m.check.failed
	s.Out = m.isOut(now)
	switch {
	case isExplicit:
	case m.check.failed:
		s.Why, s.Since = m.check.reason, m.check.since
		s.CheckFailed, s.NoAnswer = true, node.NoAnswer(s.Why)
	case s.Out:
		s.Since = m.waitingSince().Add(m.expectUpdate)
	default:
		s.Since = laterTime(s.Since, m.check.since)
	}
	return s
}

// isOut reports whether expected statistics are overdue.
func (m *member) isOut(now time.Time) bool {
	return m.expectUpdate > 0 && now.Sub(m.waitingSince()) >= m.expectUpdate
}

// waitingSince returns the start of the current expect_update period.
func (m *member) waitingSince() time.Time { return laterTime(m.expectedSince, m.lastUpdate) }

// StoodStill records that this agent was stalled for d and could not receive updates. It extends
// all expect_update deadlines by d.
func (s *Store) StoodStill(d time.Duration, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.members {
		m.expectedSince = m.waitingSince().Add(d)
		if m.expectedSince.After(now) {
			m.expectedSince = now
		}
	}
}

func laterTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// sanitizeText makes s safe for logs and pages: at most limit bytes of valid UTF-8, without control
// characters or line breaks.
func sanitizeText(s string, limit int) string {
	s = s[:min(len(s), 4*limit)] // bound the work; the rest is cut off anyway
	s = strings.Map(func(r rune) rune {
		if r == utf8.RuneError || unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
	s = strings.TrimSpace(s)
	for len(s) > limit {
		_, size := utf8.DecodeLastRuneInString(s)
		s = s[:len(s)-size]
	}
	return strings.Clone(strings.TrimSpace(s)) // do not retain a large original
}

// isSanitized reports whether s is valid UTF-8 without control characters.
func isSanitized(s string) bool {
	return utf8.ValidString(s) && strings.IndexFunc(s, unicode.IsControl) < 0
}
