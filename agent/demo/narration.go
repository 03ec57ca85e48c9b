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
)

// intro tells a person what there is to see.
func (c *cluster) intro() {
	c.saying.Lock()
	defer c.saying.Unlock()
	fmt.Fprintf(c.opt.Out, `Running %d nodes on loopback, each with an agent and a simulated origin (web server).
%s is the load balancer.

  status page    %s
  classic chain  %s        (removeSelf, byAge 6, byRandom, byLogWindow, byLoad)
  default chain  %s   (auto: uses the load reported in responses)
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

`, len(cast), cast[0].name, c.url("/backhand/"), c.url("/"), c.url("/auto/"), c.url("/backhand/view.json"),
		c.file(cast[0].name), c.file(cast[1].name), program(),
		c.url(reportsPath), strings.Join(serverNames(), " and "), c.engine(0), c.engine(1), reportsFarm, serverNames()[0])
}

// program returns how a person would start this program again.
func program() string {
	self, err := os.Executable()
	if err != nil || strings.Contains(self, "go-build") {
		return "go run ./cmd/backhand" // whose program is gone when it ends
	}
	return self
}

// say prints a line.
func (c *cluster) say(format string, args ...any) {
	c.saying.Lock()
	defer c.saying.Unlock()
	fmt.Fprintf(c.opt.Out, format+"\n", args...)
}

// meet waits until everybody has heard everybody, so that no request finds a front without members, or a member that has
// not heard of the front. It does not wait for ever: the verdict says what is missing.
func (c *cluster) meet(ctx context.Context) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); {
		if !slices.ContainsFunc(c.agents, func(a *agent.Agent) bool {
			f := a.Snapshot().Farm("web")
			return f == nil || len(f.Candidates) != len(cast)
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

// drama kills the mortal origin and brings it back, again and again.
func (c *cluster) drama(ctx context.Context) {
	i := slices.IndexFunc(c.toys, func(t *toy) bool { return t.name == mortal })
	wait := diesAfter
	for {
		if !pause(ctx, wait) {
			return
		}
		c.say("stopping the origin of %s; its agent detects this and requests go to other members",
			mortal)
		c.toys[i].die()
		if !pause(ctx, deadFor) {
			return
		}
		if err := c.toys[i].live(); err != nil {
			c.say("cannot restart the origin of %s: %v", mortal, err)
			return
		}
		c.say("restarted the origin of %s", mortal)
		wait = diesEvery - deadFor
	}
}

// show prints who served how many, until the context ends.
func (c *cluster) show(ctx context.Context) {
	if c.opt.Rate <= 0 {
		<-ctx.Done()
		return
	}
	before := map[string]int{}
	for pause(ctx, showEvery) {
		served, failed := c.load.counts()
		line := ""
		for _, name := range append(castNames(), serverNames()...) {
			line += fmt.Sprintf("  %s %3d", name, served[name]-before[name])
		}
		c.say("served in %v: %s   failed so far: %d", showEvery, line, total(failed))
		before = served
	}
}

// verdict says in the end how it went.
func (c *cluster) verdict() error {
	if c.opt.Rate <= 0 {
		return nil
	}
	served, failed := c.load.counts()
	c.say("total: %d requests served by %d members, %d failed",
		total(served), len(served), total(failed))
	for why, n := range failed {
		c.say("  failed %d times: %q", n, why)
	}
	nodes, servers := servedBy(served, castNames()), servedBy(served, serverNames())
	switch all, reports := total(served)+total(failed), total(servers); {
	case len(nodes) < needed && all >= enough:
		return fmt.Errorf("only %v served requests, want at least %d nodes: "+
			"check that beats reach the load balancer (multicast on lo)",
			slices.Sorted(maps.Keys(nodes)), needed)
	case len(servers) < len(serverNames()) && reports >= enough:
		return fmt.Errorf("in farm %s only %v served requests, want %v: "+
			"check that their statistics are pushed", reportsFarm,
			slices.Sorted(maps.Keys(servers)), serverNames())
	}
	return nil
}

// servedBy returns what was served by those of these names who served anything.
func servedBy(served map[string]int, names []string) map[string]int {
	out := map[string]int{}
	for _, name := range names {
		if served[name] > 0 {
			out[name] = served[name]
		}
	}
	return out
}

// castNames returns the names of the nodes.
func castNames() (names []string) {
	for _, who := range cast {
		names = append(names, who.name)
	}
	return names
}
