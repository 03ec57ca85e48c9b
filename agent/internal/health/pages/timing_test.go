package pages

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/health"
	"backhand/gossip/node"
	"backhand/gossip/pagekey"
	"backhand/proxy"
	"backhand/status"
)

// timedFarm sends successful pages to a component, each from another client.
type timedFarm struct {
	*Component
	now     time.Time
	clients byte
}

func newTimedFarm() *timedFarm {
	f := &timedFarm{Component: &Component{opt: Options{Origins: new(health.Origins)}}, now: time.Unix(1_800_000_000, 0)}
	f.farms.Store(&map[string]*farm{})
	return f
}

// request returns the judgement of a page that follows the last one after a pause.
func (f *timedFarm) request(pause time.Duration, target string, took time.Duration) speed {
	f.now, f.clients = f.now.Add(pause), f.clients+1
	o := withPage(&proxy.Outcome{Start: f.now, ServerTime: took, Farm: "web", Method: "GET", Host: "example.org", Target: target})
	return f.timePage(f.findFarm("web"), key(o.Page.OnSite), key(f.clients), o).speed
}

func TestPagesAreComparedWithTheirLike(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name, target string
		took         time.Duration
		want         speed
	}{
		{"the usual time", "/", 100 * ms, timely},
		{"twice the usual time", "/?s=lamp", 1900 * ms, timely},
		{"a delay that nobody notices", "/api/items/7", 200 * ms, timely},
		{"a known page", "/", time.Second, slow},
		{"a page with another ID", "/api/items/9", time.Second, slow},
		{"a new article", "/blog/never-read/", time.Second, slow},
		{"a new search", "/?s=table", 900 * ms, timely},
		{"a new directory", "/reports/sales", time.Minute, uncompared},
		{"an export", "/export", time.Minute, uncompared},
	} {
		f := newTimedFarm()
		for range 10 {
			for _, usual := range []struct {
				target string
				took   time.Duration
			}{{"/", 100 * ms}, {"/?s=lamp", time.Second}, {"/api/items/7", 25 * ms}, {"/blog/first/", 200 * ms}, {"/export", 5 * time.Second}} {
				f.request(time.Minute, usual.target, usual.took)
			}
		}
		if got := f.request(time.Minute, tt.target, tt.took); got != tt.want {
			t.Errorf("%s has the speed %d, want %d", tt.name, got, tt.want)
		}
	}
}

func TestUsualTimeFollowsOnlySlowly(t *testing.T) {
	f := newTimedFarm()
	f.request(0, "/", 5*time.Second) // from a cold cache
	for range 3600 {
		f.request(time.Second, "/", 100*time.Millisecond)
	}
	countSlow := func(pages int, pause time.Duration) (n int) {
		for range pages {
			if f.request(pause, "/", time.Second) == slow {
				n++
			}
		}
		return n
	}
	if n := countSlow(60_000, 10*time.Millisecond); n != 60_000 {
		t.Errorf("in ten minutes, %d of 60,000 pages are slow", n)
	}
	f.findFarm("web").isSlow.Store(true)
	if n := countSlow(1000, time.Minute); n != 1000 {
		t.Errorf("during a spell, %d of 1,000 pages are slow", n)
	}
	f.findFarm("web").isSlow.Store(false)
	countSlow(180, time.Minute)
	if countSlow(1, time.Minute) != 0 {
		t.Error("three hours of learning have not made it the usual time")
	}
}

func TestFrequentCacheMissesAreUsual(t *testing.T) {
	f, random, slowPages := newTimedFarm(), rand.New(rand.NewPCG(1, 2)), 0
	for i := range 5000 {
		took := 2 * time.Millisecond
		if random.IntN(10) < 4 {
			took = 700 * time.Millisecond
		}
		if f.request(time.Minute, "/", took) == slow && i >= 1000 {
			slowPages++
		}
	}
	if slowPages > 4000/10 {
		t.Errorf("%d of 4,000 pages are slow", slowPages)
	}
}

func TestCrawlerDisplacesNoUsualTime(t *testing.T) {
	f := newTimedFarm()
	for range 5 {
		f.request(time.Minute, "/shop/cart", 100*time.Millisecond)
	}
	for i := range 10 * markSlots {
		name := strings.Map(func(digit rune) rune { return digit - '0' + 'a' }, fmt.Sprint(i))
		f.request(time.Millisecond, "/shop/"+name, 3*time.Second)
	}
	var restarted usualTimes
	restarted.unmarshal(f.usual.marshal())
	u, ok := restarted.get(key(pagekey.Of("web", "GET", "example.org", "/shop/cart").OnSite))
	if !ok || u.level != node.LevelOf(100*time.Millisecond) {
		t.Errorf("the usual time is %v, known: %t", u.level.Duration(), ok)
	}
}

func TestCountsOfManySitesTakeTurns(t *testing.T) {
	const sites = 100
	f, all := newTimedFarm(), []status.Site{}
	for i := range sites {
		all = append(all, status.Site{Name: fmt.Sprint("customer", i, ".example.org"), Farm: "web"})
	}
	f.findFarm("web").setSites("web", all)
	for _, s := range all {
		f.Record(&proxy.Outcome{Farm: "web", Status: 200, Bytes: 1, Method: "GET", Host: s.Name, Target: "/", Client: netip.IPv6Loopback()})
	}
	heard := map[string]int{}
	for beat := range 100 {
		for _, c := range f.AnnounceCounts() {
			heard[c.Name]++
			if c.Pages != 1 || !c.IsNew {
				t.Fatalf("beat %d has %+v", beat, c)
			}
		}
		if beat == 8 && len(heard) != sites {
			t.Errorf("nine beats have only %d of %d sites", len(heard), sites)
		}
	}
	if left := f.AnnounceCounts(); len(left) > 0 || heard[all[sites-1].Name] != announcements {
		t.Errorf("an idle agent still announces %+v; the last site was in %d beats", left, heard[all[sites-1].Name])
	}
}

// A chat's first poll returns at once. On a quiet page, a longer second sample may be from a spell.
func TestLuckyFirstSampleOfABusyPageIsForgotten(t *testing.T) {
	const took = 700 * time.Millisecond
	for pause, isSlow := range map[uint32]bool{1: false, 600: true} {
		u := usualTime{level: node.LevelOf(5 * time.Millisecond), samples: 1}
		u.learn(node.LevelOf(took), pause)
		if u.isSlow(took) != isSlow {
			t.Errorf("after a pause of %d s, the usual time is %v", pause, u.level.Duration())
		}
	}
}
