//go:build long

package agent

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
)

// browse lets the clients load the home page from a host, 2 s apart.
func (s *simSite) browse(h *simHost, clients []*simClient) {
	for _, c := range clients {
		siteVisitor{c, h, "www.example"}.load("/")
		time.Sleep(2 * time.Second)
	}
}

// newClients returns n clients whose addresses begin with network.
func (s *simSite) newClients(network byte, n int) (all []*simClient) {
	for i := range n {
		all = append(all, s.newClientOn(s.network.Boot(netip.AddrFrom4([4]byte{network, byte(i), 0, 1}))))
	}
	return all
}

//ci:slow
func TestVisitorsAtAMemberAreAnOutage(t *testing.T) {
	lab.Long(t)
	simulateSite(t, siteLayout{fronts: 1, members: 1, check: true}, func(s *simSite) {
		front, member := s.fronts[0], s.members[0]
		readers := s.newClients(40, 12)
		s.browse(front, readers)
		s.browse(member, s.newClients(41, 9))
		front.wantVerdict(finding.LevelWell, "")
		for _, stray := range s.newClients(42, 12) { // the front still has most visitors
			s.browse(front, readers[:3])
			s.browse(member, []*simClient{stray})
		}
		front.wantVerdict(finding.LevelWell, "")

		s.browse(member, s.newClients(43, 30))
		for _, h := range s.agents() {
			h.wantVerdict(finding.LevelErrors, "turned away")
		}
		if c := front.agent.View().Verdict.Causes[0]; c.Alert != "site_down" || !strings.Contains(c.Remedy, "clients = true") {
			s.errorf("the cause is %+v", c)
		}
		s.browse(front, readers)
		time.Sleep(2 * time.Minute)
		front.wantVerdict(finding.LevelWell, "")
	})
}

//ci:slow
func TestGuardedSiteIsDownOnlyForItsUsers(t *testing.T) {
	lab.Long(t)
	for _, guard := range []string{"allow", "the application"} {
		t.Run(guard, func(t *testing.T) {
			simulateQuietSite(t, 1, healthPage, func(s *notifiedSite) {
				h := s.members[0]
				settings := h.settings
				admit := func(network string) {
					if guard == "allow" {
						h.reload(strings.Replace(settings, routeToWeb, routeToWeb+"allow = ['"+network+"0.0.0/8']\n", 1))
						return
					}
					s.setRule(func(r *http.Request) int {
						client := r.Header.Get("X-Forwarded-For")
						return map[bool]int{true: 403}[client != "" && !strings.HasPrefix(client, network)]
					})
				}
				admit("40.")
				users := s.newClients(40, 8)
				s.browse(h, users)
				s.browse(h, s.newClients(41, 2))
				s.browse(h, users)
				s.browse(h, s.newClients(42, 60)) // at night
				s.wantMessages(3 * time.Minute)

				admit("50.")
				s.browse(h, users)
				s.wantMessages(2*time.Minute, "turned away")
				admit("40.")
				s.browse(h, users[:1])
				s.wantMessages(5*time.Minute, "has recovered")
			})
		})
	}
}

//ci:slow
func TestRefusedClientsHideNoOutage(t *testing.T) {
	lab.Long(t)
	simulateQuietSite(t, 1, healthPage, func(s *notifiedSite) {
		h, clients := s.members[0], s.newClients(40, 8)
		s.browse(h, clients)
		s.setRule(func(r *http.Request) int { return map[bool]int{true: 403}[r.Header.Get("X-Forwarded-For") != ""] })
		s.browse(h, slices.Repeat(clients, 3)) // until most recent visits are refused
		s.wantMessages(2*time.Minute, "turned away")
		s.setRule(func(*http.Request) int { return 500 })
		s.browse(h, clients)
		s.wantMessages(2*time.Minute, "is down")
	})
}
