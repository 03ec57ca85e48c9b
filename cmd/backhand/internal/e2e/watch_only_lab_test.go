//go:build long

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// bootWithUnit starts a host with systemd, and installs the program and its hardened unit.
func bootWithUnit(t *testing.T, h *lab.Host, name, program string) *scratchHost {
	s := bootHost(t, h, name, program)
	unit, err := os.ReadFile(filepath.Join(repository, "contrib/systemd/backhand.service"))
	if err == nil {
		_, err = s.tryRun(`install /mnt/* /usr/bin/backhand; ln -sf /usr/bin/backhand /usr/local/bin; groupadd -f backhand-keys
			sed '/^DynamicUser/a SupplementaryGroups=backhand-keys' >/etc/systemd/system/backhand.service`, string(unit))
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// mountHome gives the host a small disk of its own for /home.
func (h *scratchHost) mountHome(t *testing.T) {
	device := strings.Fields(shellIn(t, t.TempDir(), `truncate -s 32M home; mkfs.ext4 -q home
		loop=$(losetup --find --show home); echo $loop $(stat -c '0x%t 0x%T' $loop)`))
	defer shellIn(t, "/", "losetup --detach "+device[0]) // takes effect when it is unmounted
	h.run(fmt.Sprintf("mknod /dev/home b %s %s; mount /dev/home /home", device[1], device[2]))
}

func TestWatchOnlyHostReportsItsHome(t *testing.T) {
	lab.Need(t, "root", "ip", "systemd-analyze")
	lab.Lock(t)
	program := agenttest.BuildAgent(t)
	const readKeys, front = "cat /etc/backhand/keys", "backhand setup --balancer --origin 8080 --start"
	printedSetup := regexp.MustCompile(`(?m)^  sudo cat \S+ \| ssh HOST sudo (.*--watch-only.*)$`)
	// Each function sets up the cluster, and returns the command for the new host.
	for name, setUp := range map[string]func(*testing.T, *scratchHost, *lab.Host) string{
		"multicast": func(_ *testing.T, www *scratchHost, _ *lab.Host) string {
			www.run(front)
			return "backhand setup --watch-only --start --keys -"
		},
		"listed hosts": func(t *testing.T, www *scratchHost, db *lab.Host) string {
			www.run(fmt.Sprint(front, " --peer ", www.Addr))
			out := www.run(fmt.Sprint("backhand setup --watch-only --add-peer ", db.Addr))
			m := printedSetup.FindStringSubmatch(out)
			if m == nil || strings.Contains(out, "tar ") {
				t.Fatalf("setup prints the wrong steps:\n%s", out)
			}
			return m[1]
		},
	} {
		t.Run(name, func(t *testing.T) {
			network := lab.New(t, 2)
			www, db := bootWithUnit(t, network.Host(1), "www1", program), bootWithUnit(t, network.Host(2), "db1", program)
			www.serveName()
			db.mountHome(t)
			out, err := db.tryRun(setUp(t, www, db.Host), www.run(readKeys))
			if err != nil || strings.Contains(out, "FAIL") || strings.Contains(out, "warning") {
				t.Fatalf("setup reports a problem: %v\n%s", err, out)
			}
			db.run("backhand check --strict; [ -z \"$(ss -Htln)\" ]")
			(&certbotLab{t: t}).waitUntilHealthy(www, db)

			db.run("cat /dev/zero >/home/log || true")
			www.runUntilSuccess("backhand status --json | grep 'the disk /home of db1 is 100% full'")
			db.run(`[ -z "$(nsenter -m -t "$(systemctl show -P MainPID backhand)" ls -A /root)" ]`)
		})
	}
}
