package history

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// Step is the length of the records that a [Store] takes.
	Step = 10 * time.Second
	// StepRetention is how long it keeps those, in memory.
	StepRetention = 15 * time.Minute
	// maxUnsaved is the number of minutes that stay in memory while they cannot be written.
	maxUnsaved = 60
)

// Store holds the records of one agent. It is safe for concurrent use, and Add never waits for the
// disk.
type Store struct {
	dir  func() string
	wake chan struct{}

	// diskMu is held during each write and read, so that no minute is read twice.
	diskMu     sync.Mutex
	summedHour time.Time // all hours before it have their record; zero until the first write

	mu      sync.Mutex
	steps   []*Record
	minute  *Record   // the current one; may be nil
	unsaved []*Record // finished minutes, oldest first
	err     error     // of the last write
	since   time.Time // of that error
}

// NewStore returns a store for the directory that dir returns. While that is "", the store has only
// what is in memory.
func NewStore(dir func() string) *Store { return &Store{dir: dir, wake: make(chan struct{}, 1)} }

// Add adds the record of a step, which must not change afterwards.
func (s *Store) Add(step *Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// The clock may have gone back.
	isOld := func(r *Record) bool { return step.Start.Sub(r.Start) > StepRetention || r.Start.After(step.Start) }
	s.steps = append(slices.DeleteFunc(s.steps, isOld), step)
	start := step.Start.Truncate(time.Minute)
	if s.minute != nil && !s.minute.Start.Equal(start) {
		s.endMinute()
	}
	if s.minute == nil {
		s.minute = &Record{Start: start}
	}
	s.minute.Add(step)
	if step.Start.Add(Step).Sub(start) >= time.Minute {
		s.endMinute()
	}
}

// endMinute passes the current minute to Run. s.mu must be held.
func (s *Store) endMinute() {
	if s.minute == nil {
		return
	}
	s.unsaved, s.minute = append(s.unsaved[max(len(s.unsaved)-maxUnsaved+1, 0):], s.minute), nil
	select {
	case s.wake <- struct{}{}:
	default: // already requested
	}
}

// Run writes each minute until ctx is done. Call Flush after the last Add.
func (s *Store) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
			s.save()
		}
	}
}

// Flush writes all that is in memory, including the unfinished minute.
func (s *Store) Flush() {
	s.mu.Lock()
	s.endMinute()
	s.mu.Unlock()
	s.save()
}

// Err returns why the last write has failed, or nil, and since when writes have failed.
func (s *Store) Err() (since time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.since, s.err
}

func (s *Store) save() {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	s.mu.Lock()
	due := slices.Clone(s.unsaved)
	s.mu.Unlock()
	dir := s.dir()
	if dir == "" {
		return
	}
	for _, r := range due {
		err := minuteFiles.write(dir, r)
		isSaved := err == nil
		if isSaved {
			err = s.sumHours(dir, r.Start.Truncate(time.Hour))
		}
		s.mu.Lock()
		if isSaved {
			s.unsaved = slices.DeleteFunc(s.unsaved, func(o *Record) bool { return o == r })
		}
		if s.err == nil {
			s.since = r.Start
		}
		s.err = err
		s.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// sumHours writes the missing records of the hours before the current one. s.diskMu must be held.
func (s *Store) sumHours(dir string, current time.Time) error {
	if s.summedHour.Equal(current) {
		return nil
	}
	from := s.summedHour
	if from.IsZero() || from.After(current) {
		from = findFirstUnsummed(dir, current)
	}
	for hour := range sumMinutes(joinEqual(minuteFiles.read(dir, from.Add(-PeakLength), current), true), from) {
		if err := hourFiles.write(dir, hour); err != nil {
			return err
		}
	}
	s.summedHour = current
	prune(dir, current)
	return nil
}

// findFirstUnsummed returns the hour after the last one before current that has a record.
func findFirstUnsummed(dir string, current time.Time) time.Time {
	for _, f := range slices.Backward(hourFiles.list(dir)) {
		if hours := listFrames(f.readAll(), f.start, current); len(hours) > 0 {
			return hours[len(hours)-1].start.Add(time.Hour)
		}
	}
	return time.Unix(0, 0)
}

// Steps returns the steps of the last StepRetention, oldest first. Callers must not change the
// records that a Store returns.
func (s *Store) Steps() []*Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.steps)
}
