package gossip

import (
	"net/netip"
	"testing"
	"time"
)

func TestRepliesToNewcomersAreBounded(t *testing.T) {
	now := time.Now()
	addr := func(port int) netip.AddrPort {
		return netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), uint16(port))
	}
	var s newcomerSet
	nobody := &peerAddrs{}

	s.recordBeat(addr(1), 200, now.Add(time.Minute))
	sent := 0
	for range 100 {
		sent += 250 * len(s.addRecipients(nobody, 250, now))
	}
	if sent != 500 {
		t.Errorf("200 bytes were answered with %d, want two datagrams of 250", sent)
	}

	for port := range 10 * maxNewcomers {
		s.recordBeat(addr(port), 200, now.Add(time.Minute))
	}
	if got := len(s.addRecipients(nobody, 100, now)); got != maxNewcomers {
		t.Errorf("%d recipients, want %d", got, maxNewcomers)
	}
	listed := &peerAddrs{[]netip.AddrPort{addr(1)}, map[netip.AddrPort]bool{addr(1): true}}
	if got := len(s.addRecipients(listed, 100, now)); got != maxNewcomers {
		t.Errorf("got %d recipients after DNS lists one of them, want %d", got, maxNewcomers)
	}
	if got := s.addRecipients(nobody, 100, now.Add(2*time.Minute)); len(got) > 0 || s.len() > 0 {
		t.Errorf("silent newcomers still get beats: %v", got)
	}
}

func TestListOfAddressesAdmitsNoNewcomers(t *testing.T) {
	u := &Unicast{}
	peers := []Peer{{Host: "127.0.0.2", Port: 1}}
	u.peers.Store(newPeerResolver(&UnicastConfig{Listen: netip.MustParseAddrPort("127.0.0.1:1")}, peers, nil))
	defer u.peers.Load().close()
	u.recordAcceptedBeat(netip.MustParseAddrPort("127.0.0.3:1"), 200, time.Second)
	if u.Fanout() != 1 {
		t.Errorf("beats go to %d addresses, want only the listed one", u.Fanout())
	}
}
