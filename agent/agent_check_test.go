package agent

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// agentCheckConfig configures an agent that serves one origin and answers HAProxy's agent
// checks on a separate address.
const agentCheckConfig = `{head}
[[serve]]
farm = "web"
origin = %q
capacity = 4
[gossip]
interval = "100ms"
[agent_check]
listen = %q
allow = [%q]
`

// readAgentCheck performs an agent check over TCP and returns the reply. Like HAProxy with its
// agent-send option, it first sends a string of its own.
func readAgentCheck(addr string) (string, error) {
	conn, err := net.DialTimeout("tcp", addr, 5*time.Second)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := conn.Write([]byte(strings.Repeat("web", 50) + "\n")); err != nil {
		return "", err
	}
	b, err := io.ReadAll(conn)
	return string(b), err
}

func (f *fixture) waitForCheckReply(addr, want string) {
	f.t.Helper()
	f.eventually(func() error {
		got, err := readAgentCheck(addr)
		if err != nil || !strings.HasPrefix(got, want) || strings.Count(got, "\n") != 1 {
			return fmt.Errorf("HAProxy got %q, %v; want %q", got, err, want)
		}
		return nil
	})
}

// waitForWeight waits until an agent check reports the server as up. It accepts any weight, because
// the weight changes ten seconds after the first check.
func (f *fixture) waitForWeight(addr string) {
	f.t.Helper()
	f.eventually(func() error {
		if got, err := readAgentCheck(addr); err != nil || !strings.Contains(got, "% up") {
			return fmt.Errorf("HAProxy got %q, %v; want a weight", got, err)
		}
		return nil
	})
}

func TestAgentCheck(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	o, addr := startOrigin(t, "o1"), freePort(t)
	f := startAgent(t, fmt.Sprintf(agentCheckConfig, o.URL, addr, "127.0.0.1"), Options{})
	f.waitForCheckReply(addr, "100% up\n")
	do := func(what string) {
		t.Helper()
		if err := forceCommand(t.Context(), f.client(), what); err != nil {
			t.Fatal(err)
		}
	}
	do("drain")
	f.waitForCheckReply(addr, "0% up\n")
	do("undrain")
	f.waitForCheckReply(addr, "100% up\n")
	f.waitForReplyPrefix("250% up")

	o.Close()
	f.waitForCheckReply(addr, "down #origin down: connect: ")
	do("drain")
	f.waitForCheckReply(addr, "down #origin down: connect: ")
}

func TestAgentCheckReportsLoad(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	entered, release := make(chan struct{}, 8), make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		entered <- struct{}{}
		<-release
	}))
	defer slow.Close()
	defer close(release)
	addr := freePort(t)
	f := startAgent(t, fmt.Sprintf(agentCheckConfig, slow.URL, addr, "127.0.0.1"), Options{})
	f.waitForReplyPrefix("250% up")
	for range 4 { // of 4 slots
		go func() { _, _, _ = get(f.url + "/") }()
	}
	for range 4 {
		<-entered
	}
	f.waitForReplyPrefix("1") // below 200; TestWeightsDoNotOscillate tests how slowly
}

func TestAgentCheckAcrossReloads(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	o, first, second := startOrigin(t, "o1"), freePort(t), freePort(t)
	f := startAgent(t, fmt.Sprintf(agentCheckConfig, o.URL, first, "127.0.0.1"), Options{})
	reload := func(text string) error {
		f.writeConfig(text)
		return reloadBy(t.Context(), f.client(), false)
	}
	silent := func(addr string) {
		t.Helper()
		f.eventually(func() error {
			if got, err := readAgentCheck(addr); err == nil {
				return fmt.Errorf("the old address %s still responds with %q", addr, got)
			}
			return nil
		})
	}
	f.waitForWeight(first)
	if err := reload(fmt.Sprintf(agentCheckConfig, o.URL, second, "127.0.0.1")); err != nil {
		t.Fatal(err)
	}
	f.waitForWeight(second)
	silent(first)

	_, port, _ := net.SplitHostPort(second)
	if err := reload(fmt.Sprintf(agentCheckConfig, o.URL, ":"+port, "127.0.0.1")); err != nil {
		t.Fatalf("reload from one address to all addresses: %v", err)
	}
	f.waitForWeight(second)

	// A reload fails if the new port is in use. The agent must then keep its old listener, even if
	// it had to close that listener for the attempt.
	taken := listenOn(t, "tcp", "127.0.0.2:0")
	err := reload(fmt.Sprintf(agentCheckConfig, o.URL, taken.Addr().String(), "127.0.0.1"))
	if err == nil || !strings.Contains(err.Error(), "agent_check: listen") || !strings.Contains(err.Error(), "the port is in use") {
		t.Errorf("reload onto a port in use: got %v, want a listen error", err)
	}
	f.waitForWeight(second)

	if err := reload(fmt.Sprintf(agentCheckConfig, o.URL, ":"+port, "10.58.4.9")); err != nil {
		t.Fatal(err)
	}
	f.eventually(func() error {
		if got, err := readAgentCheck(second); err == nil && got != "" {
			return fmt.Errorf("a client that is not allowed got %q, want no response", got)
		}
		return nil
	})
	text, _, _ := strings.Cut(agentCheckConfig, "[agent_check]")
	if err := reload(fmt.Sprintf(text, o.URL)); err != nil {
		t.Fatal(err)
	}
	silent(second)
}

// waitForReplyPrefix waits until the reply to HAProxy's agent check starts with want. It simulates
// a check two minutes from now, because a newly started agent appends "ready" to its replies.
func (f *fixture) waitForReplyPrefix(want string) {
	f.t.Helper()
	// Use a new client address for each check. The agent takes an address that checks twice for a
	// polling HAProxy, and would wait for its next check before shutting down.
	somebody := func() netip.Addr { return netip.AddrFrom16(node.NewID()) }
	f.agentCheck.Reply(time.Now(), somebody())
	later := time.Now().Add(2 * time.Minute)
	f.eventually(func() error {
		if got := f.agentCheck.Reply(later, somebody()); !strings.HasPrefix(got, want) || strings.HasSuffix(got, "ready") {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}
