package agent

import (
	"fmt"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/status"
)

const costlyPage = "/shop/1?work=500ms" // a member serves four per second

// startCrawler starts clients in another network than the visitors, which send one request after
// the other.
func (s *simSite) startCrawler(connections int, timeout time.Duration) {
	crawler := s.newClientOn(s.network.Boot(netip.MustParseAddr("198.51.100.7")))
	crawler.Timeout = timeout
	for i := range connections {
		s.repeat(100*time.Millisecond, func() { crawler.get(s.entryHosts()[i%len(s.entryHosts())], costlyPage) })
	}
}

// overloadLayouts each start two members that have a queue before them in an overload.
var overloadLayouts = map[string]func(*simCluster) *simSite{
	"proxying": func(c *simCluster) *simSite { return c.startSite(siteLayout{fronts: 1, members: 2}) },
	"identical": func(c *simCluster) *simSite {
		return c.startSite(siteLayout{members: 2, identical: true, symmetric: true})
	},
	"static": func(c *simCluster) *simSite {
		farm := "[[farm]]\nname = 'web'\nconnections = 3\nqueue = '1m'\n"
		for _, name := range []string{"a", "b"} {
			h := c.addHost(name)
			h.startApp(false)
			farm += fmt.Sprintf("[[farm.member]]\nname = '%s'\nurl = 'http://%s'\n", name, h.app.addr)
		}
		return c.startSite(siteLayout{fronts: 1, frontSettings: farm})
	},
}

func forOverloadLayouts(t *testing.T, f func(s *simSite, visitors *crowdResults)) {
	for name, start := range overloadLayouts {
		t.Run(name, func(t *testing.T) {
			if name != "proxying" {
				lab.Long(t)
			}
			simulate(t, 1, func(c *simCluster) {
				s := start(c)
				visitors := s.startCrowd(crowd{20, 500 * time.Millisecond, 8 * time.Second, browserAccept, oneOf(costlyPage)})
				time.Sleep(40 * time.Second)
				f(s, visitors)
			})
		})
	}
}

// The crawler's requests wait longer than long polls do, and some time out. Neither ends the
// protection or makes the status red.
func TestVisitorsPassACrawler(t *testing.T) {
	forOverloadLayouts(t, func(s *simSite, visitors *crowdResults) {
		s.startCrawler(100, 15*time.Second)
		time.Sleep(40 * time.Second)
		for _, h := range s.members {
			h.reload(h.settings + "weight = 2\n")
		}
		failed := visitors.failed.Load()
		time.Sleep(80 * time.Second)
		if n := visitors.failed.Load() - failed; n > 8 {
			s.errorf("%d of 160 visitors gave up", n)
		}
		for _, h := range s.entryHosts() {
			h.wantFinding("overload", "most of the waiting requests come from 198.51.0.0/16")
			if v := h.agent.View().Verdict; v.Level == status.LevelErrors {
				s.errorf("%v has the verdict %+v", h, v)
			}
		}
	})
}

func TestOverloadStaysRedWhileVisitorsGiveUp(t *testing.T) {
	forOverloadLayouts(t, func(s *simSite, _ *crowdResults) {
		s.startCrowd(crowd{20, 100 * time.Millisecond, 8 * time.Second, browserAccept, uniquePath("/%s?work=500ms")})
		time.Sleep(45 * time.Second)
		for range 30 {
			s.entryHosts()[0].wantVerdict(status.LevelErrors, "web")
			time.Sleep(3 * time.Second)
		}
		s.entryHosts()[0].wantFinding("overload", "203.0.0.0/16")
	})
}

// A flood of patient clients is shed with 503. That is no fault of the members.
func TestSheddingBlamesNoMember(t *testing.T) {
	lab.Long(t)
	simulate(t, 1, func(c *simCluster) {
		s := c.startSite(siteLayout{members: 3, identical: true, symmetric: true})
		s.startCrowd(crowd{20, 300 * time.Millisecond, 2 * time.Minute, "*/*", oneOf(costlyPage)})
		time.Sleep(40 * time.Second)
		flood := s.startCrowd(crowd{20, 50 * time.Millisecond, 2 * time.Minute, "*/*", oneOf(costlyPage)})
		time.Sleep(110 * time.Second)
		if flood.failed.Load() == 0 {
			c.errorf("no request was shed")
		}
		for _, h := range s.members {
			for _, m := range s.members {
				if got := h.healthOf(m); got.State == node.HealthFailing {
					c.errorf("%v judges %v: %s", h, m, got.Reason())
				}
			}
		}
		c.must(s.members[0].command("drain", s.members[0]))
	})
}

func TestQueueSettingBoundsTheWaitInAnOverload(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := c.startSite(siteLayout{fronts: 1, members: 1})
		s.members[0].reload(s.members[0].settings + "queue = '2s'\n")
		for range 30 {
			s.visitor.get(s.fronts[0], costlyPage)
		}
		s.startCrawler(40, time.Minute)
		time.Sleep(30 * time.Second)
		neighbor, refused := c.newClientOn(c.network.Boot(netip.MustParseAddr("198.51.100.8"))), 0
		for range 20 {
			start := time.Now()
			if code, _ := neighbor.get(s.fronts[0], costlyPage); code == http.StatusServiceUnavailable {
				if refused++; time.Since(start).Round(time.Second) != 2*time.Second {
					c.errorf("a request was refused after %v, want 2s", time.Since(start))
				}
			}
		}
		if refused == 0 {
			c.errorf("no request was refused")
		}
	})
}
