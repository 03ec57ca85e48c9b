package admit

import (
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

	longestWait float64
}

type chatUser struct {
	open int
	held func()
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

func TestChatTrialAddsFewRequestsToASilentOrigin(t *testing.T) {
	m, _ := meterInChatTrial(t)
	m.limiter.responseGap = 60 // so that the silence does not raise the limit
	before := m.working()
	for step := range 240 {
		m.WorkLoad(at(float64(step) / 4))
	}
	if want := before + before/2 + maxFutileReleases; m.working() != want || m.chat.isRunning() {
		t.Errorf("got %d requests at the origin and the trial %+v, want %d and none", m.working(), m.chat, want)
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
