package farmstore

import (
	"time"
)

// Rate limits for sending notes. A note is one datagram.
const (
	minSendInterval   = 40 * time.Millisecond // so that a change is sent within 50 ms
	maxNotesPerSecond = 180
	maxNoteBurst      = 20          // with the rate, at most 200 in any second
	idlePollInterval  = time.Second // used while nothing is queued or due
)

// Notes returns the notes to send now and the maximum delay until the next call. Each note has at
// most [MaxNote] bytes and belongs to the caller. A call after [Store.Changed] sends a change at
// once, but changes that closely follow it are batched. States take priority over statistics, and
// anything over the rate limit waits.
func (s *Store) Notes(now time.Time) (payloads [][]byte, again time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.allEntities) == 0 {
		return nil, idlePollInterval
	}
	if since := now.Sub(s.lastNoteSent); since >= 0 && since < minSendInterval {
		return nil, minSendInterval - since
	}
	if len(s.stateQueue)+len(s.statsQueue) > 0 {
		s.lastQueued = now
	}
	out := notePacker{maxNotes: s.sendLimiter.refill(now, s.audience)}
	s.stateQueue = drainQueue(s.stateQueue, func(e *entity) bool { return s.packUnsentStates(&out, e, now) })
	s.repeatStates(&out, now)
	s.statsQueue = drainQueue(s.statsQueue, func(e *entity) bool { return s.packStats(&out, e, false, now) })
	s.repeatStats(&out, now)
	s.sendLimiter.tokens -= float64(len(out.notes))
	if out.notes != nil {
		s.lastNoteSent = now
	}
	if now.Sub(s.lastQueued) < idlePollInterval { // more changes may follow
		return out.notes, minSendInterval
	}
	return out.notes, max(minSendInterval, min(s.stateCursor.untilDue(now), s.statsCursor.untilDue(now)))
}

// notePacker packs records into a limited number of notes.
type notePacker struct {
	notes    [][]byte
	maxNotes int
}

func (p *notePacker) notesLeft() int { return p.maxNotes - len(p.notes) }

// add appends a record and reports whether it fit.
func (p *notePacker) add(record []byte) bool {
	last := len(p.notes) - 1
	if last < 0 || len(p.notes[last])+len(record) > MaxNote {
		if len(p.notes) >= p.maxNotes {
			return false
		}
		p.notes = append(p.notes, append(make([]byte, 0, MaxNote), noteVersion))
		last++
	}
	p.notes[last] = append(p.notes[last], record...)
	return true
}

// noteLimiter is a token bucket for sending notes. The zero value is full.
type noteLimiter struct {
	tokens     float64
	lastRefill time.Time
}

// refill adds the tokens accrued until now and returns how many notes may be sent.
func (b *noteLimiter) refill(now time.Time, a Audience) int {
	if since := now.Sub(b.lastRefill); since > 0 {
		rate := a.maxNoteRate()
		b.tokens = min(maxNoteBurst, max(1, rate), b.tokens+since.Seconds()*rate)
	}
	b.lastRefill = now
	return int(b.tokens)
}

// enqueueState queues a state for sending to other agents.
func (s *Store) enqueueState(e *entity, p stateAxis) {
	e.unsent[p] = true
	if !e.statesQueued {
		e.statesQueued = true
		s.stateQueue = append(s.stateQueue, e)
	}
}

// enqueueStats queues a physical's statistics or keep-alive for sending to other agents.
func (s *Store) enqueueStats(e *entity) {
	e.updateUnsent = true
	if !e.statsQueued {
		e.statsQueued = true
		s.statsQueue = append(s.statsQueue, e)
	}
}

// drainQueue calls put for each entity until it returns false, and returns the remaining queue.
func drainQueue(queue []*entity, put func(*entity) bool) []*entity {
	done := 0
	for done < len(queue) && put(queue[done]) {
		done++
	}
	left := queue[:copy(queue, queue[done:])]
	clear(queue[len(left):])
	return left
}

// packUnsentStates packs e's unsent states and reports whether they all fit.
func (s *Store) packUnsentStates(out *notePacker, e *entity, now time.Time) bool {
	for p := range e.unsent {
		if e.unsent[p] {
			if !s.packState(out, e, stateAxis(p), now) {
				return false
			}
			e.unsent[p] = false
		}
	}
	e.statesQueued = false
	return true
}

// packState packs one state and reports whether it fit.
func (s *Store) packState(out *notePacker, e *entity, p stateAxis, now time.Time) bool {
	v := stateRecord{isFarm: e.isFarm, name: e.name, axis: p, state: e.states[p]}
	s.scratch = appendState(s.scratch[:0], &v, now)
	return out.add(s.scratch)
}

// packStats packs e's own statistics, unsent ones or all, and reports whether they fit.
func (s *Store) packStats(out *notePacker, e *entity, all bool, now time.Time) bool {
	v := statsRecord{name: e.name, lastUpdate: e.lastOwnUpdate}
	var from []*stat
	for i := range e.stats {
		st := &e.stats[i]
		if st.isOwn && (all || st.unsent) {
			v.stats, from = append(v.stats, st.Stat), append(from, st)
		}
	}
	for all || e.updateUnsent || len(from) > 0 {
		var n int
		s.scratch, n = appendStats(s.scratch[:0], &v, now)
		if !out.add(s.scratch) {
			return false
		}
		for _, st := range from[:n] {
			st.unsent = false
		}
		v.stats, from = v.stats[n:], from[n:]
		e.updateUnsent, e.lastSent = false, now
		if len(from) == 0 {
			break
		}
	}
	if !all {
		e.statsQueued = false
	}
	return true
}

// Audience describes the receivers of notes, and scales the send rates. With many agents, each one
// repeats less often. With unicast, notes must not cost many times more than beats.
type Audience struct {
	Agents int // number of agents, including this one; 0 counts as 1
	Copies int // datagrams sent per note; 0 counts as 1
}

const (
	// maxClusterRepeatRate limits the repeat notes per second of all agents together, separately
	// for states and statistics. Ten agents at full speed reach it.
	maxClusterRepeatRate = 200
	// maxDatagramRate limits an agent's datagrams per second when each note needs several.
	maxDatagramRate = 512
)

// SetAudience sets the receivers of notes. The default is a single agent.
func (s *Store) SetAudience(a Audience) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.audience = a
}

// maxNoteRate returns how many notes may be sent per second.
func (a Audience) maxNoteRate() float64 {
	return min(maxNotesPerSecond, maxDatagramRate/float64(max(a.Copies, 1)))
}

// repeatSpacing returns the minimum time between repeats, leaving half the rate for changes.
func (a Audience) repeatSpacing() time.Duration {
	alone := time.Duration(a.Agents) * time.Second / maxClusterRepeatRate
	copied := time.Duration(a.Copies) * 4 * time.Second / maxDatagramRate // a quarter of the rate
	return max(minRepeatInterval, alone, copied)
}
