//go:build long

package agent

import (
	"testing"
	"time"

	"backhand/gossip/finding"
)

func TestOnlyPrevailing501IsAnOutage(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := c.startSite(siteLayout{members: 2, symmetric: true})
		send := func(n int, path string, level finding.Level) {
			for range n {
				s.visitor.get(s.members[0], path)
			}
			time.Sleep(2 * time.Second)
			for _, h := range s.members {
				h.wantVerdict(level, "")
			}
		}
		send(1, "/?status=501", finding.LevelWell)
		send(20, "/", finding.LevelWell)
		send(12, "/?status=501", finding.LevelWell)
		send(20, "/?status=501", finding.LevelErrors)
	})
}
