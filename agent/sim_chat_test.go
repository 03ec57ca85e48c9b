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
)

// simChat is a chat without a known protocol, whose users join, talk and fall silent at random.
type simChat struct {
	layout    siteLayout
	roomSize  int
	joiners   int           // in a phase in which users join
	pollLimit time.Duration // after which the server ends a poll; the clients do after 30 s
	sayTime   time.Duration // of the request that brings a message; 0 if they come without one

	mu       sync.Mutex
	messages map[int][]time.Time // when those of each room were written
	changed  chan struct{}
	inTime   int // deliveries within 3 s
}

func drawChat(random *rand.Rand) *simChat {
	return &simChat{
		layout:    drawSmallLayout(random),
		roomSize:  pickOne(random, 2, 2, 6, 100),
		joiners:   pickOne(random, 4, 10, 20),
		pollLimit: pickOne(random, time.Hour, time.Hour, time.Hour, 25*time.Second),
		sayTime:   pickOne(random, 0, 5*time.Millisecond, 5*time.Millisecond, 150*time.Millisecond),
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

// await returns the number of the room's messages once it exceeds seen, or ctx has ended.
func (c *simChat) await(ctx context.Context, room, seen int) int {
	for {
		c.mu.Lock()
		n, changed := len(c.messages[room]), c.changed
		c.mu.Unlock()
		if n > seen || ctx.Err() != nil {
			return n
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
	if r.URL.Path == "/say" {
		time.Sleep(c.sayTime)
		c.add(room, time.Unix(0, n))
		return 0
	}
	ctx, cancel := context.WithTimeout(r.Context(), c.pollLimit)
	defer cancel()
	c.await(ctx, room, int(n))
	return 0
}

func (c *simChat) join(s *simSite, i int) {
	user, front, room := s.newVisitor(byte(10+i)), s.fronts[i%len(s.fronts)], i/c.roomSize
	user.Timeout = 30*time.Second + rand.N(50*time.Millisecond)
	seen := c.await(s.ctx, room, -1)
	s.repeat(10*time.Millisecond, func() {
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

// run returns the share of the deliveries that are late or missing.
func (c *simChat) run(cluster *simCluster, random *rand.Rand) float64 {
	const tick = 100 * time.Millisecond
	s := cluster.startSite(c.layout)
	s.setRule(c.serve)
	c.join(s, 0)
	c.join(s, 1)
	users, due := 2, 0
	happens := func(gap time.Duration) bool { return random.Int64N(int64(gap)) < int64(tick) }
	for phase := range 8 {
		messageGap := pickOne(random, 700*time.Millisecond, 700*time.Millisecond, 4*time.Second, time.Hour)
		length := pickOne(random, 20*time.Second, time.Minute, 100*time.Second)
		joinTime := pickOne(random, 0, 0, 0, 0, 15*time.Second, length)
		for age := time.Duration(0); age < length; age += tick {
			time.Sleep(tick)
			if phase > 0 && age < joinTime && happens(joinTime/time.Duration(c.joiners)) {
				c.join(s, users)
				users++
			}
			if happens(messageGap) {
				room := pickOne(random, 0, 0, 0, random.IntN(users)/c.roomSize)
				due += min(c.roomSize, users-room*c.roomSize)
				c.say(s, room)
			}
		}
	}
	time.Sleep(3 * time.Second)
	c.mu.Lock()
	defer c.mu.Unlock()
	return float64(max(due-c.inTime, 0)) / float64(max(due, 1))
}

// The listeners' polls look like a backlog while a few users talk, and like a hang in each lull.
//
//ci:slow
func TestHomeMadeChatsDeliverInTime(t *testing.T) {
	lab.Long(t)
	const chats, maxLateShare = 24, 0.02
	sum := 0.0
	for seed := range uint64(chats) {
		simulate(t, seed, func(c *simCluster) {
			random := rand.New(rand.NewPCG(seed, 32))
			late := drawChat(random).run(c, random)
			t.Logf("chat %d: %.3f of the deliveries were late", seed, late)
			sum += late
		})
	}
	if sum/chats > maxLateShare {
		t.Errorf("%.3f of the deliveries were late", sum/chats)
	}
}
