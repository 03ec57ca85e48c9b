//go:build long && linux

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// routedLab is a lab of two networks, joined by a router that does not forward multicast. Each
// host runs an agent.
type routedLab struct {
	t       *testing.T
	hosts   []*lab.Host // two in each network
	program string
	dir     string
	agents  map[*lab.Host]*lab.Process
}

func startRoutedLab(t *testing.T) *routedLab {
	lab.Need(t, "root", "ip", "nft")
	west := lab.NewOn(t, netip.MustParsePrefix("10.58.4.0/24"), 2)
	east := lab.NewOn(t, netip.MustParsePrefix("10.58.5.0/24"), 2)
	lab.Connect(t, west, east)
	c := &routedLab{
		t: t, hosts: append(west.Hosts(), east.Hosts()...), program: agenttest.BuildAgent(t), dir: t.TempDir(),
		agents: map[*lab.Host]*lab.Process{},
	}
	if out, err := c.hosts[0].Command(t.Context(), c.program, "keygen", filepath.Join(c.dir, "keys")).CombinedOutput(); err != nil {
		t.Fatalf("keygen: %v: %s", err, out)
	}
	for _, h := range c.hosts {
		serveName(t, h, routedNodeName(h))
		c.writeConfig(t, h, "")
		c.start(h)
	}
	c.waitForMesh(t, c.hosts, status.Up)
	return c
}

func routedNodeName(h *lab.Host) string { return "www-" + h.Addr.String() }

func (c *routedLab) configFile(h *lab.Host) string {
	return filepath.Join(c.dir, routedNodeName(h)+".toml")
}

// writeConfig writes a host's configuration, with additional [gossip.memberlist] settings.
func (c *routedLab) writeConfig(t *testing.T, h *lab.Host, more string) {
	t.Helper()
	text := fmt.Sprintf(`cluster = "web"
[node]
address   = "%s:80"
name      = %q
state_dir = %q
[gossip]
accept = ["10.58.4.0/24", "10.58.5.0/24"]
keys   = %q
[gossip.memberlist]
join = ["10.58.4.1:4446"]
%s
[[serve]]
farm   = "web"
origin = "http://127.0.0.1:8080"
[[listen]]
address = ":80"
[[route]]
path  = "/"
farm  = "web"
chain = ["removeSelf", "byAge 6", "byRandom"]
[status]
allow = ["0.0.0.0/0"]
`, h.Addr, routedNodeName(h), filepath.Join(c.dir, routedNodeName(h)), filepath.Join(c.dir, "keys"), more)
	if err := os.WriteFile(c.configFile(h), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// start starts an agent, which runs until the end of the whole test.
func (c *routedLab) start(h *lab.Host) {
	t := c.t
	t.Helper()
	p := h.Start(t, c.program, "run", "--config", c.configFile(h))
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	if err := p.WaitFor(ctx, "running"); err != nil {
		t.Fatalf("the agent at %v: %v", h.Addr, err)
	}
	c.agents[h] = p
}

// waitForMesh waits until the agents on the hosts all see each other in the given state.
func (c *routedLab) waitForMesh(t *testing.T, hosts []*lab.Host, state status.State) {
	t.Helper()
	for _, h := range hosts {
		lab.Eventually(t, 90*time.Second, func() error { return checkPeerStates(t, h, hosts, state) })
	}
}

// checkStayUp checks that the agents on the hosts keep seeing each other as up for the duration
// d. A single check is not enough, because memberlist takes seconds to declare a node dead.
func (c *routedLab) checkStayUp(t *testing.T, hosts []*lab.Host, d time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		for _, h := range hosts {
			if err := checkPeerStates(t, h, hosts, status.Up); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// Agents in two networks without multicast must all find each other through a single memberlist
// seed, with encryption on. Requests must then be forwarded across the router.
func TestMemberlistOverARouter(t *testing.T) {
	c := startRoutedLab(t)
	seed, others, last := c.hosts[0], c.hosts[1:], c.hosts[3]
	t.Run("requests cross the router", func(t *testing.T) {
		client, got := seed.HTTPClient(t), map[string]int{}
		for range 200 {
			res, err := client.Get("http://10.58.4.1/")
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(res.Body)
			res.Body.Close()
			if err != nil || res.StatusCode != http.StatusOK {
				t.Fatalf("%v %v: %s", res.Status, err, body)
			}
			got[string(body)]++
		}
		for _, h := range others {
			if got[routedNodeName(h)] == 0 {
				t.Errorf("%s got no requests: %v", routedNodeName(h), got)
			}
		}
	})
	t.Run("a reload with another port for beats", func(t *testing.T) {
		c.writeConfig(t, last, "beat_port = 4500")
		if err := c.agents[last].Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := c.agents[last].WaitFor(ctx, "msg=reloaded"); err != nil {
			t.Fatal(err)
		}
		c.checkStayUp(t, c.hosts, 8*time.Second)
	})
	t.Run("losing the seed affects no other node", func(t *testing.T) {
		if err := c.agents[seed].Signal(syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		_ = c.agents[seed].Wait(t.Context()) // it was killed
		c.checkStayUp(t, others, 8*time.Second)
		c.start(seed) // it is its own seed, so it does not know the others
		c.waitForMesh(t, c.hosts, status.Up)
	})
	t.Run("an agent that stops is out at once", func(t *testing.T) {
		c.agents[last].Stop(t)
		for _, h := range c.hosts[:3] {
			lab.Eventually(t, 3*time.Second, func() error {
				if checkPeerStates(t, h, []*lab.Host{last}, status.Leaving) == nil {
					return nil
				}
				return checkPeerStates(t, h, []*lab.Host{last}, status.Left)
			})
		}
	})
}

// serveName responds with the name to every request on a host's loopback port 8080.
func serveName(t *testing.T, h *lab.Host, name string) {
	t.Helper()
	ln, err := h.Listen(t.Context(), "tcp", "127.0.0.1:8080")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, name) })}
	go s.Serve(ln)
	t.Cleanup(func() { s.Close() })
}

// checkPeerStates returns an error unless the agent on a host sees all the given hosts in the given
// state.
func checkPeerStates(t *testing.T, h *lab.Host, want []*lab.Host, state status.State) error {
	t.Helper()
	res, err := h.HTTPClient(t).Get("http://" + h.Addr.String() + "/backhand/view.json")
	if err != nil {
		return err
	}
	defer res.Body.Close()
	var v status.View
	if err := json.NewDecoder(res.Body).Decode(&v); err != nil {
		return err
	}
	seen := map[string]status.State{}
	for _, r := range v.Rows {
		seen[r.Name] = r.State
	}
	for _, w := range want {
		if name := routedNodeName(w); seen[name] != state {
			return fmt.Errorf("%v sees %v, want %s %s", h.Addr, seen, name, state)
		}
	}
	return nil
}
