//go:build long

package agent

import (
	"fmt"
	"testing"
)

// A listener with peers = false must not trust requests forwarded by other agents (hops), even
// though another listener of the same agent does.
func TestHopsAreNotTrustedOnListenersWithoutPeers(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		c.noKeys = true
		const inside, outside = "10.0.0.1:80", "10.0.0.1:81"
		c.addWebAgent("www", "[[listen]]\naddress = '"+outside+"'\npeers = false\nclients = true\n")
		peer := c.addAgents("", "lb")[0]
		hop := fmt.Sprintf("Backhand-Hop: v1 %s web 192.0.2.7 http\r\nX-Forwarded-For: 192.0.2.7", peer.agent.state.ID())
		if res, body := peer.request(inside, "/", hop); res.StatusCode != 200 || body != "www 192.0.2.7" {
			c.t.Errorf("inside, a hop got %s %q", res.Status, body)
		}
		if res, _ := peer.request(outside, "/", hop); res.StatusCode != 421 {
			c.t.Errorf("outside, a hop got %s, want 421", res.Status)
		}
		if res, body := peer.request(outside, "/"); res.StatusCode != 200 || body != "www 10.0.0.2" {
			c.t.Errorf("outside, a client got %s %q", res.Status, body)
		}
	})
}
