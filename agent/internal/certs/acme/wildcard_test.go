package acme

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/failover/dnszone"
)

const (
	apex     = "example.test"
	wildcard = "*.example.test"
)

// useWildcard changes the settings so that a wildcard certificate covers the test site. Nodes get
// the new settings when they next start or reload.
func (w *simCluster) useWildcard(solver *dnszone.Solver) {
	s := &w.settings
	s.Names, s.DNSNames, s.Covered, s.Solver = []string{wildcard}, []string{wildcard}, []string{site}, solver
}

func TestNodeWithoutDNSCredentialsReceivesCertificate(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.useWildcard(nil)
		w.start(1)
		w.advance(time.Minute)
		if _, problems := w.running[1].Report(); !strings.Contains(fmt.Sprint(problems), "no front with DNS credentials") {
			w.t.Errorf("findings: %v", problems)
		}
		w.useWildcard(&dnszone.Solver{})
		w.start(2)
		w.advance(staggerDelay - time.Second) // node 1 has the lower ID, but is not in the queue
		w.wantOrders(2)
		w.wantShared()
		for name, want := range map[string]bool{site: true, "new." + apex: true, apex: false, "a." + site: false, "." + apex: false} {
			if got := w.running[1].Certificate(name) != nil; got != want {
				w.t.Errorf("a certificate for %q: %t, want %t", name, got, want)
			}
		}
	})
}

func TestSlowPropagationIsNotTakenOver(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.orderTime, w.resumeFault = 20*time.Minute, func(by int) *orderFailure {
			w.t.Errorf("node %d continued the order", by)
			return nil
		}
		w.useWildcard(&dnszone.Solver{PropagationTimeout: 20 * time.Minute})
		w.start(1, 2)
		w.advance(22 * time.Minute)
		w.wantOrders(1)
		w.wantShared()
	})
}

func TestMovingToAndFromWildcardKeepsServing(t *testing.T) {
	for name, apply := range configChanges {
		t.Run(name, func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				before := w.settings
				w.start(1)
				w.advance(time.Minute)
				own := w.running[1].Certificate(site)
				w.useWildcard(&dnszone.Solver{})
				apply(w)
				w.wantServed("before the wildcard is issued", own, 1)
				w.advance(time.Minute)
				shared := w.running[1].Certificate("new." + apex)
				w.wantServed("after it is issued", shared, 1)
				apply(w)
				w.wantServed("after another "+name, shared, 1)

				w.settings = before
				w.settings.Names = []string{site, "new." + apex}
				apply(w)
				w.wantServed("without the wildcard", own, 1)
				if c := w.running[1].Certificate("new." + apex); c == nil || !c.Leaf.Equal(shared.Leaf) {
					w.t.Error("a host is not served until it has its own certificate")
				}
				w.advance(time.Minute)
				w.wantOrders(1, 1, 1)
				if c := w.running[1].Certificate("new." + apex); c.Leaf.Equal(shared.Leaf) || w.running[1].Certificate("x."+apex) != nil {
					w.t.Error("the wildcard is still served")
				}
			})
		})
	}
}

func TestChallengesOfPeerWithoutWildcardAreAnswered(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		const token = "evaGxfADs6pSRb2LAv9IZf17Dt3juxGJ"
		without := w.settings
		w.useWildcard(&dnszone.Solver{})
		w.start(1)
		w.advance(time.Minute)
		if w.running[1].Challenge(site, token) != "" {
			w.t.Error("a challenge that belongs to a web server is answered")
		}
		w.settings = without
		w.start(2)
		w.advance(time.Minute)
		w.wantOrders(1, 2)
		if w.running[1].Challenge(site, token) == "" {
			w.t.Error("the peer's challenge is not answered")
		}
		if w.running[2].Certificate("new."+apex) != nil {
			w.t.Error("the peer received a wildcard that it does not have in its settings")
		}
	})
}
