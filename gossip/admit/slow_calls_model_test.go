package admit

import (
	"fmt"
	"testing"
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
				s.wantAtMost(t, "longest wait", max(chat.longestWait, pages.maxQueued), 3)
			})
		})
	}
}

// Two users talk, with lulls, while others only listen. The polls of a lull look like late pages,
// and must not cost their own path its places.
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
				s.wantAtMost(t, "longest wait", chat.longestWait, 3)
			})
		})
	}
}

// startPolls starts clients whose polls end with an event, or after 25 s.
func (s *modelSite) startPolls(clients, eventGap float64) *modelClients {
	return s.loop(clients, 1, modelClients{path: otherPath, patience: 60, serve: func(done func()) {
		s.after(min(eventGap*s.rng.ExpFloat64(), 25), done)
	}})
}

// The polls begin before the first page, as after a restart at night.
//
//ci:slow
func TestLongPollsHideNoCrawler(t *testing.T) {
	for _, clients := range []float64{1, 6, 30} {
		for _, eventGap := range []float64{3, 10, 3600} {
			t.Run(fmt.Sprint(clients, " with events after ", eventGap), func(t *testing.T) {
				wantMeanAtMost(t, "failed share of the visitors", 0.05, func(s *modelSite) float64 {
					s.startPolls(clients, eventGap)
					s.runFor(600)
					visitors := s.arrive(modelClients{load: 0.1, isPage: true})
					s.runFor(200)
					s.arrive(modelClients{load: 2, isPage: true, patience: 30, groups: QueueGroups{Network: 1}})
					s.measure(90, visitors)
					return visitors.failedShare()
				})
			})
		}
	}
}

// Slow calls that do take workers must not pass for harmless, however slowly they grow.
//
//ci:slow
func TestFloodOfSlowCallsGetsFewPlaces(t *testing.T) {
	for _, onset := range []float64{0.3, 20, 300, 1500} {
		t.Run(fmt.Sprint("within ", onset), func(t *testing.T) {
			forSites(t, func(t *testing.T, s *modelSite) {
				s.pageTime /= 10
				visitors := s.arrive(modelClients{load: 0.05, isPage: true})
				s.runFor(60)
				s.loop(25*s.cores, onset, modelClients{path: otherPath, patience: 600, serve: func(done func()) {
					s.compute(200*s.drawTime(), done)
				}})
				s.runFor(onset + 600)
				s.measure(120, visitors)
				s.wantAtMost(t, "visitors' mean time", visitors.mean(), 1)
			})
		})
	}
}
