package candidacy_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"
	"unsafe"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// A jumpingClock simulates a host whose wall clock is changed while its monotonic clock runs
// normally.
type jumpingClock struct {
	t     *testing.T
	began time.Time
	set   time.Duration // offset of the wall clock
}

// The after method returns what time.Now would return once d has passed since the clock started. It
// modifies the private fields of a time.Time, because there is no other way to make the wall and
// monotonic readings disagree. That is fragile, so the method verifies its result.
func (c *jumpingClock) after(d time.Duration) time.Time {
	c.t.Helper()
	now := c.began.Add(d)
	const secondsAt = 30 // bit offset of the seconds in the first word, above the nanoseconds
	*(*uint64)(unsafe.Pointer(&now)) += uint64(c.set/time.Second) << secondsAt
	if now.Sub(c.began) != d || now.Round(0).Sub(c.began.Round(0)) != d+c.set {
		c.t.Fatalf("the layout of time.Time has changed: got %v", now)
	}
	return now
}

// Setting the wall clock forward or back must not change which members are chosen. In particular,
// earlier load reports and errors must keep their age.
func TestWallClockJumpDoesNotAffectDecisions(t *testing.T) {
	began := time.Now()
	for _, chain := range []string{"auto", "byRandom\nbySlowStart 90s", "byRandom\nbyError 5s", "byTraffic", "byRandom\nbyAge 6", "removeSelf\nbyAge 6b\nbySlowStart 5m\nbyTraffic\norElse 2"} {
		t.Run(chain, func(t *testing.T) {
			want := chosenAfterJump(&jumpingClock{t, began, 0}, strings.Split(chain, "\n"))
			if strings.Count(want, "www") < 50 {
				t.Fatalf("too few members were chosen: %s", want)
			}
			for _, set := range []time.Duration{-5 * time.Hour, -time.Minute, time.Minute, 5 * time.Hour, 24 * 365 * time.Hour} {
				if got := chosenAfterJump(&jumpingClock{t, began, set}, strings.Split(chain, "\n")); got != want {
					t.Errorf("wall clock shifted by %v: got\n%s\nwant\n%s", set, got, want)
				}
			}
		})
	}
}

// chosenAfterJump returns the members that a chain chooses in the minutes after the wall clock
// jumps. The farm has three members: www1 reported a high load, www2 joined recently, and www3 had
// failed requests and a failed connection.
func chosenAfterJump(c *jumpingClock, steps []string) string {
	live, set := node.NewLiveSet(), c.set
	c.set = 0
	snapshot := func(at time.Duration, nodes int) *node.Farm {
		p := node.Parts{Taken: c.after(at), Self: node.ID{9}, Live: live}
		for i := range nodes {
			p.Nodes = append(p.Nodes, &node.Node{
				ID: node.ID{byte(i + 1)}, Boot: 1, Name: fmt.Sprint("www", i+1), Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 80),
				State: node.Up, Interval: time.Second, Heard: c.after(at), Services: []node.Service{{Farm: "web", Ready: true, Slots: 4, Mu: 10}},
			})
		}
		return node.NewSnapshot(p).Farm("web")
	}
	snapshot(0, 1)
	f := snapshot(time.Minute, 3)
	for i, m := range f.Members {
		m.Live.Heard(node.Load{InFlight: float64(6 - 2*i), Slots: 4, Mu: 10}, c.after(time.Minute))
	}
	for range 5 {
		f.Members[2].Live.Fail(c.after(time.Minute))
	}
	f.Members[2].Live.ConnectFailed(c.after(time.Minute))

	c.set = set
	var out strings.Builder
	for _, ago := range []time.Duration{0, 2 * time.Second, 10 * time.Second, time.Minute, 10 * time.Minute} {
		at := time.Minute + ago
		f := snapshot(at, 3)
		chain := candidacytest.Chain(candidacy.Builtin(), steps...)
		chain.Prepare(f, c.after(at))
		for seed := range uint64(40) {
			req := &candidacy.Request{Now: c.after(at + time.Millisecond), Farm: f, Rand: candidacytest.Rand(seed)}
			left := chain.Select(req, chain.AppendCandidates(nil, req, nil))
			fmt.Fprintf(&out, "%s;", candidacytest.Names(left[:min(1, len(left))]))
		}
		out.WriteString("\n")
	}
	return out.String()
}
