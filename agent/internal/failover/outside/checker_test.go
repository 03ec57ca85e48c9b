package outside

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/doctor"
)

const (
	own, own6, private = "192.0.2.1", "2001:db8::1", "10.0.0.1"
	other, other6      = "198.51.100.2", "2001:db8::2"
	third              = "203.0.113.3"
)

type addrs = map[string]server

func TestLayouts(t *testing.T) {
	for name, c := range map[string]struct {
		layout
		finding   string
		challenge Outcome
	}{
		// Ordinary layouts.
		"three hosts":                     {layout{local: own, published: addrs{own: self, other: peer, third: peer}}, "", Passed},
		"a released agent":                {layout{local: own, published: addrs{own: self, other: released}}, "", Inconclusive},
		"CDN":                             {layout{local: own, published: addrs{other: cdn, third: cdn}}, "", Passed},
		"CDN that filters bots":           {layout{local: own, published: addrs{other: botFilter}}, "", Inconclusive},
		"CDN that cannot be reached":      {layout{local: own, published: addrs{other: off}}, "", Inconclusive},
		"proxy only for IPv4":             {layout{local: own6, published: addrs{other: cdn, own6: self}}, "", Passed},
		"private name":                    {layout{local: private, published: addrs{private: self, "10.0.0.2": off, "10.0.0.3": parked}}, "", Inconclusive},
		"name only in an internal view":   {layout{local: own, internal: private}, "", Inconclusive},
		"other server in the public view": {layout{local: own, internal: private, published: addrs{other: parked}}, "", Inconclusive},
		"NAT without loopback":            {layout{local: private, published: addrs{own: off, other: peer}}, "", Inconclusive},
		"NAT that shows the router":       {layout{local: private, published: addrs{own: parked}}, "", Inconclusive},
		"NAT only for IPv4":               {layout{local: private + " " + own6, published: addrs{own: off, own6: self}}, "", Inconclusive},
		"floating address":                {layout{local: third, published: addrs{own: off, other: peer}}, "", Inconclusive},
		"host without IPv6":               {layout{local: own, noIPv6: true, published: addrs{own: self, other6: off}}, "", Inconclusive},
		"broken IPv6":                     {layout{local: own + " " + own6, noIPv6: true, published: addrs{own: self, own6: self, other6: off}}, "", Inconclusive},
		"blocked port 53":                 {layout{local: own, noDNS: true, published: addrs{own: self, other: off}}, "", Inconclusive},
		"firewall between hosts":          {layout{local: own, beats: other, published: addrs{own: self, other: off}}, "", Inconclusive},
		"forwarded port":                  {layout{local: own, port: 8443, published: addrs{own: self, other: off}}, "", Inconclusive},
		"loopback":                        {layout{local: own, published: addrs{"127.0.0.1": off}}, "", Inconclusive},

		// Faults.
		"dead address":            {layout{local: own, published: addrs{own: self, other: off}}, "example.com points at 198.51.100.2, which does not respond", Failed},
		"dead address behind NAT": {layout{local: private, published: addrs{own: self, other: off}}, "198.51.100.2, which does not respond", Failed},
		"dead AAAA record":        {layout{local: own + " " + own6, published: addrs{own: self, other6: off}}, "2001:db8::2, which does not", Inconclusive},
		"parked AAAA record":      {layout{local: own + " " + own6, published: addrs{own: self, other6: parked}}, "another server responds", Failed},
		"closed firewall":         {layout{local: own, beats: other, published: addrs{own: self, other: off, third: peer}}, "198.51.100.2 (www2), which does not", Failed},
		"closed port 443":         {layout{local: own, published: addrs{own: self, other: only80}}, "fails on port 443", Passed},
		"failing agent":           {layout{local: own, published: addrs{own: self, other: failing}}, "cannot serve the name", Passed},
		"forgotten reload":        {layout{local: own, beats: other, published: addrs{own: self, other: otherSite}}, "does not have the name", Failed},

		// The missing certificate is the finding.
		"old server": {layout{local: own, published: addrs{other: parked}}, "", Failed},
		"no address": {layout{local: own}, "", Failed},
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, c.layout, []string{site}, func(w *world) {
				w.wantFinding(9*time.Second, "")
				w.wantFinding(25*time.Second, c.finding)
				w.wantFinding(20*time.Minute, c.finding)
				results := w.Diagnose(w.t.Context())
				hasFailed := slices.ContainsFunc(results, func(r doctor.Result) bool { return r.State == doctor.Fail })
				if len(results) == 0 || hasFailed != (c.finding != "") {
					t.Errorf("doctor gets %+v", results)
				}
				got := w.TestChallenge(w.t.Context(), site, "token", "token.key")
				if got.Outcome != c.challenge || (got.Outcome == Failed && !strings.Contains(got.Problem, site)) {
					t.Errorf("the challenge gives %+v, want the outcome %d", got, c.challenge)
				}
			})
		})
	}
}

func TestHostDiesAndReturns(t *testing.T) {
	// Behind NAT without loopback, only an earlier response shows that an address is dead.
	runWorld(t, layout{local: private, published: addrs{own: off, other: peer}}, []string{site}, func(w *world) {
		w.wantFinding(time.Minute, "")
		w.set(other, off)
		w.Recheck()
		time.Sleep(8 * time.Second)
		w.set(other, peer) // a restart
		w.wantFinding(20*time.Second, "")

		w.set(other, off)
		w.wantFinding(routineInterval+30*time.Second, other+", which does not respond")
		w.start([]string{site})
		w.wantFinding(30*time.Second, other+", which does not respond")
		time.Sleep(time.Hour)
		w.set(other, peer)
		w.wantFinding(maxRecheckDelay+10*time.Second, "")
	})
}

func TestDoctorWaitsForAFreshResult(t *testing.T) {
	runWorld(t, layout{local: own, published: addrs{own: self, other: peer}}, []string{site}, func(w *world) {
		time.Sleep(time.Minute)
		w.set(other, off)
		if got := w.Diagnose(w.t.Context()); len(got) != 1 || got[0].State != doctor.Fail || got[0].Do == "" {
			t.Errorf("got %+v, want a failure with a remedy", got)
		}
	})
}

func TestManyNames(t *testing.T) {
	var names []string
	for i := range 1000 {
		names = append(names, fmt.Sprint("site", i, ".example"))
	}
	runWorld(t, layout{local: own, published: addrs{own: self, other: peer}}, names, func(w *world) {
		for range 60 { // as if nodes came and went
			w.Recheck()
			time.Sleep(2 * time.Second)
		}
		w.mu.Lock()
		if limit := checkBurst + 121; w.reads > limit {
			t.Errorf("%d names were read in two minutes, want at most %d", w.reads, limit)
		}
		w.mu.Unlock()
		w.set(other, off)
		w.wantFinding(time.Minute, "at "+other+", which does not respond")
		if n := len(w.status().DNSAddresses); n > 2*maxNamesInStatus {
			t.Errorf("the status has %d addresses", n)
		}
		w.set(other, peer)
		w.wantFinding(15*time.Second, "")
	})
}

func TestResultsOfFailoverAreReused(t *testing.T) {
	runWorld(t, layout{local: own, published: addrs{own: off, other: off}}, nil, func(w *world) {
		for kind, want := range map[Kind]string{
			Serving: "", Unable: "example.com, api.example.com point at", Silent: "api.example.com points at",
		} {
			w.stop()
			w.listed = map[netip.Addr]Listed{
				netip.MustParseAddr(own):   {Response: Response{Kind: Serving}, Host: "www1", IsSelf: true},
				netip.MustParseAddr(other): {Response: Response{Kind: kind}, Host: "www2"},
			}
			w.start([]string{site, "api." + site})
			w.wantFinding(time.Minute, want)
		}
	})
}

func TestDeletedRecordsAreReported(t *testing.T) {
	runWorld(t, layout{local: own, published: addrs{own: self}}, []string{site}, func(w *world) {
		for _, published := range []addrs{nil, {own: self}} {
			time.Sleep(time.Minute)
			w.mu.Lock()
			w.layout.published = published
			w.mu.Unlock()
			got, want := w.Diagnose(w.t.Context()), 1-len(published)
			if f := w.status().Findings; len(f) != want || (got[0].State == doctor.Fail) != (want > 0) {
				t.Errorf("with the addresses %v, got %+v and %+v", published, f, got)
			}
		}
	})
}

func TestFaultFromAChallengeTestIsConfirmed(t *testing.T) {
	runWorld(t, layout{local: own, published: addrs{own: self, other: peer}}, []string{site}, func(w *world) {
		time.Sleep(time.Minute)
		w.set(other, off)
		w.TestChallenge(w.t.Context(), site, "token", "token.key")
		w.wantFinding(30*time.Second, "does not respond")
	})
}

// publish replaces the name's addresses.
func (w *world) publish(servers addrs) {
	for addr, s := range servers {
		w.set(addr, s)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.layout.published = servers
}

func TestNameThatLeavesTheAgents(t *testing.T) {
	for s, want := range map[server]string{off: "correct the record", parked: "domain has not expired", cdn: "", botFilter: ""} {
		for _, restarts := range []bool{false, true} {
			runWorld(t, layout{local: own, published: addrs{own: self}}, []string{site}, func(w *world) {
				w.wantFinding(time.Minute, "")
				w.publish(addrs{other: s})
				if restarts {
					w.start([]string{site})
				}
				w.wantFinding(routineInterval+time.Minute, want)
				w.publish(addrs{own: self})
				w.wantFinding(routineInterval+time.Minute, "")
			})
		}
	}
}

func TestOnlyAnotherHostShowsThatThePortIsOpen(t *testing.T) {
	runWorld(t, layout{local: own, published: addrs{own: self}}, []string{site}, func(w *world) {
		for _, step := range []struct {
			from string
			port int
			want state
		}{{own, httpsPort, stateUnknown}, {other, httpPort, stateUnknown}, {other, httpsPort, stateServing}} {
			time.Sleep(time.Minute)
			w.RecordConn(&net.TCPAddr{IP: net.ParseIP(step.from)}, &net.TCPAddr{IP: net.ParseIP(own), Port: step.port})
			if got := w.status().DNSAddresses[0].State; got != string(step.want) {
				t.Errorf("after %+v, the address is %s", step, got)
			}
		}
		w.wantFinding(visitMemory, "")
		if got := w.Diagnose(w.t.Context()); len(got) != 1 || got[0].State != doctor.Note {
			t.Errorf("without visits, doctor says %+v", got)
		}
	})
}
