package demo

import (
	"context"
	"fmt"
	"time"

	"backhand/agent/internal/component"
)

const (
	brokenNode  = 1 // index of the node on which shopPath breaks
	joiningNode = numNodes - 1

	warmUpTime       = 4 * time.Second
	progressInterval = 30 * time.Second // long, so that the scenes stay on the screen
)

// scene is one event of the demo.
type scene struct {
	event    string
	command  string // the backhand command that shows the event
	duration time.Duration
	// start causes the event. Its context is done when the scene ends.
	start func(context.Context)
	// describe summarizes the requests that ended during the scene.
	describe func(results) string
}

func (c *cluster) scenes() []scene {
	scenes := []scene{{
		event:   nodeName(joiningNode) + " starts and joins by itself; no other host lists it",
		command: "status", duration: 10 * time.Second,
		start: func(ctx context.Context) {
			c.startAgent(joiningNode)
			c.waitForDiscovery(ctx)
		},
		describe: describeJoin,
	}, {
		event:   shopPath + " breaks on " + nodeName(brokenNode) + ", whose other pages still work",
		command: "explain " + c.url(shopPath), duration: 20 * time.Second,
		start:    func(context.Context) { c.origins[brokenNode].shopBroken.Store(true) },
		describe: describeBrokenShop,
	}}
	if c.opt.Rate <= 0 {
		return scenes
	}
	return append(scenes, scene{
		event:   "A crawler floods " + searchPath + " from a new address each time",
		command: "top", duration: 25 * time.Second,
		start:    func(ctx context.Context) { c.clients.Go(func() { c.load.runCrawler(ctx) }) },
		describe: describeCrawl,
	}, scene{
		event:   "The database stops, so the application fails on all hosts",
		command: "status", duration: 15 * time.Second,
		start:    c.stopDatabase,
		describe: describeOutage,
	})
}

// stopDatabase makes all origins fail until ctx is done.
func (c *cluster) stopDatabase(ctx context.Context) {
	for _, o := range c.origins {
		o.lacksDatabase.Store(true)
		context.AfterFunc(ctx, func() { o.lacksDatabase.Store(false) })
	}
}

// playScenes plays each scene once, and then reports the traffic until ctx is done.
func (c *cluster) playScenes(ctx context.Context, scenes []scene) {
	if !c.reportTraffic(ctx, warmUpTime) {
		return
	}
	for i, s := range scenes {
		c.printf("\n%d. %s. See: %s", i+1, s.event, c.commandLine(s.command))
		sceneCtx, end := context.WithCancel(ctx)
		s.start(sceneCtx)
		finished := component.Sleep(ctx, s.duration)
		end()
		if !finished {
			return
		}
		if c.opt.Rate > 0 {
			c.printf("   In %v, %s.", s.duration, s.describe(c.load.takeResults()))
		}
	}
	c.printf("\nThe cluster keeps running, with %s still broken on %s. See: %s",
		shopPath, nodeName(brokenNode), c.commandLine("errors"))
	for c.reportTraffic(ctx, progressInterval) {
	}
}

func describeJoin(all results) string {
	return fmt.Sprintf("%s got %d of %d requests; %d failed",
		nodeName(joiningNode), all.countAt(joiningNode), len(all), all.countFailed())
}

func describeBrokenShop(all results) string {
	shop, other := all.splitByPath(shopPath)
	return fmt.Sprintf("%s got %d of %d requests for %s and %d of %d for other pages; %d failed",
		nodeName(brokenNode), shop.countAt(brokenNode), len(shop), shopPath,
		other.countAt(brokenNode), len(other), all.countFailed())
}

func describeCrawl(all results) string {
	crawler, visitors := all.splitByPath(searchPath)
	shop, _ := visitors.splitByPath(shopPath)
	return fmt.Sprintf("the median page took %v for the crawler and %v for visitors (slowest %v).\n"+
		"   Of %d requests from visitors, %d failed, %d of them at the broken %s on %s",
		crawler.percentile(50), visitors.percentile(50), visitors.percentile(100), len(visitors),
		visitors.countFailed(), shop.countAt(brokenNode), shopPath, nodeName(brokenNode))
}

func describeOutage(all results) string {
	home, _ := all.splitByPath("/")
	shop, _ := all.splitByPath(shopPath)
	return fmt.Sprintf("%d of %d requests for / got a saved copy, and %d failed.\n"+
		"   %s keeps no copies, so %d of its %d requests failed",
		home.countCopies(), len(home), home.countFailed(), shopPath, shop.countFailed(), len(shop))
}
