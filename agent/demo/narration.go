package demo

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"backhand/agent/internal/component"
)

func (c *cluster) printIntro() {
	c.printf(`Running %d identical hosts on loopback, each with an agent and a simulated web server.
Run the commands below in a second terminal; Ctrl-C stops the demo.

  status page    %s
  default chain  %s
  classic chain  %s
`, len(c.agents), c.url("/backhand/"), c.url("/"), c.url("/classic/"))
}

// linkProgram links this binary into dir and returns the link. That path is short and works from
// any directory, even under go run.
func linkProgram(dir string) string {
	link := filepath.Join(dir, "backhand")
	if self, err := os.Executable(); err != nil || os.Symlink(self, link) != nil {
		return "backhand"
	}
	return link
}

// commandLine returns the shell command that runs a backhand command on the first host.
func (c *cluster) commandLine(command string) string {
	return c.program + " " + command + " --config " + c.configPath(0)
}

// printf prints one line of narration.
func (c *cluster) printf(format string, args ...any) {
	fmt.Fprintf(c.opt.Out, format+"\n", args...)
}

// reportTraffic waits for a period and prints its responses per member. It returns false if ctx is
// done first.
func (c *cluster) reportTraffic(ctx context.Context, period time.Duration) bool {
	if !component.Sleep(ctx, period) {
		return false
	}
	if c.opt.Rate > 0 {
		all, line := c.load.takeResults(), ""
		for i := range c.agents {
			line += fmt.Sprintf("  %s %3d", nodeName(i), all.countAt(i))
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
			"check that beats reach all hosts (multicast on lo)",
			slices.Sorted(maps.Keys(served)), minServingNodes)
	}
	return nil
}
