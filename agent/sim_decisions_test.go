package agent

import (
	"net/http"
	"testing"
	"time"

	"backhand/agent/internal/hostnet/hostnettest"
)

// simulateShop runs a test with two load balancers for the farms of addShop.
func simulateShop(t *testing.T, test func(s *simSite, blue []*simHost)) {
	simulate(t, 1, func(c *simCluster) {
		blue, settings := c.addShop()
		test(c.startSite(siteLayout{fronts: 2, frontSettings: settings}), blue)
	})
}

// wantOnly requires that one server gets all requests for a path from the load balancers.
func (s *simSite) wantOnly(server, path string, fronts ...*simHost) {
	s.t.Helper()
	for _, front := range fronts {
		for range 4 {
			if status, body := s.visitor.get(front, path); status != http.StatusOK || body != server {
				s.t.Fatalf("%v responds to %s with %d %.40q, want %s", front, path, status, body, server)
			}
		}
	}
}

func TestSetKeepsTheLastWorkingServer(t *testing.T) {
	simulateShop(t, func(s *simSite, blue []*simHost) {
		front := s.fronts[0]
		s.wantError(front.setServer("blue*", "drain"), "no working member")
		time.Sleep(detectionTime)
		s.setFault(hostnettest.DropAll, front, blue[1])
		s.wantError(front.setServer("blue1", "off"), "no working member")
		s.must(front.setServer("blue2", "off"))
		s.wantError(front.setServer("blue1", "off"), "no working member")
		s.wantOnly("blue1", "/blue/", front)
	})
}
