package agent

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// keyCluster is a load balancer and two members on lo, each with its own configuration and key
// file. Requests flow through it continuously, and a watcher checks that all agents keep seeing
// each other.
type keyCluster struct {
	t      *testing.T
	name   string
	agents []*fixture
	origin []string
	modes  []string

	stop   context.CancelFunc
	wg     sync.WaitGroup
	served atomic.Int64
	lost   atomic.Pointer[error]
}

// startKeyCluster starts a keyCluster without keys.
func startKeyCluster(t *testing.T) *keyCluster {
	c := &keyCluster{t: t, name: "test-" + node.NewID().Short(), modes: make([]string, 3)}
	for i := range 3 {
		f := prepare(t, "")
		f.url = fmt.Sprintf("http://127.0.0.%d:%s", i+1, portIn(freePort(t)))
		c.agents, c.origin = append(c.agents, f), append(c.origin, origin(t, fmt.Sprint("o", i+1)).URL)
		c.write(i, "")
		if err := f.open(Options{}); err != nil {
			t.Fatal(err)
		}
		f.keys.pollInterval = 10 * time.Millisecond
		f.run()
	}
	c.eventually(c.together)
	c.eventually(func() error {
		if status, body, err := get(c.agents[0].url + "/"); status != http.StatusOK {
			return fmt.Errorf("got %d %q %v", status, body, err)
		}
		return nil
	})
	ctx, cancel := context.WithCancel(t.Context())
	c.stop = cancel
	c.wg.Go(func() { c.watch(ctx) })
	c.wg.Go(func() { c.load(ctx) })
	t.Cleanup(c.end)
	return c
}

func (c *keyCluster) end() {
	c.stop()
	c.wg.Wait()
}

func (c *keyCluster) keyFile(i int) string {
	return filepath.Join(filepath.Dir(c.agents[i].file), "keys")
}

// write writes one agent's configuration. If mode is empty, it has no key file.
func (c *keyCluster) write(i int, mode string) {
	f, rest := c.agents[i], ""
	if mode != "" {
		rest = fmt.Sprintf("keys = %q\nkey_mode = %q\n", c.keyFile(i), mode)
	}
	if i == 0 {
		rest += "[[route]]\npath = \"/\"\nfarm = \"web\"\nchain = [\"byAge 6\", \"byRandom\"]\n"
	} else {
		rest += "[[serve]]\nfarm = \"web\"\norigin = \"" + c.origin[i] + "\"\n"
	}
	f.write(fmt.Sprintf(`cluster = %q
[[listen]]
address = "{listen}"
[status]
allow = ["127.0.0.0/8"]
[node]
name = "www%d"
address = "{listen}"
state_dir = %q
[gossip]
send = ["{multicast}"]
accept = ["127.0.0.0/8"]
interval = "1s"
%s`, c.name, i+1, f.dir, rest))
}

// watch checks until the context ends that every agent knows all nodes and considers none silent.
func (c *keyCluster) watch(ctx context.Context) {
	for tick := time.NewTicker(10 * time.Millisecond); ctx.Err() == nil; {
		if err := c.together(); err != nil {
			c.fail(err)
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// The patience constant is how long a node may be silent before the test fails. It is longer than
// any delay of a beat on a busy machine, and much shorter than the hour for which a silent node
// stays listed.
const patience = 8 * time.Second

func (c *keyCluster) together() error {
	for _, f := range c.agents {
		s := f.Snapshot()
		if len(s.Nodes) != len(c.agents) {
			return fmt.Errorf("%s knows only %d nodes", f.url, len(s.Nodes))
		}
		for _, n := range s.Nodes {
			if age := n.Age(time.Now()); n.ID != s.Self && age > patience {
				return fmt.Errorf("%s has had no beat from %s for %v", f.url, n.Name, age)
			}
		}
	}
	return nil
}

// load sends requests until the context ends. None may fail.
func (c *keyCluster) load(ctx context.Context) {
	for ctx.Err() == nil {
		status, body, err := get(c.agents[0].url + "/x?y=1")
		if err != nil || status != http.StatusOK || !strings.HasPrefix(body, "o") {
			c.fail(fmt.Errorf("a request got %d %q, %v", status, body, err))
		}
		c.served.Add(1)
	}
}

// step runs one part of the test, unless an earlier one has failed.
func (c *keyCluster) step(name string, f func()) {
	whole := c.t
	defer func() { c.t = whole }()
	ok := whole.Run(name, func(t *testing.T) {
		c.t = t
		f()
	})
	if !ok {
		whole.FailNow()
	}
}

func (c *keyCluster) fail(err error) { c.lost.CompareAndSwap(nil, &err) }

func (c *keyCluster) eventually(holds func() error) {
	c.t.Helper()
	lab.Eventually(c.t, 15*time.Second, holds)
}

// The mode helper sets the encryption mode of agent i and reloads the agent. An empty mode removes
// the agent's keys.
func (c *keyCluster) mode(i int, mode string) {
	c.t.Helper()
	c.write(i, mode)
	if err := c.agents[i].Reload(); err != nil {
		c.t.Fatal(err)
	}
}

// The keys helper replaces the key file of agent i. The agent must notice the change without a
// reload.
func (c *keyCluster) keys(i int, keys ...wire.Key) {
	c.t.Helper()
	replaceFile(c.t, c.keyFile(i), keyText(keys...))
	c.eventually(func() error {
		if got := c.agents[i].config.Load().Gossip.Keys; !slices.Equal(got, keys) {
			return fmt.Errorf("www%d has %v, want %v", i+1, got, keys)
		}
		return nil
	})
}

// The says helper waits until the status pages of the given agents show want as the summary of the
// cluster's keys. It then waits until more requests have been served.
func (c *keyCluster) says(want string, agents ...int) {
	c.t.Helper()
	c.eventually(func() error {
		for _, i := range agents {
			got := "nobody has keys"
			if v := c.agents[i].View(); v.Keys != nil {
				got = strings.Join(v.Keys.Summary, "; ")
			}
			if got != want {
				return fmt.Errorf("www%d reports %q, want %q", i+1, got, want)
			}
		}
		return nil
	})
	before := c.served.Load()
	c.eventually(func() error {
		if err := c.lost.Load(); err == nil && c.served.Load() < before+20 {
			return errors.New("no requests are served")
		}
		return nil
	})
	if err := c.lost.Load(); err != nil {
		c.t.Fatalf("while waiting for %q: %v", want, *err)
	}
}

// The page helper returns all output of agent i: the status page as HTML and JSON, the metrics and
// the log.
func (c *keyCluster) page(i int) string {
	c.t.Helper()
	text := c.agents[i].logged()
	for _, path := range []string{"", "view.json", "metrics"} {
		status, body := c.agents[i].get("/backhand/" + path)
		if status != http.StatusOK {
			c.t.Fatalf("%s: %d %s", path, status, body)
		}
		text += body
	}
	return text
}

func (c *keyCluster) metric(i int, line string) {
	c.t.Helper()
	c.eventually(func() error {
		if _, body := c.agents[i].get("/backhand/metrics"); !strings.Contains(body, "\n"+line+"\n") {
			return fmt.Errorf("www%d has no metric %s", i+1, line)
		}
		return nil
	})
}

// hop sends a request with the given headers to a member, from the load balancer's address, as if
// the load balancer had forwarded it. It returns the status and, if the request is rejected, the
// reason.
func (c *keyCluster) hop(fields string) (int, string) {
	c.t.Helper()
	addr := func(i int) string { return strings.TrimPrefix(c.agents[i].url, "http://") }
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, Timeout: 5 * time.Second}
	conn, err := d.DialContext(c.t.Context(), "tcp", addr(1))
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	id := c.agents[0].state.id.String()
	fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: a\r\nBackhand-Hop: v1 %s web 192.0.2.7 http\r\n%s\r\n", id, fields)
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		c.t.Fatal(err)
	}
	defer res.Body.Close()
	return res.StatusCode, res.Header.Get("Backhand-Refused")
}

// The test adds a first key to a running cluster, enforces it, replaces it with a second key, and
// finally turns encryption off. No request may fail and no member may be lost at any time. Until
// the last step, no beat may be dropped because of its encryption.
func TestKeyRotation(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	c := startKeyCluster(t)
	one, two := wire.NewKey(1), wire.NewKey(2)
	c.rollOut(one)
	c.rotate(one, two)
	c.showNothing(one, two)
	c.droppedNothing(gossip.DropSeal, gossip.DropForged, gossip.DropMalformed)
	// Allow one dropped unencrypted beat: an agent may receive its own last such beat after it has
	// started to encrypt.
	for i, f := range c.agents {
		if n := f.gossip.Counters().Dropped[gossip.DropUnsealed]; n > 1 {
			t.Errorf("www%d dropped %d unencrypted beats, want at most 1", i+1, n)
		}
	}
	c.rollBack()
	c.end()
	// Do not check for dropped unencrypted beats here. When a node stops encrypting, the others
	// drop a few of its beats before they trust it again. See gossip.Unsealed.
	c.droppedNothing(gossip.DropSeal, gossip.DropForged, gossip.DropMalformed)
}

// rollOut gives the cluster its first key.
func (c *keyCluster) rollOut(one wire.Key) {
	all := []int{0, 1, 2}
	c.step("without keys, any client at the load balancer's address is trusted", func() {
		c.says("nobody has keys", all...)
		if status, _ := c.hop(""); status != http.StatusOK {
			c.t.Errorf("an unsigned hop got %d, want 200", status)
		}
	})
	c.step("each agent in turn gets the first key", func() {
		for i := range all {
			replaceFile(c.t, c.keyFile(i), keyText(one))
			c.mode(i, "receive-only")
			switch i {
			case 0:
				c.says("2 of 3 nodes lack key 1: www2, www3", 0)
				c.says("1 of 3 nodes has keys, but this agent has none: www1", 1, 2)
				c.metric(0, "backhand_nodes_lacking_key 2")
			case 1:
				c.says("1 of 3 nodes lacks key 1: www3", 0, 1)
			}
		}
		c.says(`all 3 nodes have key 1: you can set key_mode = "permissive"`, all...)
		c.metric(0, "backhand_nodes_unsealed 3")
	})
	c.step("each agent in turn starts encrypting", func() {
		c.mode(1, "permissive")
		c.says("2 of 3 nodes still send unencrypted beats: www1, www3", 0, 1)
		c.mode(0, "permissive")
		c.says("1 of 3 nodes still sends unencrypted beats: www3", 0, 1)
		c.metric(0, "backhand_nodes_unsealed 1")
		c.mode(2, "permissive")
		c.says(`all 3 nodes encrypt: you can set key_mode = "enforce"`, all...)
		if status, _ := c.hop(""); status != http.StatusOK {
			c.t.Errorf("an unsigned hop got %d, want 200", status)
		}
	})
	c.step("each agent in turn enforces the key, and unsigned hops are rejected", func() {
		for i := range all {
			c.mode(i, "enforce")
		}
		c.says("all 3 nodes encrypt with key 1", all...)
		for _, fields := range []string{"", "Backhand-Proof: v1 1 0 0 AAAAAAAAAAAAAAAAAAAAAA\r\n"} {
			if status, refused := c.hop(fields); status != http.StatusMisdirectedRequest || refused != "hop" {
				c.t.Errorf("a forged hop with %q got %d %q, want 421 hop", fields, status, refused)
			}
		}
		c.metric(1, `backhand_answered_total{reason="proof"} 2`)
	})
}

// rotate replaces the first given key with the second on all agents.
func (c *keyCluster) rotate(one, two wire.Key) {
	all := []int{0, 1, 2}
	c.step("the second key is added", func() {
		coming := two
		coming.ReceiveOnly = true
		c.keys(0, one, coming)
		c.says("2 of 3 nodes lack key 2: www2, www3", 0)
		c.keys(1, one, coming)
		c.says("1 of 3 nodes lacks key 2: www3", 0, 1)
		c.keys(2, one, coming)
		c.says("all 3 nodes have key 2: you can remove its receive-only mark", all...)
	})
	c.step("the second key encrypts", func() {
		c.keys(0, one, two)
		c.says("2 nodes still encrypt with key 1: www2, www3", all...)
		c.keys(1, one, two)
		c.says("1 node still encrypts with key 1: www3", all...)
		c.metric(0, "backhand_nodes_other_key 1")
		c.keys(2, one, two)
		c.says("all 3 nodes encrypt with key 2: you can remove key 1", all...)
		c.metric(0, fmt.Sprintf("backhand_node_key{id=%q,node=\"www3\"} 2", c.agents[2].state.id))
	})
	c.step("the first key is removed", func() {
		c.keys(0, two)
		c.says("2 of 3 nodes still have key 1: www2, www3", 0)
		c.keys(1, two)
		c.says("1 of 3 nodes still has key 1: www3", 0, 1)
		c.keys(2, two)
		c.says("all 3 nodes encrypt with key 2", all...)
	})
}

// rollBack turns encryption off by removing the last key from all agents.
func (c *keyCluster) rollBack() {
	all := []int{0, 1, 2}
	c.step("the last key is removed by reversing the rollout", func() {
		for _, mode := range []string{"permissive", "receive-only", ""} {
			for i := range all {
				c.mode(i, mode)
			}
			c.says(map[string]string{
				"permissive": `all 3 nodes encrypt: you can set key_mode = "enforce"`, "receive-only": `all 3 nodes have key 2: you can set key_mode = "permissive"`,
				"": "nobody has keys",
			}[mode], all...)
		}
	})
}

// droppedNothing checks that no beat was dropped for the given reasons and that no response was
// distrusted.
func (c *keyCluster) droppedNothing(reasons ...gossip.Reason) {
	c.t.Helper()
	for i, f := range c.agents {
		counted := f.gossip.Counters().Dropped
		for _, r := range reasons {
			if n := counted[r]; n > 0 {
				c.t.Errorf("www%d dropped %d beats: %v", i+1, n, r)
			}
		}
		if f.state.boot != f.state.bootNumber() || strings.Contains(f.logged(), "level=ERROR") {
			c.t.Errorf("www%d restarted or logged an error:\n%s", i+1, f.logged())
		}
	}
	c.metric(0, `backhand_unproved_total{route="/"} 0`)
}

// showNothing checks that no agent reveals a secret.
func (c *keyCluster) showNothing(keys ...wire.Key) {
	c.t.Helper()
	for i := range c.agents {
		text := c.page(i)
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
