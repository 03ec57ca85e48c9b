package farm

import (
	"bytes"
	"cmp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"backhand/gossip/node"
)

// MaxBy is how many bytes of who said something are kept.
const MaxBy = 96

// stateAxis is one of the two pairs of states that are said.
type stateAxis uint8

const (
	onOff stateAxis = iota
	upDown
	numAxes = 2
)

// stateName returns the state of the pair.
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

// drainStateName is the third word of onOff, which physicals alone have.
const drainStateName = "drain"

// state is what was said last of a pair. The zero value is on, or up, and was never said.
type state struct {
	disabled bool // it is off, or down
	drain    bool // it drains: of onOff only, and not while it is set
	reason   string
	author   string    // who said it
	since    time.Time // since when it is so, by our own clock
	version  version
}

// version tells which of two sayings is the newer. The zero value is older than all.
type version struct {
	counter uint64  // ms since 1970, or more
	node    node.ID // which was told
}

// maxCounterLeadMillis is how many ms, about a hundred years, a counter may be ahead of our clock: clocks may be wrong, but nobody shall
// use up all the numbers.
const maxCounterLeadMillis = 100 * 365 * 24 * 3600 * 1000

func unixMillis(t time.Time) uint64 { return uint64(max(0, t.UnixMilli())) }

// isPlausibleCounter reports whether somebody can have counted so.
func isPlausibleCounter(counter uint64, now time.Time) bool {
	return counter > 0 && counter <= unixMillis(now)+maxCounterLeadMillis
}

// next returns the version of what is said now.
func (v version) next(self node.ID, now time.Time) version {
	return version{max(v.counter+1, unixMillis(now)), self}
}

func (v version) compare(o version) int {
	return cmp.Or(cmp.Compare(v.counter, o.counter), bytes.Compare(v.node[:], o.node[:]))
}

// newerThan reports whether s was said after o. Two that carry one version, as after a clock that was set back or from somebody
// who makes them up, are told apart by what they say, so that all agree even then.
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

// wasSet reports whether anybody ever wasSet it.
func (s *state) wasSet() bool { return s.version != version{} }

// stateName returns the state in a stateName.
func (s *state) stateName(p stateAxis) string {
	if s.drain {
		return drainStateName
	}
	return p.stateName(s.disabled)
}

// sameValue reports whether both are the same word, whatever the reason.
func (s *state) sameValue(o *state) bool { return s.disabled == o.disabled && s.drain == o.drain }

// sameValueAndReason reports whether both stand for the sameValueAndReason, whenever it was said.
func (s *state) sameValueAndReason(o *state) bool {
	return s.sameValue(o) && (!s.disabled && !s.drain || s.reason == o.reason)
}

// checkResult is what our own check of a member found.
type checkResult struct {
	failed bool
	reason string
	since  time.Time // since when it is so; zero: since ever
}

// entity is a farm or a physical, and what is said of it.
type entity struct {
	isFarm       bool
	name         string
	states       [numAxes]state
	unsent       [numAxes]bool // it was said here, and the others do not know yet
	statesQueued bool          // it is in Store.newStates

	changeSeq uint64 // number of the last change of which other engines are told, see Mark

	statistics // of a physical
}

// standing works out how a farm stands.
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

// standing works out how a physical stands in a farm.
func (m *member) standing(now time.Time) node.Standing {
	s := m.entity.standing()
	isExplicit := s.Off || s.Drain || s.Down
	s.Down = s.Down || m.check.failed
	s.Out = m.isOut(now)
	switch {
	case isExplicit:
	case m.check.failed:
		s.Why, s.Since = m.check.reason, m.check.since
		s.NoAnswer = node.NoAnswer(s.Why)
	case s.Out:
		s.Since = m.waitingSince().Add(m.expectUpdate)
	default:
		s.Since = laterTime(s.Since, m.check.since)
	}
	return s
}

// isOut reports whether statistics are expected, and none came for as long as that.
func (m *member) isOut(now time.Time) bool {
	return m.expectUpdate > 0 && now.Sub(m.waitingSince()) >= m.expectUpdate
}

// waitingSince is since when statistics are waited for.
func (m *member) waitingSince() time.Time { return laterTime(m.expectedSince, m.lastUpdate) }

// StoodStill says that this agent heard nobody for that long, through no fault of theirs: statistics that are expected have as much
// more time to come.
func (s *Store) StoodStill(d time.Duration, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.members {
		if m.expectedSince = m.waitingSince().Add(d); m.expectedSince.After(now) {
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

// sanitizeText returns a text that may stand in a line, on a page and in a log: at most that many bytes of UTF-8, nothing that steers
// a terminal, and no end of a line.
func sanitizeText(s string, limit int) string {
	s = s[:min(len(s), 4*limit)] // more is cut off anyway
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
	return strings.Clone(strings.TrimSpace(s)) // what it was cut from may be large
}

// isSanitized reports whether clean would leave nothing out of a text that somebody sent us.
func isSanitized(s string) bool {
	return utf8.ValidString(s) && strings.IndexFunc(s, unicode.IsControl) < 0
}
