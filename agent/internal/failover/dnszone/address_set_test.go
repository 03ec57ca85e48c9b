package dnszone

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"backhand/agent/internal/failover/dnszone/dnstest"
	"backhand/gossip/gossiptest/lab"
)

// testAddrs returns an address in 192.0.2.0/24 for each digit.
func testAddrs(digits string) (addrs []netip.Addr) {
	for _, d := range []byte(digits) {
		addrs = append(addrs, netip.AddrFrom4([4]byte{192, 0, 2, d - '0'}))
	}
	return addrs
}

func testChange(from, to string) Change {
	return Change{Old: testAddrs(from), New: testAddrs(to), Own: testAddrs(to), TTL: time.Minute}
}

func TestReadPrefersTheNewestZone(t *testing.T) {
	t.Parallel()
	port := fmt.Sprint(lab.Port(t))
	zone := append(dnstest.Zone("example.test.", "127.0.0.1", "127.0.0.2"),
		"example.test. 90 A 192.0.2.2", "www.example.test. CNAME example.test.")
	stale := dnstest.Start(t, "127.0.0.1:"+port, append(zone, "example.test. 90 A 192.0.2.1")...)
	zone[0] = strings.Replace(zone[0], " 1 60", " 2 60", 1)
	fresh := dnstest.Start(t, "127.0.0.2:"+port, zone...)
	s := &Solver{Resolvers: []string{stale.Addr}, Port: port}
	expect := func(set *AddressSet, want string) {
		t.Helper()
		a, err := set.Read(t.Context())
		if got := fmt.Sprint(a.Addrs, a.TTL, a.IsAlias, a.OtherVersion, a.ByServer, err); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	v4, v6 := NewAddressSet(s, "example.test", testAddrs("1")[0]), NewAddressSet(s, "example.test", netip.IPv6Loopback())
	expect(v4, "[192.0.2.2] 1m30s false [] map[ns-127-0-0-1.example.test:[192.0.2.1 192.0.2.2] ns-127-0-0-2.example.test:[192.0.2.2]] <nil>")
	expect(v4, "[192.0.2.2] 1m30s false [] map[] <nil>")
	expect(v6, "[] 0s false [192.0.2.2] map[ns-127-0-0-1.example.test:[] ns-127-0-0-2.example.test:[]] <nil>")
	expect(NewAddressSet(s, "www.example.test", testAddrs("1")[0]), "[] 0s true [] map[ns-127-0-0-1.example.test:[] ns-127-0-0-2.example.test:[]] <nil>")
	if !v4.IsReachable(t.Context()) || v6.IsReachable(t.Context()) {
		t.Error("want the name servers to be reachable only over IPv4")
	}
	fresh.Refuse(func(*dns.Msg) bool { return true })
	expect(v4, "[192.0.2.1 192.0.2.2] 1m30s false [] map[ns-127-0-0-1.example.test:[192.0.2.1 192.0.2.2]] <nil>")
	stale.Refuse(func(*dns.Msg) bool { return true })
	if a, err := v4.Read(t.Context()); err == nil {
		t.Errorf("refusals are read as %+v", a)
	}
}

// A server with views selects one by the key, so it must never get an unsigned query.
func TestReadFromThePrimary(t *testing.T) {
	t.Parallel()
	port := fmt.Sprint(lab.Port(t))
	zone := append(dnstest.Zone("example.test.", "127.0.0.1", "127.0.0.2"), "example.test. A 192.0.2.1")
	primary := dnstest.Start(t, "127.0.0.1:"+port, zone...)
	secondary := dnstest.Start(t, "127.0.0.2:"+port, append(zone, "example.test. A 192.0.2.2")...)
	primary.Refuse(func(req *dns.Msg) bool { return req.IsTsig() == nil })
	newSet := func(key string) *AddressSet {
		s := &Solver{Resolvers: []string{secondary.Addr}, Port: port}
		s.Provider = NewRFC2136(s, primary.Addr, dnstest.KeyName, "hmac-sha256", []byte(key))
		return NewAddressSet(s, "example.test", testAddrs("1")[0])
	}
	set := newSet(dnstest.Key)
	a, err := set.ReadAll(t.Context())
	if err != nil || !a.FromPrimary || !slices.Equal(a.Addrs, testAddrs("1")) || len(a.ByServer) != 2 || !a.Lists(testAddrs("2")[0]) {
		t.Errorf("got %+v, %v", a, err)
	}
	a, err = newSet("wrong").Read(t.Context())
	if err != nil || a.FromPrimary || !strings.Contains(fmt.Sprint(a.PrimaryErr), "NOTAUTH") {
		t.Errorf("with a wrong key, got %+v, %v", a, err)
	}
	primary.Refuse(func(*dns.Msg) bool { return true })
	a, err = set.Read(t.Context())
	if err != nil || a.FromPrimary || a.PrimaryErr == nil || !slices.Equal(a.Addrs, testAddrs("12")) {
		t.Errorf("without the primary, got %+v, %v", a, err)
	}
}

const knotConfig = `server:
  listen: 127.0.0.1@%d
  rundir: %[2]s
database:
  storage: %[2]s
key:
  - id: all
    algorithm: hmac-sha256
    secret: c2VjcmV0
  - id: txt
    algorithm: hmac-sha256
    secret: c2VjcmV0
acl:
  - id: all
    key: all
    action: update
    update-type: [A, AAAA]
  - id: txt
    key: txt
    action: update
    update-type: TXT
zone:
  - domain: example.test
    file: %[2]s/zone
    acl: [all, txt]
`

func TestReplaceAddressesInKnot(t *testing.T) {
	lab.Need(t, "knot")
	port, dir := lab.Port(t), t.TempDir()
	zone := strings.Join(dnstest.Zone("example.test.", "127.0.0.1"), "\n") +
		"\nwww 300 A 192.0.2.1\nwww 300 A 192.0.2.2\n* A 192.0.2.1\n"
	if err := errors.Join(os.WriteFile(dir+"/zone", []byte(zone), 0o600),
		os.WriteFile(dir+"/conf", fmt.Appendf(nil, knotConfig, port, dir), 0o600)); err != nil {
		t.Fatal(err)
	}
	lab.Start(t, exec.Command("knotd", "--config", dir+"/conf"))
	ctx, server := t.Context(), fmt.Sprint("127.0.0.1:", port)
	newSet := func(key, name string, addr netip.Addr) *AddressSet {
		s := &Solver{Timeout: time.Minute, Resolvers: []string{server}, Port: fmt.Sprint(port)}
		s.Provider = NewRFC2136(s, server, key, "hmac-sha256", []byte("secret"))
		return NewAddressSet(s, name+".example.test", addr)
	}
	set := newSet("all", "www", testAddrs("1")[0])
	var current Answer
	lab.Eventually(t, time.Minute, func() (err error) {
		current, err = set.Read(ctx)
		return err
	})
	wantError(t, newSet("txt", "www", testAddrs("1")[0]).CheckCredentials(ctx, current), "responded with", "dns_failover.server")
	if err := set.CheckCredentials(ctx, current); err != nil {
		t.Error(err)
	}
	if a, err := set.readWithSerial(ctx, server); a.serial != 1 {
		t.Errorf("after the checks, the serial is %d (%v), want 1", a.serial, err)
	}
	checkRacingChanges(t, set, func() []netip.Addr {
		current, _ = set.Read(ctx)
		return current.Addrs
	})
	if current.TTL != time.Minute {
		t.Errorf("the TTL is %v, want 1m", current.TTL)
	}
	if err := newSet("all", "wild", testAddrs("1")[0]).Replace(ctx, testChange("1", "12")); !errors.Is(err, ErrConflict) {
		t.Errorf("hiding a wildcard gives %v, want a conflict", err)
	}
	v6 := []netip.Addr{netip.MustParseAddr("2001:db8::1")}
	set = newSet("all", "www", v6[0])
	err := errors.Join(set.CheckCredentials(ctx, Answer{}), set.Replace(ctx, Change{New: v6, Own: v6, TTL: time.Minute}))
	current, _ = set.Read(ctx)
	if err != nil || !slices.Equal(current.Addrs, v6) {
		t.Errorf("the first AAAA record: %v, %v", current.Addrs, err)
	}
}

// checkRacingChanges expects a set with the addresses 1 and 2, and leaves 1 and 3.
func checkRacingChanges(t *testing.T, set *AddressSet, read func() []netip.Addr) {
	t.Helper()
	for _, c := range []struct {
		from, to, want string
		err            error
	}{
		{"12", "1", "1", nil},
		{"12", "2", "1", ErrConflict}, // the other side of a partition
		{"", "2", "1", ErrConflict},
		{"1", "13", "13", nil},
	} {
		if err := set.Replace(t.Context(), testChange(c.from, c.to)); !errors.Is(err, c.err) || !slices.Equal(read(), testAddrs(c.want)) {
			t.Errorf("%+v: got %v, %v", c, read(), err)
		}
	}
	if err := set.Replace(t.Context(), testChange("13", "")); err == nil || len(read()) != 2 {
		t.Errorf("emptying the set gives %v, %v", read(), err)
	}
}

func TestHookGetsTheWholeSet(t *testing.T) {
	program := filepath.Join(t.TempDir(), "hook")
	script := "#!/bin/sh\necho \"$* in $BACKHAND_DNS_ZONE was $BACKHAND_DNS_OLD\" >>\"$0.log\"\n"
	if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	set := NewAddressSet(&Solver{Provider: NewHook(program), Timeout: time.Minute}, "www.example.test", testAddrs("1")[0])
	set.zone = "example.test."
	if set.CheckCredentials(t.Context(), Answer{}) == nil {
		t.Error("the hook was run without addresses")
	}
	err := errors.Join(set.Replace(t.Context(), testChange("1", "12")),
		set.CheckCredentials(t.Context(), Answer{Addrs: testAddrs("3"), TTL: time.Hour}))
	const want = "set www.example.test. A 60 192.0.2.1 192.0.2.2 in example.test. was 192.0.2.1\n" +
		"check www.example.test. A 3600 192.0.2.3 in example.test. was 192.0.2.3\n"
	if got, _ := os.ReadFile(program + ".log"); string(got) != want || err != nil {
		t.Errorf("got %v and\n%swant\n%s", err, got, want)
	}
}

func FuzzParseAnswer(f *testing.F) {
	c := Change{name: "example.test.", kind: dns.TypeA}
	seed, _ := (&dns.Msg{Answer: c.newRecords(testAddrs("212")...)}).Pack()
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		var res dns.Msg
		if res.Unpack(data) != nil {
			return
		}
		addrs := parseAnswer(&res, c.name, c.kind).Addrs
		for i, a := range addrs {
			if !a.Is4() || (i > 0 && !addrs[i-1].Less(a)) {
				t.Errorf("got %v, want distinct IPv4 addresses in order", addrs)
			}
		}
	})
}
