//go:build long && linux

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// labBeat is the beat interval in these tests. Agents must recover from a network change within two
// beats.
const labBeat = 500 * time.Millisecond

const labMulticast = `send = ["239.255.221.20:4445,1"]`

// labAgent is an agent on its own host.
type labAgent struct {
	*lab.Host
	command []string
	process *lab.Process
	client  *control.Client
}

// startLabAgents starts an agent on every host of a lab and waits until they all see each other.
// Each uses the current address of its interface.
func startLabAgents(t *testing.T, l *lab.Lab) []*labAgent {
	t.Helper()
	return startLabAgentsWith(t, l, labMulticast)
}

// startLabAgentsWith is like startLabAgents. The settings complete [gossip], and may add tables.
func startLabAgentsWith(t *testing.T, l *lab.Lab, settings string) []*labAgent {
	t.Helper()
	program := agenttest.BuildAgent(t)
	var all []*labAgent
	for _, h := range l.Hosts() {
		dir := filepath.Join(t.TempDir(), h.Name)
		file := dir + ".toml"
		text := fmt.Sprintf(`cluster = "web"

[node]
address   = '{{ GetAllInterfaces | include "network" "10.58.4.0/24" | attr "address" }}:80'
name      = %q
state_dir = %q

[[listen]]
address = ":80"
clients = %t

[status]
allow = ["10.58.4.0/24"]

[gossip]
accept   = ["10.58.4.0/24", "fd58::/64"]
interval = %q
%s
`, h.Name, dir, strings.Contains(settings, "[[route]]"), labBeat, settings)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		a := &labAgent{Host: h, command: []string{program, "run", "--config", file}, client: control.NewClient(dir)}
		a.start(t)
		all = append(all, a)
	}
	lab.Eventually(t, 15*time.Second, func() error {
		for _, a := range all {
			if err := a.checkPeers(t, status.Up, all...); err != nil {
				return err
			}
		}
		return nil
	})
	return all
}

func (a *labAgent) start(t *testing.T) { a.process = a.Start(t, a.command[0], a.command[1:]...) }

func (a *labAgent) view(t *testing.T) status.View {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	v, err := a.client.View(ctx)
	// Tolerate errors about the control socket, which does not exist until the agent has started.
	if err != nil && !strings.Contains(err.Error(), "control.sock") {
		t.Fatalf("%s: %v", a.Name, err)
	}
	return v
}

// checkPeers returns an error unless the agent sees all the given agents, except itself, in
// the given state.
func (a *labAgent) checkPeers(t *testing.T, want status.State, others ...*labAgent) error {
	t.Helper()
	v := a.view(t)
	for _, o := range others {
		i := slices.IndexFunc(v.Rows, func(r status.Row) bool { return r.Name == o.Name })
		switch {
		case o == a:
		case i < 0:
			return fmt.Errorf("%s does not know %s", a.Name, o.Name)
		case v.Rows[i].State != want:
			return fmt.Errorf("%s is %s for %s, %v after its last beat; want %s", o.Name, v.Rows[i].State, a.Name, v.Rows[i].Host.Age, want)
		}
	}
	return nil
}

// checkBeatSince returns an error unless the agent has received a beat from the other since the
// given time.
func (a *labAgent) checkBeatSince(t *testing.T, o *labAgent, then time.Time) error {
	t.Helper()
	v := a.view(t)
	i := slices.IndexFunc(v.Rows, func(r status.Row) bool { return r.Name == o.Name })
	if i < 0 {
		return fmt.Errorf("%s does not know %s", a.Name, o.Name)
	}
	if age := time.Duration(v.Rows[i].Host.Age * float64(time.Second)); age >= v.Now.Sub(then) {
		return fmt.Errorf("%s last received a beat from %s %v ago, want one in the last %v", a.Name, o.Name, age, v.Now.Sub(then))
	}
	return nil
}

// checkFindings returns an error unless the agent's findings have exactly the given kinds.
func (a *labAgent) checkFindings(t *testing.T, kinds ...string) error {
	t.Helper()
	var got []string
	for _, f := range a.view(t).Findings {
		if f.Kind != "paused" { // a busy machine can pause any agent
			got = append(got, f.Kind)
		}
	}
	if !slices.Equal(got, kinds) {
		return fmt.Errorf("%s finds %q, want %q", a.Name, got, kinds)
	}
	return nil
}

func TestNetworkChangesUnderAnAgent(t *testing.T) {
	lab.Need(t, "root", "ip", "nft")
	l := lab.New(t, 2)
	all := startLabAgents(t, l)
	one, two := all[0], all[1]
	for _, tc := range []struct {
		name        string
		change      func()
		finds       []string // host 1's findings; nil if it recovers at once
		heal        func()
		readdressed bool
	}{
		{"the link is taken down, and up", one.LinkDown, []string{"outage"}, one.LinkUp, false},
		{"the cable is pulled, and plugged in", func() { l.Cut(1) }, []string{"outage"}, func() { l.Heal(1) }, false},
		{"the interface is unplugged, and another one plugged in", one.Unplug, []string{"outage"}, one.Plug, false},
		{"the interface is renamed", func() {}, nil, func() { one.Rename("lan0") }, false},
		{"the cable is moved to another port of the switch", func() {}, nil, one.Move, false},
		{"the host gets a new address", func() {}, nil, func() { one.Readdress(netip.MustParseAddr("10.58.4.77")) }, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.change()
			if tc.finds != nil {
				lab.Eventually(t, 5*time.Second, func() error { return one.checkFindings(t, tc.finds...) })
				lab.Eventually(t, 5*time.Second, func() error {
					if err := two.checkBeatSince(t, one, time.Now().Add(-2*labBeat)); err == nil {
						return fmt.Errorf("%s still receives beats from %s", two.Name, one.Name)
					}
					return nil
				})
			}
			tc.heal()
			healed := time.Now()
			within := 2 * labBeat
			if tc.readdressed {
				// Allow extra time for the agent to notice that its interface has a new address.
				within += 2500 * time.Millisecond
			}
			lab.Eventually(t, 20*time.Second, func() error {
				if err := one.checkBeatSince(t, two, healed); err != nil {
					return err
				}
				return two.checkBeatSince(t, one, healed)
			})
			// Allow some slack, because the machine may be busy and the hosts are polled one after
			// the other.
			took, slack := time.Since(healed), 500*time.Millisecond
			t.Logf("the agents saw each other %v after the repair", took)
			if took > within+slack {
				t.Errorf("recovery took %v, want %v", took, within)
			}
			lab.Eventually(t, 5*time.Second, func() error { return one.checkFindings(t) })
			out := one.process.Output()
			began, ended := strings.Count(out, "cannot send beats;"), strings.Count(out, "sending beats again")
			// Each logged outage must have a logged recovery. The exception is an address change,
			// after which the agent reloads and opens new sockets instead.
			if began != ended && !tc.readdressed {
				t.Errorf("the log has %d outages but %d recoveries:\n%s", began, ended, out)
			}
		})
	}
}

// A host that stops receiving all beats must say so, and keep using the members whose agents still
// answer. The other hosts drop it as usual.
func TestHostThatIsCutOff(t *testing.T) {
	lab.Need(t, "root", "ip", "nft")
	l := lab.New(t, 4)
	for _, h := range l.Hosts() {
		ln, err := h.Listen(t.Context(), "tcp", "127.0.0.1:8080")
		if err != nil {
			t.Fatal(err)
		}
		origin := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
		go origin.Serve(ln)
		t.Cleanup(func() { origin.Close() })
	}
	all := startLabAgentsWith(t, l, labMulticast+`
		[[serve]]
		farm   = "web"
		origin = "http://127.0.0.1:8080"
		[[route]]
		path = "/"
		farm = "web"`)
	one, others := all[0], all[1:]
	soon := func(holds func() error) {
		t.Helper()
		lab.Eventually(t, 10*time.Second, holds)
	}
	const dropped = 7 * labBeat // longer than six beats, after which the default chain drops a node

	// Cut at the switch, so that the host's own link stays up.
	for _, protocol := range []string{"udp", "tcp"} {
		one.Mute(protocol)
		one.Deafen(protocol)
	}
	soon(func() error { return one.checkFindings(t, "alone") })
	soon(func() error { return one.checkPeers(t, status.Stale, others...) })
	for _, o := range others {
		soon(func() error { return o.checkPeers(t, status.Stale, one) })
		if err := o.checkPeers(t, status.Up, others...); err != nil {
			t.Errorf("with one host cut off: %v", err)
		}
		if err := o.checkFindings(t); err != nil {
			t.Error(err)
		}
	}
	one.Clear()
	soon(func() error { return one.checkPeers(t, status.Up, all...) })
	soon(func() error { return one.checkFindings(t) })
	// The agent considers the outage over once most peers are back. Wait for a beat from every
	// peer, so that they all fall silent at the same time in the next step.
	back := time.Now()
	for _, o := range others {
		soon(func() error { return one.checkBeatSince(t, o, back) })
	}

	one.Deafen("udp")
	soon(func() error { return one.checkFindings(t, "alone") })
	time.Sleep(dropped) // no node may be dropped in this time
	if err := one.checkPeers(t, status.Up, all...); err != nil {
		t.Errorf("with only beats lost: %v", err)
	}
	for _, o := range others {
		if err := o.checkPeers(t, status.Up, all...); err != nil {
			t.Errorf("the others should still receive its beats: %v", err)
		}
	}
	others[2].process.Stop(t)
	soon(func() error { return one.checkPeers(t, status.Stale, others[2]) })
	if err := one.checkPeers(t, status.Up, others[:2]...); err != nil {
		t.Errorf("with one more host gone: %v", err)
	}
	one.Clear()
	soon(func() error { return one.checkFindings(t) })
	soon(func() error { return one.checkPeers(t, status.Up, others[:2]...) })
	if n := strings.Count(one.process.Output(), "finding=alone"); n != 2 {
		t.Errorf("got %d log lines about the outage and its end, want 2 however often it recurs within a minute:\n%s",
			n, one.process.Output())
	}
}
