package acme

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"backhand/agent/internal/failover/dnszone"
	"backhand/agent/internal/failover/dnszone/dnstest"
	"backhand/gossip/gossiptest/lab"
)

// dnsFixture holds the test CA pebble and a name server. Tests place orders by calling orderAll
// directly instead of running the Manager.
type dnsFixture struct {
	t        *testing.T
	zone     *dnstest.Server
	settings Settings
	orders   atomic.Int32
}

func newDNSFixture(t *testing.T, names ...string) *dnsFixture {
	t.Parallel()
	port := fmt.Sprint(lab.Port(t))
	f := &dnsFixture{t: t, zone: dnstest.Start(t, "127.0.0.1:"+port, dnstest.Zone(apex+".", "127.0.0.1")...)}
	pebble, _, _ := newPebbleWithResolver(f.zone.Addr, 0, "", "default", "short")
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isOrder(r) {
			f.orders.Add(1)
		}
		pebble.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	f.settings = Settings{
		Names: names, DNSNames: names, Directory: server.URL + "/dir", Roots: x509.NewCertPool(), Secret: []byte("shared"),
		Solver: &dnszone.Solver{Timeout: time.Minute, Resolvers: []string{f.zone.Addr}, PropagationTimeout: time.Minute, Port: port},
	}
	f.settings.Solver.Provider = dnszone.NewRFC2136(f.settings.Solver, f.zone.Addr, dnstest.KeyName, "hmac-sha256", []byte(dnstest.Key))
	f.settings.Roots.AddCert(server.Certificate())
	return f
}

func (f *dnsFixture) start(dir string, state Handover) *Manager {
	m := New(Config{Dir: dir, Log: slog.New(slog.DiscardHandler)})
	m.TakeOver(state)
	m.Configure(f.settings)
	return m
}

// startOrder starts a certificate order and returns once its TXT record is in the zone. The
// returned function cancels the order and waits for it to end.
func (f *dnsFixture) startOrder(m *Manager) (stop func()) {
	f.zone.Refuse(func(q *dns.Msg) bool { return q.Question[0].Qtype == dns.TypeTXT })
	ctx, cancel := context.WithCancel(f.t.Context())
	done := make(chan struct{})
	go func() { defer close(done); m.orderAll(ctx) }()
	lab.Eventually(f.t, time.Minute, func() error {
		if len(f.zone.Values()) == 0 {
			return fmt.Errorf("no record: %s", report(m))
		}
		return nil
	})
	return func() { cancel(); <-done; f.zone.Refuse(nil) }
}

func (f *dnsFixture) want(when string, m *Manager, orders int32, records int, issued bool) {
	f.t.Helper()
	if f.orders.Load() != orders || len(f.zone.Values()) != records || (m.Certificate(site) != nil) != issued {
		f.t.Fatalf("%s: %d orders and the records %q, want %d and %d; %s", when, f.orders.Load(), f.zone.Values(), orders, records, report(m))
	}
}

func report(m *Manager) string { return fmt.Sprint(m.Report()) }

func isRemoval(q *dns.Msg) bool {
	return q.Opcode == dns.OpcodeUpdate && q.Ns[0].Header().Class != dns.ClassINET
}

func TestDNSChallengeAtPebble(t *testing.T) {
	for _, name := range []string{apex, wildcard} {
		t.Run(name, func(t *testing.T) {
			f := newDNSFixture(t, name)
			f.zone.Add(t, "_acme-challenge.example.test. CNAME proof.example.test.", "proof.example.test. TXT foreign")
			f.settings.Profile = "missing"
			m := f.start(t.TempDir(), Handover{})
			m.orderAll(t.Context())
			if !strings.Contains(report(m), `"missing" (it offers default, short); correct or remove acme.profile`) {
				t.Errorf("with an unknown profile: %s", report(m))
			}
			f.settings.Profile = "short"
			m.Configure(f.settings)
			m.orderAll(t.Context())
			f.want("after the order", m, 1, 1, name == wildcard)
			leaf := m.Certificate("").Leaf
			if !slices.Equal(leaf.DNSNames, []string{name}) || leaf.NotAfter.Sub(leaf.NotBefore) > 500*time.Second {
				t.Errorf("got a certificate for %q until %v", leaf.DNSNames, leaf.NotAfter)
			}
		})
	}
}

func TestTXTRecordIsRemovedAfterFailedValidation(t *testing.T) {
	f := newDNSFixture(t, wildcard)
	// Make the validation fail by refusing the CA's TXT queries. The CA's queries ask for
	// recursion, which distinguishes them from the agent's queries.
	f.zone.Refuse(func(q *dns.Msg) bool { return q.Question[0].Qtype == dns.TypeTXT && q.RecursionDesired })
	m := f.start(t.TempDir(), Handover{})
	m.orderAll(t.Context())
	f.want("after the failure", m, 1, 0, false)
	if !strings.Contains(report(m), dnsRemedy) {
		t.Errorf("report: %s", report(m))
	}
}

func TestRefusedUpdateKeepsOrderOpen(t *testing.T) {
	f := newDNSFixture(t, wildcard)
	f.zone.Refuse(func(q *dns.Msg) bool { return q.Opcode == dns.OpcodeUpdate })
	m := f.start(t.TempDir(), Handover{})
	m.orderAll(t.Context())
	if states, problems := m.Report(); !strings.Contains(states[0].LastError, "REFUSED; check acme.dns.server") || problems != nil {
		t.Errorf("report: %s", report(m))
	}
	f.zone.Refuse(nil)
	m.Configure(f.settings)
	m.orderAll(t.Context())
	f.want("after a reload", m, 1, 0, true)
}

func TestFailedRemovalIsReportedAndRetried(t *testing.T) {
	f := newDNSFixture(t, wildcard)
	f.zone.Refuse(isRemoval)
	m := f.start(t.TempDir(), Handover{})
	m.orderAll(t.Context())
	f.want("after the order", m, 1, 1, true)
	if !strings.Contains(report(m), "delete the value "+f.zone.Values()[0]) {
		t.Errorf("report: %s", report(m))
	}
	f.zone.Refuse(nil)
	m.Configure(Settings{}) // even without the provider and the name
	m.orderAll(t.Context())
	f.want("after a reload", m, 1, 0, false)
	if strings.Contains(report(m), "TXT") {
		t.Errorf("report: %s", report(m))
	}
}

func TestTXTRecordIsRemovedAtShutdown(t *testing.T) {
	f := newDNSFixture(t, wildcard)
	m := f.start(t.TempDir(), Handover{})
	f.startOrder(m)()
	f.want("after the shutdown", m, 1, 0, false)
}

func TestTXTRecordIsRemovedAfterCrash(t *testing.T) {
	f := newDNSFixture(t, wildcard)
	dir, atCrash := t.TempDir(), t.TempDir()
	m := f.start(dir, Handover{})
	stop := f.startOrder(m)
	if err := os.CopyFS(atCrash, os.DirFS(dir)); err != nil {
		t.Error(err)
	}
	f.zone.Refuse(func(*dns.Msg) bool { return true })
	stop()
	f.want("after the crash", m, 1, 1, false)
	f.settings.Names = nil // so that no order removes it
	m = f.start(atCrash, Handover{})
	m.orderAll(t.Context())
	f.want("after the restart", m, 1, 0, false)
}

func TestUpgradeContinuesDNSChallenge(t *testing.T) {
	for name, wanted := range map[string]bool{"continued": true, "abandoned": false} {
		t.Run(name, func(t *testing.T) {
			f := newDNSFixture(t, wildcard)
			m := f.start("", Handover{}) // without a disk
			stop := f.startOrder(m)
			state, _ := m.HandOver()
			stop()
			f.want("after the handover", m, 1, 1, false)
			if !wanted {
				f.settings.Names = nil
			}
			m = f.start("", state)
			m.orderAll(t.Context())
			f.want("in the new process", m, 1, 0, wanted)
		})
	}
}

// A node dies after the CA has validated its challenge. The node that continues the order must
// remove the TXT record.
func TestPeerRemovesTXTRecordOfContinuedOrder(t *testing.T) {
	f := newDNSFixture(t, wildcard)
	dead := f.start("", Handover{})
	ctx, cancel := context.WithCancel(t.Context())
	f.zone.Refuse(func(q *dns.Msg) bool {
		if isRemoval(q) {
			cancel()
		}
		return isRemoval(q)
	})
	dead.orderAll(ctx)
	f.want("after the validation", dead, 1, 1, false)

	peer := f.start("", Handover{})
	peer.records[wildcard].attempts, peer.records[wildcard].retryNow = dead.records[wildcard].attempts, true
	f.zone.Refuse(nil)
	peer.orderAll(t.Context())
	f.want("after the peer's attempt", peer, 1, 0, true)
}

func TestTXTRecordIsKeptWhilePeerContinuesOrder(t *testing.T) {
	f := newDNSFixture(t, wildcard)
	f.zone.Add(t, "_acme-challenge.example.test. TXT v")
	stored := fmt.Appendf(nil, `[{"name": "_acme-challenge.example.test.", "zone": "example.test.", "value": "v", "for": %q}]`, wildcard)
	m := f.start("", Handover{Files: map[string][]byte{txtFile: stored}})
	soon := time.Now().Add(time.Hour)
	m.records[wildcard].attempts = orderAttempts{By: "peer", Next: soon, Order: &placedOrder{}, OrderUntil: soon}
	m.removeLeftoverTXT(t.Context())
	f.want("during the peer's attempt", m, 0, 1, false)
	m.records[wildcard].attempts.Next = time.Now()
	m.removeLeftoverTXT(t.Context())
	f.want("after it", m, 0, 0, false)
}

func FuzzTXTRecords(f *testing.F) {
	f.Add([]byte(`[null, {}, {"name": "a.", "zone": "a.", "value": "v", "added": "2026-01-01T00:00:00Z"}]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		records := parseTXTRecords(text)
		if again, err := json.Marshal(records); err == nil && len(parseTXTRecords(again)) != len(records) {
			t.Errorf("%s does not survive a restart", again)
		}
	})
}
