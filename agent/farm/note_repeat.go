package farm

import (
	"time"

	"backhand/gossip/node"
)

// How fast what is known is repeated.
const (
	repeatCycle       = 10 * time.Second      // in which all is repeated, unless that takes more than
	minRepeatInterval = 50 * time.Millisecond // a note for each, of states and of statistics; of many agents more, see Audience
	maxRepeatBacklog  = 4                     // notes that are made up for, if nobody asked in time
	minFullNoteSize   = 800                   // that a note holds at least, if there are more: none is as large as the rest
	statsRepeatDelay  = repeatCycle / 2       // a physical of which was told since then is not repeated
)

// repeatCursor is how far everything was repeated.
type repeatCursor struct {
	nextIndex  int
	lastRepeat time.Time
}

// notesDue returns how many notes are to be filled now, if all that is repeated has so many bytes, with at least that time between
// two. Those for which there is no room stay notesDue.
func (t *repeatCursor) notesDue(totalBytes int, minInterval time.Duration, maxNotes int, now time.Time) (notes int) {
	if totalBytes == 0 {
		t.lastRepeat = now
		return 0
	}
	interval := max(repeatCycle/time.Duration(totalBytes/minFullNoteSize+2), minInterval)
	if since := now.Sub(t.lastRepeat); since < 0 || since > maxRepeatBacklog*interval {
		t.lastRepeat = now.Add(-interval)
	}
	for notes < maxNotes && now.Sub(t.lastRepeat) >= interval {
		t.lastRepeat = t.lastRepeat.Add(interval)
		notes++
	}
	return notes
}

// fillNotes puts one after the other of that many places, from where the turn stands, until that many notes are full.
func (t *repeatCursor) fillNotes(out *notePacker, notes, count int, put func(at int) bool) {
	limit := out.maxNotes
	out.maxNotes = min(limit, len(out.notes)+notes)
	defer func() { out.maxNotes = limit }()
	for range count {
		at := t.nextIndex % count
		if !put(at) {
			return
		}
		t.nextIndex = at + 1
	}
}

// repeatStates repeats those that are due.
func (s *Store) repeatStates(out *notePacker, now time.Time) {
	totalBytes := 0
	for _, e := range s.allEntities {
		for p := range e.states {
			if e.states[p].wasSet() {
				totalBytes += stateRecordSize(e, stateAxis(p))
			}
		}
	}
	if notes := s.stateCursor.notesDue(totalBytes, s.audience.repeatSpacing(), out.notesLeft(), now); notes > 0 {
		s.stateCursor.fillNotes(out, notes, numAxes*len(s.allEntities), func(at int) bool {
			e, p := s.allEntities[at/numAxes], stateAxis(at%numAxes)
			return !e.states[p].wasSet() || s.packState(out, e, p, now)
		})
	}
}

// stateRecordSize returns how many bytes a record of it has.
func stateRecordSize(e *entity, p stateAxis) int {
	v := &e.states[p]
	return recordHeaderSize + 1 + 8 + len(node.ID{}) + 8 + 3 + len(e.name) + len(v.reason) + len(v.author)
}

// repeatStats repeats those that are due, and were not told of lately.
func (s *Store) repeatStats(out *notePacker, now time.Time) {
	totalBytes := 0
	for _, e := range s.allEntities {
		if e.needsRepeat(now) {
			totalBytes += estimateStatsSize(e)
		}
	}
	if notes := s.statsCursor.notesDue(totalBytes, s.audience.repeatSpacing(), out.notesLeft(), now); notes > 0 {
		s.statsCursor.fillNotes(out, notes, len(s.allEntities), func(at int) bool {
			e := s.allEntities[at]
			return !e.needsRepeat(now) || now.Sub(e.lastSent) < statsRepeatDelay || s.packStats(out, e, true, now)
		})
	}
}

// needsRepeat reports whether the others are to hear again what was pushed here.
func (s *statistics) needsRepeat(now time.Time) bool {
	return !s.lastOwnUpdate.IsZero() && now.Sub(s.lastOwnUpdate) < statTTL
}

// estimateStatsSize returns about how many bytes its records have, if its statistics have names of usual length.
func estimateStatsSize(e *entity) int {
	return recordHeaderSize + 4 + 1 + len(e.name) + 1 + len(e.stats)*(1+12+8+4)
}
