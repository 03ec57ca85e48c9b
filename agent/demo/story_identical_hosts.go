package demo

import (
	"context"
	"fmt"
	"time"
)

const brokenHost = "www2" // shopPath breaks there

const identicalHostsRoutes = `
[[route]]
path        = "/" # no chain, so the default (auto) applies
farm        = "web"
keep_copies = "24h"

[[route]]
path        = "/shop/"
farm        = "web"
keep_copies = "0s" # a saved page could not take orders

[[route]]
path  = "/classic/" # uses the example chain from mod_backhand
farm  = "web"
chain = ` + classicChain + "\n"

// identicalHostsStory returns the story of three hosts that are each front and web server.
func (c *cluster) identicalHostsStory() story {
	var hosts []*host
	for i, name := range []string{"www1", brokenHost, "www3"} {
		hosts = append(hosts, &host{name: name, ip: hostIP(i), isFront: true, isServer: true})
	}
	broken, joining := hosts[1], hosts[2]
	scenes := []scene{c.joinScene(joining), {
		event:   shopPath + " breaks on " + broken.name + ", whose other pages still work",
		command: "explain", path: shopPath, duration: 20 * time.Second,
		start:    func(context.Context) { broken.origin.shopBroken.Store(true) },
		describe: describeBrokenShop,
	}}
	if c.opt.Rate > 0 {
		scenes = append(scenes, scene{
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
	return story{
		hosts: hosts, routes: identicalHostsRoutes, scenes: scenes,
		intro:        "Running 2 identical hosts on loopback, each a front (load balancer) and a web server",
		links:        []link{{"default chain", "/"}, {"classic chain", "/classic/"}},
		outro:        "The cluster keeps running, with " + shopPath + " still broken on " + broken.name,
		outroCommand: "errors",
	}
}

// stopDatabase makes all origins fail until ctx is done.
func (c *cluster) stopDatabase(ctx context.Context) {
	for _, h := range c.hosts {
		h.origin.lacksDatabase.Store(true)
		context.AfterFunc(ctx, func() { h.origin.lacksDatabase.Store(false) })
	}
}

func describeBrokenShop(_, all results) string {
	shop, other := all.splitByPath(shopPath)
	return fmt.Sprintf("%s got %d of %d requests for %s and %d of %d for other pages; %d failed",
		brokenHost, shop.countAt(brokenHost), len(shop), shopPath,
		other.countAt(brokenHost), len(other), all.countFailed())
}

func describeCrawl(_, all results) string {
	crawler, visitors := all.splitByPath(searchPath)
	shop, _ := visitors.splitByPath(shopPath)
	return fmt.Sprintf("the median page took %v for the crawler and %v for visitors (slowest %v).\n"+
		"   Of %d requests from visitors, %d failed, %d of them at the broken %s on %s",
		crawler.percentile(50), visitors.percentile(50), visitors.percentile(100), len(visitors),
		visitors.countFailed(), shop.countAt(brokenHost), shopPath, brokenHost)
}

func describeOutage(_, all results) string {
	home, _ := all.splitByPath("/")
	shop, _ := all.splitByPath(shopPath)
	return fmt.Sprintf("%d of %d requests for / got a saved copy, and %d failed.\n"+
		"   %s keeps no copies, so %d of its %d requests failed",
		home.countCopies(), len(home), home.countFailed(), shopPath, shop.countFailed(), len(shop))
}
