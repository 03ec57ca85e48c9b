//go:build linux

package lab

import (
	"net/netip"
	"strconv"
	"testing"
)

// Connect joins labs with a router that forwards unicast, but not multicast or broadcast. Its
// address in each subnet ends in 254. A host loses its route to it when its link goes down.
func Connect(t testing.TB, labs ...*Lab) {
	t.Helper()
	first := labs[0]
	router := first.namespace("router")
	first.runIP("netns", "add", router)
	first.runIPIn("router", "link", "set", "lo", "up")
	first.mustRun("ip", "netns", "exec", router, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
	for i, l := range labs {
		dev := "eth" + strconv.Itoa(i)
		l.runIPIn("switch", "link", "add", "router", "type", "veth", "peer", "name", dev, "netns", router)
		l.runIPIn("switch", "link", "set", "router", "master", "br0", "up")
		first.runIPIn("router", "addr", "add", netip.PrefixFrom(l.gateway(), l.subnet.Bits()).String(), "dev", dev)
		first.runIPIn("router", "link", "set", dev, "up")
		l.awaitCarrier(router, dev, "router")
	}
	for _, l := range labs {
		for _, h := range l.hosts {
			for _, other := range labs {
				if other != l {
					l.runIPIn(h.Name, "route", "replace", other.subnet.String(), "via", l.gateway().String())
				}
			}
		}
	}
}

// gateway returns the router's address in this lab.
func (l *Lab) gateway() netip.Addr {
	addr := l.subnet.Addr().As4()
	addr[3] = 254
	return netip.AddrFrom4(addr)
}
