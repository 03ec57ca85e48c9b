//go:build long

package agent

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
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
//
//ci:slow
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
			h.wantFinding("overload", "most of the waiting requests come from 198.51.0.0/16 and are for www.example/shop/*")
			h.wantFinding("overload", "Caching with nginx")
			if v := h.agent.View().Verdict; v.Level == finding.LevelErrors {
				s.errorf("%v has the verdict %+v", h, v)
			}
		}
	})
}

// navigate requests a page as a browser does, and reports whether it arrived. A person's browser
// follows the reload page, and a crawler does not.
func (v *simClient) navigate(front *simHost, isPerson bool) (ok, reloaded bool) {
	req, _ := http.NewRequest(http.MethodGet, fmt.Sprintf("http://%v/shop/%d?work=250ms", front.addr, rand.Int()), nil)
	req.Host = "www.example"
	req.Header = http.Header{"Accept": {browserAccept}, "Sec-Fetch-Dest": {"document"}, "Sec-Fetch-Site": {"none"}}
	for {
		res, err := v.Do(req)
		if err != nil {
			return false, reloaded
		}
		_, _ = io.Copy(io.Discard, res.Body)
		res.Body.Close()
		if res.Header.Get("Refresh") == "" || !isPerson || reloaded {
			return res.StatusCode == http.StatusOK, reloaded
		}
		reloaded = true
		req.Header.Set("Cache-Control", "max-age=0")
	}
}

// The crawler has a browser's headers and a new address for each request, as each visitor has.
//
//ci:slow
func TestNewVisitorsPassACrawlerWithManyAddresses(t *testing.T) {
	forOverloadLayouts(t, func(s *simSite, regulars *crowdResults) {
		var clients, served, failed, reloads atomic.Int64
		arrive := func(isPerson bool) {
			n := clients.Add(1)
			client := s.newClientOn(s.network.Boot(netip.AddrFrom4([4]byte{100, byte(n), byte(n >> 8), 1})))
			s.tasks.Go(func() {
				defer client.CloseIdleConnections()
				began := time.Now()
				ok, reloaded := client.navigate(s.entryHosts()[rand.N(len(s.entryHosts()))], isPerson)
				switch {
				case !isPerson:
				case ok && time.Since(began) < 4*time.Second:
					served.Add(1)
				default:
					failed.Add(1)
				}
				if reloaded {
					reloads.Add(1)
				}
			})
		}
		s.repeat(time.Second, func() { arrive(true) })
		time.Sleep(20 * time.Second)
		if reloads.Load() > 0 {
			s.errorf("without a queue, %d visitors got the reload page", reloads.Load())
		}
		s.repeat(time.Second/25, func() { arrive(false) }) // twice the free capacity
		time.Sleep(30 * time.Second)
		served.Store(0)
		before := failed.Load() + regulars.failed.Load()
		time.Sleep(40 * time.Second)
		if n := failed.Load() + regulars.failed.Load() - before; n > 4 || served.Load() < 36 || reloads.Load() == 0 {
			s.errorf("%d pages failed or were slow, %d first pages were served, and %d reloaded", n, served.Load(), reloads.Load())
		}
		for _, h := range s.entryHosts() {
			h.wantFinding("overload", "come from many new addresses")
			h.wantFinding("overload", "a page that reloads itself")
			if v := h.agent.View().Verdict; v.Level == finding.LevelErrors || strings.Contains(v.Text, "fail") {
				s.errorf("%v has the verdict %+v", h, v)
			}
		}
		for _, h := range s.members {
			h.wantFinding("overload", "began to limit concurrent requests because ")
		}
	})
}

//ci:slow
func TestOverloadStaysRedWhileVisitorsGiveUp(t *testing.T) {
	forOverloadLayouts(t, func(s *simSite, _ *crowdResults) {
		s.startCrowd(crowd{20, 100 * time.Millisecond, 8 * time.Second, browserAccept, uniquePath("/%s?work=500ms")})
		time.Sleep(45 * time.Second)
		for range 30 {
			s.entryHosts()[0].wantVerdict(finding.LevelErrors, "web")
			time.Sleep(3 * time.Second)
		}
		s.entryHosts()[0].wantFinding("overload", "203.0.0.0/16")
	})
}

// A flood of patient clients is shed with 503. That is no fault of the members.
//
//ci:slow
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

//ci:slow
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
				refused++
				if time.Since(start).Round(time.Second) != 2*time.Second {
					c.errorf("a request was refused after %v, want 2s", time.Since(start))
				}
			}
		}
		if refused == 0 {
			c.errorf("no request was refused")
		}
	})
}

// One tenant keeps API calls open on a path with almost no history. They could pass for long polls.
//
//ci:slow
func TestPagesPassOpenAPICalls(t *testing.T) {
	for name, layout := range map[string]siteLayout{
		"proxying": {fronts: 1, members: 1}, "one host": {members: 1, identical: true}, "three hosts": {members: 3, identical: true},
	} {
		for _, earlierCalls := range []int{0, 1, 10} {
			t.Run(fmt.Sprint(name, " ", earlierCalls), func(t *testing.T) {
				if name != "proxying" || earlierCalls != 1 {
					lab.Long(t)
				}
				simulate(t, 1, func(c *simCluster) {
					s := c.startSite(layout)
					tenant := c.newClientOn(c.network.Boot(netip.MustParseAddr("198.51.100.7")))
					call := func(front *simHost) {
						tenant.send(http.MethodPost, fmt.Sprintf("http://%v/api/export/1?work=400ms", front.addr))
					}
					for range 30 * layout.members {
						s.visitor.get(s.fronts[0], costlyPage)
					}
					for range earlierCalls {
						call(s.fronts[0])
					}
					for i := range 60 * layout.members {
						s.repeat(10*time.Millisecond, func() { call(s.fronts[i%len(s.fronts)]) })
						time.Sleep(50 * time.Millisecond)
					}
					time.Sleep(55 * time.Second)
					visitors := s.startCrowd(crowd{10, time.Second, 4 * time.Second, "*/*", oneOf(costlyPage)})
					time.Sleep(time.Minute)
					if failed := visitors.failed.Load(); failed > 6 {
						c.errorf("%d of 60 pages took over 4 s", failed)
					}
				})
			})
		}
	}
}
