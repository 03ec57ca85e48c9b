package demo

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"backhand/agent"
	"backhand/agent/internal/component"
)

// printIntro prints the URLs and commands to try.
func (c *cluster) printIntro() {
	c.outputMu.Lock()
	defer c.outputMu.Unlock()
	fmt.Fprintf(c.opt.Out, `Running %d nodes on loopback, each with an agent and a simulated origin (web server).
%s is the load balancer.

  status page    %s
  default chain  %s           (auto: uses the load reported in responses)
  classic chain  %s   (removeSelf, byAge 6, byRandom, byLogWindow, byLoad)
  static servers %[10]s   (%[11]s run no agent and push their load)

Try:
  curl %[4]s
  curl %[5]s
  curl %[6]s
  %[9]s status  --config %[7]s
  %[9]s explain --config %[7]s %[5]s
  %[9]s drain   --config %[8]s

Every agent serves the Athena API and shares updates with the others:
  curl '%[12]s/balance?%[14]s'                   # choose a server
  curl '%[12]s/status/phys?g=%[14]s'             # show pushed statistics
  curl '%[13]s/update/phys?h=%[15]s,state=off'     # disable a server (state=on enables it)

`, len(demoNodes), demoNodes[0].name, c.url("/backhand/"), c.url("/"), c.url("/classic/"), c.url("/backhand/view.json"),
		c.configPath(demoNodes[0].name), c.configPath(demoNodes[1].name), commandName(),
		c.url(reportsPath), strings.Join(serverNames(), " and "), c.athenaURL(0), c.athenaURL(1), reportsFarm, serverNames()[0])
}

// commandName returns the command with which the user can run this binary.
func commandName() string {
	self, err := os.Executable()
	if err != nil || strings.Contains(self, "go-build") {
		return "go run ./cmd/backhand" // go run deletes its binary on exit
	}
	return self
}

// printf prints one line of narration.
func (c *cluster) printf(format string, args ...any) {
	c.outputMu.Lock()
	defer c.outputMu.Unlock()
	fmt.Fprintf(c.opt.Out, format+"\n", args...)
}

// waitForDiscovery waits until all agents know each other, so that no request meets an empty farm
// or a member that does not yet trust the load balancer. It gives up after a timeout and leaves the
// diagnosis to checkResult.
func (c *cluster) waitForDiscovery(ctx context.Context) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); {
		if !slices.ContainsFunc(c.agents, func(a *agent.Agent) bool {
			web, reports := a.Snapshot().Farm("web"), a.Snapshot().Farm(reportsFarm)
			return web == nil || len(web.Candidates) != len(demoNodes) ||
				reports == nil || len(reports.Candidates) != len(c.servers)
		}) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// simulateCrashes periodically stops and restarts the origin of crashingNode.
func (c *cluster) simulateCrashes(ctx context.Context) {
	i := slices.IndexFunc(c.origins, func(t *fakeOrigin) bool { return t.name == crashingNode })
	wait := firstCrashDelay
	for {
		if !component.Sleep(ctx, wait) {
			return
		}
		c.printf("stopping the origin of %s; its agent detects this and requests go to other members",
			crashingNode)
		c.origins[i].crash()
		if !component.Sleep(ctx, crashDuration) {
			return
		}
		if err := c.origins[i].start(); err != nil {
			c.printf("cannot restart the origin of %s: %v", crashingNode, err)
			return
		}
		c.printf("restarted the origin of %s", crashingNode)
		wait = crashInterval - crashDuration
	}
}

// printProgress periodically prints the requests served per member until ctx is done.
func (c *cluster) printProgress(ctx context.Context) {
	if c.opt.Rate <= 0 {
		<-ctx.Done()
		return
	}
	before := map[string]int{}
	for component.Sleep(ctx, progressInterval) {
		served, failed := c.load.counts()
		line := ""
		for _, name := range append(nodeNames(), serverNames()...) {
			line += fmt.Sprintf("  %s %3d", name, served[name]-before[name])
		}
		c.printf("served in %v: %s   failed so far: %d", progressInterval, line, sumCounts(failed))
		before = served
	}
}

// checkResult prints the totals and returns an error if too few members served requests.
func (c *cluster) checkResult() error {
	if c.opt.Rate <= 0 {
		return nil
	}
	served, failed := c.load.counts()
	c.printf("total: %d requests served by %d members, %d failed",
		sumCounts(served), len(served), sumCounts(failed))
	for reason, n := range failed {
		c.printf("  failed %d times: %q", n, reason)
	}
	nodes, servers := servedBy(served, nodeNames()), servedBy(served, serverNames())
	switch all, reports := sumCounts(served)+sumCounts(failed), sumCounts(servers); {
	case len(nodes) < minServingNodes && all >= minRequests:
		return fmt.Errorf("only %v served requests, want at least %d nodes: "+
			"check that beats reach the load balancer (multicast on lo)",
			slices.Sorted(maps.Keys(nodes)), minServingNodes)
	case len(servers) < len(serverNames()) && reports >= minRequests:
		return fmt.Errorf("in farm %s only %v served requests, want %v: "+
			"check that their statistics are pushed", reportsFarm,
			slices.Sorted(maps.Keys(servers)), serverNames())
	}
	return nil
}

// servedBy returns the nonzero counts for the given names.
func servedBy(served map[string]int, names []string) map[string]int {
	out := map[string]int{}
	for _, name := range names {
		if served[name] > 0 {
			out[name] = served[name]
		}
	}
	return out
}

func nodeNames() (names []string) {
	for _, spec := range demoNodes {
		names = append(names, spec.name)
	}
	return names
}
