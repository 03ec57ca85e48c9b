package netset

import (
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestSetAgreesWithALinearSearch(t *testing.T) {
	address := rapid.Custom(func(t *rapid.T) netip.Addr {
		last := rapid.Byte().Draw(t, "last")
		if rapid.Bool().Draw(t, "IPv6") {
			return netip.AddrFrom16([16]byte{0: 0x20, 15: last})
		}
		return netip.AddrFrom4([4]byte{10, 0, 0, last})
	})
	rapid.Check(t, func(t *rapid.T) {
		var networks []netip.Prefix
		for _, a := range rapid.SliceOf(address).Draw(t, "networks") {
			networks = append(networks, netip.PrefixFrom(a, a.BitLen()-rapid.IntRange(0, 6).Draw(t, "size")))
		}
		a := address.Draw(t, "client")
		want := slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(a) })
		if got := New(networks).Contains(a); got != want {
			t.Fatalf("Contains = %v, want %v", got, want)
		}
	})
}

func BenchmarkContains(b *testing.B) {
	var networks []netip.Prefix
	for i := range 100_000 {
		networks = append(networks, netip.PrefixFrom(netip.AddrFrom4([4]byte{byte(i >> 15), byte(i >> 7), byte(2 * i), 0}), 24))
	}
	s, client := New(networks), netip.MustParseAddr("2.200.7.1")
	for b.Loop() {
		s.Contains(client)
	}
}
