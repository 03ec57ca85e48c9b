//go:build long

package agent

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip"
	"backhand/gossip/finding"
	"backhand/gossip/wire"
)

// keyCluster is a front and two members, each with its own key file. Requests flow through
// it continuously, and a watcher checks that all agents keep seeing each other.
type keyCluster struct {
	*simCluster
	served atomic.Int64
}

// startKeyCluster starts a keyCluster without keys.
func startKeyCluster(sim *simCluster) *keyCluster {
	c := &keyCluster{simCluster: sim}
	c.noKeys = true
	front := c.addAgent("www1", routeToWeb+"chain = ['byAge 6', 'byRandom']\n")
	c.addWebAgent("www2", "")
	c.addWebAgent("www3", "")
	time.Sleep(3 * time.Second)
	c.repeat(100*time.Millisecond, c.checkContact)
	visitor := c.newVisitor(1)
	c.repeat(20*time.Millisecond, func() {
		if status, body := visitor.get(front, "/x?y=1"); status != http.StatusOK || !strings.HasPrefix(body, "www") {
			c.errorf("a request got %d %q", status, body)
		}
		c.served.Add(1)
	})
	return c
}

func (c *keyCluster) keyFile(i int) string { return c.hosts[i].configFile() + ".keys" }

// checkContact checks that every agent has recent beats from all nodes.
func (c *keyCluster) checkContact() {
	for _, h := range c.hosts {
		s := h.agent.Snapshot()
		if len(s.Nodes) != len(c.hosts) {
			c.errorf("%v knows only %d nodes", h, len(s.Nodes))
		}
		for _, n := range s.Nodes {
			if age := n.Age(time.Now()); n.ID != s.Self && age > 8*time.Second {
				c.errorf("%v has had no beat from %s for %v", h, n.Name, age)
			}
		}
	}
}

// writeMode configures the encryption mode of agent i. An empty mode removes the agent's keys.
func (c *keyCluster) writeMode(i int, mode string) {
	c.t.Helper()
	h := c.hosts[i]
	h.edits = nil
	if mode != "" {
		h.edits = []string{"[gossip]", fmt.Sprintf("[gossip]\nkeys = %q\nkey_mode = %q", c.keyFile(i), mode)}
	}
	h.writeConfig()
}

func (c *keyCluster) setMode(i int, mode string) {
	c.t.Helper()
	c.writeMode(i, mode)
	c.must(c.hosts[i].agent.Reload())
}

// writeKeys replaces the key file of agent i. The agent must notice the change without a
// reload.
func (c *keyCluster) writeKeys(i int, keys ...wire.Key) {
	c.t.Helper()
	replaceFile(c.t, c.keyFile(i), keyText(keys...))
	c.eventually(func() error {
		if got := c.hosts[i].agent.config.Load().Gossip.Keys; !slices.Equal(got, keys) {
			return fmt.Errorf("www%d has %v, want %v", i+1, got, keys)
		}
		return nil
	})
}

// waitForKeySummary waits until the status pages of the given agents show want as the summary of
// the cluster's keys. It then waits until more requests have been served.
func (c *keyCluster) waitForKeySummary(want string, agents ...int) {
	c.t.Helper()
	c.eventually(func() error {
		for _, i := range agents {
			got := "nobody has keys"
			if v := c.hosts[i].agent.View(); v.Keys != nil {
				got = strings.Join(v.Keys.Summary, "; ")
			}
			if got != want {
				return fmt.Errorf("www%d reports %q, want %q", i+1, got, want)
			}
		}
		return nil
	})
	before := c.served.Load()
	c.waitFor(10*time.Second, "more requests", func() bool { return c.served.Load() >= before+20 })
}

// allOutput returns all output of agent i: the status page as HTML and JSON, the metrics and
// the log.
func (c *keyCluster) allOutput(i int) string {
	c.t.Helper()
	text := c.hosts[i].log.String()
	for _, path := range []string{"", "view.json", "metrics"} {
		status, body := c.hosts[i].get("/backhand/" + path)
		if status != http.StatusOK {
			c.t.Fatalf("%s: %d %s", path, status, body)
		}
		text += body
	}
	return text
}

func (c *keyCluster) wantMetric(i int, line string) {
	c.t.Helper()
	c.eventually(func() error {
		if _, body := c.hosts[i].get("/backhand/metrics"); !strings.Contains(body, "\n"+line+"\n") {
			return fmt.Errorf("www%d has no metric %s", i+1, line)
		}
		return nil
	})
}

// sendHopRequest sends a request with the given headers to a member, from the front's
// address, as if the front had forwarded it. It returns the status and, if the request is
// rejected, the reason.
func (c *keyCluster) sendHopRequest(headers ...string) (int, string) {
	c.t.Helper()
	hop := fmt.Sprintf("Backhand-Hop: v1 %s web 192.0.2.7 http", c.hosts[0].agent.state.ID())
	res, _ := c.hosts[0].request("10.0.0.2:80", "/", append(headers, hop)...)
	return res.StatusCode, res.Header.Get("Backhand-Refused")
}

// The test adds a first key to a running cluster, enforces it, replaces it with a second key, and
// finally turns encryption off. No request may fail and no member may be lost at any time. Until
// the last step, no beat may be dropped because of its encryption.
func TestKeyRotation(t *testing.T) {
	simulate(t, 1, func(sim *simCluster) {
		c := startKeyCluster(sim)
		one, two := wire.NewKey(1), wire.NewKey(2)
		c.rollOut(one)
		c.rotate(one, two)
		c.checkNoSecrets(one, two)
		c.checkNoDrops(gossip.DropSeal, gossip.DropForged, gossip.DropMalformed)
		// Allow one dropped unencrypted beat: an agent may receive its own last such beat after it
		// has started to encrypt.
		for i, h := range c.hosts {
			if n := h.agent.gossip.Counters().Dropped[gossip.DropUnsealed]; n > 1 {
				c.t.Errorf("www%d dropped %d unencrypted beats, want at most 1", i+1, n)
			}
		}
		c.rollBack()
		// Do not check for dropped unencrypted beats here. When a node stops encrypting, the others
		// drop a few of its beats before they trust it again. See gossip.Unsealed.
		c.checkNoDrops(gossip.DropSeal, gossip.DropForged, gossip.DropMalformed)
	})
}

// rollOut gives the cluster its first key.
func (c *keyCluster) rollOut(one wire.Key) {
	all := []int{0, 1, 2}
	c.logf("without keys, any client at the front's address is trusted")
	c.waitForKeySummary("nobody has keys", all...)
	if status, _ := c.sendHopRequest(); status != http.StatusOK {
		c.t.Errorf("an unsigned hop got %d, want 200", status)
	}

	c.logf("each agent in turn gets the first key")
	for i := range all {
		replaceFile(c.t, c.keyFile(i), keyText(one))
		c.setMode(i, "receive-only")
		switch i {
		case 0:
			c.waitForKeySummary("2 of 3 nodes lack key 1: www2, www3", 0)
			c.waitForKeySummary("1 of 3 nodes has keys, but this agent has none: www1", 1, 2)
			c.wantMetric(0, "backhand_nodes_lacking_key 2")
		case 1:
			c.waitForKeySummary("1 of 3 nodes lacks key 1: www3", 0, 1)
		}
	}
	c.waitForKeySummary(`all 3 nodes have key 1: you can set key_mode = "permissive"`, all...)
	c.wantMetric(0, "backhand_nodes_unsealed 3")

	c.logf("each agent in turn starts encrypting")
	c.setMode(1, "permissive")
	c.waitForKeySummary("2 of 3 nodes still send unencrypted beats: www1, www3", 0, 1)
	c.setMode(0, "permissive")
	c.waitForKeySummary("1 of 3 nodes still sends unencrypted beats: www3", 0, 1)
	c.wantMetric(0, "backhand_nodes_unsealed 1")
	c.setMode(2, "permissive")
	c.waitForKeySummary(`all 3 nodes encrypt: you can set key_mode = "enforce"`, all...)
	if status, _ := c.sendHopRequest(); status != http.StatusOK {
		c.t.Errorf("an unsigned hop got %d, want 200", status)
	}

	c.logf("each agent in turn enforces the key, and unsigned hops are rejected")
	for i := range all {
		c.setMode(i, "enforce")
	}
	c.waitForKeySummary("all 3 nodes encrypt with key 1", all...)
	for _, fields := range [][]string{nil, {"Backhand-Proof: v1 1 0 0 AAAAAAAAAAAAAAAAAAAAAA"}} {
		if status, refused := c.sendHopRequest(fields...); status != http.StatusMisdirectedRequest || refused != "hop" {
			c.t.Errorf("a forged hop with %q got %d %q, want 421 hop", fields, status, refused)
		}
	}
	c.wantMetric(1, `backhand_answered_total{reason="proof"} 2`)
}

// rotate replaces the first given key with the second on all agents.
func (c *keyCluster) rotate(one, two wire.Key) {
	all := []int{0, 1, 2}
	c.logf("the second key is added")
	coming := two
	coming.ReceiveOnly = true
	c.writeKeys(0, one, coming)
	c.waitForKeySummary("2 of 3 nodes lack key 2: www2, www3", 0)
	c.writeKeys(1, one, coming)
	c.waitForKeySummary("1 of 3 nodes lacks key 2: www3", 0, 1)
	c.writeKeys(2, one, coming)
	c.waitForKeySummary("all 3 nodes have key 2: you can remove its receive-only mark", all...)

	c.logf("the second key encrypts")
	c.writeKeys(0, one, two)
	c.waitForKeySummary("2 nodes still encrypt with key 1: www2, www3", all...)
	c.writeKeys(1, one, two)
	c.waitForKeySummary("1 node still encrypts with key 1: www3", all...)
	c.wantMetric(0, "backhand_nodes_other_key 1")
	c.writeKeys(2, one, two)
	c.waitForKeySummary("all 3 nodes encrypt with key 2: you can remove key 1", all...)
	c.wantMetric(0, fmt.Sprintf("backhand_node_key{id=%q,node=\"www3\"} 2", c.hosts[2].agent.state.ID()))

	c.logf("the first key is removed")
	c.writeKeys(0, two)
	c.waitForKeySummary("2 of 3 nodes still have key 1: www2, www3", 0)
	c.writeKeys(1, two)
	c.waitForKeySummary("1 of 3 nodes still has key 1: www3", 0, 1)
	c.writeKeys(2, two)
	c.waitForKeySummary("all 3 nodes encrypt with key 2", all...)
}

// rollBack turns encryption off by removing the last key from all agents.
func (c *keyCluster) rollBack() {
	all := []int{0, 1, 2}
	c.logf("the last key is removed by reversing the rollout")
	for _, mode := range []string{"permissive", "receive-only", ""} {
		for i := range all {
			c.setMode(i, mode)
		}
		c.waitForKeySummary(map[string]string{
			"permissive": `all 3 nodes encrypt: you can set key_mode = "enforce"`, "receive-only": `all 3 nodes have key 2: you can set key_mode = "permissive"`,
			"": "nobody has keys",
		}[mode], all...)
	}
}

// checkNoDrops checks that no beat was dropped for the given reasons and that no response was
// distrusted.
func (c *keyCluster) checkNoDrops(reasons ...gossip.Reason) {
	c.t.Helper()
	for i, h := range c.hosts {
		counted := h.agent.gossip.Counters().Dropped
		for _, r := range reasons {
			if n := counted[r]; n > 0 {
				c.t.Errorf("www%d dropped %d beats: %v", i+1, n, r)
			}
		}
		if strings.Contains(h.log.String(), "level=ERROR") {
			c.t.Errorf("www%d logged an error:\n%s", i+1, h.log.String())
		}
	}
	c.wantMetric(0, `backhand_unproved_total{route="/"} 0`)
}

// checkNoSecrets checks that no agent reveals a secret.
func (c *keyCluster) checkNoSecrets(keys ...wire.Key) {
	c.t.Helper()
	for i := range c.hosts {
		text := c.allOutput(i)
		if !strings.Contains(text, "all 3 nodes encrypt with key 2") {
			c.t.Errorf("the status page of www%d lacks the key summary", i+1)
		}
		for _, k := range keys {
			inJSON, _ := json.Marshal(k.Secret)
			for _, secret := range []string{strings.Fields(k.Line())[1], fmt.Sprintf("%x", k.Secret), string(inJSON)} {
				if strings.Contains(text, secret[:16]) {
					c.t.Errorf("www%d shows the secret of key %d", i+1, k.ID)
				}
			}
		}
	}
}

// Adding or replacing keys on a single host must not cut it off from the cluster. The agent
// postpones the change until the other hosts have the keys too, or until an operator forces it.
func TestKeyChangeCannotPartitionCluster(t *testing.T) {
	simulate(t, 1, func(sim *simCluster) {
		c := startKeyCluster(sim)
		all, one, two := []int{0, 1, 2}, wire.NewKey(1), wire.NewKey(2)
		host := c.hosts[1]
		const lost = "these keys would cut this agent off from other agents: www1, www3; " + keyRolloutAdvice
		c.logf("the first key in the default mode")
		replaceFile(c.t, c.keyFile(1), keyText(one))
		c.writeMode(1, "enforce")
		cfg, err := host.loadConfig()
		c.must(err)
		if text, err := host.client().CutOff(c.ctx, cfg); err != nil || !strings.Contains(text, lost) {
			c.t.Errorf("CutOff = %q, %v, want the hosts that would be lost", text, err)
		}
		for name, reload := range map[string]func() error{
			"a signal":  host.agent.Reload,
			"a command": func() error { return reloadBy(c.ctx, host.client(), false) },
		} {
			if err := reload(); err == nil || !strings.Contains(err.Error(), lost) {
				c.t.Errorf("reload by %s: got %v, want the hosts that would be lost", name, err)
			}
		}
		host.wantFinding(finding.Reload.Name, lost)
		c.waitForKeySummary("nobody has keys", all...)

		c.logf("step by step, as the error advises")
		for _, mode := range []string{"receive-only", "permissive", "enforce"} {
			for i := range all {
				replaceFile(c.t, c.keyFile(i), keyText(one))
				c.setMode(i, mode)
			}
			c.waitForKeySummary(map[string]string{
				"receive-only": `all 3 nodes have key 1: you can set key_mode = "permissive"`, "permissive": `all 3 nodes encrypt: you can set key_mode = "enforce"`,
				"enforce": "all 3 nodes encrypt with key 1",
			}[mode], all...)
		}

		c.logf("a new sending key waits until the other hosts have it")
		replaceFile(c.t, c.keyFile(1), keyText(one, two))
		host.wantFinding(finding.Keys.Name, lost)
		c.waitForKeySummary("all 3 nodes encrypt with key 1", all...)
		coming := two
		coming.ReceiveOnly = true
		c.writeKeys(0, one, coming)
		c.writeKeys(2, one, coming)
		c.waitForKeySummary("2 nodes still encrypt with key 1: www1, www3", all...)

		c.logf("an operator forces the change")
		c.writeMode(1, "")
		if err := reloadBy(c.ctx, host.client(), false); err == nil {
			c.t.Error("the reload succeeded without force")
		}
		if err := reloadBy(c.ctx, host.client(), true); err != nil || host.agent.keys.ring.Load() != nil {
			c.t.Errorf("%v; the keys are %v", err, host.agent.keys.ring.Load())
		}
	})
}
