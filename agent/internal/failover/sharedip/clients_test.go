package sharedip

import (
	"net"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/net/bpf"
)

// lookupPacket returns an ARP request or a neighbor solicitation.
func lookupPacket(from, target netip.Addr) []byte {
	if target.Is4() {
		mac := make([]byte, macSize)
		return slices.Concat([]byte{0, 1, 8, 0, macSize, 4, 0, arpRequest}, mac, from.AsSlice(), mac, target.AsSlice())
	}
	return slices.Concat([]byte{6 << 4, 0, 0, 0, 0, 32, 58, 255}, from.AsSlice(),
		solicitedNodeGroup(target).AsSlice(), []byte{135, 7: 0}, target.AsSlice(), make([]byte, 8))
}

func TestLookupsOfASharedAddressYieldWitnesses(t *testing.T) {
	for _, text := range []string{"10.58.4.100", "fd00:58:4::100"} {
		shared := netip.MustParseAddr(text)
		_, filter := sharedAddressFilter(shared)
		vm, err := bpf.NewVM(append(filter, bpf.RetConstant{}))
		if err != nil {
			t.Fatal(err)
		}
		n := &neighborConn{ifi: &net.Interface{Name: "eth0"}, addr: shared}
		a, b, c := shared.Next(), shared.Next().Next(), shared.Prev()
		for _, client := range []netip.Addr{a, b, c, c} {
			packet := lookupPacket(client, shared)
			if class, err := vm.Run(packet); class != packetLookup {
				t.Fatalf("a lookup of %v has class %d: %v", shared, class, err)
			}
			n.recordClient((*[packetLookup]byte)(packet))
		}
		if class, _ := vm.Run(lookupPacket(a, b)); class != 0 {
			t.Errorf("a lookup of another address has class %d", class)
		}
		h := &Host{conns: map[netip.Addr]*neighborConn{shared: n}}
		if got := h.clientsOn("eth0", []netip.Addr{shared}); !slices.Equal(got, []netip.Addr{b, c}) {
			t.Errorf("clients: %v, want the last two", got)
		}
	}
}
