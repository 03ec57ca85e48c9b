package demo

import (
	"context"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/agent/control"
	"backhand/candidacy"
	"backhand/proxy"
)

// maxSeeds limits the search for a seed. Every second seed is suitable.
const maxSeeds = 32

// printChainSteps runs 'backhand explain' on the front and prints its output, for a request for /
// in which the chain compares h with another member.
func (c *cluster) printChainSteps(ctx context.Context, h *host) {
	limited, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	seed := strconv.FormatUint(c.findSeed(limited, h), 10)
	out, err := exec.CommandContext(limited, c.program,
		"explain", c.url("/"), "--seed", seed, "--config", c.configPath(c.hosts[0])).CombinedOutput()
	if ctx.Err() != nil {
		return
	}
	c.printf("   This is how %s chooses now, as explain --seed %s shows it:", c.hosts[0].name, seed)
	for line := range strings.Lines(string(out)) {
		line = strings.TrimRight(line, " \n")
		if line != "" {
			c.printf("     %s", line)
		}
	}
	if err != nil {
		c.printf("     backhand explain failed: %v", err)
	}
}

// findSeed returns a seed with which h reaches the last step of the chain for /. With the others,
// byLogWindow drops h by chance, and the steps do not show its load. If there is none, because the
// user has drained h or changed the chain, any seed will do.
func (c *cluster) findSeed(ctx context.Context, h *host) uint64 {
	client := control.NewClient(c.stateDir(c.hosts[0]))
	isHost := func(m candidacy.Mark) bool { return m.Name == h.name }
	for seed := uint64(1); seed <= maxSeeds; seed++ {
		e, err := client.Explain(ctx, proxy.Question{Host: hostIP(0), Target: "/", Seed: &seed})
		if err == nil && len(e.Steps) > 0 && slices.ContainsFunc(e.Steps[len(e.Steps)-1].Kept, isHost) {
			return seed
		}
	}
	return 1
}
