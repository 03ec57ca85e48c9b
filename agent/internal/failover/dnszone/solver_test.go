package dnszone

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"backhand/agent/internal/failover/dnszone/dnstest"
	"backhand/gossip/gossiptest/lab"
)

var testRecord = Record{Name: "_acme-challenge.example.test.", Zone: "example.test.", Value: "one"}

const testTXT = "_acme-challenge.example.test. TXT one"

// newSolver returns a solver whose resolver and provider use a server with the given records.
func newSolver(t *testing.T, records ...string) (*Solver, *dnstest.Server) {
	port := fmt.Sprint(lab.Port(t))
	server := dnstest.Start(t, "127.0.0.1:"+port, records...)
	s := &Solver{Timeout: time.Minute, Resolvers: []string{server.Addr}, PropagationTimeout: time.Minute, Port: port}
	s.Provider = NewRFC2136(s, server.Addr, "Acme", "hmac-sha256", []byte(dnstest.Key))
	return s, server
}

func waitForRecord(ctx context.Context, s *Solver) error {
	_, err := s.Wait(ctx, testRecord)
	return err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, cause, remedy string) {
	t.Helper()
	if e, ok := errors.AsType[*Error](err); !ok || !strings.Contains(e.Cause, cause) || !strings.Contains(e.Remedy, remedy) {
		t.Errorf("got %#v, want the cause %q and the remedy %q", err, cause, remedy)
	}
}

func TestLocate(t *testing.T) {
	t.Parallel()
	s, server := newSolver(t, slices.Concat(
		dnstest.Zone("example.test."), dnstest.Zone("other.test."), dnstest.Zone("_acme-challenge.delegated.example.test."),
		[]string{
			"*.example.test. CNAME other.test.",
			"_acme-challenge.alias.example.test. CNAME step.example.test.",
			"*.alias.example.test. CNAME other.test.",
			"step.example.test. CNAME Last.Other.test.",
			"_acme-challenge.loop.example.test. CNAME _acme-challenge.loop.example.test.",
			"_acme-challenge.option.example.test. CNAME --force.other.test.",
			"_acme-challenge.shell.example.test. CNAME a$b.other.test.",
		})...)
	server.Refuse(func(m *dns.Msg) bool {
		return m.Question[0].Qtype == dns.TypeSOA && strings.Contains(m.Question[0].Name, "lame")
	})
	for _, c := range []struct{ host, name, zone, cause string }{
		{"example.test", "_acme-challenge.example.test.", "example.test.", ""}, // despite the wildcard CNAME
		{"*.example.test", "_acme-challenge.example.test.", "example.test.", ""},
		{"a.b.example.test", "_acme-challenge.a.b.example.test.", "example.test.", ""},
		{"*.alias.example.test", "last.other.test.", "other.test.", ""},
		{"delegated.example.test", "_acme-challenge.delegated.example.test.", "_acme-challenge.delegated.example.test.", ""},
		{host: "loop.example.test", cause: "more than 8 CNAME records"},
		{host: "option.example.test", cause: "invalid target"},
		{host: "shell.example.test", cause: "invalid target"},
		{host: "lame.example.test", cause: "REFUSED"},
		{host: "unknown.test", cause: "no DNS zone"},
	} {
		r, err := s.Locate(t.Context(), c.host, "v")
		if c.cause != "" {
			wantError(t, err, c.cause, "")
		} else if want := (Record{c.name, c.zone, "v"}); r != want || err != nil {
			t.Errorf("%s: got %v, %v; want %v", c.host, r, err, want)
		}
	}
}

func TestWaitPollsEveryAuthoritativeServer(t *testing.T) {
	t.Parallel()
	// The resolver has the TXT record from the start. That must not end the wait, because the
	// resolver is not authoritative for the zone.
	s, _ := newSolver(t, append(dnstest.Zone("example.test.", "127.0.0.2", "127.0.0.3"), testTXT)...)
	var others []string // so many that the response needs TCP
	for i := range 20 {
		others = append(others, fmt.Sprintf("%s TXT %043d", testRecord.Name, i))
	}
	dnstest.Start(t, "127.0.0.2:"+s.Port, append(others, testTXT)...)
	slow := dnstest.Start(t, "127.0.0.3:"+s.Port, testRecord.Name+" TXT stale")

	s.PropagationTimeout = time.Millisecond
	wantError(t, waitForRecord(t.Context(), s), "has not reached ns-127-0-0-3.example.test after", "propagation_timeout")
	if s.IsAbsent(t.Context(), testRecord) || !s.IsAbsent(t.Context(), Record{testRecord.Name, testRecord.Zone, "two"}) {
		t.Error("a record must be absent only if no server has it")
	}
	s.PropagationTimeout = time.Minute
	var queries atomic.Int32
	slow.Refuse(func(*dns.Msg) bool {
		if queries.Add(1) == 2 {
			slow.Add(t, testTXT)
		}
		return false
	})
	must(t, waitForRecord(t.Context(), s))
	if queries.Load() < 2 {
		t.Error("Wait returned before the second server had the record")
	}
}

// The wait for a TXT record must skip a name server that is listed for the zone but does not serve
// it. Such a server responds with a referral and will never have the record.
func TestWaitIgnoresServerThatIsNotAuthoritative(t *testing.T) {
	t.Parallel()
	s, _ := newSolver(t, append(dnstest.Zone("example.test.", "127.0.0.1", "127.0.0.2"), testTXT)...)
	conn, err := net.ListenPacket("udp", "127.0.0.2:"+s.Port)
	must(t, err)
	started := make(chan struct{})
	lame := &dns.Server{
		PacketConn: conn, NotifyStartedFunc: func() { close(started) },
		Handler: dns.HandlerFunc(func(w dns.ResponseWriter, req *dns.Msg) { _ = w.WriteMsg(new(dns.Msg).SetReply(req)) }),
	}
	go func() { _ = lame.ActivateAndServe() }()
	<-started
	t.Cleanup(func() { _ = lame.Shutdown() })
	s.PropagationTimeout = time.Millisecond
	must(t, waitForRecord(t.Context(), s))
}

func TestWaitWithUnresponsiveServers(t *testing.T) {
	t.Parallel()
	s, _ := newSolver(t, dnstest.Zone("example.test.", "127.0.0.2", "127.0.0.3")...)
	refuse := func(*dns.Msg) bool { return true }
	dnstest.Start(t, "127.0.0.2:"+s.Port).Refuse(refuse)
	other := dnstest.Start(t, "127.0.0.3:"+s.Port, testTXT)
	s.PropagationTimeout = time.Millisecond
	must(t, waitForRecord(t.Context(), s))

	other.Refuse(refuse)
	wantError(t, waitForRecord(t.Context(), s), "no name server", "propagation_delay")
	if s.IsAbsent(t.Context(), testRecord) {
		t.Error("the record counts as absent without any response")
	}

	s.PropagationTimeout, s.PropagationDelay = 0, 20*time.Millisecond
	start := time.Now()
	must(t, waitForRecord(t.Context(), s))
	if time.Since(start) < s.PropagationDelay {
		t.Error("Wait returned before the delay")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s.PropagationDelay = time.Hour
	if !errors.Is(waitForRecord(ctx, s), context.Canceled) {
		t.Error("Wait ignored the cancellation")
	}
}

// checkSingleValues checks that the solver's provider adds and removes TXT values as [Provider]
// requires. The values function returns the values that are currently in the zone.
func checkSingleValues(t *testing.T, s *Solver, values func() []string) {
	t.Helper()
	second := Record{testRecord.Name, testRecord.Zone, "-one-more"}
	for i, step := range []struct {
		change func(context.Context, Record) error
		record Record
		want   string
	}{
		{s.Add, testRecord, "one"},
		{s.Add, testRecord, "one"},
		{s.Add, second, "one -one-more"},
		{s.Remove, testRecord, "-one-more"},
		{s.Remove, testRecord, "-one-more"},
		{s.Remove, second, ""},
	} {
		must(t, step.change(t.Context(), step.record))
		if got := strings.Join(values(), " "); got != step.want {
			t.Fatalf("step %d: the zone has %q, want %q", i, got, step.want)
		}
	}
}

func TestRFC2136(t *testing.T) {
	t.Parallel()
	s, server := newSolver(t)
	checkSingleValues(t, s, server.Values)
	s.Provider = NewRFC2136(s, server.Addr, "acme", "hmac-sha256", []byte("hunter2"))
	wantError(t, s.Add(t.Context(), testRecord), "responded with NOTAUTH", "key_file")
	s.Provider = NewRFC2136(s, server.Addr, "acme", "hmac-sha512", []byte(dnstest.Key))
	wantError(t, s.Add(t.Context(), testRecord), "algorithm is hmac-sha256, not hmac-sha512", `acme.dns.key_algorithm = "hmac-sha256"`)
}

func FuzzPlainName(f *testing.F) {
	f.Add("_acme-challenge.example.test.")
	f.Add("a b.")
	f.Fuzz(func(t *testing.T, name string) {
		if isPlainName(name) && (name[0] == '-' || strings.ContainsAny(name, " \n\\$`;/'\"\x00")) {
			t.Errorf("%q is accepted", name)
		}
	})
}
