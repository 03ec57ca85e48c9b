package acme

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/failover/dnszone"
)

func simAddr(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}) }

// absentPeers treats nodes 1 to 3 as the configured peers.
func (w *simCluster) absentPeers(context.Context) (absent []netip.Addr) {
	w.locked(func() {
		for i := 1; i <= 3; i++ {
			if w.running[i] == nil {
				absent = append(absent, simAddr(i))
			}
		}
	})
	return absent
}

// lookup times out if w.inDNS is empty.
func (w *simCluster) lookup(ctx context.Context, _, _ string) (addrs []netip.Addr, err error) {
	w.locked(func() {
		for _, i := range w.inDNS {
			addrs = append(addrs, simAddr(i))
		}
	})
	if len(addrs) == 0 {
		<-ctx.Done()
	}
	return addrs, ctx.Err()
}

func TestFirstOrderWaitsForPeersInDNS(t *testing.T) {
	for name, endWait := range map[string]func(*simCluster){
		"the peer starts": func(w *simCluster) { w.start(3) },
		"DNS changes":     func(w *simCluster) { w.locked(func() { w.inDNS = []int{1, 2} }) },
		"time runs out":   func(w *simCluster) { w.advance(maxPeerWait - 4*time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				w.inDNS = []int{1, 2, 3}
				for i := 1; i <= 2; i++ {
					w.start(i)
					w.advance(2 * time.Minute)
				}
				w.wantOrders()
				if _, f := w.running[1].Report(); len(f) != 1 || !strings.Contains(f[0].Text, "no beats (192.0.2.3)") {
					w.t.Errorf("got the findings %v, want one about node 3", f)
				}
				endWait(w)
				w.advance(time.Minute)
				w.wantOrders(1)
				w.wantShared()
			})
		})
	}
}

func TestOrdersThatDoNotWaitForPeers(t *testing.T) {
	for name, prepare := range map[string]func(*simCluster){
		"running host":    func(w *simCluster) { w.inDNS = []int{1} },
		"not a peer":      func(w *simCluster) { w.inDNS = []int{1, 9} },
		"broken resolver": func(w *simCluster) { w.inDNS = nil },
		"no sharing":      func(w *simCluster) { w.settings.Secret = nil },
		"DNS-01":          func(w *simCluster) { w.settings.DNSNames, w.settings.Solver = []string{site}, new(dnszone.Solver) },
		"renewal": func(w *simCluster) {
			w.runUntilRenewal()
			w.stop(1, 2, 3)
			w.advance(day)
			w.attempts = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				w.inDNS = []int{1, 2, 3}
				prepare(w)
				w.start(1)
				w.advance(25 * time.Second) // two polls
				w.wantOrders(1)
			})
		})
	}
}
