package dnsfailover

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/failover/outside"
	"backhand/gossip/doctor"
	"backhand/status"
)

// testCluster calls f with three published hosts that have been running for a minute.
func testCluster(t *testing.T, provider string, f func(w *world, a, b, c *host)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, provider, 3, 1)
		for _, h := range w.hosts {
			h.start()
		}
		w.wait(time.Minute)
		f(w, w.hosts[0], w.hosts[1], w.hosts[2])
	})
}

// expectZone waits, and then compares the last digits of the published addresses with want.
func (w *world) expectZone(after time.Duration, want string) {
	w.t.Helper()
	w.wait(after)
	got := ""
	for _, a := range w.zone(0) {
		got += fmt.Sprint(a.As4()[3])
	}
	if got != want {
		w.t.Errorf("after %v, the zone has %q, want %q", after, got, want)
	}
}

func (w *world) expectWrites(low, high int) {
	w.t.Helper()
	if w.writes < low || w.writes > high {
		w.t.Errorf("%d writes, want %d to %d", w.writes, low, high)
	}
}

// expectText requires that got contains want, or that both are empty.
func (w *world) expectText(got, want string) {
	w.t.Helper()
	if !strings.Contains(got, want) || (want == "" && got != "") {
		w.t.Errorf("got %q, want %q", got, want)
	}
}

func (h *host) findings() (text string) {
	var info status.Info
	h.keeper.addStatus(&info, time.Now())
	for _, f := range info.Findings {
		text += f.Text + "\n"
	}
	return text
}

// check runs the check of backhand doctor on the host.
func (h *host) check(ctx context.Context) (state doctor.State, text string) {
	k := &keeper{set: h.keeper.set, settings: h.settings, history: history{ours: h.keeper.history.ours}}
	h.mu.Unlock()
	defer h.mu.Lock()
	r := k.check(ctx)
	return r.State, r.Text
}

func TestDeadHostLeavesAndReturns(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, _, c *host) {
		for range 2 { // the first failure does not delay the second removal
			c.stop()
			w.expectZone(10*time.Second, "123")
			w.expectZone(5*time.Second, "12")
			c.start()
			w.expectZone(29*time.Second, "12")
			w.expectZone(6*time.Second, "123")
		}
		w.expectWrites(4, 4)
		w.expectText(a.findings(), "")
		for _, h := range []string{"www1", "www2"} {
			if n := strings.Count(strings.Join(w.log, "\n"), h+" reports: removed 192.0.2.3 from example.com: it does not respond"); n != 2 {
				t.Errorf("%s reports %d removals, want 2", h, n)
			}
		}
	})
}

func TestHostThatDiesRightAfterItsReturn(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, _, _, c *host) {
		c.isFirewalled = true
		w.expectZone(20*time.Second, "123")
		w.expectWrites(2, 4)
		c.isFirewalled = false
		w.wait(3 * time.Second)
		c.stop()
		w.expectZone(15*time.Second, "12")
	})
}

func TestFailedRemovalStaysVisible(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, b, c *host) {
		w.providerErr = errors.New("BADSIG")
		c.stop()
		w.wait(15 * time.Second)
		w.setZone(a.addr, b.addr)
		w.wait(30 * time.Second)
		w.expectText(a.keeper.listAddresses(decision{}, time.Now())[2].Reason, "can fail for another 3")
		w.wait(6 * time.Minute)
		w.expectText(a.findings(), "BADSIG")
		w.wait(6 * time.Minute)
		a.memory.forget(func(netip.Addr) bool { return true })
		w.expectText(a.findings(), "")
		c.start()
		w.wait(65 * time.Second)
		w.expectText(a.findings(), "www3 is serving, but has not updated")
	})
}

func TestRemovalsAreSpaced(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, _, b, c *host) {
		b.stop()
		c.stop()
		w.expectZone(20*time.Second, "13")
		w.expectZone(6*time.Second, "1")
	})
}

func TestDrainWaitsForSecondariesAndCaches(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, b, _ *host) {
		b.lag, w.template.TTL = 40*time.Second, 5*time.Minute
		w.wait(3 * time.Second)
		w.expectText(a.findings(), "a TTL of 5m0s")
		a.Drained = true
		w.expectText(a.progress().Wait, "removing 192.0.2.1")
		w.expectZone(5*time.Second, "23")
		w.template.TTL = time.Minute // resolvers still have the old one
		w.wait(30 * time.Second)
		w.expectText(a.progress().Wait, "on some name servers")
		w.wait(335 * time.Second)
		w.expectText(a.progress().Wait, "caches expire in")
		w.wait(10 * time.Second)
		w.expectText(a.progress().Wait, "")
		a.Drained = false
		w.expectText(a.progress().Wait, "does not point at 192.0.2.1 yet")
		w.expectZone(5*time.Second, "123")
		w.expectText(a.progress().Wait, "")
	})
}

func TestDrainedHostIsTheLastResort(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, b, c *host) {
		a.Drained, b.Drained = true, true
		w.expectZone(10*time.Second, "3")
		c.Drained = true
		w.expectZone(time.Hour, "3")
		w.expectText(c.progress().Wait, "no other published host can take its clients")
		b.stop()
		c.stop()
		w.expectZone(20*time.Second, "1")
	})
}

func TestOnlyAHostWithALocalFaultWithdraws(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, b, c *host) {
		a.CanServe, b.CanServe, c.CanServe = false, false, false
		w.expectZone(time.Hour, "123")
		a.CanServe, b.CanServe = true, true
		w.expectZone(15*time.Second, "12")
		c.side = 1
		w.expectZone(time.Hour, "12")
		w.expectWrites(1, 1)
	})
}

func TestHostThatIsCutOffRemovesNobody(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, b, _ *host) {
		a.isOffline = true
		w.expectZone(time.Hour, "23")
		w.expectWrites(1, 1)
		w.expectText(a.findings(), "responds over IPv4")
		w.expectText(b.findings(), "omits 192.0.2.1 (www1), which sends beats")
	})
	testCluster(t, "rfc2136", func(w *world, a, b, c *host) {
		a.side, a.CanServe, b.cannotRead, c.cannotRead = 1, false, true, true
		w.expectZone(time.Hour, "123")
	})
}

func TestCertificatesComeFirst(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, b, c *host) {
		c.MissingCertificates = 1 // a reload has added a site
		w.expectZone(time.Minute, "123")
		w.setZone(a.addr, b.addr)
		w.expectZone(time.Minute, "12")
		w.expectText(c.progress().Wait, "waiting for certificates")
		a.MissingCertificates, b.MissingCertificates = 1, 1 // no host can obtain it
		w.expectZone(5*time.Second, "123")

		a.LacksCertificate, b.LacksCertificate, c.LacksCertificate = true, true, true
		w.setZone()
		w.wait(time.Minute)
		if len(w.zone(0)) != 1 {
			t.Errorf("a new name has %v, want one address for the CA", w.zone(0))
		}
	})
}

func TestNameThatPointsElsewhereIsLeftAlone(t *testing.T) {
	for _, change := range []func(*world){
		func(w *world) { w.setZone(foreignAddr) },
		func(w *world) { w.template.IsAlias = true },
		func(w *world) { w.template.OtherVersion = []netip.Addr{netip.MustParseAddr("2001:db8::9")} },
	} {
		testCluster(t, "cloudflare", func(w *world, a, _, _ *host) {
			w.setZone()
			change(w)
			w.wait(time.Hour)
			w.expectWrites(0, 0)
			w.expectText(a.findings(), "left alone")
		})
	}
}

func TestClosedFirewall(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, b, c *host) {
		c.isFirewalled = true
		w.expectZone(55*time.Minute, "123")
		w.expectWrites(2, 28)
		w.expectText(a.findings(), "192.0.2.3 (www3), which does not respond on port 443")

		a.start() // from now on, probes have never worked
		b.start()
		w.writes = 0
		w.expectZone(time.Hour, "123")
		w.expectWrites(0, 0)

		w.setZone(a.addr, b.addr) // as if the address of a new host were mistyped
		c.start()
		w.expectZone(time.Hour, "12")
		w.expectText(c.findings(), "no probe from another host has arrived")
	})
}

func TestProviderOutage(t *testing.T) {
	testCluster(t, "cloudflare", func(w *world, a, b, _ *host) {
		w.providerErr, a.Drained = errors.New("status 500"), true
		w.expectZone(time.Hour, "123")
		w.expectWrites(30, 65)
		w.expectText(a.findings(), "cannot change the IPv4 addresses of example.com: status 500")
		w.expectText(a.progress().Wait, "status 500")
		w.expectText(b.findings(), "www1 is drained, but has not updated")

		state, text := b.check(t.Context())
		w.expectText(string(state), string(doctor.Fail))
		w.expectText(text, "status 500")

		w.providerErr = nil
		w.expectZone(65*time.Second, "23")
		w.expectText(a.findings(), "")
	})
}

func TestHookThatChangesNothing(t *testing.T) {
	testCluster(t, "hook", func(w *world, a, _, _ *host) {
		w.ignoresWrites, a.Drained = true, true
		w.wait(time.Minute)
		w.expectWrites(1, 1)
		w.wait(10 * time.Second)
		w.expectText(a.findings(), "have not shown the change")
	})
}

func TestWithoutProvider(t *testing.T) {
	testCluster(t, "", func(w *world, a, _, c *host) {
		w.expectText(a.findings(), "")
		a.Drained = true
		c.stop()
		w.wait(15 * time.Second)
		w.expectWrites(0, 0)
		w.expectText(a.findings(), "example.com points at 192.0.2.3 (www3), which does not respond")
		w.expectText(a.progress().Wait, "")
		w.expectText(fmt.Sprint(a.progress().Warnings), "still points at 192.0.2.1")
	})
}

func TestAnycastLagGivesOneEvent(t *testing.T) {
	testCluster(t, "cloudflare", func(w *world, a, b, c *host) {
		w.isAnycast, a.lag, b.lag = true, 30*time.Second, 30*time.Second
		c.stop()
		w.expectZone(2*time.Minute, "12")
		w.expectWrites(1, 2)
		if a.events != 1 || b.events != 1 {
			t.Errorf("the hosts report %d and %d changes, want 1 each", a.events, b.events)
		}
		b.Drained = true
		w.expectZone(38*time.Second, "1")
		b.Drained = false
		w.expectZone(20*time.Second, "12")
	})
}

func TestExhaustedWritesAreReported(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, _, _ *host) {
		for range maxWrites + 1 {
			a.Drained = !a.Drained
			w.wait(10 * time.Second)
		}
		w.expectText(a.findings(), "used up its writes to the IPv4 addresses of example.com, so the change of 192.0.2.1 waits")
		w.expectZone(budgetPeriod, "23")
		w.expectText(a.findings(), "")
	})
}

func TestStaleNameServerIsNamed(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, _, c *host) {
		w.stuck = w.zone(0)
		c.stop()
		w.expectZone(15*time.Second, "12")
		a.memory.forget(func(netip.Addr) bool { return true })
		w.wait(50 * time.Second)
		w.expectText(a.findings(), "")
		w.wait(15 * time.Second)
		w.expectText(a.findings(), "the name server stuck still gives clients 192.0.2.3 for example.com")
		if row := a.keeper.listAddresses(decision{}, time.Now())[2]; !row.Failing {
			t.Errorf("got %+v, want a failing address", row)
		}
		w.stuck = nil
		w.wait(15 * time.Second)
		w.expectText(a.findings(), "")
	})
}

func TestStaleNameServerHidesNoRefusedKey(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, _, c *host) {
		w.stuck = w.zone(0)
		c.stop()
		w.expectZone(15*time.Second, "12")
		_, text := a.check(t.Context())
		w.expectText(text, "the name server stuck still gives clients 192.0.2.3")
		w.providerErr = errors.New("the key is refused")
		_, text = a.check(t.Context())
		w.expectText(text, "the key is refused")
	})
}

func TestDeadPrimaryHidesNoDeadAddress(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, _, c *host) {
		w.primaryErr = errors.New("the primary does not respond")
		c.stop()
		w.expectZone(time.Minute, "123")
		w.expectText(a.findings(), "the primary does not respond; allow DNS queries")
		w.expectText(a.findings(), "example.com points at 192.0.2.3 (www3), which does not respond")
		w.primaryErr = nil
		w.expectZone(5*time.Second, "12")
	})
}

func TestHookIsNotRunWithAnOutdatedSet(t *testing.T) {
	testCluster(t, "hook", func(w *world, a, b, _ *host) {
		w.wait(10 * time.Second) // past the periodic comparison
		w.newest, a.Drained = []netip.Addr{a.addr, b.addr}, true
		w.wait(20 * time.Second)
		w.expectWrites(0, 0)
		w.newest = nil
		w.expectZone(30*time.Second, "23")
	})
}

func TestOnlyAProbeForItsAddressConfirmsAHost(t *testing.T) {
	testCluster(t, "rfc2136", func(w *world, a, b, c *host) {
		w.setZone(a.addr, b.addr)
		c.isFirewalled = true
		c.start()
		component := &Component{}
		component.keepers.Store(&[]*keeper{c.keeper})
		probe := func(name string, addr netip.Addr) bool {
			w.mu.Unlock()
			defer w.mu.Lock()
			_, ok := component.AnswerProbe(name, addr)
			return ok
		}
		if probe("example.com", foreignAddr) || probe("example.com", netip.Addr{}) || probe("example.org", c.addr) {
			t.Error("the host responds for another address or name")
		}
		w.expectZone(time.Minute, "12")
		probe("example.com", c.addr)
		w.expectZone(5*time.Second, "123")
	})
}

func TestLostAddressIsNeverPublished(t *testing.T) {
	for name, local := range map[string]string{"renumbered": "198.51.100.7", "NAT has changed": "10.0.0.3"} {
		t.Run(name, func(t *testing.T) {
			testCluster(t, "rfc2136", func(w *world, _, _, c *host) {
				c.local, c.isFirewalled = []netip.Addr{netip.MustParseAddr(local)}, true
				c.start()
				w.expectZone(time.Hour, "12")
				w.expectWrites(1, 2)
				w.expectText(c.findings(), "list of hosts")
			})
		})
	}
	testCluster(t, "rfc2136", func(w *world, a, b, c *host) {
		c.local, c.isFirewalled = []netip.Addr{foreignAddr}, true
		for _, h := range w.hosts { // the others never reach it, but receive its beats
			h.start()
		}
		w.expectZone(time.Minute, "12")
		a.stop()
		b.stop()
		w.expectZone(time.Hour, "12")
	})
}

func TestTranslatedAddressIsPublished(t *testing.T) {
	for name, local := range map[string]string{"floating": "198.51.100.7", "NAT": "10.0.0.3"} {
		t.Run(name, func(t *testing.T) {
			testCluster(t, "rfc2136", func(w *world, a, b, c *host) {
				c.local = []netip.Addr{netip.MustParseAddr(local)}
				w.expectZone(time.Hour, "123")
				w.expectText(c.findings(), "")
				c.Drained = true
				w.expectZone(10*time.Second, "12")
				a.stop()
				b.stop()
				w.expectZone(time.Minute, "3")
			})
		})
	}
}

func TestAnotherServerKeepsNoHostPublished(t *testing.T) {
	for _, kind := range []outside.Kind{outside.Foreign, outside.Connected, outside.OtherSite} {
		testCluster(t, "rfc2136", func(w *world, _, _, c *host) {
			c.stop()
			c.successor = kind
			w.expectZone(15*time.Second, "12")
		})
	}
	// A released agent, one at its connection limit, and one that lacks [dns_failover].
	for _, kind := range []outside.Kind{outside.Unmanaged, outside.Connected, outside.OtherSite} {
		testCluster(t, "rfc2136", func(w *world, _, _, c *host) {
			c.successor = kind
			w.expectZone(time.Hour, "123")
			w.expectWrites(0, 0)
		})
	}
}

func TestMissingHostIsReportedUntilForgotten(t *testing.T) {
	const text = "www3 (192.0.2.3) has left DNS without a drain"
	testCluster(t, "rfc2136", func(w *world, a, b, c *host) {
		b.Drained = true
		w.wait(10 * time.Second)
		b.stop()
		c.stop()
		w.wait(2 * time.Hour)
		a.start()
		w.wait(time.Minute)
		if got := a.findings(); !strings.Contains(got, text) || strings.Contains(got, "www2") {
			t.Errorf("got %q, want only %q", got, text)
		}
		component := &Component{}
		component.keepers.Store(&[]*keeper{a.keeper})
		w.expectText(fmt.Sprint(component.Forget(func(name string, _ netip.Addr) bool { return name == "www3" })), "www3")
		a.start()
		w.wait(time.Minute)
		w.expectText(a.findings(), "")
	})
}

func TestHostIsKnownByAddress(t *testing.T) {
	one, two, private := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("10.0.0.1")
	f := config.DNSFailover{Hosts: map[string][]netip.Addr{"www1": {one}, "www2": {two}}}
	for _, c := range []struct {
		name, previous string
		local          []netip.Addr
		want           string
	}{
		{"vps-4711", "", []netip.Addr{two}, "www2"},
		{"www1", "www1", []netip.Addr{two}, "www2"},
		{"www2", "", []netip.Addr{one, two}, "www2"},
		{"www2", "www1", []netip.Addr{private}, "www2"}, // a copy of a disk
		{"vps-4711", "www2", []netip.Addr{private}, "www2"},
		{"vps-4711", "www9", []netip.Addr{private}, ""},
	} {
		m := memory{save: func(Saved) {}, state: Saved{Host: c.previous}}
		if got := m.identify(f, c.name, c.local); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
