package acme

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"backhand/agent/internal/failover/dnszone"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// longLivedTXT gives the challenge records of apex a TTL that the agent did not choose.
const longLivedTXT = "_acme-challenge.example.test. 300 TXT foreign"

// wantPostponed checks that the order for name is open, has not failed, and waits for about 300 s.
func wantPostponed(t *testing.T, m *Manager, name string) {
	t.Helper()
	a := m.records[name].attempts
	wait := time.Until(a.Next)
	if !a.hasOrder() || a.Failures != 0 || a.LastError != "" || wait < 4*time.Minute || wait > 301*time.Second {
		t.Fatalf("%s is not postponed: %d failures, waits for %v; %s", name, a.Failures, wait, report(m))
	}
}

func TestOrdersThatShareTXTNameAreOneTTLApart(t *testing.T) {
	lab.Long(t)
	const alias, unrelated = "a.alias.example.test", "a.other.example.test"
	f := newDNSFixture(t, apex, wildcard, alias, unrelated)
	f.zone.Add(t, longLivedTXT, "_acme-challenge."+alias+". CNAME _acme-challenge.example.test.")
	var removals atomic.Int32
	f.zone.Refuse(func(q *dns.Msg) bool {
		if isRemoval(q) {
			removals.Add(1)
		}
		return false
	})
	m := f.start("", Handover{})
	m.orderAll(t.Context())
	wantPostponed(t, m, wildcard)
	wantPostponed(t, m, alias)
	if m.Certificate(apex) == nil || m.Certificate(unrelated) == nil || removals.Load() != 2 {
		t.Fatalf("want only two records and their certificates, got %d: %s", removals.Load(), report(m))
	}

	clear(m.cachedTXT) // the TTL passes
	m.records[wildcard].attempts.Next, m.records[alias].attempts.Next = time.Now(), time.Now()
	attempts := m.records[alias].attempts.Count
	m.orderAll(t.Context())
	f.want("after one TTL", m, 4, 1, true)
	if m.records[alias].attempts.Count != attempts {
		t.Error("the third order contacted the CA although it has to wait again")
	}
}

func TestCachedTXTOutlivesProcessAndName(t *testing.T) {
	lab.Long(t)
	f := newDNSFixture(t, apex)
	f.zone.Add(t, longLivedTXT)
	f.settings.Solver.PropagationTimeout = 0 // the TTL must come from the resolver
	dir := t.TempDir()
	old := f.start(dir, Handover{})
	old.orderAll(t.Context())
	state, resume := old.HandOver()
	resume()
	f.settings.Names, f.settings.DNSNames = []string{wildcard}, []string{wildcard}
	old.Configure(f.settings)
	for name, m := range map[string]*Manager{"reload": old, "restart": f.start(dir, Handover{}), "upgrade": f.start("", state)} {
		t.Run(name, func(t *testing.T) {
			m.orderAll(t.Context())
			wantPostponed(t, m, wildcard)
		})
	}
}

// One node has a domain validated while another, which has only the wildcard, adds its record.
func TestValidationByPeerPostponesOrder(t *testing.T) {
	lab.Long(t)
	f := newDNSFixture(t, apex)
	f.zone.Add(t, longLivedTXT)
	first := f.start("", Handover{})
	f.settings.Names, f.settings.DNSNames = []string{wildcard}, []string{wildcard}
	second := f.start("", Handover{})
	first.peers[node.ID{}] = &peer{node: &node.Node{}, ctx: t.Context(), wantedNames: map[string]bool{}}
	first.cfg.Send = func(_ context.Context, _ *node.Node, message []byte) ([]byte, error) {
		return second.HandleSync(&node.Node{}, message)
	}
	f.zone.Refuse(func(q *dns.Msg) bool {
		if q.Opcode == dns.OpcodeUpdate {
			f.zone.Refuse(nil)
			first.orderAll(t.Context())
		}
		return false
	})
	second.orderAll(t.Context())
	f.want("after both attempts", second, 2, 1, false)
	if a := second.records[wildcard].attempts; first.Certificate(apex) == nil || a.Failures != 0 || time.Until(a.Next) < 4*time.Minute {
		t.Errorf("first: %s; second: %s", report(first), report(second))
	}
}

func TestRenewalWaitsForCacheWithinBounds(t *testing.T) {
	for name, c := range map[string]struct {
		validFor time.Duration
		value    string
		wait     time.Duration
	}{
		"long TTL":            {30 * day, "new", time.Hour},
		"expired certificate": {-day, "new", time.Hour},
		"about to expire":     {30 * time.Minute, "new", 0},
		"same value":          {30 * day, "old", 0},
	} {
		t.Run(name, func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				w.start(1)
				m := w.running[1]
				w.stop(1)
				cert, err := pemBundle{PEM: issueCert(site, time.Now().Add(c.validFor-90*day))}.parse(site)
				if err != nil {
					w.t.Fatal(err)
				}
				m.markCached(apex, dnszone.Record{Name: "txt.", Value: "old"}, day)
				r := &record{cert: cert, challenge: dnszone.Record{Name: "txt.", Value: c.value}}
				if got := max(time.Until(m.nextAttemptTime(r)), 0).Round(time.Minute); got != c.wait {
					w.t.Errorf("waits for %v, want %v", got, c.wait)
				}
			})
		})
	}
}

func FuzzCachedTXT(f *testing.F) {
	f.Add([]byte(`{"a": null, "b": {"name": "a.", "value": "v", "until": "9999-01-01T00:00:00Z"}}`))
	f.Add([]byte("null"))
	f.Fuzz(func(t *testing.T, text []byte) {
		all := parseCachedTXT(text)
		if _, err := json.Marshal(all); err != nil || all == nil {
			t.Errorf("got %v, %v", all, err)
		}
		for _, c := range all {
			if time.Until(c.Until) > maxCacheWait+lookupMargin {
				t.Errorf("orders wait until %v", c.Until)
			}
		}
	})
}
