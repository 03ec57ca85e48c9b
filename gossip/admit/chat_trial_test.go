package admit

import (
	"math"
	"testing"
	"time"

	"backhand/gossip/node"
)

// modelChat holds one poll per user, as BOSH does. A message is the sender's next poll. Once it is
// stored, it ends the sender's earlier poll and the recipient's.
type modelChat struct {
	site  *modelSite
	store func() float64 // the seconds that the server needs for a request
	users []*chatUser
	// timeout is the seconds after which the server ends a poll. With 0, only the clients do.
	timeout float64

	longestWait float64
}

type chatUser struct {
	open, polls int
	held        func()
}

func (u *chatUser) release() {
	if held := u.held; held != nil {
		u.held = nil
		held()
	}
}

func (c *modelChat) join() {
	c.users = append(c.users, new(chatUser))
	c.post(c.users[len(c.users)-1], new(chatUser))
}

func (c *modelChat) post(from, to *chatUser) {
	const pause = 0.1
	s, sent := c.site, c.site.now
	from.open++
	client := modelClients{site: s, path: otherPath, patience: 30, serve: func(done func()) {
		c.longestWait = max(c.longestWait, s.now-sent)
		s.after(c.store(), func() {
			from.release()
			from.held = done
			from.polls++
			poll := from.polls
			if c.timeout > 0 {
				s.after(c.timeout, func() {
					if from.polls == poll {
						from.release()
					}
				})
			}
			to.release()
		})
	}}
	client.request(func() {
		from.open--
		s.after(pause, func() {
			if from.open == 0 {
				c.post(from, new(chatUser))
			}
		})
	})
}

// The server stores each message first, so its responses do not come right after the arrivals.
func TestSlowChatWaitsBriefly(t *testing.T) {
	for name, c := range map[string]struct {
		store, messages, users float64 // seconds for each, messages per second, and the final number
		joining                float64 // seconds in which the users come
		pages                  float64 // load
	}{
		"small":        {0.05, 2, 16, 8, 0},
		"slow storage": {0.2, 5, 30, 15, 0},
		"busy":         {0.001, 30, 180, 15, 0},
		"sudden":       {0.05, 5, 30, 0.3, 0},
		"beside pages": {0.05, 5, 30, 15, 0.1},
	} {
		t.Run(name, func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				chat := &modelChat{site: s, store: func() float64 { return c.store * s.drawTime() / s.pageTime }}
				anybody := func() *chatUser { return chat.users[s.rng.IntN(len(chat.users))] }
				pages := s.arrive(modelClients{load: c.pages, isPage: true})
				chat.join()
				chat.join()
				s.repeat(func() float64 {
					chat.post(anybody(), anybody())
					return s.rng.ExpFloat64() / c.messages
				})
				for s.runFor(40); len(chat.users) < int(c.users); s.runFor(c.joining / c.users) {
					chat.join()
				}
				s.runFor(100)
				wantAtMost(t, "longest wait", max(chat.longestWait, pages.maxQueued), 3)
			})
		})
	}
}

// Two users talk, with lulls, while others only listen. The polls of a lull look like late pages,
// and must not close the gate of their own path.
func TestLullsDoNotStopAChat(t *testing.T) {
	for name, c := range map[string]struct {
		listeners int
		gap, lull float64 // mean seconds between messages, and the seconds of each tenth gap
		pages     float64 // load
		timeout   float64
	}{
		"alone":                  {0, 0.5, 5, 0, 25},
		"a listener":             {1, 0.5, 5, 0, 25},
		"listeners":              {20, 0.5, 5, 0, 25},
		"many":                   {200, 0.5, 5, 0, 25},
		"slow typists":           {3, 2, 10, 0, 25},
		"long lulls":             {3, 0.5, 25, 0, 25},
		"beside pages":           {3, 0.5, 5, 0.01, 25},
		"listeners beside pages": {20, 0.5, 5, 0.1, 25},
		"few who give up":        {3, 0.5, 5, 0, 0},
		"listeners who give up":  {20, 0.5, 5, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				chat := &modelChat{site: s, store: func() float64 { return 0.005 }, timeout: c.timeout}
				s.arrive(modelClients{load: c.pages, isPage: true})
				for range 2 + c.listeners {
					chat.join()
				}
				s.repeat(func() float64 {
					from := s.rng.IntN(2)
					chat.post(chat.users[from], chat.users[1-from])
					if s.rng.IntN(10) == 0 {
						return c.lull
					}
					return s.rng.ExpFloat64() * c.gap
				})
				s.runFor(300)
				wantAtMost(t, "longest wait", chat.longestWait, 3)
			})
		})
	}
}

// A crawler's calls end one at a time, at intervals that would suit any fixed pause of the trial.
func TestWorkIsNoChat(t *testing.T) {
	for interval := 100 * time.Millisecond; interval < 2*time.Second; interval += 50 * time.Millisecond {
		m, open := meterInChatTrial(t)
		for step := 1; m.chat.isRunning() && len(open) > 0; step++ {
			now := time.Duration(step) * 10 * time.Millisecond
			m.WorkLoad(at(now.Seconds()))
			if now%interval == 0 {
				open[0].End(at(now.Seconds()), node.Completed, 0, false)
				open = open[1:]
			}
			if m.limiter.limit == 0 {
				t.Fatalf("responses every %v ended the limit after %v", interval, now)
			}
		}
	}
}

// A crawler's flood silences a busy origin too, which has to work off whatever is released.
func TestFirstReleaseIsSmall(t *testing.T) {
	m := openMeter()
	admit(m, at(0), 1, 200)
	m.startLimit(minLimit, reasonSaturated)
	admit(m, at(0), 1, 200)
	m.WorkLoad(at(m.chat.pause.Seconds() + 0.1))
	if got := m.working() - 200; got != firstRelease {
		t.Errorf("%d requests were released, want %d", got, firstRelease)
	}
}

func TestChatTrialAddsFewRequestsToASilentOrigin(t *testing.T) {
	m, _ := meterInChatTrial(t)
	m.limiter.responseGap = 60 // so that the silence does not raise the limit
	before := m.working()
	for step := range 240 {
		m.WorkLoad(at(float64(step) / 4))
	}
	if want := before + before/2 + maxFutileReleases; m.working() <= before || m.working() > want || m.chat.isRunning() {
		t.Errorf("got %d requests at the origin and the trial %+v, want %d to %d and none", m.working(), m.chat, before+1, want)
	}
}

// meterInChatTrial returns a meter whose limit has just begun, and the calls at its origin. More
// are queued.
func meterInChatTrial(t *testing.T) (*Meter, []Metered) {
	m := openMeter()
	open, _ := admit(m, at(0), 1, 20)
	m.startLimit(minLimit, reasonSaturated)
	if !m.chat.isRunning() {
		t.Fatal("no trial has begun")
	}
	admit(m, at(0), 1, 100)
	return m, open
}

// Flowing streams are a backlog without a path.
func TestLimitOnStreamsHasNoChatTrial(t *testing.T) {
	m := openMeter()
	streams, _ := admitJobs(m, at(0), Job{Stream: true}, 20)
	for i := range streams {
		streams[i].Work(at(0))
	}
	m.startLimit(minLimit, reasonFarmQueues)
	if m.chat.isRunning() {
		t.Error("a trial has begun")
	}
}

// labWrite is a request that needs so little time that it passes any limit.
var labWrite = Job{Class: node.Mix(4), Limit: math.Inf(1), Write: true}

// newTrialLab returns a meter whose limit has just begun, and the calls at its origin.
func newTrialLab() (*meterLab, []*Metered) {
	l := newMeterLab()
	for range 10 {
		l.sendWrite()
	}
	l.serveCalls(40, 1)
	open := l.start(labCall, 20)
	l.startLimit(minLimit, reasonSaturated)
	return l, open
}

func (l *meterLab) sendWrite() {
	r := l.start(labWrite, 1)[0]
	l.now = l.now.Add(time.Millisecond)
	r.End(l.now, node.Completed, time.Millisecond, false)
}

// No poll is queued yet, so the trial has nothing to release.
func TestMessagesThatPassTheQueueShowAChat(t *testing.T) {
	l, open := newTrialLab()
	for range chatScore {
		l.wait(3 * time.Second)
		l.sendWrite()
		l.endAfter(100*time.Millisecond, node.Completed, open[:2])
		open = open[2:]
	}
	l.wait(100 * time.Millisecond)
	if l.limiter.limit != 0 {
		t.Errorf("the limit is %d", l.limiter.limit)
	}
}

// An overloaded API may answer beacons at once, whatever its other calls wait for.
func TestWorkBesideBeaconsIsNoChat(t *testing.T) {
	for interval := 1; interval < 20; interval++ { // in tenths of a second
		l, open := newTrialLab()
		l.start(labCall, 100)
		for step := 1; l.chat.isRunning() && len(open) > 0; step++ {
			l.wait(100 * time.Millisecond)
			l.sendWrite()
			if step%interval == 0 {
				l.endAfter(0, node.Completed, open[:1])
				open = open[1:]
			}
			if l.limiter.limit == 0 {
				t.Fatalf("responses every %d00 ms ended the limit", interval)
			}
		}
	}
}
