package origin

import (
	"slices"
	"sync"
	"time"
)

// WorkQueue simulates jobs by sleeping in a fixed number of slots, in FIFO order. It computes start
// and end times itself, so a late timer delays one response but not the jobs queued behind it, and
// capacity stays exact on a noisy machine.
type WorkQueue struct {
	mu       sync.Mutex
	slots    int
	slowness float64
	running  []*job // at most one per slot
	waiting  []*job
	timer    *time.Timer
}

// job is the work of one request.
type job struct {
	remaining    float64       // seconds at full speed
	runningSince time.Time     // when remaining was last valid
	done         chan struct{} // closed when the job finishes
}

// NewWorkQueue returns a queue that runs at full speed.
func NewWorkQueue(slots int) *WorkQueue {
	s := &WorkQueue{slots: slots, slowness: 1}
	s.timer = time.AfterFunc(time.Hour, s.tick)
	return s
}

// Do queues a job and blocks until it finishes.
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

// SetSlowness sets the factor by which work is stretched, including the rest of running jobs.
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

// Load returns the number of running and waiting jobs.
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

// advance completes the jobs due by now. A waiting job starts at its predecessor's exact end time.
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

// nextToFinish returns the index and end time of the running job that ends first, or -1.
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
