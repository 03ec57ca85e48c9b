package pages

import (
	"cmp"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/status"
)

// refusingSite sends one request per tick to the farm web, whose pages have worked.
type refusingSite struct {
	*Component
	farm *farm
	sent uint16
}

func newRefusingSite() *refusingSite {
	s := &refusingSite{Component: newComponent()}
	s.farm = s.findFarm("web")
	for _, o := range []proxy.Outcome{{}, {Target: "/private"}, {Host: "192.0.2.1"}} {
		o.Status = 200
		s.send(1, o)
	}
	s.send(100, proxy.Outcome{Status: 404, Target: "/none"})
	return s
}

// send repeats a request from n new addresses, and returns the problem afterwards.
func (s *refusingSite) send(n int, o proxy.Outcome) (p *status.PageProblem) {
	o.Method, o.IsPageLoad = "GET", true
	o.Host, o.Target = cmp.Or(o.Host, "a.test"), cmp.Or(o.Target, "/")
	if o.Reason != reasonNoClients {
		o.Farm = "web"
	}
	for range n {
		s.sent++
		o.Client, o.Start = netip.AddrFrom4([4]byte{20, 0, byte(s.sent >> 8), byte(s.sent)}), time.Now()
		s.Record(withPage(&o))
		time.Sleep(tickInterval)
		s.farm.advance(time.Now(), s.farm.successes.Swap(0), s.farm.hopSuccesses.Swap(0))
		p = s.farm.judge(time.Now(), false, 0)
	}
	return p
}

func TestWhichStrangersShowAnOutage(t *testing.T) {
	for name, tc := range map[string]struct {
		request        proxy.Outcome
		isMember, want bool
	}{
		"at a member":             {proxy.Outcome{Reason: reasonNoClients}, true, true},
		"at a front's other port": {proxy.Outcome{Reason: reasonNoClients}, false, false},
		"a member's address":      {proxy.Outcome{Reason: reasonNoClients, Host: "192.0.2.1"}, true, false},
		"an unknown page":         {proxy.Outcome{Reason: reasonNoClients, Target: "/.env"}, true, false},
		"the home page":           {proxy.Outcome{}, false, true},
		"by address":              {proxy.Outcome{Host: "192.0.2.1"}, false, false},
		"another page":            {proxy.Outcome{Target: "/private"}, false, true},
		"allow":                   {proxy.Outcome{Reason: reasonNotAllowed}, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newRefusingSite()
			s.refusesClients.Store(tc.isMember)
			tc.request.Status = 403
			if p := s.send(30, tc.request); (p != nil) != tc.want {
				t.Errorf("%s: got the problem %+v", name, p)
			}
		})
	}
}

func TestStrangersRaiseOneAlarmADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRefusingSite()
		for i, step := range []struct {
			pause  time.Duration
			target string
			want   bool
		}{{0, "/private", true}, {time.Hour, "/", false}, {23 * time.Hour, "/", false}, {25 * time.Hour, "/", true}} {
			time.Sleep(step.pause)
			s.send(1, proxy.Outcome{Status: 200})
			if p := s.send(30, proxy.Outcome{Status: 403, Target: step.target}); (p != nil) != step.want {
				t.Errorf("flood %d: got the problem %+v", i, p)
			}
			if p := s.send(1, proxy.Outcome{Status: 200}); p != nil {
				t.Errorf("flood %d: a page leaves the problem %+v", i, p)
			}
		}
	})
}

func TestRefusalsHideNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRefusingSite()
		refused := s.send(30, proxy.Outcome{Status: 403})
		s.farm.own.Problem = s.send(10, proxy.Outcome{Status: 500, Target: "/private"})
		s.farm.peers[node.ID{1}] = report{Problem: refused}
		if p, _ := s.farm.combineReports(); refused == nil || p == nil || p.Reason != "500" {
			t.Errorf("got %+v after %+v, want the 500", p, refused)
		}
	})
}
