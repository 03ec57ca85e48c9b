package sim

import "math"

// origin models a web server. All running requests progress at the same rate, so one virtual clock
// tracks them all: a request finishes when the clock reaches its start time plus its service time.
// A rate change therefore does not touch individual requests.
type origin struct {
	slots int
	fifo  bool
	speed float64 // seconds of work per second for one busy slot

	virtualTime float64 // in seconds of work
	updatedAt   int64   // simulation time of virtualTime, in ns
	running     []job   // min-heap by virtualFinish
	queue       []job   // waiting for a slot, if fifo
	queueHead   int

	busySlotSeconds float64 // integral of the busy slots over time
}

// job is a request at an origin.
type job struct {
	virtualFinish float64 // while the job is queued, its service time instead
	req           *request
}

// inFlight returns the number of running and queued requests.
func (o *origin) inFlight() int { return len(o.running) + len(o.queue) - o.queueHead }

// ratePerJob returns the speed of the virtual clock.
func (o *origin) ratePerJob() float64 {
	if n := len(o.running); !o.fifo && n > o.slots {
		return o.speed * float64(o.slots) / float64(n)
	}
	return o.speed
}

// advance updates the virtual clock to the simulation time now.
func (o *origin) advance(now int64) {
	seconds := float64(now-o.updatedAt) / 1e9
	o.updatedAt = now
	o.busySlotSeconds += seconds * float64(min(len(o.running), o.slots))
	if len(o.running) > 0 {
		o.virtualTime += seconds * o.ratePerJob()
	}
}

func (o *origin) addRequest(now int64, r *request) {
	o.advance(now)
	if o.fifo && len(o.running) >= o.slots {
		o.queue = append(o.queue, job{virtualFinish: r.work, req: r})
		return
	}
	o.startJob(job{virtualFinish: r.work, req: r})
}

// startJob adds j to the heap of running jobs.
func (o *origin) startJob(j job) {
	j.virtualFinish += o.virtualTime
	h := append(o.running, j)
	i := len(h) - 1
	for i > 0 && j.virtualFinish < h[(i-1)/2].virtualFinish {
		h[i] = h[(i-1)/2]
		i = (i - 1) / 2
	}
	h[i] = j
	o.running = h
}

// nextCompletion returns when the next request finishes at the current rate.
func (o *origin) nextCompletion() int64 {
	if len(o.running) == 0 {
		return never
	}
	rate := o.ratePerJob()
	if rate <= 0 {
		return never
	}
	return o.updatedAt + int64(math.Ceil(max(0, o.running[0].virtualFinish-o.virtualTime)/rate*1e9))
}

// popCompleted removes the request that finishes first. now must be the time from nextCompletion.
func (o *origin) popCompleted(now int64) *request {
	o.advance(now)
	h := o.running
	r, last := h[0].req, h[len(h)-1]
	o.virtualTime = max(o.virtualTime, h[0].virtualFinish) // correct for rounding to ns
	h[len(h)-1] = job{}
	h = h[:len(h)-1]
	o.running = h
	for i := 0; len(h) > 0; {
		down := 2*i + 1
		if down+1 < len(h) && h[down+1].virtualFinish < h[down].virtualFinish {
			down++
		}
		if down >= len(h) || last.virtualFinish <= h[down].virtualFinish {
			h[i] = last
			break
		}
		h[i] = h[down]
		i = down
	}
	if o.queueHead < len(o.queue) {
		o.startJob(o.dequeue())
	}
	return r
}

func (o *origin) dequeue() job {
	j := o.queue[o.queueHead]
	o.queue[o.queueHead] = job{}
	o.queueHead++
	if o.queueHead == len(o.queue) {
		o.queue, o.queueHead = o.queue[:0], 0
	} else if o.queueHead > 64 && 2*o.queueHead > len(o.queue) {
		o.queue, o.queueHead = append(o.queue[:0], o.queue[o.queueHead:]...), 0
	}
	return j
}

func (o *origin) setSpeed(now int64, speed float64) {
	o.advance(now)
	o.speed = speed
}

// abortAll removes and returns all requests.
func (o *origin) abortAll(now int64) []*request {
	o.advance(now)
	lost := make([]*request, 0, o.inFlight())
	for _, j := range o.running {
		lost = append(lost, j.req)
	}
	for _, j := range o.queue[o.queueHead:] {
		lost = append(lost, j.req)
	}
	clear(o.running)
	clear(o.queue)
	o.running = o.running[:0]
	o.queue = o.queue[:0]
	o.queueHead = 0
	return lost
}
