package rate

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/node"
)

var (
	start = time.Now()
	ip    = netip.MustParseAddr
)

func TestTake(t *testing.T) {
	l := newTable(0).NewLimiter("", time.Second, 2)
	const ms = time.Millisecond
	for _, tc := range []struct {
		what, from string
		at, wait   time.Duration
	}{
		{"the first of a burst", "192.0.2.1", 0, 0},
		{"the second", "192.0.2.1", 0, 0},
		{"the third waits", "192.0.2.1", 0, 1000 * ms},
		{"also when written as IPv6", "::ffff:192.0.2.1", 400 * ms, 600 * ms},
		{"a neighbouring address does not wait", "192.0.2.2", 400 * ms, 0},
		{"rejected requests cost nothing", "192.0.2.1", 1000 * ms, 0},
		{"only one token was refilled", "192.0.2.1", 1000 * ms, 1000 * ms},
		{"a pause gives the burst back", "192.0.2.1", time.Hour, 0},
		{"the whole burst is back", "192.0.2.1", time.Hour, 0},
		{"but no more than the burst", "192.0.2.1", time.Hour, 1000 * ms},
		{"a /64", "2001:db8::1", time.Hour, 0},
		{"the same /64 is the same client", "2001:db8::2", time.Hour, 0},
		{"client", "2001:db8::ffff:0:0:3", time.Hour, 1000 * ms},
		{"the next /64 is another", "2001:db8:0:1::1", time.Hour, 0},
	} {
		if got := l.Take(ip(tc.from), start.Add(tc.at)); got != tc.wait {
			t.Errorf("%s: waits %v, want %v", tc.what, got, tc.wait)
		}
	}
}

func TestEvictionAdmitsNewClientsAndKeepsLimitedOnes(t *testing.T) {
	l, greedy := newTable(smallMemory).NewLimiter("", time.Second, 5), ip("192.0.2.1")
	var wg sync.WaitGroup
	var passed atomic.Int32
	for range 50 {
		wg.Go(func() {
			if l.Take(greedy, start) == 0 {
				passed.Add(1)
			}
		})
	}
	wg.Wait()
	if passed.Load() != 5 {
		t.Fatalf("%d passed at once, want 5", passed.Load())
	}
	a := ip("10.0.0.0")
	allocs := testing.AllocsPerRun(4*smallTableSlots, func() {
		a = a.Next()
		if l.Take(a, start) != 0 {
			t.Fatalf("%v is refused its first request", a)
		}
	})
	if wait := l.Take(greedy, start); allocs != 0 || wait == 0 {
		t.Errorf("%v allocations a client, and the greedy one waits %v", allocs, wait)
	}
}

func TestProxyDetection(t *testing.T) {
	for _, tc := range []struct {
		what            string
		ofFour          int
		forOthers, want bool
	}{
		{"most come through one proxy", 3, true, true},
		{"half is not most", 2, true, false},
		{"one busy client is no proxy", 4, false, false},
	} {
		var f ProxyDetector
		other := ip("10.0.0.0")
		for i := range 100 {
			other = other.Next()
			if i%4 < tc.ofFour {
				f.Sample(ip("192.0.2.1"), tc.forOthers, start)
			} else {
				f.Sample(other, true, start)
			}
		}
		if a, _, ok := f.Detected(start); ok != tc.want || (ok && a != ip("192.0.2.1")) {
			t.Errorf("%s: found %v, %v", tc.what, a, ok)
		}
		if _, _, ok := f.Detected(start.Add(time.Hour)); ok {
			t.Errorf("%s: it is never forgotten", tc.what)
		}
	}
}

func TestClientsBehindNAT64HaveTheirOwnKeys(t *testing.T) {
	for _, tc := range []struct {
		a, b string
		same bool
	}{
		{"64:ff9b::192.0.2.1", "64:ff9b::192.0.2.2", false},
		{"64:ff9b::192.0.2.1", "192.0.2.1", true},
		{"64:ff9b:1::192.0.2.1", "64:ff9b:1::192.0.2.2", false},
		{"64:ff9b:1:c000:2:100::", "64:ff9b:1:c000:2:200::", false},
		{"2001:db8::192.0.2.1", "2001:db8::192.0.2.2", true},
	} {
		if same := node.ClientKey(netip.MustParseAddr(tc.a)) == node.ClientKey(netip.MustParseAddr(tc.b)); same != tc.same {
			t.Errorf("%s and %s share a key: %v, want %v", tc.a, tc.b, same, tc.same)
		}
	}
}

func TestDelayedRequestsKeepTheRateOfTheirArrival(t *testing.T) {
	const stall = 10 * time.Second
	l, client := newTable(0).NewLimiter("", time.Second, 1), NamedClient([]byte("ann"))
	for at := time.Duration(0); at <= stall; at += time.Second {
		if q := l.CountDelayed(client, start.Add(at), stall-at); q.Wait > 0 {
			t.Errorf("the request that arrived at %v waits %v", at, q.Wait)
		}
	}
	if q := l.CountDelayed(client, start, stall); q.Wait != time.Second {
		t.Errorf("a request above the rate waits %v, want 1s", q.Wait)
	}
}
