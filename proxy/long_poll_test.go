package proxy

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"backhand/gossip/admit"
	"backhand/gossip/node"
	"backhand/proxy/route"
)

const (
	socketIOHandshake = "/socket.io/?EIO=4&transport=polling"
	socketIOPoll      = socketIOHandshake + "&sid=a"
)

// holdFor responds after the duration in the header Hold.
func holdFor(_ http.ResponseWriter, r *http.Request) {
	d, _ := time.ParseDuration(r.Header.Get("Hold"))
	select {
	case <-time.After(d):
	case <-r.Context().Done():
	}
}

// startHolds sends n requests that the origin holds for d, and adds them to wg.
func (l *lab) startHolds(wg *sync.WaitGroup, n int, target string, d time.Duration) {
	for range n {
		wg.Go(func() { l.get(target, "Hold: "+d.String()) })
	}
}

func TestShortPollsOfAChatAreNoWork(t *testing.T) {
	for target, wantWork := range map[string]int{socketIOPoll: 0, "/api": 30} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve(localOriginAddr, http.HandlerFunc(holdFor))
			l.startFrontAndMember(l.webSite(), ConnSettings{})
			l.get(target, "Hold: 200ms")

			var wg sync.WaitGroup
			l.startHolds(&wg, 30, target, 3*time.Second)
			time.Sleep(time.Second)
			atFront := l.liveOf("web", "member").Active()
			atMember := readMeter(l.handler["member"].site.Load().Origins[0].Meter, time.Now()).Working
			wg.Wait()
			if int(atFront) != wantWork || atMember != wantWork {
				t.Errorf("%s: %d are work at the front and %d at the member, want %d", target, atFront, atMember, wantWork)
			}
			if o := l.outcome(); (o.ServerTime > 0) != (wantWork > 0) {
				t.Errorf("%s: the server's time is %v", target, o.ServerTime)
			}
		})
	}
}

// A chat that has been lively falls silent. Its polls end after a minute, or time out if it hangs.
func TestLullInAChatIsNoHang(t *testing.T) {
	for hold, want := range map[time.Duration]int{time.Minute + time.Second: 200, forEver: 504} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve(localOriginAddr, http.HandlerFunc(holdFor))
			l.startFrontAndMember(l.webSite(), ConnSettings{})
			member := l.liveOf("web", "member")
			l.get(socketIOPoll, "Hold: 200ms")

			start := time.Now()
			c := l.conn(clientAddr, frontAddr)
			_ = c.SetDeadline(start.Add(2 * time.Minute))
			write(t, c, "GET "+socketIOPoll+" HTTP/1.1\r\nHost: x\r\nHold: "+hold.String()+"\r\n\r\n")
			time.Sleep(time.Minute)
			if hangs, _ := member.Failures(member, start); hangs > 0 {
				t.Errorf("%v: a waiting poll counts as hanging", hold)
			}
			l.read(c, "GET")
			got := l.outcome().Status
			if failures, _ := member.Failures(member, start); got != want || (failures > 0) != (want != 200) {
				t.Errorf("%v: got the status %d and %d failures, want %d", hold, got, failures, want)
			}
		})
	}
}

// A handshake at a frozen member shows that it hangs, and so that its polls are in no lull.
func TestHangingHandshakeCondemnsThePolls(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(localOriginAddr, http.HandlerFunc(holdFor))
		l.startFrontAndMember(l.webSite(), ConnSettings{})
		l.get(socketIOHandshake)
		l.get(socketIOPoll, "Hold: 3s")

		var wg sync.WaitGroup
		defer wg.Wait()
		start, member := time.Now(), l.liveOf("web", "member")
		wantHangs := func(after time.Duration, want int) {
			time.Sleep(time.Until(start.Add(after)))
			if hangs, _ := member.Failures(member, start); hangs != want {
				t.Errorf("after %v, %d requests count as hanging, want %d", after, hangs, want)
			}
		}
		l.startHolds(&wg, 2, socketIOPoll, 28*time.Second)
		wantHangs(14*time.Second, 0)
		l.startHolds(&wg, 1, socketIOHandshake, 14*time.Second)
		wantHangs(27*time.Second, 3)
	})
}

// A hedge would take the poll to a member without its session.
func TestWaitingPollIsNotOverdue(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		members := l.startPacedFarm(3, false, l.hedgedSite())
		l.fillHedgeBudget(2)
		l.sendAtRate(30, 30*time.Millisecond, socketIOPoll)
		for i := range members {
			members[i].configure(20*time.Second, 200)
		}
		var wg sync.WaitGroup
		wg.Go(func() { l.get(socketIOPoll) })
		time.Sleep(time.Millisecond)
		for i := range members {
			members[i].configure(usualTime, 200)
		}
		l.sendAtRate(100, 30*time.Millisecond, "/")
		wg.Wait()
		if o := l.outcome(); o.Hedge != "" || o.Took < 20*time.Second {
			t.Errorf("the poll ended after %v, with the hedge %q", o.Took, o.Hedge)
		}
	})
}

// Only the front has the route, and the member's agent would admit a burst in steps.
func TestRouteDeclaresLongPolls(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(localOriginAddr, http.HandlerFunc(holdFor))
		l.startFrontAndMember(l.siteWithRoutes(
			route.Route{Farm: "web", Chain: l.chain()},
			route.Route{Path: "/chat", LongPoll: new(true)},
			route.Route{Path: "/chat/history", LongPoll: new(false)},
		), ConnSettings{})
		meter := l.handler["member"].site.Load().Origins[0].Meter
		meter.Configure(admit.MeterOptions{Slots: 2, Protect: true}, time.Now())
		for target, isPoll := range map[string]bool{"/chat/updates": true, "/chat/history": false, "/api": false} {
			var wg sync.WaitGroup
			l.startHolds(&wg, 30, target, 3*time.Second)
			time.Sleep(100 * time.Millisecond)
			got, atFront := readMeter(meter, time.Now()), l.liveOf("web", "member").Active()
			wg.Wait()
			if (got.Streams == 30) != isPoll || (got.Queued == 0) != isPoll || (atFront == 0) != isPoll {
				t.Errorf("%s: the member has %d streams and %d queued requests, and %d are active", target, got.Streams, got.Queued, atFront)
			}
		}
	})
}

func TestKnownPollsPassTheOverloadQueue(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		own := newTestOrigin("web", localOriginAddr)
		own.Meter.Configure(admit.MeterOptions{Slots: 2, Protect: true}, time.Now())
		workers := make(chan struct{}, 2)
		l.serve(localOriginAddr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/" {
				workers <- struct{}{}
				defer func() { <-workers }()
			}
			time.Sleep(100 * time.Millisecond)
		}))
		l.serveAgent("front", frontAddr, &Settings{Origins: []*Origin{own}})
		l.sendAtRate(150, 101*time.Millisecond, "/")
		l.sendAtRate(30, 101*time.Millisecond, socketIOPoll)

		var wg sync.WaitGroup
		defer wg.Wait()
		for range 200 {
			l.startHolds(&wg, 1, "/", 0)
			time.Sleep(21 * time.Millisecond)
		}
		start, queued := time.Now(), readMeter(own.Meter, time.Now()).Queued
		var polls sync.WaitGroup
		l.startHolds(&polls, 20, socketIOPoll, 0)
		polls.Wait()
		if took := time.Since(start); queued == 0 || took > 110*time.Millisecond {
			t.Errorf("the polls took %v beside %d queued requests", took, queued)
		}
	})
}

// A wait in a member's queue does not show that requests are polls. Once others have shown it, they
// must stop counting as work, or the front would send that member no pages.
func TestQueuedPollsBecomeStreamsWithTheirEndpoint(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(localOriginAddr, http.HandlerFunc(holdFor))
		l.startFrontAndMember(l.webSite(), ConnSettings{})
		var queued, others sync.WaitGroup
		defer queued.Wait()
		defer others.Wait()

		l.editServices(func(s *node.Service) { s.Queued = 20 })
		hasQueue := l.snapshot("front")
		l.editServices(func(s *node.Service) { s.Queued = 0 })
		hasNone, emptiesAt := l.snapshot("front"), time.Now().Add(10*time.Second)
		l.handler["front"].cfg.Snapshot = func() *node.Snapshot {
			if time.Now().Before(emptiesAt) {
				return hasQueue
			}
			return hasNone
		}
		member := hasQueue.Farm("web").Members[0].Live

		l.startHolds(&queued, 20, "/updates", 25*time.Second)
		time.Sleep(time.Until(emptiesAt))
		if got := member.Active(); got != 20 {
			t.Errorf("%d queued requests are work, want 20", got)
		}
		l.startHolds(&others, 20, "/updates", 15*time.Second)
		time.Sleep(10 * time.Second)
		if got := member.Active(); got != 0 {
			t.Errorf("%d polls are still work", got)
		}
	})
}

func TestShortCallFromTheQueueShowsWork(t *testing.T) {
	for took, isWork := range map[time.Duration]bool{time.Second: true, time.Millisecond: false, 6 * time.Second: false} {
		inLab(t, func(t *testing.T, l *lab) {
			own := newTestOrigin("web", localOriginAddr)
			own.Meter.Configure(admit.MeterOptions{Slots: 2, Protect: true}, time.Now())
			l.serve(localOriginAddr, http.HandlerFunc(holdFor))
			l.serveAgent("front", frontAddr, &Settings{Origins: []*Origin{own}})
			var wg sync.WaitGroup
			l.startHolds(&wg, 1, "/api", 30*time.Second)
			wg.Wait()
			time.Sleep(time.Millisecond)       // the client has its response before the meter records it
			l.startHolds(&wg, 6, "/api", took) // the last one waits for a place
			wg.Wait()
			time.Sleep(time.Millisecond)
			l.startHolds(&wg, 10, "/api", 5*time.Second)
			defer wg.Wait()
			time.Sleep(time.Millisecond)
			own.Meter.Configure(admit.MeterOptions{Slots: 2}, time.Now())
			time.Sleep(4 * time.Second)
			if got := readMeter(own.Meter, time.Now()).Streams; (got == 0) != isWork {
				t.Errorf("after a call of %v, %d of a crowd are streams", took, got)
			}
		})
	}
}
