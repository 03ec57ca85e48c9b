//go:build long

package agent

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/pace"
)

// simChat is a chat without a known protocol, whose users join, talk and fall silent at random.
type simChat struct {
	layout    siteLayout
	roomSize  int
	joiners   int           // in a phase in which users join
	pollLimit time.Duration // after which the server ends a poll; the clients do after 30 s
	sayTime   time.Duration // of the request that brings a message; 0 if they come without one
	hasPages  bool          // joiners and other visitors load pages

	mu          sync.Mutex
	messages    map[int][]time.Time // when those of each room were written
	changed     chan struct{}
	users       int
	due, inTime int // deliveries, and those within 3 s
}

func drawChat(random *rand.Rand) *simChat {
	return &simChat{
		layout:    drawSmallLayout(random),
		roomSize:  pickOne(random, 2, 2, 6, 100),
		joiners:   pickOne(random, 4, 10, 20),
		pollLimit: pickOne(random, time.Hour, time.Hour, time.Hour, 25*time.Second),
		sayTime:   pickOne(random, 0, 5*time.Millisecond, 5*time.Millisecond, 150*time.Millisecond),
		hasPages:  random.IntN(2) == 0,
		messages:  map[int][]time.Time{}, changed: make(chan struct{}),
	}
}

func (c *simChat) add(room int, written time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.messages[room] = append(c.messages[room], written)
	close(c.changed)
	c.changed = make(chan struct{})
}

// await returns once the room has more messages than seen, or ctx has ended.
func (c *simChat) await(ctx context.Context, room, seen int) {
	for {
		c.mu.Lock()
		n, changed := len(c.messages[room]), c.changed
		c.mu.Unlock()
		if n > seen || ctx.Err() != nil {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// deliver gives a user the messages after those that it has seen, and returns their new number.
func (c *simChat) deliver(room, seen int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, written := range c.messages[room][seen:] {
		if time.Since(written) < 3*time.Second {
			c.inTime++
		}
	}
	return len(c.messages[room])
}

func (c *simChat) serve(r *http.Request) int {
	room, _ := strconv.Atoi(r.FormValue("room"))
	n, _ := strconv.ParseInt(r.FormValue("n"), 10, 64)
	switch r.URL.Path {
	case "/say":
		time.Sleep(c.sayTime)
		c.add(room, time.Unix(0, n))
	case "/updates":
		ctx, cancel := context.WithTimeout(r.Context(), c.pollLimit)
		defer cancel()
		c.await(ctx, room, int(n))
	}
	return 0
}

func (c *simChat) join(s *simSite) {
	c.mu.Lock()
	i := c.users
	c.users++
	seen := len(c.messages[i/c.roomSize])
	c.mu.Unlock()
	user, front, room := s.newVisitor(byte(10+i)), s.fronts[i%len(s.fronts)], i/c.roomSize
	user.Timeout = 30*time.Second + rand.N(50*time.Millisecond)
	isLoaded := !c.hasPages
	s.repeat(10*time.Millisecond, func() {
		if !isLoaded {
			isLoaded, _ = user.navigate(front, true)
		}
		if status, _ := user.get(front, fmt.Sprintf("/updates?room=%d&n=%d", room, seen)); status == http.StatusOK {
			seen = c.deliver(room, seen)
		}
	})
}

func (c *simChat) say(s *simSite, room int) {
	now := time.Now()
	if c.sayTime == 0 {
		c.add(room, now)
		return
	}
	url := fmt.Sprintf("http://%v/say?room=%d&n=%d", s.fronts[0].addr, room, now.UnixNano())
	s.tasks.Go(func() { s.visitor.send(http.MethodPost, url) })
}

// start starts the site with two users.
func (c *simChat) start(cluster *simCluster) *simSite {
	s := cluster.startSite(c.layout)
	s.setRule(c.serve)
	c.join(s)
	c.join(s)
	if c.hasPages {
		reader := s.newVisitor(2)
		s.repeat(3*time.Second, func() { s.tasks.Go(func() { reader.navigate(s.fronts[0], true) }) })
	}
	return s
}

// talk sends messages at random for a time, most of them to the first room.
func (c *simChat) talk(s *simSite, random *rand.Rand, meanGap, length time.Duration) {
	const tick = 100 * time.Millisecond
	for range length / tick {
		time.Sleep(tick)
		if random.Int64N(int64(meanGap)) < int64(tick) {
			c.mu.Lock()
			room := pickOne(random, 0, 0, 0, random.IntN(c.users)/c.roomSize)
			c.due += min(c.roomSize, c.users-room*c.roomSize)
			c.mu.Unlock()
			c.say(s, room)
		}
	}
}

// invite lets the joiners come within a time, in the background.
func (c *simChat) invite(s *simSite, within time.Duration) {
	s.tasks.Go(func() {
		for range c.joiners {
			if pace.Sleep(s.ctx, rand.N(2*within/time.Duration(c.joiners))) {
				c.join(s)
			}
		}
	})
}

// wantChatsInTime requires that few deliveries are late or missing, in the mean of generated chats.
func wantChatsInTime(t *testing.T, maxLateShare float64, run func(*simChat, *simSite, *rand.Rand)) {
	lab.Long(t)
	const chats = 24
	sum := 0.0
	for seed := range uint64(chats) {
		simulate(t, seed, func(cluster *simCluster) {
			random := rand.New(rand.NewPCG(seed, 32))
			c := drawChat(random)
			run(c, c.start(cluster), random)
			time.Sleep(3 * time.Second)
			c.mu.Lock()
			defer c.mu.Unlock()
			late := float64(max(c.due-c.inTime, 0)) / float64(max(c.due, 1))
			t.Logf("chat %d: %.3f of the deliveries were late", seed, late)
			sum += late
		})
	}
	if sum/chats > maxLateShare {
		t.Errorf("%.3f of the deliveries were late", sum/chats)
	}
}

const livelyGap = 700 * time.Millisecond // between messages

// The listeners' polls look like a backlog while a few users talk, and like a hang in each lull.
//
//ci:slow
func TestHomeMadeChatsDeliverInTime(t *testing.T) {
	wantChatsInTime(t, 0.02, func(c *simChat, s *simSite, random *rand.Rand) {
		for phase := range 8 {
			length := pickOne(random, 20*time.Second, time.Minute, 100*time.Second)
			if phase > 0 && random.IntN(3) == 0 {
				c.invite(s, pickOne(random, 15*time.Second, length))
			}
			c.talk(s, random, pickOne(random, livelyGap, livelyGap, 4*time.Second, time.Hour), length)
		}
	})
}

// The crowd looks like a flood, and starts an overload limit.
//
//ci:slow
func TestCrowdThatJoinsAChatDelaysNoMessage(t *testing.T) {
	wantChatsInTime(t, 0.05, func(c *simChat, s *simSite, random *rand.Rand) {
		c.joiners, c.roomSize, c.hasPages = pickOne(random, 20, 30), pickOne(random, 2, 6), false
		c.talk(s, random, livelyGap, time.Minute)
		c.invite(s, pickOne(random, 2*time.Second, 4*time.Second))
		time.Sleep(pickOne(random, 15*time.Second, 25*time.Second, 45*time.Second, 80*time.Second))
		c.talk(s, random, livelyGap, time.Minute)
	})
}
