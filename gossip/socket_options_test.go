package gossip

import (
	"net/netip"
	"testing"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// The test reads the multicast options back from the socket, because on the loopback interface
// datagrams arrive regardless of these options. The option that selects the IPv4 interface is not
// checked, because Linux does not report it. Other tests check the effects of the options in
// network namespaces.
func TestMulticastSocketOptions(t *testing.T) {
	source := netip.MustParseAddr("127.0.0.1")
	for ttl := range 3 {
		group := Destination{Addr: netip.MustParseAddrPort("239.255.99.99:31999"), TTL: ttl}
		tr, err := ListenMulticast(SocketConfig{Destination: group, Source: source})
		if err != nil {
			t.Skipf("multicast is not available on lo: %v", err)
		}
		defer tr.Close()
		out := ipv4.NewPacketConn(tr.(*socketPair).sendConn)
		if got, err := out.MulticastTTL(); got != ttl || err != nil {
			t.Errorf("TTL %d, %v; want %d", got, err, ttl)
		}
		if got, err := out.MulticastLoopback(); !got || err != nil {
			t.Errorf("loopback %v, %v; want true", got, err)
		}
	}

	group6 := Destination{Addr: netip.MustParseAddrPort("[ff05::9999]:31999"), TTL: 3}
	tr, err := ListenMulticast(SocketConfig{Destination: group6, Source: netip.MustParseAddr("::1")})
	if err != nil {
		t.Skipf("IPv6 is not available on lo: %v", err)
	}
	defer tr.Close()
	out := ipv6.NewPacketConn(tr.(*socketPair).sendConn)
	if got, err := out.MulticastHopLimit(); got != 3 || err != nil {
		t.Errorf("hop limit %d, %v; want 3", got, err)
	}
	if got, err := out.MulticastLoopback(); !got || err != nil {
		t.Errorf("IPv6 loopback %v, %v; want true", got, err)
	}
	if got, err := out.MulticastInterface(); err != nil || got.Name != "lo" {
		t.Errorf("IPv6 interface %v, %v; want lo", got, err)
	}
}

func TestBroadcastSocketOptions(t *testing.T) {
	source := netip.MustParseAddr("127.0.0.1")
	all := Destination{Addr: netip.MustParseAddrPort("127.255.255.255:31999")}
	tr, err := ListenBroadcast(SocketConfig{Destination: all, Source: source})
	if err != nil {
		t.Skipf("broadcast is not available on lo: %v", err)
	}
	defer tr.Close()
	s := tr.(*socketPair)
	var cm ipv4.ControlMessage
	if err := cm.Parse(s.sendOOB); err != nil || cm.IfIndex != s.ifi.Index {
		t.Errorf("broadcast interface %d, %v; want %d", cm.IfIndex, err, s.ifi.Index)
	}
}

func TestSourceAddressAvoidsVirtualIP(t *testing.T) {
	var h hostInterface
	for _, better := range []string{"fe80::1/64", "fd00::100/128", "fd00::1/64"} {
		p := netip.MustParsePrefix(better)
		h.addrs = append(h.addrs, p)
		if h.firstAddr(false) != p.Addr() {
			t.Errorf("addresses %v: got source %v, want the last one", h.addrs, h.firstAddr(false))
		}
	}
}
