package proxy

import (
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/socket"
)

// After this host stood still for a while (suspended, moved to another machine), what came meanwhile was not read yet: neither is a
// node given up that seems silent, nor an answer refused that is there.
func TestNobodyIsJudgedWhenThisHostStoodStill(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	pools := pool.NewSet(pool.Config{})
	defer pools.CloseIdle()
	c, err := pools.At(pool.Destination{Addr: ln.Addr().String()}, &pool.Reach{}, time.Minute).Open(t.Context(), pool.Want{}, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Drop()
	m, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	now := time.Now()
	n := &node.Node{Interval: time.Second, Heard: now.Add(-10 * time.Second)}
	x := &exchange{}
	x.h = &Handler{cfg: Config{Now: time.Now, Node: func(node.ID) *node.Node { return n }}}
	x.wait.unwatch = func() {}
	x.at = attempt{perAttempt: perAttempt{x: x, m: c, member: &node.Member{Node: n}, toAgent: true, waiting: true}}
	x.wait.lookAt = now.Add(-5 * time.Second)
	if err := x.lookForSilence(now); err != nil || !x.wait.lookAt.After(now) {
		t.Fatalf("looking much too late: %v, and the next look is at %v", err, x.wait.lookAt)
	}
	for x.wait.lookAt.Sub(now) <= n.Beats(x.silentBeats()) {
		if err := x.lookForSilence(x.wait.lookAt); err != nil {
			t.Fatalf("while its beats may still wait to be read: %v", err)
		}
	}
	if err := x.lookForSilence(x.wait.lookAt); failure.ReasonOf(err) != failure.MemberUnreachable {
		t.Errorf("when it has been silent since then, too: %v", err)
	}

	x.wait.lookAt = time.Time{}
	x.wait.from(now.Add(-5*time.Second), time.Second)
	if _, err := x.lookAround(c); !socket.TimedOut(err) {
		t.Errorf("without an answer: %v, want a time-out", err)
	}
	if _, err := io.WriteString(m, "answer"); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); c.Look() == socket.SeenNothing && time.Now().Before(end); {
		runtime.Gosched()
	}
	if _, err := x.lookAround(c); err != nil {
		t.Fatalf("with an answer: %v", err)
	}
	if err := x.more(c, time.Now()); err != nil || string(c.Data()) != "answer" {
		t.Errorf("reading it: %v", err)
	}
}
