//go:build long

package agent

import (
	"bytes"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/wire"
)

// countClearText counts the readable HTTP messages between the cluster's hosts from now on.
func (c *simCluster) countClearText() *atomic.Int64 {
	count := new(atomic.Int64)
	c.network.Capture(func(from, to netip.Addr, data []byte) {
		if from.IsPrivate() && to.IsPrivate() && bytes.Contains(data, []byte("HTTP/1.1")) {
			count.Add(1)
		}
	})
	return count
}

// startTLSCluster starts a keyCluster, and turns on gossip.tls host by host.
func startTLSCluster(sim *simCluster, key wire.Key) *keyCluster {
	c := startKeyCluster(sim)
	c.rollOut(key)
	visitor := c.newVisitor(2)
	c.repeat(50*time.Millisecond, func() { // a POST is not retried
		if status, body := visitor.send(http.MethodPost, "http://10.0.0.1/"); status != http.StatusOK {
			c.errorf("a POST got %d %q", status, body)
		}
	})
	for _, h := range c.hosts {
		h.edits[1] += "\ntls = true"
		h.reload(h.settings)
		time.Sleep(2 * time.Second)
	}
	return c
}

// Hops, probes and the channel stay encrypted through a rotation, and no request fails.
func TestAgentTLSMigrationAndRotation(t *testing.T) {
	simulate(t, 1, func(sim *simCluster) {
		one := wire.NewKey(1)
		c := startTLSCluster(sim, one)
		readable, front := c.countClearText(), c.hosts[0]
		c.rotate(one, wire.NewKey(2))
		for _, trial := range front.agent.runDiagnostics(c.ctx) {
			if trial.Problem != "" {
				c.errorf("%s", trial.Problem)
			}
		}
		peer := front.agent.nodeByID(c.hosts[1].agent.state.ID())
		c.wantError(front.agent.channel.Call(c.ctx, peer, "test", nil, nil), "does not support message type")
		pooled := front.agent.keys.clientTLS.Load()
		front.reload(front.settings + "\n")
		if front.agent.keys.clientTLS.Load() != pooled {
			c.errorf("a reload with the same keys retires the pooled connections")
		}
		if n := readable.Load(); n > 0 {
			c.errorf("%d messages were readable", n)
		}
		c.setMode(0, "enforce")
		c.waitFor(time.Second, "clear text without gossip.tls", func() bool { return readable.Load() > 0 })
	})
}

// startTLSPair starts a front with gossip.tls, and a member without it.
func startTLSPair(c *simCluster) (front, member *simHost) {
	front = c.addHost("front")
	front.settings, front.edits = routeToWeb, []string{"[gossip]", "[gossip]\ntls = true"}
	front.start()
	member = c.addWebAgent("www", "")
	front.wantStatus("/", http.StatusOK)
	return front, member
}

func TestAgentTLSNeverFallsBack(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		front, member := startTLSPair(c)
		member.agent.handler.SetAgentTLS(nil, nil) // as in release 1.4
		time.Sleep(time.Minute)                    // the pooled connection expires
		front.wantFinding("hop", "it does not accept TLS from this host")
		if status, body := front.get("/"); status < 500 {
			c.errorf("got %d %q, want an error", status, body)
		}
	})
}

// A member that has only a removed key gets no request, not even on a pooled connection.
func TestAgentTLSAfterRemovingAKey(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		front, member := startTLSPair(c)
		replaceFile(t, c.dir+"/new", keyText(wire.NewKey(1)))
		front.edits = append(front.edits, "/keys'", "/new'")
		front.writeConfig()
		c.must(reloadBy(c.ctx, front.client(), true))
		status, _ := front.get("/")
		_, metrics := member.get("/backhand/metrics")
		if status < 500 || strings.Contains(metrics, `backhand_answered_total{reason="proof"}`) {
			c.errorf("got %d; want an error, and no request at the member:\n%s", status, metrics)
		}
	})
}
