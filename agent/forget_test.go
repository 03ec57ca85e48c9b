package agent

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// startPeers starts an agent for each name. They exchange beats by unicast.
func startPeers(t *testing.T, keys bool, names ...string) (all []*fixture) {
	var ports, quoted []string
	for range names {
		port := freePort(t)
		ports, quoted = append(ports, port), append(quoted, fmt.Sprintf("%q", port))
	}
	// With a shorter interval, a delay below minPauseDuration would make the peers appear silent.
	settings := "accept = [\"127.0.0.0/8\"]\ninterval = \"250ms\"\n"
	if keys {
		file := t.TempDir() + "/keys"
		if err := os.WriteFile(file, []byte(keyText(wire.NewKey(1))), 0o600); err != nil {
			t.Fatal(err)
		}
		settings += fmt.Sprintf("keys = %q\n", file)
	}
	for i, name := range names {
		f := prepare(t, "")
		f.write(fmt.Sprintf("cluster = \"test\"\n[node]\nname = %q\naddress = \"{listen}\"\nstate_dir = %q\n"+
			"[[listen]]\naddress = \"{listen}\"\n[gossip]\nlisten = %q\npeers = [%s]\n%s",
			name, f.dir, ports[i], strings.Join(quoted, ","), settings))
		if err := f.open(Options{}); err != nil {
			t.Fatal(err)
		}
		all = append(all, f)
	}
	return all
}

// waitForPeers waits until the agent lists the given numbers of live and silent peers.
func (f *fixture) waitForPeers(live, silent int) {
	f.t.Helper()
	f.eventually(func() error {
		s, got := f.Snapshot(), map[bool]int{}
		for _, n := range s.Nodes {
			if n.ID != s.Self {
				got[s.Taken.Sub(n.Heard) > n.Beats(node.SilentBeats)]++
			}
		}
		if got[false] != live || got[true] != silent {
			return fmt.Errorf("%d live and %d silent peers, want %d and %d", got[false], got[true], live, silent)
		}
		return nil
	})
}

func TestForget(t *testing.T) {
	t.Parallel()
	for keys, want := range map[bool]string{true: "1 of 1 other agents forgot it", false: "keys are not enforced"} {
		t.Run(fmt.Sprint("keys=", keys), func(t *testing.T) {
			t.Parallel()
			all := startPeers(t, keys, "lb", "localhost", "localhost")
			for _, f := range all {
				f.run()
			}
			front, other, gone := all[0], all[1], all[2]
			front.waitForPeers(2, 0)
			other.waitForPeers(2, 0)
			for name, want := range map[string]string{"localhost": "still live", "lb": "is this node", "db": "unknown node"} {
				front.eventually(func() error { // on a busy machine, a node can be silent for a moment
					_, err := front.client().Forget(t.Context(), name, "ann")
					if err == nil || !strings.Contains(err.Error(), want) {
						return fmt.Errorf("forget %s: %v, want %q", name, err, want)
					}
					return nil
				})
			}
			if err := gone.Drain(); err != nil {
				t.Fatal(err)
			}
			gone.stop()
			front.waitForPeers(1, 1)
			other.waitForPeers(1, 1)
			report, err := front.client().Forget(t.Context(), "localhost", "ann")
			if err != nil || !strings.Contains(report, want) || !strings.Contains(report, gone.url[len("http://"):]) {
				t.Errorf("unexpected report %q or error %v", report, err)
			}
			front.waitForPeers(1, 0)
			if !keys {
				other.waitForPeers(1, 1)
				return
			}
			other.waitForPeers(1, 0)

			// Restart the forgotten node with the same ID and state directory.
			id := gone.state.id
			if err := gone.ended(); err != nil {
				t.Fatal(err)
			}
			again := prepare(t, "")
			again.file, again.dir = gone.file, gone.dir
			if err := again.open(Options{}); err != nil {
				t.Fatal(err)
			}
			again.run()
			front.waitForPeers(2, 0)
			if n := front.Snapshot().Node(id); n == nil || n.State != node.Draining {
				t.Errorf("after its restart, the node is %+v, want it draining", n)
			}
		})
	}
}

func TestReplacedHostIsNotListedAsLost(t *testing.T) {
	t.Parallel()
	all := startPeers(t, false, "lb", "web-0", "web-0")
	front, old, replacement := all[0], all[1], all[2]
	front.run()
	old.run()
	front.waitForPeers(1, 0)
	old.stop()
	front.waitForPeers(0, 1)
	replacement.run()
	front.waitForPeers(1, 0)
	if front.Snapshot().Node(replacement.state.id) == nil {
		t.Error("the new node is not listed")
	}
}
