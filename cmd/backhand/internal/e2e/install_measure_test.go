//go:build long && measure

package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

var debian = flag.String("debian", "", "a `DIR` made by: debootstrap --include=systemd-sysv,dbus,nginx,apache2 bookworm DIR")

// bootDebian starts a clean Debian with systemd on the host, and returns a function that runs
// commands there. It needs systemd-nspawn.
func bootDebian(t *testing.T, h *lab.Host, bring string) func(script, input string) string {
	scratch := t.TempDir()
	cmd := exec.Command("unshare", "-m", "bash", "testdata/host/boot.sh", *debian, h.Name, h.Namespace)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin", "BRING=" + bring, "SCRATCH=" + scratch}
	if err := lab.Start(t, cmd).WaitFor(t.Context(), "Multi-User System"); err != nil {
		t.Fatal(err)
	}
	first := strings.TrimSpace(shellIn(t, ".", `pgrep -P "$(cat `+scratch+`.pid)"`))
	return func(script, input string) string {
		t.Helper()
		in := exec.Command("nsenter", "-t", first, "-m", "-u", "-i", "-n", "-p", "-r", "-w", "sh", "-ec", script)
		in.Env, in.Stdin = cmd.Env[:1], strings.NewReader(input)
		out, err := in.CombinedOutput()
		if err != nil {
			t.Fatalf("%s# %s: %v\n%s", h.Name, script, err, out)
		}
		return string(out)
	}
}

// TestMeasureInstall turns three clean hosts into a cluster that survives the loss of a
// front, and then upgrades it.
func TestMeasureInstall(t *testing.T) {
	if _, err := os.Stat(filepath.Join(*debian, "etc/debian_version")); err != nil {
		t.Fatalf("want -debian DIR: %v", err)
	}
	dist := t.TempDir()
	shellIn(t, repository, "for v in 1.0.0 1.0.1; do contrib/package/build $v "+dist+"; done", "ARCHS="+runtime.GOARCH)
	b := &twoBalancers{Lab: lab.New(t, 4), t: t}
	var at [4]func(script, input string) string
	for i := 1; i <= 3; i++ {
		at[i] = bootDebian(t, b.Host(i), dist)
	}
	at[2]("printf hello >/var/www/html/index.html; systemctl start apache2", "")
	at[3]("printf hello >/var/www/html/index.html; systemctl start nginx", "")

	begin := time.Now()
	const install, balancer = "dpkg -i /mnt/backhand_1.0.0_*.deb; backhand setup", " --balancer --shared " + sharedV4
	t.Log(at[1](install+balancer+" --start", ""))
	keys := at[1]("cat /etc/backhand/keys", "")
	join := "cat >/root/keys; " + install + " --origin http://127.0.0.1:8080 --move --keys - </root/keys"
	for i, more := range []string{balancer, ""} {
		gap := b.longestGap(fmt.Sprint("10.58.4.", i+2), func() { t.Log(at[i+2](join+more, keys)) })
		t.Logf("longest gap while the web server moved: %v", gap)
	}
	b.waitForHolder(1, sharedV4)
	t.Logf("served after %v: %s", time.Since(begin), at[2]("backhand addresses --list; backhand status", ""))

	t.Logf("longest gap when a balancer is killed: %v", b.longestGap(sharedV4, func() {
		b.Cut(1)
		at[1]("systemctl kill -s KILL --kill-whom=main backhand backhand-addresses", "")
		b.waitForHolder(2, sharedV4)
	}))
	b.Heal(1)
	b.waitUntilServed("10.58.4.1")
	time.Sleep(3 * time.Second)
	holder := b.waitForHolder(0, sharedV4)
	t.Logf("longest gap while all packages are upgraded: %v", b.longestGap(sharedV4, func() {
		for _, host := range at[1:] {
			t.Log(host("dpkg -i /mnt/backhand_1.0.1_*.deb; systemctl is-active backhand; backhand status --json | grep -q v1.0.1", ""))
		}
	}))
	b.waitForHolder(holder, sharedV4)
	t.Log(at[holder]("dpkg -P backhand; test ! -e /var/lib/private/backhand; journalctl -o cat -u backhand-addresses", ""))
	b.waitForHolder(3-holder, sharedV4)
}
