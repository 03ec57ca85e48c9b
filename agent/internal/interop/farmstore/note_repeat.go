package farmstore

import (
	"time"

	"backhand/gossip/node"
)

const (
	// repeatCycle is the target time for repeating everything once.
	repeatCycle       = 10 * time.Second
	minRepeatInterval = 50 * time.Millisecond // per record type; Audience may raise it
	maxRepeatBacklog  = 4                     // missed notes that a late call makes up for
	minFullNoteSize   = 800                   // a full note holds at least this many bytes
	statsRepeatDelay  = repeatCycle / 2       // statistics sent more recently are not repeated
)

// repeatCursor tracks the progress of round-robin repeating.
type repeatCursor struct {
	nextIndex  int
	lastRepeat time.Time
	interval   time.Duration // between repeats; 0 if there is nothing to repeat
}

// untilDue returns the time until the next repeat, but at most idlePollInterval.
func (t *repeatCursor) untilDue(now time.Time) time.Duration {
	if t.interval == 0 {
		return idlePollInterval
	}
	return min(t.lastRepeat.Add(t.interval).Sub(now), idlePollInterval)
}

// notesDue returns how many notes to send now in order to repeat totalBytes per cycle, at least
// minInterval apart. Notes beyond maxNotes remain due.
func (t *repeatCursor) notesDue(totalBytes int, minInterval time.Duration, maxNotes int, now time.Time) (notes int) {
	if totalBytes == 0 {
		t.lastRepeat, t.interval = now, 0
		return 0
	}
	interval := max(repeatCycle/time.Duration(totalBytes/minFullNoteSize+2), minInterval)
	t.interval = interval
	if since := now.Sub(t.lastRepeat); since < 0 || since > maxRepeatBacklog*interval {
		t.lastRepeat = now.Add(-interval)
	}
	for notes < maxNotes && now.Sub(t.lastRepeat) >= interval {
		t.lastRepeat = t.lastRepeat.Add(interval)
		notes++
	}
	return notes
}

// fillNotes calls put for up to count indexes, resuming at the cursor, until the notes are full.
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

// repeatStates packs the states that are due for repeating.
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

func stateRecordSize(e *entity, p stateAxis) int {
	v := &e.states[p]
	return recordHeaderSize + 1 + 8 + len(node.ID{}) + 8 + 3 + len(e.name) + len(v.reason) + len(v.author)
}

// repeatStats packs the statistics that are due for repeating and were not sent recently.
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

// needsRepeat reports whether this agent is responsible for repeating the statistics.
func (s *statistics) needsRepeat(now time.Time) bool {
	return !s.lastOwnUpdate.IsZero() && now.Sub(s.lastOwnUpdate) < statTTL
}

// estimateStatsSize returns the approximate encoded size of e's statistics, assuming typical names.
func estimateStatsSize(e *entity) int {
	return recordHeaderSize + 4 + 1 + len(e.name) + 1 + len(e.stats)*(1+12+8+4)
}
