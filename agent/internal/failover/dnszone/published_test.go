package dnszone

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"backhand/agent/internal/failover/dnszone/dnstest"
	"backhand/gossip/gossiptest/lab"
)

func TestPublicName(t *testing.T) {
	t.Parallel()
	port := fmt.Sprint(":", lab.Port(t))
	records := append(dnstest.Zone("example.test.", "192.0.2.1", "192.0.2.2"),
		"example.test. A 198.51.100.1", "example.test. AAAA 2001:db8::1", "www.example.test. CNAME lb.cdn.test.",
		"loop.example.test. CNAME loop.example.test.", "lb.cdn.test. A 203.0.113.1", "office.test. A 10.0.0.5")
	records = append(append(records, dnstest.Zone("cdn.test.", "192.0.2.1")...), dnstest.Zone("office.test.", "10.0.0.53")...)
	first := dnstest.Start(t, "127.0.0.1"+port, records...)
	stale := dnstest.Start(t, "127.0.0.2"+port, append(records, "example.test. A 198.51.100.2")...)
	s := &Solver{Resolvers: []string{"192.0.2.1:53"}}
	s.Dial = func(ctx context.Context, d *net.Dialer, network, addr string) (net.Conn, error) {
		return d.DialContext(ctx, network, fmt.Sprint("127.0.0.", netip.MustParseAddrPort(addr).Addr().As4()[3], port))
	}
	expect := func(name, want string) {
		t.Helper()
		if got := fmt.Sprint(NewPublicName(s, name).Read(t.Context())); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	expect("example.test", "[198.51.100.1 198.51.100.2 2001:db8::1] <nil>")
	expect("www.example.test", "[203.0.113.1] <nil>")
	expect("new.example.test", "[] <nil>")
	expect("loop.example.test", "more than 8 CNAME records")
	expect("office.test", "only private addresses")
	stale.Refuse(func(*dns.Msg) bool { return true })
	expect("example.test", "[198.51.100.1 2001:db8::1] <nil>")
	first.Refuse(func(req *dns.Msg) bool { return !req.RecursionDesired })
	expect("example.test", "REFUSED")
}
