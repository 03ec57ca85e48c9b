package farm

import (
	"time"
)

// How fast notes are sent. A note is one datagram.
const (
	minSendInterval   = 40 * time.Millisecond // how often notes are made at most, so that what is new is out after 50 ms
	maxNotesPerSecond = 180                   // notes a second, and
	maxNoteBurst      = 20                    // that many more at once: at most 200 within a second
	idlePollInterval  = time.Second           // how often, if the file lists nothing
)

// Notes returns what the others are to hear now, each at most [MaxNote] bytes and the caller's to keep, and after how long to ask
// again at the latest. It may be asked more often: what is new goes at once, but what comes right behind it waits, so that it
// goes together. States go before statistics; what is too much at once waits, too.
func (s *Store) Notes(now time.Time) (payloads [][]byte, again time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.allEntities) == 0 {
		return nil, idlePollInterval
	}
	if since := now.Sub(s.lastNoteSent); since >= 0 && since < minSendInterval {
		return nil, minSendInterval - since
	}
	out := notePacker{maxNotes: s.sendLimiter.refill(now, s.audience)}
	s.stateQueue = drainQueue(s.stateQueue, func(e *entity) bool { return s.packUnsentStates(&out, e, now) })
	s.repeatStates(&out, now)
	s.statsQueue = drainQueue(s.statsQueue, func(e *entity) bool { return s.packStats(&out, e, false, now) })
	s.repeatStats(&out, now)
	if s.sendLimiter.tokens -= float64(len(out.notes)); out.notes != nil {
		s.lastNoteSent = now
	}
	return out.notes, minSendInterval
}

// notePacker puts records into notes.
type notePacker struct {
	notes    [][]byte
	maxNotes int // notes
}

// notesLeft returns how many more notes there may be.
func (p *notePacker) notesLeft() int { return p.maxNotes - len(p.notes) }

// add reports whether there was room for the record.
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

// noteLimiter says how many notes may go. The zero value has all of them.
type noteLimiter struct {
	tokens     float64
	lastRefill time.Time
}

// refill returns how many may go to them refill that time.
func (b *noteLimiter) refill(now time.Time, a Audience) int {
	if since := now.Sub(b.lastRefill); since > 0 {
		rate := a.maxNoteRate()
		b.tokens = min(maxNoteBurst, max(1, rate), b.tokens+since.Seconds()*rate)
	}
	b.lastRefill = now
	return int(b.tokens)
}

// enqueueState has the others told of a state.
func (s *Store) enqueueState(e *entity, p stateAxis) {
	e.unsent[p] = true
	if !e.statesQueued {
		e.statesQueued = true
		s.stateQueue = append(s.stateQueue, e)
	}
}

// enqueueStats has the others told of statistics, or that a physical is alive.
func (s *Store) enqueueStats(e *entity) {
	e.updateUnsent = true
	if !e.statsQueued {
		e.statsQueued = true
		s.statsQueue = append(s.statsQueue, e)
	}
}

// drainQueue puts one after the other, for as long as there is room, and returns those that are left.
func drainQueue(queue []*entity, put func(*entity) bool) []*entity {
	done := 0
	for done < len(queue) && put(queue[done]) {
		done++
	}
	left := queue[:copy(queue, queue[done:])]
	clear(queue[len(left):])
	return left
}

// packUnsentStates puts what is new of one, and reports whether there was room for it.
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

// packState puts a state, and reports whether there was room for it.
func (s *Store) packState(out *notePacker, e *entity, p stateAxis, now time.Time) bool {
	v := stateRecord{isFarm: e.isFarm, name: e.name, axis: p, state: e.states[p]}
	s.scratch = appendState(s.scratch[:0], &v, now)
	return out.add(s.scratch)
}

// packStats puts what is new of one, or all that was pushed here, and reports whether there was room for it.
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

// Audience is who hears our notes. Each of many agents must not repeat what it knows as often as one of few would, nor may a note
// of which each agent gets a copy by itself cost as much as its beats do many times over.
type Audience struct {
	Agents int // that repeat what they know, this one included; 0 counts as 1
	Copies int // datagrams that one note takes; 0 counts as 1
}

const (
	// maxClusterRepeatRate is how many repeats a second all agents together send of states, and as many of statistics. Ten agents reach it
	// if each repeats as fast as it may.
	maxClusterRepeatRate = 200
	// maxDatagramRate is how many datagrams a second an agent sends at most, if each note takes several.
	maxDatagramRate = 512
)

// SetAudience says who hears our notes from now on. Until it is called, one agent does.
func (s *Store) SetAudience(a Audience) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.audience = a
}

// maxNoteRate returns how many notes a second may leave.
func (a Audience) maxNoteRate() float64 {
	return min(maxNotesPerSecond, maxDatagramRate/float64(max(a.Copies, 1)))
}

// repeatSpacing returns the least time between two repeats of ours: half of what may leave is for news.
func (a Audience) repeatSpacing() time.Duration {
	alone := time.Duration(a.Agents) * time.Second / maxClusterRepeatRate
	copied := time.Duration(a.Copies) * 4 * time.Second / maxDatagramRate // states, and statistics
	return max(minRepeatInterval, alone, copied)
}
