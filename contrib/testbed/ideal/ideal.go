// Package ideal is a load balancer with perfect information. It knows each member's in-flight count
// n, because all requests pass through it, and its current speed, because the load generator
// reports it. It does not know how much work a request is. It picks the member with the lowest
// knee((n+1)/slots)/speed, where knee is nearly flat while a slot is free and cubic beyond.
package ideal

import (
	"bufio"
	"context"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"backhand/contrib/testbed/h1"
)

// Spec configures the balancer's listeners and members.
type Spec struct {
	Listen  string
	Control string   // address for PUT /control?member=3&slowness=6&fails=false
	Members []string // addresses
	Slots   int      // per member
}

const responseTimeout = 10 * time.Minute

type member struct {
	pool     h1.Pool
	inFlight int
	slowness float64
	failing  bool
}

type balancer struct {
	mu      sync.Mutex
	members []*member
	slots   float64
}

func newBalancer(s Spec) *balancer {
	f := &balancer{slots: float64(s.Slots)}
	for _, addr := range s.Members {
		f.members = append(f.members, &member{pool: h1.Pool{Addr: addr}, slowness: 1})
	}
	return f
}

// Run serves until ctx is done.
func Run(ctx context.Context, s Spec) error {
	f := newBalancer(s)
	control, err := net.Listen("tcp", s.Control)
	if err != nil {
		return err
	}
	srv := &http.Server{Handler: http.HandlerFunc(f.handleControl)}
	go srv.Serve(control)
	defer srv.Close()
	ln, err := net.Listen("tcp", s.Listen)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { ln.Close() })
	for {
		c, err := ln.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		go f.serveConn(c)
	}
}

func (b *balancer) handleControl(w http.ResponseWriter, r *http.Request) {
	i, err := strconv.Atoi(r.FormValue("member"))
	by, err2 := strconv.ParseFloat(r.FormValue("slowness"), 64)
	if err != nil || err2 != nil || i < 0 || i >= len(b.members) {
		http.Error(w, "want a member and its slowness", http.StatusBadRequest)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.members[i].slowness, b.members[i].failing = by, r.FormValue("fails") == "true"
}

func (b *balancer) serveConn(c net.Conn) {
	defer c.Close()
	r := bufio.NewReaderSize(c, 2048)
	var head []byte
	for {
		var err error
		head, err = h1.ReadHeader(r, head[:0])
		if err != nil {
			return
		}
		m := b.choose()
		a, err := m.pool.Do(head, responseTimeout)
		b.mu.Lock()
		m.inFlight--
		b.mu.Unlock()
		if err != nil {
			a = h1.Response{Header: []byte("HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n")}
		}
		if _, err := c.Write(append(a.Header, a.Body...)); err != nil {
			return
		}
	}
}

// choose returns the best member, breaking ties at random, and increments its in-flight count.
func (b *balancer) choose() *member {
	b.mu.Lock()
	defer b.mu.Unlock()
	var best *member
	var least float64
	equal := 0
	for _, m := range b.members {
		score := knee(float64(m.inFlight+1)/b.slots) * m.slowness
		switch {
		case m.failing:
			continue
		case best == nil || score < least:
			best = m
			least = score
			equal = 1
		case score == least:
			equal++
			if rand.IntN(equal) == 0 {
				best = m
			}
		}
	}
	if best == nil {
		best = b.members[0]
	}
	best.inFlight++
	return best
}

// knee returns the relative cost of a request at x requests per slot.
func knee(x float64) float64 {
	const a = .75
	if x <= 1 {
		return 1 - a + a*x
	}
	return x * x * x
}
