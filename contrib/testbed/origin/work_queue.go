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
func (q *WorkQueue) Do(work time.Duration) {
	j := &job{remaining: work.Seconds(), done: make(chan struct{})}
	q.mu.Lock()
	now := time.Now()
	q.advance(now)
	if len(q.running) < q.slots {
		j.runningSince = now
		q.running = append(q.running, j)
	} else {
		q.waiting = append(q.waiting, j)
	}
	q.resetTimer(now)
	q.mu.Unlock()
	<-j.done
}

// SetSlowness sets the factor by which work is stretched, including the rest of running jobs.
func (q *WorkQueue) SetSlowness(by float64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	q.advance(now)
	for _, j := range q.running {
		j.remaining -= now.Sub(j.runningSince).Seconds() / q.slowness
		j.runningSince = now
	}
	q.slowness = by
	q.resetTimer(now)
}

// Load returns the number of running and waiting jobs.
func (q *WorkQueue) Load() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.running) + len(q.waiting)
}

func (q *WorkQueue) tick() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	q.advance(now)
	q.resetTimer(now)
}

// advance completes the jobs due by now. A waiting job starts at its predecessor's exact end time.
func (q *WorkQueue) advance(now time.Time) {
	for {
		i, at := q.nextToFinish()
		if i < 0 || at.After(now) {
			return
		}
		close(q.running[i].done)
		if len(q.waiting) == 0 {
			q.running = slices.Delete(q.running, i, i+1)
			continue
		}
		q.waiting[0].runningSince = at
		q.running[i] = q.waiting[0]
		q.waiting = slices.Delete(q.waiting, 0, 1)
	}
}

// nextToFinish returns the index and end time of the running job that ends first, or -1.
func (q *WorkQueue) nextToFinish() (first int, at time.Time) {
	first = -1
	for i, j := range q.running {
		if end := j.runningSince.Add(time.Duration(j.remaining * q.slowness * 1e9)); first < 0 || end.Before(at) {
			first, at = i, end
		}
	}
	return first, at
}

func (q *WorkQueue) resetTimer(now time.Time) {
	if _, at := q.nextToFinish(); !at.IsZero() {
		q.timer.Reset(at.Sub(now))
	}
}
