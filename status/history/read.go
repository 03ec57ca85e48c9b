package history

import (
	"iter"
	"slices"
	"time"
)

// A year of a large cluster takes a gigabyte when it is decoded. So records are read one at a time,
// and by one reader at a time.

// Minutes yields the minutes that begin from one time and before another, oldest first. The loop must
// not read from s again.
func (s *Store) Minutes(from, until time.Time) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		s.diskMu.Lock()
		defer s.diskMu.Unlock()
		joinEqual(s.readMinutes(from, until), true)(yield)
	}
}

// Hours is like Minutes for hours. The last one may be unfinished.
func (s *Store) Hours(from, until time.Time) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		s.diskMu.Lock()
		defer s.diskMu.Unlock()
		unsummed, end := from.Add(time.Hour-1).Truncate(time.Hour), until.Add(time.Hour-1).Truncate(time.Hour)
		for r := range joinEqual(hourFiles.read(s.dir(), from, until), false) {
			unsummed = r.Start.Add(time.Hour)
			if !yield(r) {
				return
			}
		}
		sumMinutes(joinEqual(s.readMinutes(unsummed.Add(-PeakLength), end), true), unsummed)(yield)
	}
}

// readMinutes yields the minutes on the disk and in memory, oldest first. s.diskMu must be held.
func (s *Store) readMinutes(from, until time.Time) iter.Seq[*Record] {
	s.mu.Lock()
	defer s.mu.Unlock()
	inMemory := slices.Clone(s.unsaved)
	if s.minute != nil {
		current := &Record{Start: s.minute.Start}
		current.Add(s.minute)
		inMemory = append(inMemory, current)
	}
	inMemory = slices.DeleteFunc(inMemory, func(r *Record) bool { return r.Start.Before(from) || !r.Start.Before(until) })
	slices.SortStableFunc(inMemory, func(a, b *Record) int { return a.Start.Compare(b.Start) })
	return func(yield func(*Record) bool) {
		rest := inMemory
		for r := range minuteFiles.read(s.dir(), from, until) {
			for ; len(rest) > 0 && rest[0].Start.Before(r.Start); rest = rest[1:] {
				if !yield(rest[0]) {
					return
				}
			}
			if !yield(r) {
				return
			}
		}
		slices.Values(rest)(yield)
	}
}

// joinEqual yields the sum, or else the last, of the successive records with the same start.
func joinEqual(records iter.Seq[*Record], addsUp bool) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		var last *Record
		for r := range records {
			switch {
			case last == nil:
			case !last.Start.Equal(r.Start):
				if !yield(last) {
					return
				}
			case addsUp:
				sum := &Record{Start: r.Start}
				sum.Add(last)
				sum.Add(r)
				r = sum
			}
			last = r
		}
		if last != nil {
			yield(last)
		}
	}
}

// sumMinutes yields the record of each hour, from the given one on, that has any of the minutes.
// Those should begin PeakLength earlier.
func sumMinutes(minutes iter.Seq[*Record], from time.Time) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		var hour *Record
		var peaks PeakFinder
		for m := range minutes {
			start := m.Start.Truncate(time.Hour)
			if hour != nil && !hour.Start.Equal(start) {
				if !yield(peaks.moveTo(hour)) {
					return
				}
				hour = nil
			}
			peaks.AddMinute(m, from)
			if m.Start.Before(from) {
				continue
			}
			if hour == nil {
				hour = &Record{Start: start}
			}
			hour.Add(m)
		}
		if hour != nil {
			yield(peaks.moveTo(hour))
		}
	}
}
