package demo

import (
	"context"
	"fmt"
	"slices"
	"time"

	"backhand/agent/internal/process/hostnet"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/status"
)

const (
	crashingHost = "www2"
	batchHost    = "www3"
)

const frontRoutes = `
[[route]]
path  = "/" # uses the example chain from mod_backhand
farm  = "web"
chain = ` + classicChain + `

[[route]]
path = "/shop/" # no chain, so the default (auto) applies
farm = "web"
`

// frontStory returns the story of one front, four web servers and a database host.
func (c *cluster) frontStory() story {
	hosts := []*host{{name: "lb1", ip: hostIP(0), isFront: true}}
	for _, name := range []string{"www1", crashingHost, batchHost, "www4"} {
		hosts = append(hosts, &host{name: name, ip: hostIP(len(hosts)), isServer: true})
	}
	crashing, batch, joining := hosts[2], hosts[3], hosts[4]
	database := &host{name: "db1", ip: hostIP(len(hosts))}
	hosts = slices.Insert(hosts, len(hosts)-1, database)
	crashing.network = &crashableNetwork{Network: hostnet.System}
	return story{
		hosts: hosts, routes: frontRoutes,
		intro: "Running a front (load balancer), lb1, three web servers and a database host on loopback",
		links: []link{{"classic chain", "/"}, {"default chain", shopPath}},
		scenes: []scene{c.joinScene(joining), {
			event:   "A batch job takes all CPUs of " + batch.name + ", so its load rises and its pages slow down",
			command: "explain", path: "/", duration: 20 * time.Second,
			start:    func(context.Context) { batch.origin.startBatchJob() },
			describe: describeBatchJob,
			conclude: func(ctx context.Context) { c.printChainSteps(ctx, batch) },
		}, {
			event:   crashing.name + " crashes, without a word to the others",
			command: "status", duration: 10 * time.Second,
			start: func(ctx context.Context) {
				crashing.crash()
				c.reportSilence(ctx, crashing)
			},
			describe: describeCrash,
		}, {
			event:   "Multicast stops, as when a switch loses its IGMP querier",
			command: "status", duration: 14 * time.Second, needsMulticast: true,
			start:    func(context.Context) { c.dropsMulticast.Store(true) },
			describe: describeMulticastLoss,
			conclude: func(context.Context) { c.printFindings() },
		}, {
			event:   "A backup takes all CPUs of " + database.name + ", so every page waits for the database",
			command: "history", duration: 20 * time.Second,
			start:    func(ctx context.Context) { c.slowDatabase(ctx, database) },
			describe: describeSlowDatabase,
			conclude: func(context.Context) { c.printSlowSpell() },
		}},
		outro: "The cluster keeps running, with the batch job on " + batch.name + " and without " +
			crashing.name,
		outroCommand: "history",
	}
}

// reportSilence waits until the front considers h silent, and prints how long that took.
func (c *cluster) reportSilence(ctx context.Context, h *host) {
	front, start := c.hosts[0], time.Now()
	isSilent := func(n *node.Node) bool { return n.Name == h.name && n.IsSilent(time.Now()) }
	for pace.Sleep(ctx, pollInterval) {
		if slices.ContainsFunc(front.agent.Snapshot().Nodes, isSilent) {
			c.printf("   After %v without its heartbeats, %s counts %s as silent.",
				time.Since(start).Round(100*time.Millisecond), front.name, h.name)
			return
		}
	}
}

func describeBatchJob(before, during results) string {
	homeBefore, shopBefore := before.splitByPath("/")
	home, shop := during.splitByPath("/")
	return fmt.Sprintf("%s's share of / went from %d%% to %d%%, and of %s from %d%% to %d%%; %d failed",
		batchHost, homeBefore.percentAt(batchHost), home.percentAt(batchHost),
		shopPath, shopBefore.percentAt(batchHost), shop.percentAt(batchHost), during.countFailed())
}

func describeCrash(_, all results) string {
	return fmt.Sprintf("%s answered %d of %d requests; %d failed, and the slowest took %v",
		crashingHost, all.countAt(crashingHost), len(all), all.countFailed(), all.percentile(100))
}

func describeMulticastLoss(_, all results) string {
	home, _ := all.splitByPath("/")
	return fmt.Sprintf("%d of %d requests failed, and %s, with its batch job, still got only %d%% of /",
		all.countFailed(), len(all), batchHost, home.percentAt(batchHost))
}

// slowDatabase runs a batch job on the database's host, and delays all pages until ctx is done.
func (c *cluster) slowDatabase(ctx context.Context, database *host) {
	database.origin.startBatchJob()
	context.AfterFunc(ctx, database.origin.endBatchJob)
	for _, h := range c.startedHosts() {
		h.origin.awaitsDatabase.Store(true)
		context.AfterFunc(ctx, func() { h.origin.awaitsDatabase.Store(false) })
	}
}

func describeSlowDatabase(before, during results) string {
	return fmt.Sprintf("the median page took %v instead of %v; %d failed", during.percentile(50), before.percentile(50), during.countFailed())
}

// printSlowSpell prints what the front's history says about the latest slow spell.
func (c *cluster) printSlowSpell() {
	front := c.hosts[0]
	events := front.agent.View().Events
	if i := slices.IndexFunc(events, func(e status.Event) bool { return e.State == status.EventStateSlow }); i >= 0 {
		c.printf("   %s remembers: %s.", front.name, events[i].Why)
	}
}

// printFindings prints the problems that the front has found.
func (c *cluster) printFindings() {
	for _, f := range c.hosts[0].agent.View().Findings {
		c.printf("   %s reports: %s.", c.hosts[0].name, f.Text)
	}
}
