//go:build long && linux

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/doctor"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
)

// doctorLab is a lab of three hosts. One runs "backhand doctor", and the other two run agents
// that have a gossip key and a public status page.
type doctorLab struct {
	dir       string
	program   string
	lab       *lab.Lab
	localHost *lab.Host
	keys      string
}

const doctorGossip = "send = [\"239.255.221.20:4445,1\"]\naccept = [\"10.58.4.0/24\"]\n"

func startDoctorLab(t *testing.T, gossip string) *doctorLab {
	lab.Need(t, "root", "ip", "nft")
	l := lab.New(t, 3)
	w := &doctorLab{dir: t.TempDir(), program: agenttest.BuildAgent(t), lab: l, localHost: l.Host(1)}
	w.keys = w.writeKeyFile(t, "keys", wire.NewKey(1))
	for _, h := range l.Hosts() {
		// Disable duplicate address detection, which would take a second.
		add := h.Command(t.Context(), "ip", "addr", "add", fmt.Sprintf("fd58:4::%d/64", h.Number), "dev", h.Dev, "nodad")
		if out, err := add.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", add.Args, err, out)
		}
	}
	for i := 2; i <= 3; i++ {
		w.startAgent(t, l.Host(i), gossip)
	}
	return w
}

// startAgent starts an agent that stops when the test ends.
func (w *doctorLab) startAgent(t *testing.T, h *lab.Host, gossip string) {
	t.Helper()
	p := h.Start(t, w.program, "run", "--config", w.writeConfig(t, h, "web", w.keys, gossip))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := p.WaitFor(ctx, "running"); err != nil {
		t.Fatal(err)
	}
}

func (w *doctorLab) writeKeyFile(t *testing.T, name string, k wire.Key) string {
	t.Helper()
	path := filepath.Join(w.dir, name)
	if err := os.WriteFile(path, []byte(k.Line()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// writeConfig writes a configuration file for a host and returns its path.
func (w *doctorLab) writeConfig(t *testing.T, h *lab.Host, cluster, keys, gossip string) string {
	t.Helper()
	path := filepath.Join(w.dir, h.Name+".toml")
	text := fmt.Sprintf(`cluster = %q
[node]
address   = "%s:80"
name      = %q
state_dir = %q
[gossip]
keys = %q
%s
[[listen]]
address = ":80"
[status]
allow = ["127.0.0.0/8", "10.58.4.0/24"]
`, cluster, h.Addr, h.Name, filepath.Join(w.dir, h.Name), keys, gossip)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// runDoctor runs the command on the first host and returns its report and exit code.
func (w *doctorLab) runDoctor(t *testing.T, file string) (r doctor.Report, code int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	cmd := w.localHost.Command(ctx, w.program, "doctor", "--config", file, "--for", "1500ms", "--json")
	out, err := cmd.Output()
	exit, failed := errors.AsType[*exec.ExitError](err)
	switch {
	case failed:
		code = exit.ExitCode()
	case err != nil:
		t.Fatal(err)
	}
	if err := json.Unmarshal(out, &r); err != nil {
		t.Fatalf("exit code %d, %v: %s", code, err, out)
	}
	return r, code
}

// nft runs an nftables script on a host and undoes it when the test ends.
func (w *doctorLab) nft(t *testing.T, h *lab.Host, rule string) {
	t.Helper()
	run := func(script string) {
		if out, err := h.Command(context.Background(), "nft", script).CombinedOutput(); err != nil {
			t.Errorf("nft %s: %v: %s", script, err, out)
		}
	}
	run("add table inet ward; add chain inet ward in { type filter hook input priority 0; }; add rule inet ward in " + rule)
	t.Cleanup(func() { run("delete table inet ward") })
}

// checkDoctorReport checks the exit code, the list of failed checks, and the first failure's
// message and remedy.
func checkDoctorReport(t *testing.T, r doctor.Report, code int, failed string, says ...string) {
	t.Helper()
	var names []string
	text := ""
	for _, c := range r.Checks {
		if c.State == doctor.Fail {
			names = append(names, c.Check)
			text += c.Text + ": " + c.Do + "\n"
		}
	}
	wantCode := 0
	if failed != "" {
		wantCode = 1
	}
	var all strings.Builder
	_ = r.WriteText(&all)
	t.Logf("doctor's report:\n%s", &all)
	missing := false
	for _, s := range says {
		missing = missing || !strings.Contains(text+r.Verdict, s)
	}
	if got := strings.Join(names, " "); got != failed || code != wantCode || missing {
		t.Errorf("exit code %d, %q failed; want %d, %q with %q", code, got, wantCode, failed, says)
	}
}

func TestDoctorOnRealHosts(t *testing.T) {
	runConcurrently(t, map[string]func(*testing.T){
		"multicast": testDoctorMulticast, "peers and memberlist": testDoctorUnicast, "IPv6": testDoctorIPv6,
	})
}

func testDoctorMulticast(t *testing.T) {
	w := startDoctorLab(t, doctorGossip)
	t.Run("healthy", w.testHealthy)
	t.Run("firewalls", w.testFirewalls)
	t.Run("keys", w.testWrongKeys)
	t.Run("configuration problems", w.testWrongConfig)
	t.Run("one-way", w.testOneWayLink)
	t.Run("host problems", w.testHostProblems)
}

// writeValidConfig writes a valid configuration for the host that runs "backhand doctor", and
// returns its path.
func (w *doctorLab) writeValidConfig(t *testing.T) string {
	return w.writeConfig(t, w.localHost, "web", w.keys, doctorGossip)
}

func (w *doctorLab) testHealthy(t *testing.T) {
	t.Run("healthy, without a local agent", func(t *testing.T) {
		r, code := w.runDoctor(t, w.writeValidConfig(t))
		checkDoctorReport(t, r, code, "", "All checks passed: this host receives beats from 2 peers, which also receive its beats.")
	})
	t.Run("healthy, with a running agent", func(t *testing.T) {
		w.startAgent(t, w.localHost, doctorGossip)
		r, code := w.runDoctor(t, w.writeValidConfig(t))
		checkDoctorReport(t, r, code, "", "All checks passed: this host receives beats from 2 peers, which also receive its beats.")
	})
}

func (w *doctorLab) testFirewalls(t *testing.T) {
	t.Run("a local firewall drops UDP", func(t *testing.T) {
		w.nft(t, w.localHost, "meta l4proto udp drop")
		r, code := w.runDoctor(t, w.writeValidConfig(t))
		checkDoctorReport(t, r, code, "loopback", "a local firewall drops", "10.58.4.2 and 10.58.4.3 arrive on eth0")
	})
	t.Run("a local firewall drops UDP, with a running agent", func(t *testing.T) {
		w.startAgent(t, w.localHost, doctorGossip)
		w.nft(t, w.localHost, "meta l4proto udp drop")
		r, code := w.runDoctor(t, w.writeValidConfig(t))
		checkDoctorReport(t, r, code, "loopback", "a local firewall drops", "10.58.4.2 and 10.58.4.3 arrive on eth0")
	})
	t.Run("a firewall passes beats but not TCP", func(t *testing.T) {
		w.nft(t, w.localHost, "ip saddr 10.58.4.2 tcp sport 80 drop")
		if r, _ := w.runDoctor(t, w.writeValidConfig(t)); !strings.HasSuffix(r.Verdict, "requests were not tested.") {
			t.Error(r.Verdict)
		}
	})
	t.Run("a local firewall drops one peer's packets", func(t *testing.T) {
		w.nft(t, w.localHost, "ip saddr 10.58.4.2 udp dport 4445 drop")
		r, code := w.runDoctor(t, w.writeValidConfig(t))
		checkDoctorReport(t, r, code, "firewall", "beats from 10.58.4.2 arrive on eth0, but a local firewall drops them")
	})
}

func (w *doctorLab) testWrongKeys(t *testing.T) {
	t.Run("the wrong key", func(t *testing.T) {
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.writeKeyFile(t, "other", wire.NewKey(1)), doctorGossip))
		checkDoctorReport(t, r, code, "keys", "beats from 10.58.4.2 and 10.58.4.3 are encrypted with a key 1 that differs")
	})
	t.Run("an unknown key", func(t *testing.T) {
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.writeKeyFile(t, "two", wire.NewKey(2)), doctorGossip))
		checkDoctorReport(t, r, code, "keys", "are encrypted with key 1, but this host has key 2")
	})
}

func (w *doctorLab) testWrongConfig(t *testing.T) {
	t.Run("the wrong cluster", func(t *testing.T) {
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "wbe", w.keys, doctorGossip))
		checkDoctorReport(t, r, code, "cluster", "beats from 10.58.4.2 and 10.58.4.3 belong to another cluster",
			`none belong to the configured cluster "wbe"`)
	})
	t.Run("a CIDR that excludes all peers", func(t *testing.T) {
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.keys, strings.Replace(doctorGossip, "10.58.4.0/24", "10.58.4.128/25", 1)))
		checkDoctorReport(t, r, code, "accept", "beats from 10.58.4.2 and 10.58.4.3 are dropped because gossip.accept", `add "10.58.4.0/24"`)
	})
}

func (w *doctorLab) testOneWayLink(t *testing.T) {
	w.nft(t, w.lab.Host(2), "udp dport 4445 drop")
	r, code := w.runDoctor(t, w.writeValidConfig(t))
	checkDoctorReport(t, r, code, "hears", "one-way traffic: this host receives beats from host2 (10.58.4.2), which does not receive")
}

func (w *doctorLab) testHostProblems(t *testing.T) {
	t.Run("another program holds the port", func(t *testing.T) {
		var c net.PacketConn
		if err := w.localHost.Do(func() (err error) {
			c, err = net.ListenPacket("udp4", "0.0.0.0:4445")
			return err
		}); err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		r, code := w.runDoctor(t, w.writeValidConfig(t))
		checkDoctorReport(t, r, code, "port", "is in exclusive use by", fmt.Sprintf("(pid %d)", os.Getpid()))
	})
	t.Run("strict rp_filter", func(t *testing.T) {
		foreign := w.lab.AddForeign(netip.MustParsePrefix("192.168.77.9/24"))
		w.startAgent(t, foreign, doctorGossip)
		for _, command := range []string{
			"ip route del 192.168.77.0/24", "echo 1 > /proc/sys/net/ipv4/conf/all/rp_filter",
		} {
			if out, err := w.localHost.Command(t.Context(), "sh", "-c", command).CombinedOutput(); err != nil {
				t.Fatalf("%s: %v: %s", command, err, out)
			}
		}
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.keys, strings.Replace(doctorGossip, "10.58.4.0/24", `10.58.4.0/24", "192.168.77.0/24`, 1)))
		checkDoctorReport(t, r, code, "rp_filter", "beats from 192.168.77.9 arrive on eth0, but the kernel drops them: rp_filter is strict")
	})
}

func testDoctorUnicast(t *testing.T) {
	const peers = "peers = [\"10.58.4.1:4445\", \"10.58.4.2:4445\", \"10.58.4.3:4445\"]\naccept = [\"10.58.4.0/24\"]\n"
	const members = "[gossip.memberlist]\njoin = [\"10.58.4.2:4446\"]\n"
	w := startDoctorLab(t, peers+members)
	t.Run("unicast, without a local agent", func(t *testing.T) {
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.keys, peers))
		checkDoctorReport(t, r, code, "", "All checks passed: this host receives beats from 2 peers, which also receive its beats.")
	})
	t.Run("unicast, with one peer missing", func(t *testing.T) {
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.keys, strings.Replace(peers, "[", `["10.58.4.9:4445", `, 1)))
		checkDoctorReport(t, r, code, "answers", "no beats from 10.58.4.9:4445")
	})
	t.Run("unicast, and a local firewall drops UDP", func(t *testing.T) {
		w.nft(t, w.localHost, "meta l4proto udp drop")
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.keys, peers))
		checkDoctorReport(t, r, code, "firewall", "beats from 10.58.4.2 and 10.58.4.3 arrive on eth0, but a local firewall drops them")
	})
	t.Run("unicast, with a running agent", func(t *testing.T) {
		w.startAgent(t, w.localHost, peers)
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.keys, peers))
		checkDoctorReport(t, r, code, "", "All checks passed: this host receives beats from 2 peers, which also receive its beats.")
	})
	t.Run("memberlist, with a running agent", func(t *testing.T) {
		const gossip = "accept = [\"10.58.4.0/24\"]\n" + members
		w.startAgent(t, w.localHost, gossip)
		lab.Eventually(t, 10*time.Second, func() error {
			r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.keys, gossip))
			if code != 0 || r.Verdict != "All checks passed: this host receives beats from 2 peers, which also receive its beats." {
				return fmt.Errorf("exit code %d: %+v", code, r)
			}
			return nil
		})
	})
	t.Run("memberlist, with an unreachable seed", func(t *testing.T) {
		gossip := "accept = [\"10.58.4.0/24\"]\n" + strings.Replace(members, ":4446", ":4", 1)
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.keys, gossip))
		checkDoctorReport(t, r, code, "doors", "cannot connect to 10.58.4.2:4: connect: connection refused")
	})
}

func testDoctorIPv6(t *testing.T) {
	const gossip = "send = [\"[ff05::db8:4445]:4445,1\"]\naccept = [\"10.58.4.0/24\", \"fd58:4::/64\"]\n"
	w := startDoctorLab(t, gossip)
	t.Run("healthy", func(t *testing.T) {
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.keys, gossip))
		checkDoctorReport(t, r, code, "", "All checks passed: this host receives beats from 2 peers, which also receive its beats.")
	})
	t.Run("a local firewall drops the peers' packets", func(t *testing.T) {
		w.nft(t, w.localHost, "ip6 saddr != ::1 iifname eth0 udp dport 4445 drop")
		r, code := w.runDoctor(t, w.writeConfig(t, w.localHost, "web", w.keys, gossip))
		checkDoctorReport(t, r, code, "loopback", "a local firewall drops", "fd58:4::2 and fd58:4::3 arrive on eth0 but are not delivered")
	})
}
