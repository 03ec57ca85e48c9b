package demo

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/status"
)

// effect reports whether a batch of requests shows the effect of a scene.
type effect func(results) bool

// runScenes runs a cluster with real sockets on loopback, and plays one scene for each effect. It
// ends the scene once clients see the effect.
func runScenes(t *testing.T, c *cluster, effects []effect) {
	t.Helper()
	var out bytes.Buffer
	c.opt.Out, c.opt.Log = &out, slog.New(slog.DiscardHandler)
	reserved := ports{gossip: int(lab.Port(t)), proxy: int(lab.Port(t))}
	err := c.run(t.Context(), reserved, func(ctx context.Context) {
		for i, shows := range effects {
			sceneCtx, end := context.WithTimeout(ctx, time.Minute)
			c.scenes[i].start(sceneCtx)
			waitForEffect(sceneCtx, t, c, c.scenes[i], shows)
			end()
		}
	})
	if err != nil {
		t.Errorf("%v, after this output:\n%s", err, &out)
	}
	if _, err := os.Stat(c.dir); !os.IsNotExist(err) {
		t.Errorf("%s was not removed: %v", c.dir, err)
	}
}

// waitForEffect waits for a batch of requests that shows the effect of a scene.
func waitForEffect(ctx context.Context, t *testing.T, c *cluster, s scene, shows effect) {
	t.Helper()
	const batchSize = 100
	var batch results
	c.load.takeResults()
	err := lab.Until(ctx, func() error {
		batch = append(batch, c.load.takeResults()...)
		if len(batch) < batchSize {
			return fmt.Errorf("only %d requests ended", len(batch))
		}
		all := batch
		batch = nil
		t.Log(s.describe(nil, all))
		if !shows(all) {
			return fmt.Errorf("the last %d requests do not show it", len(all))
		}
		return nil
	})
	if err != nil {
		t.Errorf("%q lacks its effect: %v", s.event, err)
	}
}

func hasJoined(member string) effect {
	return func(all results) bool { return all.percentAt(member) > 10 && all.countFailed() == 0 }
}

// findNode returns the last beat that the front has received from a host.
func findNode(c *cluster, name string) *node.Node {
	nodes := c.hosts[0].agent.Snapshot().Nodes
	return nodes[slices.IndexFunc(nodes, func(n *node.Node) bool { return n.Name == name })]
}

//ci:idle
func TestFrontScenes(t *testing.T) {
	c := newCluster(Options{Rate: 200})
	effects := []effect{
		hasJoined("www4"),
		func(all results) bool {
			home, shop := all.splitByPath("/")
			stats, view := findNode(c, batchHost).Stats, c.hosts[0].agent.View()
			herds := slices.ContainsFunc(view.Routes, func(r status.RouteView) bool { return r.Herds })
			return stats.CPUIdle == 0 && stats.Load1 > 1 && home.percentAt(batchHost) < 8 &&
				shop.countAt(batchHost) == 0 &&
				all.countFailed() == 0 && strings.HasPrefix(view.Verdict.Text, "Healthy:") && !herds
		},
		func(all results) bool {
			// A node that had shut down would have announced that it is leaving.
			crashed := findNode(c, crashingHost)
			return crashed.IsSilent(time.Now()) && crashed.State != node.Leaving &&
				all.countAt(crashingHost) == 0 && all.countFailed() == 0
		},
		func(all results) bool {
			isReported := func(f finding.Finding) bool { return strings.Contains(f.Text, "heard only by unicast") }
			return slices.ContainsFunc(c.hosts[0].agent.View().Findings, isReported) &&
				all.countAt("www1") > 0 && all.countFailed() == 0
		},
		func(results) bool {
			isSpell := func(e status.Event) bool {
				return e.State == status.EventStateSlow && strings.Contains(e.Why, "backup.service took the CPUs of db1")
			}
			return slices.ContainsFunc(c.hosts[0].agent.View().Events, isSpell)
		},
	}
	if os.Getenv("BACKHAND_TEST") != "all" {
		effects = effects[:2] // silence takes six seconds
	}
	runScenes(t, c, effects)
}

//ci:idle
func TestIdenticalHostsScenes(t *testing.T) {
	lab.Long(t)
	flooded := false
	runScenes(t, newCluster(Options{Rate: 50, IdenticalHosts: true}), []effect{
		hasJoined("www3"),
		func(all results) bool {
			shop, other := all.splitByPath(shopPath)
			return shop.countFailed() > 0 && shop.countFailed() < len(shop)/12 &&
				other.countFailed() == 0 && other.countAt(brokenHost) > len(other)/10
		},
		func(all results) bool {
			if !flooded { // the first batch has visitors that arrived before the crawler
				flooded = true
				return false
			}
			// Without overload protection, both would wait equally long for a slot.
			crawler, visitors := all.splitByPath(searchPath)
			return crawler.percentile(50) > max(time.Second, 3*visitors.percentile(50)) &&
				visitors.countFailed() < len(visitors)/20
		},
		func(all results) bool {
			home, _ := all.splitByPath("/")
			shop, _ := all.splitByPath(shopPath)
			return len(home) > 0 && home.countCopies() == len(home) && shop.countFailed() == len(shop)
		},
	})
}

// narrate plays a story without agents for opt.For, and returns the narration. In each scene, the
// clients get the results that record returns.
func narrate(t *testing.T, opt Options, record func(scene int) results) string {
	var out bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		opt.Out = &out
		c := newCluster(opt)
		c.load, c.program, c.port = newLoadGenerator(""), "backhand", "80"
		for i := range c.scenes {
			c.scenes[i].conclude = nil
			c.scenes[i].start = func(context.Context) {
				for _, r := range record(i) {
					c.load.record(r)
				}
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), opt.For)
		defer cancel()
		c.playScenes(ctx)
	})
	return out.String()
}

func checkOutput(t *testing.T, out string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
}

func TestFrontNarration(t *testing.T) {
	out := narrate(t, Options{Rate: 1, For: 80 * time.Second}, func(scene int) results {
		return []results{
			{{path: "/", member: "www3"}, {path: "/", member: "www4"}, {path: shopPath, member: "www3"}},
			{
				{path: "/", member: "www1"},
				{path: shopPath, member: "www3"},
				{path: shopPath, member: "www3"},
				{path: shopPath, member: "www4"},
			},
			{{path: "/", member: "www1", took: time.Second}, {path: "/", failure: "502"}},
			{{path: "/", member: "www1"}, {path: shopPath, member: "www3"}},
			{{path: "/", member: "www1", took: time.Second}},
		}[scene]
	})
	checkOutput(t, out,
		"In 10s, www4 got 1 of 3 requests; 0 failed.",
		"See: backhand explain http://127.0.0.1:80/ --config lb1.toml\n",
		"In 20s, www3's share of / went from 50% to 0%, and of /shop/ from 100% to 67%; 0 failed.",
		"In 10s, www2 answered 0 of 2 requests; 1 failed, and the slowest took 1s.",
		"In 14s, 0 of 2 requests failed, and www3, with its batch job, still got only 0% of /.",
		"In 20s, the median page took 1s instead of 0s; 0 failed.",
		"The cluster keeps running",
	)
}

func TestIdenticalHostsNarration(t *testing.T) {
	out := narrate(t, Options{Rate: 1, For: 80 * time.Second, IdenticalHosts: true}, func(int) results {
		return results{
			{shopPath, "www2", "500", time.Millisecond, false},
			{shopPath, "www3", "", 20 * time.Millisecond, false},
			{"/", "", "503", 30 * time.Millisecond, false},
			{searchPath, "www1", "", 2 * time.Second, false},
		}
	})
	checkOutput(t, out,
		"www3 got 1 of 4 requests; 2 failed",
		"See: backhand explain http://127.0.0.1:80/shop/ --config www1.toml\n",
		"www2 got 1 of 2 requests for /shop/ and 0 of 2 for other pages; 2 failed",
		"2s for the crawler and 20ms for visitors (slowest 30ms)",
		"Of 3 requests from visitors, 2 failed, 1 of them at the broken /shop/",
		"0 of 1 requests for / got a saved copy, and 1 failed",
	)
}

func TestNarrationWithoutVisitors(t *testing.T) {
	out := narrate(t, Options{For: time.Minute}, func(int) results { return nil })
	checkOutput(t, out, "3. www2 crashes")
	if strings.Contains(out, "failed") {
		t.Errorf("the output has results although there are no visitors:\n%s", out)
	}
}
