package origin

import (
	"slices"
	"sync"
	"time"
)

// WorkQueue runs works in a number of slots, first come, first served, by sleeping. It keeps its own account of when each
// work began and ends, so that a timer that fires late delays an answer and not the works behind it: its capacity is
// exact on a machine that is not.
type WorkQueue struct {
	mu       sync.Mutex
	slots    int
	slowness float64
	running  []*job // at most as many as there are slots
	waiting  []*job
	timer    *time.Timer
}

// job is one work.
type job struct {
	remaining    float64       // seconds at full speed
	runningSince time.Time     // since when it runs with what is left
	done         chan struct{} // closed at its end
}

// NewWorkQueue returns one at full speed.
func NewWorkQueue(slots int) *WorkQueue {
	s := &WorkQueue{slots: slots, slowness: 1}
	s.timer = time.AfterFunc(time.Hour, s.tick)
	return s
}

// Do runs a work, and returns when it has ended.
func (s *WorkQueue) Do(work time.Duration) {
	j := &job{remaining: work.Seconds(), done: make(chan struct{})}
	s.mu.Lock()
	now := time.Now()
	s.advance(now)
	if len(s.running) < s.slots {
		j.runningSince = now
		s.running = append(s.running, j)
	} else {
		s.waiting = append(s.waiting, j)
	}
	s.resetTimer(now)
	s.mu.Unlock()
	<-j.done
}

// SetSlowness sets by what a work is multiplied from now on: what is left of those that run, too.
func (s *WorkQueue) SetSlowness(by float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.advance(now)
	for _, j := range s.running {
		j.remaining -= now.Sub(j.runningSince).Seconds() / s.slowness
		j.runningSince = now
	}
	s.slowness = by
	s.resetTimer(now)
}

// Load returns how many works run and wait.
func (s *WorkQueue) Load() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.running) + len(s.waiting)
}

func (s *WorkQueue) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.advance(now)
	s.resetTimer(now)
}

// advance ends what has ended by now, and begins what waited for it at that very time.
func (s *WorkQueue) advance(now time.Time) {
	for {
		i, at := s.nextToFinish()
		if i < 0 || at.After(now) {
			return
		}
		close(s.running[i].done)
		if len(s.waiting) == 0 {
			s.running = slices.Delete(s.running, i, i+1)
			continue
		}
		s.waiting[0].runningSince = at
		s.running[i] = s.waiting[0]
		s.waiting = slices.Delete(s.waiting, 0, 1)
	}
}

// nextToFinish returns the running job that ends first, and when; -1 if none runs.
func (s *WorkQueue) nextToFinish() (first int, at time.Time) {
	first = -1
	for i, j := range s.running {
		if end := j.runningSince.Add(time.Duration(j.remaining * s.slowness * 1e9)); first < 0 || end.Before(at) {
			first, at = i, end
		}
	}
	return first, at
}

func (s *WorkQueue) resetTimer(now time.Time) {
	if _, at := s.nextToFinish(); !at.IsZero() {
		s.timer.Reset(at.Sub(now))
	}
}
