package gossip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/pace"
)

// fakeDNS is a resolver whose records and delays a test controls.
type fakeDNS struct {
	mu         sync.Mutex
	hosts      map[string][]string   // addresses
	srv        map[string][]*net.SRV // by name
	slow       map[string]time.Duration
	lookups    map[string]int
	pending    int
	maxPending int // maximum number of concurrent lookups
}

func (n *fakeDNS) update(change func(n *fakeDNS)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(n)
}

// count returns the number of lookups of a name.
func (n *fakeDNS) count(name string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lookups[name]
}

// inFlight returns the number of lookups in progress, and the highest number that have been
// in progress at once.
func (n *fakeDNS) inFlight() (pending, most int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pending, n.maxPending
}

// recordLookup records a lookup of the name and sleeps for the delay that the test has set for it.
func (n *fakeDNS) recordLookup(ctx context.Context, name string) error {
	n.mu.Lock()
	if n.lookups == nil {
		n.lookups = map[string]int{}
	}
	n.lookups[name]++
	n.pending++
	n.maxPending = max(n.maxPending, n.pending)
	slow := n.slow[name]
	n.mu.Unlock()
	defer n.update(func(n *fakeDNS) { n.pending-- })
	if slow > 0 && !pace.Sleep(ctx, slow) {
		return ctx.Err()
	}
	return nil
}

func (n *fakeDNS) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	if err := n.recordLookup(ctx, host); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	all, ok := n.hosts[host]
	if !ok {
		return nil, fmt.Errorf("lookup %s: no such host", host)
	}
	var out []netip.Addr
	for _, a := range all {
		// Like Go's resolver in some configurations, return IPv4-mapped addresses.
		if x := netip.MustParseAddr(a); network == "ip4" && x.Is4() {
			out = append(out, netip.AddrFrom16(x.As16()))
		} else {
			out = append(out, x)
		}
	}
	return out, nil
}

func (n *fakeDNS) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	if service != "" || proto != "" {
		return "", nil, errors.New("service and proto must be empty")
	}
	if err := n.recordLookup(ctx, name); err != nil {
		return "", nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	all, ok := n.srv[name]
	if !ok {
		return "", nil, fmt.Errorf("lookup %s: no such host", name)
	}
	return name, all, nil
}

// testResolver is a peerResolver with a fake DNS and a captured log.
type testResolver struct {
	*peerResolver
	t   *testing.T
	dns *fakeDNS
	log *bytes.Buffer
	cfg *UnicastConfig
}

// newTestResolver returns a testResolver for the given peers. It must be called in a synctest
// bubble, and the caller must close the resolver.
func newTestResolver(t *testing.T, own string, n *fakeDNS, peers ...string) *testResolver {
	t.Helper()
	b := &testResolver{t: t, dns: n, log: &bytes.Buffer{}}
	b.cfg = &UnicastConfig{
		Listen: netip.MustParseAddrPort(own), Resolver: n,
		Log: slog.New(slog.NewTextHandler(b.log, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}})),
	}
	b.peerResolver = newPeerResolver(b.cfg, parsePeers(t, peers...), nil)
	return b
}

func parsePeers(t *testing.T, texts ...string) (out []Peer) {
	t.Helper()
	for _, text := range texts {
		p, err := ParsePeer(text)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, p)
	}
	return out
}

// checkAddrs waits until all goroutines are blocked, and then checks the resolved addresses.
func (b *testResolver) checkAddrs(want ...string) {
	b.t.Helper()
	synctest.Wait()
	got := []string{}
	for _, a := range b.currentAddrs() {
		got = append(got, a.String())
	}
	if d := cmp.Diff(append([]string{}, want...), got); d != "" {
		b.t.Errorf("addresses after %v (-want +got):\n%s", time.Since(bubbleStart()), d)
	}
}

// bubbleStart is when the clock of every synctest bubble starts.
func bubbleStart() time.Time { return time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) }

// takeLog returns what was logged since the previous call.
func (b *testResolver) takeLog() string {
	synctest.Wait()
	defer b.log.Reset()
	return b.log.String()
}

func TestAddressesOfPeers(t *testing.T) {
	hosts := map[string][]string{
		"web":      {"10.58.4.3", "10.58.4.2", "fd58:4::2"},
		"six":      {"fd58:4::3"},
		"odd":      {"224.0.0.1", "0.0.0.0", "255.255.255.255", "ff05::1", "fe80::1", "10.58.4.4"},
		"self":     {"10.58.4.1", "fd58:4::1"},
		"a.target": {"10.58.4.5"},
		"b.target": {"10.58.4.6", "10.58.4.7"},
	}
	srv := map[string][]*net.SRV{
		"_bh._udp.x":    {{Target: "b.target", Port: 2}, {Target: "a.target", Port: 1}, {Target: "b.target", Port: 3}},
		"_gone._udp.x":  {{Target: ".", Port: 0}},
		"_part._udp.x":  {{Target: "nobody", Port: 1}, {Target: "a.target", Port: 9}, {Target: "a.target", Port: 0}},
		"_spoof._udp.x": {{Target: "no name!", Port: 1}, {Target: strings.Repeat("x", 300), Port: 1}, {Target: "a.target", Port: 8}},
	}
	for name, tc := range map[string]struct {
		own   string
		peers []string
		want  []string
		warns bool
	}{
		"literal addresses":                   {"10.58.4.1:4445", []string{"10.58.4.9:1", "10.58.4.2:2"}, []string{"10.58.4.9:1", "10.58.4.2:2"}, false},
		"own address is omitted":              {"10.58.4.1:4445", []string{"10.58.4.1:4445", "10.58.4.2:4445"}, []string{"10.58.4.2:4445"}, false},
		"own address with another port":       {"10.58.4.1:4445", []string{"10.58.4.1:4446"}, []string{"10.58.4.1:4446"}, false},
		"all addresses of a name, in order":   {"10.58.4.1:4445", []string{"web:7"}, []string{"10.58.4.2:7", "10.58.4.3:7"}, false},
		"name on an IPv6 socket":              {"[fd58:4::1]:4445", []string{"web:7"}, []string{"[fd58:4::2]:7"}, false},
		"name of this host":                   {"10.58.4.1:4445", []string{"self:4445"}, nil, false},
		"duplicates are removed":              {"10.58.4.1:4445", []string{"web:7", "10.58.4.3:7", "web:7"}, []string{"10.58.4.2:7", "10.58.4.3:7"}, false},
		"non-host addresses are omitted":      {"10.58.4.1:4445", []string{"odd:7"}, []string{"10.58.4.4:7"}, false},
		"non-host IPv6 addresses are omitted": {"[fd58:4::1]:4445", []string{"odd:7"}, nil, true},
		"a name of the other family":          {"10.58.4.1:4445", []string{"six:7", "10.58.4.2:7"}, []string{"10.58.4.2:7"}, true},
		"an address of the other family":      {"10.58.4.1:4445", []string{"[fd58:4::9]:7", "10.58.4.2:7"}, []string{"10.58.4.2:7"}, false},
		"SRV records":                         {"10.58.4.1:4445", []string{"_bh._udp.x"}, []string{"10.58.4.5:1", "10.58.4.6:2", "10.58.4.7:2", "10.58.4.6:3", "10.58.4.7:3"}, false},
		"SRV records without a target":        {"10.58.4.1:4445", []string{"_gone._udp.x"}, nil, true},
		"SRV records with an unknown target":  {"10.58.4.1:4445", []string{"_part._udp.x"}, []string{"10.58.4.5:9"}, true},
		"SRV records with invalid targets":    {"10.58.4.1:4445", []string{"_spoof._udp.x"}, []string{"10.58.4.5:8"}, false},
		"an unknown name among others":        {"10.58.4.1:4445", []string{"nobody:1", "_no._udp.x", "web:1"}, []string{"10.58.4.2:1", "10.58.4.3:1"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newTestResolver(t, tc.own, &fakeDNS{hosts: hosts, srv: srv}, tc.peers...)
				defer b.close()
				b.checkAddrs(tc.want...)
				if logged := b.takeLog(); (logged != "") != tc.warns {
					t.Errorf("got log:\n%s\nwant a warning = %v", logged, tc.warns)
				}
			})
		})
	}
}

func TestNamesAreLookedUpAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeDNS{hosts: map[string][]string{"web": {"10.58.4.2"}}}
		b := newTestResolver(t, "10.58.4.1:4445", n, "web:4445")
		defer b.close()
		b.checkAddrs("10.58.4.2:4445")
		n.update(func(n *fakeDNS) { n.hosts["web"] = []string{"10.58.4.3", "10.58.4.4"} })
		time.Sleep(lookupInterval * 8 / 10)
		b.checkAddrs("10.58.4.2:4445")
		time.Sleep(lookupInterval * 3 / 10)
		b.checkAddrs("10.58.4.3:4445", "10.58.4.4:4445")
		synctest.Sleep(time.Hour)
		if got := n.count("web"); got < 110 || got > 133 { // 120 per hour, with 10% jitter
			t.Errorf("got %d lookups in an hour, want about 120", got)
		}
		if logged := b.takeLog(); logged != "" {
			t.Errorf("unexpected log:\n%s", logged)
		}
	})
}

func TestNameThatCannotBeLookedUpKeepsItsAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeDNS{
			hosts: map[string][]string{"web": {"10.58.4.2"}, "a": {"10.58.4.5"}, "b": {"10.58.4.6"}},
			srv:   map[string][]*net.SRV{"_bh._udp.x": {{Target: "a", Port: 1}, {Target: "b", Port: 1}}},
		}
		b := newTestResolver(t, "10.58.4.1:4445", n, "web:4445", "_bh._udp.x")
		defer b.close()
		all := []string{"10.58.4.2:4445", "10.58.4.5:1", "10.58.4.6:1"}
		b.checkAddrs(all...)
		srv := n.srv
		n.update(func(n *fakeDNS) { n.hosts, n.srv = nil, nil })
		time.Sleep(time.Hour)
		b.checkAddrs(all...)
		logged := b.takeLog()
		if got := strings.Count(logged, "cannot resolve"); got != 2 || strings.Count(logged, "\n") != 2 {
			t.Errorf("got log:\n%s\nwant one line for each of the two names", logged)
		}
		// Make the SRV lookup succeed again. It returns two host names: "a", which now has a new
		// address, and "b", which still fails to resolve.
		n.update(func(n *fakeDNS) {
			n.srv = srv
			n.hosts = map[string][]string{"a": {"10.58.4.7"}, "web": {"10.58.4.2"}}
		})
		time.Sleep(time.Minute)
		b.checkAddrs("10.58.4.2:4445", "10.58.4.7:1", "10.58.4.6:1")
		if logged := b.takeLog(); strings.Count(logged, "resolves again") != 1 || !strings.Contains(logged, "name=web addresses=1") {
			t.Errorf("got log:\n%s\nwant one line that web resolves again", logged)
		}
		n.update(func(n *fakeDNS) { n.srv = map[string][]*net.SRV{"_bh._udp.x": {{Target: "a", Port: 1}}} })
		time.Sleep(time.Minute)
		b.checkAddrs("10.58.4.2:4445", "10.58.4.7:1")
		if logged := b.takeLog(); strings.Count(logged, "resolves again") != 1 {
			t.Errorf("got log:\n%s\nwant one line that the SRV name resolves again", logged)
		}
	})
}

// A failed DNS lookup must be retried sooner than the regular interval of 30 s, because an agent
// may start before the host's network is up.
func TestFailedLookupIsRetriedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeDNS{}
		b := newTestResolver(t, "10.58.4.1:4445", n, "web:4445")
		defer b.close()
		var at []time.Duration
		for range 900 { // 90 s in steps of 0.1 s
			synctest.Wait()
			if n.count("web") > len(at) {
				at = append(at, time.Since(bubbleStart()))
			}
			time.Sleep(100 * time.Millisecond)
		}
		if len(at) < 7 {
			t.Fatalf("got lookups at %v, want at least 7", at)
		}
		for i, want := range []time.Duration{1, 2, 4, 8, 16, 30} {
			want *= time.Second
			if pause := at[i+1] - at[i]; pause < want*9/10-100*time.Millisecond || pause > want*11/10+100*time.Millisecond {
				t.Errorf("pause %d is %v, want about %v", i+1, pause, want)
			}
		}
	})
}

func TestSlowLookupsDoNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeDNS{hosts: map[string][]string{}, slow: map[string]time.Duration{}}
		var peers, fast []string
		for i := range 20 {
			host := fmt.Sprintf("web%d", i)
			n.hosts[host] = []string{fmt.Sprintf("10.58.5.%d", i)}
			if i < 5 {
				n.slow[host] = time.Hour
			} else {
				fast = append(fast, fmt.Sprintf("10.58.5.%d:4445", i))
			}
			peers = append(peers, host+":4445")
		}
		b := newTestResolver(t, "10.58.4.1:4445", n, peers...)
		b.checkAddrs(fast...)
		if _, most := n.inFlight(); most > maxConcurrentLookups {
			t.Errorf("%d lookups at a time, want at most %d", most, maxConcurrentLookups)
		}
		time.Sleep(lookupTimeout)
		if logged := b.takeLog(); strings.Count(logged, "cannot resolve") != 5 {
			t.Errorf("after %v: got log:\n%s\nwant 5 failures", lookupTimeout, logged)
		}
		synctest.Sleep(minLookupRetryDelay * 3 / 2)
		before := time.Now()
		pending, _ := n.inFlight()
		b.close()
		if took := time.Since(before); took != 0 || pending != 5 {
			t.Errorf("with %d lookups pending, close took %v; want 5 and 0s", pending, took)
		}
		if after, _ := n.inFlight(); after != 0 {
			t.Errorf("%d lookups are still pending after close", after)
		}
	})
}

func TestTooManyAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeDNS{hosts: map[string][]string{}}
		for i := range MaxPeers + 100 {
			n.hosts["web"] = append(n.hosts["web"], netip.AddrFrom4([4]byte{10, 60, byte(i >> 8), byte(i)}).String())
		}
		n.hosts["rest"] = []string{"10.61.0.1"}
		b := newTestResolver(t, "10.58.4.1:4445", n, "10.58.4.2:4445", "web:4445", "rest:4445")
		defer b.close()
		synctest.Wait()
		got := b.currentAddrs()
		if len(got) != MaxPeers || got[0].String() != "10.58.4.2:4445" || got[MaxPeers-1].String() != "10.60.3.254:4445" {
			t.Errorf("got %d addresses from %v to %v, want the first MaxPeers", len(got), got[0], got[len(got)-1])
		}
		time.Sleep(time.Hour)
		if logged := b.takeLog(); strings.Count(logged, "too many addresses") != 1 {
			t.Errorf("got log:\n%s\nwant one warning about too many addresses", logged)
		}
		n.update(func(n *fakeDNS) { n.hosts["web"] = []string{"10.60.0.0"} })
		time.Sleep(time.Minute)
		b.checkAddrs("10.58.4.2:4445", "10.60.0.0:4445", "10.61.0.1:4445")
	})
}

func TestSetPeersKeepsResolvedAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeDNS{hosts: map[string][]string{"web": {"10.58.4.2"}, "old": {"10.58.4.3"}, "new": {"10.58.4.4"}}}
		b := newTestResolver(t, "10.58.4.1:4445", n, "web:4445", "old:4445", "10.58.4.9:4445")
		b.checkAddrs("10.58.4.2:4445", "10.58.4.3:4445", "10.58.4.9:4445")
		n.update(func(n *fakeDNS) { n.slow = map[string]time.Duration{"web": time.Second, "new": time.Second} })
		before := b.peerResolver
		before.close()
		b.peerResolver = newPeerResolver(b.cfg, parsePeers(t, "10.58.4.8:4445", "web:4445", "new:4445"), before)
		defer func() { b.close() }()
		b.checkAddrs("10.58.4.8:4445", "10.58.4.2:4445")
		time.Sleep(time.Second)
		b.checkAddrs("10.58.4.8:4445", "10.58.4.2:4445", "10.58.4.4:4445")
		asked := n.count("old")
		synctest.Sleep(time.Hour)
		if n.count("old") != asked {
			t.Error("a removed name is still being looked up")
		}
	})
}

func TestPeerLookUp(t *testing.T) {
	service := &fakeDNS{
		hosts: map[string][]string{
			"web.example": {"10.58.4.2", "::ffff:10.58.4.3", "fd58:4::4"}, "www.example": {"10.58.4.5"}, "none.example": {},
		},
		srv: map[string][]*net.SRV{
			"_a._udp.example": {{Target: "web.example", Port: 7}, {Target: "gone.example", Port: 8}, {Target: "www.example", Port: 9}},
			"_b._udp.example": {{Target: ".", Port: 7}, {Target: "www.example"}},
		},
	}
	for _, tc := range []struct {
		peer  string
		most  int
		want  string
		wrong string // substring of the error; empty for no error
	}{
		{"10.58.4.9:4445", 8, "10.58.4.9:4445", ""},
		{"web.example:1", 8, "10.58.4.2:1 10.58.4.3:1 [fd58:4::4]:1", ""},
		{"web.example:1", 2, "10.58.4.2:1 10.58.4.3:1", ""},
		{"gone.example:1", 8, "", "no such host"},
		{"none.example:1", 8, "", "none.example has no address"},
		{"_a._udp.example", 8, "10.58.4.2:7 10.58.4.3:7 [fd58:4::4]:7 10.58.4.5:9", "no such host"},
		{"_a._udp.example", 1, "", "no such host"}, // gone.example sorts first
		{"_b._udp.example", 8, "", "has a host and a port"},
		{"_c._udp.example", 8, "", "no such host"},
	} {
		got, err := parsePeers(t, tc.peer)[0].LookUp(t.Context(), service, tc.most)
		var all []string
		for _, a := range got {
			all = append(all, a.String())
		}
		if text := strings.Join(all, " "); text != tc.want {
			t.Errorf("%s, limit %d: got %s, want %s", tc.peer, tc.most, text, tc.want)
		}
		if logged := fmt.Sprint(err); (err != nil) != (tc.wrong != "") || (!strings.Contains(logged, tc.wrong) && tc.wrong != "") {
			t.Errorf("%s, limit %d: got error %v, want %q", tc.peer, tc.most, err, tc.wrong)
		}
	}
}
