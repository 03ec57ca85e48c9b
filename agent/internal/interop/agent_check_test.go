package interop

import (
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/agent/internal/process/hostnet"
	"backhand/agent/internal/process/listeners"
	"backhand/gossip/node"
)

func TestASCIILine(t *testing.T) {
	for in, want := range map[string]string{
		"connect: connection refused":   "connect: connection refused",
		"a\nb\r\tc\x00":                 `a\nb\r\tc\x00`,
		`GET "/x": status 500 # really`: `GET "/x": status 500 # really`,
		"grün":                          `gr\u00fcn`,
		strings.Repeat("x", 300):        strings.Repeat("x", 100),
		"\xff":                          `\xff`,
		"":                              "",
	} {
		if got := asciiLine(in); got != want {
			t.Errorf("%q is %q, want %q", in, got, want)
		}
	}
}

// pollerSet detects whether an HAProxy that polls the agent check also sends its requests through
// the agent. It assumes that HAProxy does so if the polling address repeatedly connects to the
// agent.
func TestPollerSet(t *testing.T) {
	k := pollerSet{byAddr: map[netip.Addr]*poller{}}
	a, b, start := netip.MustParseAddr("10.58.4.9"), netip.MustParseAddr("10.58.4.8"), time.Unix(1, 0)
	at := func(seconds int) time.Time { return start.Add(time.Duration(seconds) * time.Second) }
	asks := func(what string, from netip.Addr, seconds int, want bool) {
		t.Helper()
		if got := k.recordPoll(from, at(seconds)); got != want {
			t.Errorf("%s: recordPoll = %v", what, got)
		}
	}
	visits := func(from string, seconds ...int) {
		for _, s := range seconds {
			k.recordConn(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(from)), at(s))
		}
	}
	visits("10.58.4.9:40000", 0, 0, 0)
	asks("connections before the first poll do not count", a, 1, false)
	visits("10.58.4.9:40000", 2)
	asks("a single connection may be a manual request", a, 3, false)
	visits("[::ffff:10.58.4.9]:40001", 4)
	k.recordConn(&net.UnixAddr{}, at(4))
	asks("a second connection soon afterwards", a, 5, true)
	asks("another poller that does not connect", b, 5, false)
	asks("a while later", a, 33, false)
	if got := k.longestInterval(at(34)); got != 28*time.Second {
		t.Errorf("longestInterval = %v, want 28s", got)
	}
	if got := k.longestInterval(at(1000)); got != 0 {
		t.Errorf("without pollers, longestInterval = %v, want 0", got)
	}
	for i := range 3 * maxPollers {
		k.recordPoll(netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}), start)
	}
	if len(k.byAddr) > maxPollers {
		t.Errorf("%d pollers are stored, want at most maxPollers", len(k.byAddr))
	}
}

// The agent must report a weight of 100% for a while at startup and after a drain. Some HAProxy
// algorithms accept no other weight when they re-enable a server.
func TestBaseWeightAfterDrain(t *testing.T) {
	var w replyState
	start := time.Unix(1, 0)
	for _, row := range []struct {
		what  string
		at    time.Duration
		drain time.Duration // the slowest poll interval, or 0 for no drain
		want  int
	}{
		{"at startup", 0, 0, 100},
		{"still", baseWeightPeriod - 1, 0, 100},
		{"then by spare capacity", baseWeightPeriod, 0, 180},
		{"drained", time.Hour, time.Second, 100},
		{"some time after a drain", time.Hour + baseWeightPeriod, 0, 180},
		{"drained, with a poll every minute", 2 * time.Hour, time.Minute, 100},
		{"after the next poll", 2*time.Hour + 2*time.Minute, 0, 100},
		{"after three polls", 2*time.Hour + 3*time.Minute, 0, 180},
	} {
		now := start.Add(row.at)
		if row.drain > 0 {
			w.recordDrain(now, row.drain)
		}
		if got := w.weight(now, 180); got != row.want {
			t.Errorf("%s: %d%%, want %d%%", row.what, got, row.want)
		}
	}
}

// pipeConn is the agent's end of an in-memory connection from the given address.
type pipeConn struct {
	net.Conn
	from net.Addr
}

func (p pipeConn) RemoteAddr() net.Addr { return p.from }

// idleCheck returns the agent check of an agent that serves nothing. It allows 10.58.4.0/24 and
// loopback.
func idleCheck() *AgentCheck {
	cfg := &config.Config{AgentCheck: config.AgentCheck{
		Listen: "127.0.0.1:0", Farm: "web", Allow: []netip.Prefix{netip.MustParsePrefix("10.58.4.0/24"), netip.MustParsePrefix("127.0.0.0/8")},
	}}
	return NewAgentCheck(&Agent{
		Config: func() *config.Config { return cfg }, State: func() node.State { return node.Up },
		Origin: func(string) *Origin { return nil }, Log: componenttest.DiscardLogger,
	}, &listeners.Ports{Network: hostnet.System, Log: componenttest.DiscardLogger, Problems: new(component.Problems)})
}

// timeAgentCheck serves one agent check on an in-memory connection, and returns how long that took.
// The function f acts as the client.
func timeAgentCheck(t *testing.T, c *AgentCheck, from string, f func(client net.Conn)) time.Duration {
	client, server := net.Pipe()
	start := time.Now()
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.serveConn(pipeConn{server, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(from + ":40000"))})
	}()
	f(client)
	<-done
	_ = client.Close()
	return time.Since(start)
}

func TestAgentCheckAllowlist(t *testing.T) {
	c := idleCheck()
	for from, want := range map[string]string{
		"10.58.4.9": "up\n", "[::ffff:10.58.4.9]": "up\n",
		"10.58.5.9": "", "[2001:db8::1]": "",
	} {
		timeAgentCheck(t, c, from, func(client net.Conn) {
			if got, err := io.ReadAll(client); string(got) != want || err != nil {
				t.Errorf("%s got %q, %v; want %q", from, got, err, want)
			}
		})
	}
}

func TestStalledPollerIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		took := timeAgentCheck(t, idleCheck(), "10.58.4.9", func(net.Conn) {})
		if took != checkTimeout {
			t.Errorf("disconnected after %v, want checkTimeout", took)
		}
	})
}

// The test checks a stopping agent's last reply, which HAProxy keeps using. If HAProxy's requests
// pass through the agent, the reply is "stopped". If they go directly to the web server, the reply
// is "up", with weight 0% if an operator has drained the server.
func TestFinalReplyToHAProxy(t *testing.T) {
	now := time.Now()
	from := netip.MustParseAddr("10.58.4.9")
	for _, row := range []struct {
		what                       string
		announce, visited, drained bool
		want                       string
	}{
		{"requests come through this agent", false, true, false, "100% stopped #this agent is about to stop"},
		{"HAProxy goes to the web server directly", false, false, false, "100% up"},
		{"this agent only announces", true, true, false, "100% up"},
		{"the web server was drained", true, false, true, "0% up"},
		{"this agent was drained", false, true, true, "100% stopped #this agent is about to stop"},
	} {
		c := idleCheck()
		c.agent.Announce = row.announce
		c.Reply(now, from)
		for range 2 {
			if row.visited {
				c.pollers.recordConn(net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 1)), now)
			}
		}
		if row.drained {
			c.replies.recordState(node.Draining)
		}
		c.replies.recordState(node.Leaving)
		c.agent.State = func() node.State { return node.Leaving }
		if got := c.Reply(now, from); got != row.want {
			t.Errorf("%s: %q, want %q", row.what, got, row.want)
		}
	}
}

func TestExcessPollerWaits(t *testing.T) {
	c := idleCheck()
	componenttest.Run(t, c.agent.Config(), c.ports, c)
	for range maxCheckConns {
		c.connSlots <- struct{}{}
	}
	conn, err := net.Dial("tcp", c.sock.Addr().String())
	<-c.connSlots
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got, err := io.ReadAll(conn); string(got) != "up\n" {
		t.Errorf("the excess poller got %q, %v, want up", got, err)
	}
}

func TestALeavingAgentWaitsForHAProxy(t *testing.T) {
	for _, row := range []struct {
		what        string
		every, want time.Duration
	}{
		{"a single poll", 0, 0},
		{"polls for several backends", 300 * time.Millisecond, defaultPollInterval},
		{"infrequent polls", 5 * time.Second, 5500 * time.Millisecond},
	} {
		c, now := idleCheck(), time.Now()
		c.Reply(now.Add(-row.every), netip.IPv6Loopback())
		c.Reply(now, netip.IPv6Loopback())
		if got := c.Leave(t.Context()); got != row.want {
			t.Errorf("%s: %v, want %v", row.what, got, row.want)
		}
	}
}
