package dnszone

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"backhand/agent/internal/failover/dnszone/dnstest"
)

func TestWaitForSilentServerIsBounded(t *testing.T) {
	a, b := []string{"a"}, []string{"b"}
	silent, lagging := pollResult{have: a, silent: b}, pollResult{have: a, lack: b}
	none := pollResult{silent: []string{"a", "b"}}
	for name, c := range map[string]struct {
		first, then pollResult
		deadSince   time.Duration
		want        time.Duration
	}{
		"dead":                 {silent, silent, 0, shortSilence},
		"known to be dead":     {silent, silent, time.Minute, 0},
		"dead long ago":        {silent, silent, deadPeriod, shortSilence},
		"one lost datagram":    {silent, lagging, 0, 5 * time.Minute},
		"back but lagging":     {lagging, lagging, time.Minute, 5 * time.Minute},
		"lagging, then silent": {lagging, silent, 0, longSilence},
		"all dead":             {none, none, time.Minute, longSilence},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &Solver{PropagationTimeout: 5 * time.Minute}
			if c.deadSince > 0 {
				for range 2 { // the second order must not extend the period
					s.deadServers.add("b")
					time.Sleep(c.deadSince / 2)
				}
			}
			start := time.Now()
			s.pollUntilSettled(t.Context(), func(first bool) pollResult {
				if first {
					return c.first
				}
				return c.then
			})
			if got := time.Since(start); got < c.want || got >= c.want+maxPollDelay {
				t.Errorf("%s: waited for %v, want about %v", name, got, c.want)
			}
		})
	}
}

func TestOnlyFirstOrderWaitsForDeadServer(t *testing.T) {
	t.Parallel()
	s, _ := newSolver(t, append(dnstest.Zone("example.test.", "127.0.0.1", "127.0.0.2"), testTXT)...)
	dead := dnstest.Start(t, "127.0.0.2:"+s.Port)
	s.Resolvers = append([]string{dead.Addr}, s.Resolvers...)
	var queries atomic.Int32
	dead.Refuse(func(*dns.Msg) bool { queries.Add(1); return true })
	s.PropagationTimeout = time.Millisecond
	must(t, waitForRecord(t.Context(), s))

	queries.Store(0)
	s.PropagationTimeout = time.Minute
	must(t, waitForRecord(t.Context(), s))
	if queries.Load() > 1 {
		t.Errorf("the second order sent %d queries to the dead server, want one", queries.Load())
	}

	// A late response, here one without the record, is not awaited.
	dead.Refuse(func(*dns.Msg) bool {
		select {
		case <-t.Context().Done():
		case <-time.After(queryTimeout * 9 / 10):
		}
		return false
	})
	s.PropagationTimeout = time.Millisecond
	must(t, waitForRecord(t.Context(), s))
}

func TestWaitReturnsServedTTL(t *testing.T) {
	t.Parallel()
	s, server := newSolver(t, dnstest.Zone("example.test.", "127.0.0.1")...)
	want := func(when string, want time.Duration) {
		t.Helper()
		ttl, err := s.Wait(t.Context(), testRecord)
		ttl = s.ConfirmTTL(t.Context(), testRecord, ttl)
		if ttl != want || err != nil {
			t.Errorf("%s: got %v, %v; want %v", when, ttl, err, want)
		}
	}
	must(t, s.Add(t.Context(), testRecord))
	want("after a dynamic update", 0)
	must(t, s.Remove(t.Context(), testRecord))
	s.PropagationTimeout = 0
	want("with an invisible record", assumedTTL)
	server.Add(t, testRecord.Name+" 120 TXT one")
	want("from the resolver", 2*time.Minute)
	s.PropagationTimeout = time.Minute
	want("from the name server", 2*time.Minute)
}

func TestSplitHorizonErrorsNameResolvers(t *testing.T) {
	t.Parallel()
	s, internal := newSolver(t, dnstest.Zone("example.test.", "127.0.0.1")...)
	s.PropagationTimeout = time.Millisecond
	wantError(t, waitForRecord(t.Context(), s), "has not reached", "acme.dns.resolvers")
	internal.Refuse(func(m *dns.Msg) bool { return !m.RecursionDesired })
	wantError(t, waitForRecord(t.Context(), s), "no name server", "acme.dns.resolvers")
	wantError(t, s.Add(t.Context(), testRecord), "cannot add", "acme.dns.resolvers")
}
