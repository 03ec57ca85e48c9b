package demo

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"time"

	"backhand/gossip/pace"
)

const (
	minServingNodes = 2  // the demo fails if fewer nodes served requests
	minRequests     = 50 // needed before that check applies
)

func (c *cluster) printIntro() {
	c.printf(`%s.
%s
The agents and their traffic are real. The web servers, their load and the visitors are simulated.
Run the commands below in a second terminal; Ctrl-C stops the demo.
`, c.intro, c.describeDiscovery())
	for _, l := range append([]link{{"the cluster map", "/backhand/"}}, c.links...) {
		c.printf("  %-15s  %s", l.label, c.url(l.path))
	}
	c.printf("")
}

// linkProgram links this binary into dir and returns the link. That path is short and works from
// any directory, even under go run. Another program that runs the demo has no backhand commands, so
// it relies on PATH.
func linkProgram(dir string) string {
	if info, ok := debug.ReadBuildInfo(); !ok || info.Path != "backhand/cmd/backhand" {
		return "backhand"
	}
	link := filepath.Join(dir, "backhand")
	if self, err := os.Executable(); err != nil || os.Symlink(self, link) != nil {
		return "backhand"
	}
	return link
}

// commandLine returns the shell command that runs a backhand command on the first host. If path is
// not empty, the command gets its URL.
func (c *cluster) commandLine(command, path string) string {
	if path != "" {
		command += " " + c.url(path)
	}
	return c.program + " " + command + " --config " + c.configPath(c.hosts[0])
}

// printf prints one line of narration.
func (c *cluster) printf(format string, args ...any) {
	fmt.Fprintf(c.opt.Out, format+"\n", args...)
}

// reportTraffic waits for a period and prints its responses per member. It returns false if ctx is
// done first.
func (c *cluster) reportTraffic(ctx context.Context, period time.Duration) bool {
	if !pace.Sleep(ctx, period) {
		return false
	}
	if c.opt.Rate > 0 {
		all, line := c.load.takeResults(), ""
		for _, h := range c.startedHosts() {
			if h.isServer {
				line += fmt.Sprintf("  %s %3d", h.name, all.countAt(h.name))
			}
		}
		c.printf("served in %v:%s   failed: %d", period, line, all.countFailed())
	}
	return true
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
	if len(served) < minServingNodes && sumCounts(served)+sumCounts(failed) >= minRequests {
		return fmt.Errorf("only %v served requests, want at least %d nodes: "+
			"check that beats reach all hosts (UDP on lo)",
			slices.Sorted(maps.Keys(served)), minServingNodes)
	}
	return nil
}

func sumCounts(m map[string]int) (n int) {
	for _, v := range m {
		n += v
	}
	return n
}
