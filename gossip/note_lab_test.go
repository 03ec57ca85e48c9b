//go:build linux

package gossip_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// Three hosts with a shared key exchange messages (notes) over real multicast. A fourth host
// without the key must not be able to impersonate one of them.
func TestNotesBetweenHosts(t *testing.T) {
	const dst = "239.255.221.20:4445,1"
	l := lab.New(t, 4)
	keys := testKeyring(t)
	accept := []netip.Prefix{netip.MustParsePrefix("10.58.4.0/24"), netip.MustParsePrefix("127.0.0.0/8")}
	var all []*socketNoteAgent
	for n := range byte(3) {
		h := l.Host(int(n) + 1)
		all = append(all, startSocketNoteAgent(t, n+1, accept, keys, openGroupOnHost(t, h, dst, h.Addr)))
	}
	exchangeNotes(t, all...)

	before := all[1].inbox.notes()
	intruder := openGroupOnHost(t, l.Host(4), dst, l.Host(4).Addr)
	forger, err := wire.NewKeyring(t.Name(), []wire.Key{wire.NewKey(1)}, wire.Enforce)
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range []*wire.Keyring{nil, forger} {
		b, err := wire.AppendNote(nil, &wire.Note{
			ID: node.ID{0: 0xaa, 15: 1}, Boot: 1, Sequence: 1 << 20, Payload: []byte("all are down"),
		}, wire.HashCluster(t.Name()), k)
		if err != nil {
			t.Fatal(err)
		}
		if err := intruder.Send(b); err != nil {
			t.Fatal(err)
		}
	}
	lab.Eventually(t, 10*time.Second, func() error {
		for _, l := range all {
			if c := l.Counters().Dropped; c[gossip.DropUnsealed] != 1 || c[gossip.DropForged] != 1 {
				return fmt.Errorf("www%d: got drops %v, want one unencrypted and one forged", l.number, c)
			}
		}
		return nil
	})
	if err := all[0].SendNote([]byte("none is")); err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, 10*time.Second, func() error {
		if got := all[1].inbox.notes(); len(got) != len(before)+1 || got[len(before)] != "none is by 1" {
			return fmt.Errorf("received %q, want one note after the first %d", got, len(before))
		}
		return nil
	})
}
