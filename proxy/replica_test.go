package proxy

import (
	"net/netip"
	"testing"
	"time"

	"backhand/gossip/node"
)

// A routing cookie names a static server, which may have several addresses (replicas). Clients must
// be spread over the healthy replicas, and a retry must go to another replica.
func TestCookieTargetWithReplicas(t *testing.T) {
	parts := node.Parts{Taken: time.Now(), Live: node.NewLiveSet()}
	for i, addr := range []string{"10.0.0.1:80", "10.0.0.2:80", "10.0.0.3:80"} {
		parts.Physicals = append(parts.Physicals, node.Physical{
			Farm: "web", Name: "app", URL: mustURL("http://app.test"),
			Replica: node.Replica{Addr: addr, Number: i + 1}, Standing: node.Standing{Down: i == 0},
		})
	}
	f, s := node.NewSnapshot(parts).Farm("web"), new(site)
	chosen := map[int]bool{}
	for i := range byte(30) {
		sc := new(decisionScratch)
		sc.req.Client = netip.AddrFrom4([4]byte{192, 0, 2, i})
		first, _ := s.memberByName("app", f, sc)
		chosen[first.Replica().Number] = true
		sc.tried = append(sc.tried, first)
		if retry, accepts := s.memberByName("app", f, sc); retry == first || !accepts {
			t.Errorf("after %s, the retry goes to %s", first.Key, retry.Key)
		}
	}
	if len(chosen) != 2 || chosen[1] {
		t.Errorf("clients went to the replicas %v, want 2 and 3", chosen)
	}
}
