//go:build long

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// wholeCluster is three hosts that are each a front and a member, with a PHP site under load. An
// operator who is not root works on it through a real sshd.
type wholeCluster struct {
	t      *testing.T
	lab    *lab.Lab
	www    []*scratchHost
	client *http.Client

	mayFail atomic.Bool  // a host has just died, or the site is closed
	resumed atomic.Int32 // how often mayFail has ended
	isOff   [3]atomic.Bool
	served  atomic.Int64
}

// installRelease restarts the site with a gap. A version that begins with "bad" fails its pages, and
// one that begins with "slow" takes longer to install.
const installRelease = `#!/bin/bash -e
echo "installing $1"
systemctl stop site 2>/dev/null || true
echo "$1" >/run/installing
case $1 in slow*) sleep 4 ;; esac
case $1 in bad*) echo '<?php http_response_code(500);' ;; *) cat /srv/site.php ;; esac >/srv/current.php
systemd-run -q --collect -u site -E PHP_CLI_SERVER_WORKERS=4 php -q -S 127.0.0.1:8080 /srv/current.php
echo "$1" >>/srv/installed; rm /run/installing`

func TestWholeCluster(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "systemd-analyze", "ssh", "sshd", "sudo", "php")
	for name, test := range map[string]func(*wholeCluster){
		"apply": testApply, "deploy": testDeployAll, "maintenance": testMaintenance, "deaths": testDeathsMidway,
	} {
		t.Run(name, func(t *testing.T) { test(startWholeCluster(t)) })
	}
}

func startWholeCluster(t *testing.T) *wholeCluster {
	c := &wholeCluster{t: t, lab: lab.New(t, 4)}
	c.client = c.lab.Host(4).HTTPClient(t)
	program := agenttest.BuildAgent(t)
	for i := range 3 {
		h := bootHost(t, c.lab.Host(i+1), fmt.Sprint("www", i+1), program)
		for name, source := range map[string]string{
			"/etc/systemd/system/backhand.service": repository + "/contrib/systemd/backhand.service",
			"/srv/site.php":                        "testdata/host/site.php",
		} {
			text, err := os.ReadFile(source)
			if err != nil {
				t.Fatal(err)
			}
			c.write(h, name, string(text))
		}
		c.write(h, "/usr/local/bin/install-release", installRelease)
		h.run(installAgent + "; chmod +x /usr/local/bin/install-release; /usr/local/bin/install-release v0")
		h.runUntilSuccess("curl -fs 127.0.0.1:8080")
		c.www = append(c.www, h)
	}
	addOperator(t, c.www...)
	c.www[0].run(fmt.Sprintf("backhand setup --origin 8080 --balancer --start --peer %v --peer %v --peer %v",
		c.www[0].Addr, c.www[1].Addr, c.www[2].Addr))
	c.succeed(0, fmt.Sprintf("backhand apply %v ops@%v", c.www[1].Addr, c.www[2].Addr), "started")
	c.waitForAll()
	c.startVisitors()
	return c
}

func (c *wholeCluster) write(h *scratchHost, name, text string) {
	c.t.Helper()
	if _, err := h.tryRun("install -D -m 644 /dev/stdin "+name, text); err != nil {
		c.t.Fatal(err)
	}
}

func (c *wholeCluster) waitForAll() {
	for _, h := range c.www {
		h.runUntilSuccess("backhand status | grep '3 nodes: 3 up'")
	}
}

func (c *wholeCluster) try(host int, command string) (string, error) {
	began := time.Now()
	out, err := c.www[host].tryRun(withoutSudo+command, "")
	c.t.Logf("%s$ %s (%.1f s)\n%s", c.www[host].name, command, time.Since(began).Seconds(), out)
	return out, err
}

func (c *wholeCluster) expect(succeeds bool, host int, command string, parts ...string) {
	c.t.Helper()
	out, err := c.try(host, command)
	if (err == nil) != succeeds || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(out, part) }) {
		c.t.Fatalf("%s: success is %v, want %v with %q", command, err == nil, succeeds, parts)
	}
}

func (c *wholeCluster) succeed(host int, command string, parts ...string) {
	c.t.Helper()
	c.expect(true, host, command, parts...)
}

func (c *wholeCluster) fail(host int, command string, parts ...string) {
	c.t.Helper()
	c.expect(false, host, command, parts...)
}

// atOnce runs a command on each of the first two hosts, and returns how many have succeeded.
func (c *wholeCluster) atOnce(commands ...string) int32 {
	var wg sync.WaitGroup
	var successes atomic.Int32
	for i, command := range commands {
		wg.Go(func() {
			if _, err := c.try(i, command); err == nil {
				successes.Add(1)
			}
		})
	}
	wg.Wait()
	return successes.Load()
}

// kill makes a host vanish. The requests that it has, and its sessions, are lost with it.
func (c *wholeCluster) kill(host int) {
	c.mayFail.Store(true)
	c.isOff[host].Store(true)
	c.lab.Isolate(host + 1)
	c.www[host].run("systemctl kill -s KILL backhand sshd; systemctl stop backhand")
}

// settle waits until the other hosts have noticed a death.
func (c *wholeCluster) settle() {
	for _, h := range c.www[:2] {
		h.runUntilSuccess("backhand status | grep '^www3 .*silent'")
	}
	c.resume()
}

// resume makes failures count again, once visits succeed.
func (c *wholeCluster) resume() {
	before := c.served.Load()
	lab.Eventually(c.t, time.Minute, func() error {
		if c.served.Load() < before+30 {
			return fmt.Errorf("only %d visits", c.served.Load()-before)
		}
		return nil
	})
	c.resumed.Add(1)
	c.mayFail.Store(false)
}

func (c *wholeCluster) revive(host int) {
	c.lab.Rejoin(host + 1)
	c.www[host].run(`systemctl reset-failed; systemd-run -u sshd -p KillMode=process /usr/sbin/sshd -D -f /dev/null -h /etc/ssh/host_key
		/usr/local/bin/install-release "$(tail -n 1 /srv/installed)"; systemctl start backhand`)
	c.client.CloseIdleConnections() // the host has forgotten them
	c.isOff[host].Store(false)
}

func (c *wholeCluster) get(client *http.Client, host int, path string) (status int, body string) {
	res, err := client.Get(fmt.Sprintf("http://%v%s", c.www[host].Addr, path))
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(text)
}

func (c *wholeCluster) expectStatus(path string, want int, hosts ...int) {
	c.t.Helper()
	for _, host := range hosts {
		if got, body := c.get(c.client, host, path); got != want {
			c.t.Fatalf("%s at %s: got %d %q, want %d", path, c.www[host].name, got, body, want)
		}
	}
}

// startVisitors lets users log in at each front and open their accounts, until the test ends.
func (c *wholeCluster) startVisitors() {
	ctx, stop := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	c.t.Cleanup(func() {
		stop()
		wg.Wait()
		c.t.Logf("%d visits succeeded", c.served.Load())
	})
	for i := range 6 {
		wg.Go(func() {
			for host := i % 3; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
				resumed, mayFail := c.resumed.Load(), c.mayFail.Load()
				if c.isOff[host].Load() {
					continue
				}
				jar, _ := cookiejar.New(nil) // it fails only for options
				user := &http.Client{Transport: c.client.Transport, Jar: jar, Timeout: time.Minute}
				res, err := user.PostForm(fmt.Sprintf("http://%v/login", c.www[host].Addr), url.Values{"user": {"ann"}})
				if err == nil {
					res.Body.Close()
				}
				if _, body := c.get(user, host, "/account"); body == "ann" {
					c.served.Add(1)
				} else if !mayFail && !c.mayFail.Load() && c.resumed.Load() == resumed {
					c.t.Errorf("%s: a user at %s got %q, %v", time.Now().Format(time.StampMilli), c.www[host].name, body, err)
				}
			}
		})
	}
}

func (c *wholeCluster) writeRoute(host int, name string, status int) {
	c.write(c.www[host], "/etc/backhand/conf.d/"+name+".toml", fmt.Sprintf("[[route]]\npath = \"/%s\"\nanswer = %d\n", name, status))
}

func testApply(c *wholeCluster) {
	c.writeRoute(0, "a", 410)
	c.succeed(0, "backhand apply --dry-run", "add conf.d/a.toml", "+answer = 410")
	c.expectStatus("/a", 404, 0, 1, 2)
	c.succeed(0, "backhand apply")
	c.expectStatus("/a", 410, 0, 1, 2)
	c.succeed(1, "rm /etc/backhand/conf.d/a.toml; SUDO_UID=$(id -u ops) SUDO_GID=$(id -g ops) sudo backhand apply", "delete conf.d/a.toml")
	c.expectStatus("/a", 404, 0, 1, 2)

	// Two operators with different changes lose neither.
	c.writeRoute(0, "b", 410)
	c.writeRoute(1, "c", 410)
	if n := c.atOnce("backhand apply", "backhand apply"); n != 0 {
		c.t.Fatalf("%d operators have overwritten the other's change", n)
	}
	c.writeRoute(0, "c", 410)
	c.succeed(0, "backhand apply")
	c.expectStatus("/b", 410, 0, 1, 2)

	// A host dies while it waits for the lock.
	c.writeRoute(0, "d", 410)
	c.www[2].run("systemd-run -u lock flock /var/lib/backhand-records/apply.lock sleep 600")
	c.www[2].runUntilSuccess("! flock -n /var/lib/backhand-records/apply.lock true")
	var wg sync.WaitGroup
	wg.Go(func() {
		c.www[2].runUntilSuccess("pgrep -f '^backhand assist'")
		time.Sleep(2 * time.Second)
		c.kill(2)
	})
	c.fail(0, "backhand apply", "www3 was not updated")
	wg.Wait()
	c.settle()
	c.expectStatus("/d", 410, 0, 1)

	// It stays off for the next change, and then tries to spread its old files.
	c.fail(1, "rm /etc/backhand/conf.d/b.toml; backhand apply", "www3 was not updated")
	c.www[2].run("systemctl stop lock")
	c.revive(2)
	for _, h := range c.www {
		h.runUntilSuccess("backhand status --json | grep 'www3 has missed.* conf.d/b.toml.* conf.d/d.toml'")
	}
	c.fail(2, "backhand apply", "it has changes that www3 lacks")
	c.succeed(0, "backhand apply", "On www3:", "delete conf.d/b.toml")
	c.expectStatus("/b", 404, 0, 1, 2)
	c.www[1].runUntilSuccess("! backhand status --json | grep 'has missed'")

	// sudo wants a password, which a script cannot give.
	c.www[1].run("echo 'ops ALL=(ALL) ALL' >/etc/sudoers.d/ops; echo ops:open-sesame | chpasswd")
	c.fail(0, "backhand apply", "www2: sudo needs a password")
	c.www[0].run("mkdir -p /dev/pts; mount -t devpts -o newinstance,ptmxmode=666 devpts /dev/pts")
	c.succeed(0, `cd /; { for word in wrong open-sesame; do sleep 5; echo $word; done; sleep 5; } |
		runuser -u ops -- script -qec 'backhand apply' /dev/null`, "Password for sudo on", "www2: reloaded")
}

func (c *wholeCluster) expectReleases(want ...string) {
	c.t.Helper()
	var got []string
	for _, h := range c.www {
		got = append(got, strings.TrimSpace(h.run("tail -n 1 /srv/installed")))
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("the hosts have %q, want %q", got, want)
	}
}

func deployAll(version, flags string) string {
	return fmt.Sprintf("backhand deploy --all --grace 1s --verdict-timeout 3s %s --version %s -- /usr/local/bin/install-release %[2]s", flags, version)
}

// findInstalling waits until a host runs the install command.
func (c *wholeCluster) findInstalling(among ...int) (found int) {
	lab.Eventually(c.t, 2*time.Minute, func() error {
		for _, host := range among {
			if _, err := os.Stat(fmt.Sprintf("/proc/%d/root/run/installing", c.www[host].pid)); err == nil {
				found = host
				return nil
			}
		}
		return os.ErrNotExist
	})
	return found
}

func testDeployAll(c *wholeCluster) {
	c.fail(0, "backhand rollback", "no member has a record")
	c.succeed(0, deployAll("v1", ""), "Deployed v1 on 3 hosts")
	c.succeed(1, deployAll("v2", `--once 'echo "it'\''s $(hostname)" >>/srv/migrated'`))
	c.www[0].run(`test "$(cat /srv/migrated)" = "it's www1"`)
	c.www[1].run("! test -e /srv/migrated")
	c.expectReleases("v2", "v2", "v2")

	c.fail(2, deployAll("bad3", "--health-timeout 5s"), "installing bad3", "To go back to v2, run: backhand rollback")
	c.succeed(0, "backhand rollback", "Deployed v2 on 1 host")
	c.expectReleases("v2", "v2", "v2")
	if n := c.atOnce("backhand rollback", "backhand rollback"); n != 1 {
		c.t.Fatalf("%d of two operators have rolled back", n)
	}
	c.expectReleases("v1", "v1", "v1")
	if n := c.atOnce(deployAll("v4", ""), deployAll("v4", "")); n != 1 {
		c.t.Fatalf("%d of two operators have deployed", n)
	}

	// The operator interrupts the release, and is then cut off during the next try.
	for _, signal := range []string{"INT", "KILL"} {
		var wg sync.WaitGroup
		wg.Go(func() {
			c.findInstalling(0, 1, 2)
			c.www[0].run("pkill -" + signal + " -f '^backhand deploy --all'")
		})
		c.fail(0, deployAll("slow5", ""))
		wg.Wait()
		for _, h := range c.www {
			h.runUntilSuccess("! pgrep -f 'backhand assist$' && ! test -e /run/installing")
		}
		c.waitForAll()
	}
	c.succeed(0, deployAll("slow5", ""), "already on 2 hosts")
	c.expectReleases("slow5", "slow5", "slow5")

	// A host dies in its turn, and stays off.
	var wg sync.WaitGroup
	wg.Go(func() {
		c.findInstalling(2)
		c.www[2].run("pkill -KILL -f 'backhand assist$|install-release slow6$'")
		c.kill(2)
	})
	c.fail(0, deployAll("slow6", ""), "www3: the connection was lost")
	wg.Wait()
	c.settle()
	c.fail(0, deployAll("v7", ""), "www3 is off", "Deployed v7 on 2 hosts")
	c.fail(0, deployAll("v8", ""), "Deployed v8 on 2 hosts")
	c.fail(1, "backhand rollback", "www3 is off", "Deployed v7 on 2 hosts")
	c.revive(2)
	c.www[0].runUntilSuccess("backhand status | grep -i 'www3.*deploy'")
	c.succeed(0, deployAll("v7", ""), "Deployed v7 on 1 host")
	c.expectReleases("v7", "v7", "v7")
	c.waitForAll()
}

func testMaintenance(c *wholeCluster) {
	c.kill(2)
	c.settle()
	c.mayFail.Store(true)
	c.succeed(1, "backhand maintenance on --allow 127.0.0.1", "catches up")
	c.expectStatus("/", 503, 0, 1)
	c.revive(2)
	c.expectStatus("/", 503, 2)
	c.succeed(2, "curl -f 127.0.0.1/")
	c.waitForAll()

	c.write(c.www[0], "/etc/backhand/maintenance.html", "<p>Back at noon")
	c.succeed(0, "backhand apply")
	if _, body := c.get(c.client, 2, "/account"); body != "<p>Back at noon" {
		c.t.Errorf("got the page %q", body)
	}
	for _, h := range c.www {
		h.run(`sed -i 's|^# check_pages.*|check_pages = ["/about", "/contact"]|' /etc/backhand/backhand.toml; backhand reload`)
	}
	c.succeed(0, deployAll("v1", ""), "2 of check_pages")
	c.fail(0, deployAll("bad2", "--health-timeout 5s"), "backhand rollback")
	c.succeed(0, "backhand rollback")
	c.www[2].runUntilSuccess("backhand status | grep 'All sites are closed for maintenance'")

	if n := c.atOnce("backhand maintenance off", "backhand maintenance off"); n != 2 {
		c.t.Fatal("an operator has failed")
	}
	c.expectStatus("/", 200, 0, 1, 2)
	c.resume()
	c.mayFail.Store(true)
	c.atOnce("backhand maintenance on --for 3s", "backhand maintenance on --for 4s")
	c.expectStatus("/", 503, 0, 1, 2)
	c.resume()
	c.www[0].runUntilSuccess("backhand history | grep 'Maintenance: .*all sites, by'")
	c.succeed(0, "backhand history; backhand status")
}

// testDeathsMidway lets a host die during a rollback, the deletion of a site, and a maintenance.
func testDeathsMidway(c *wholeCluster) {
	const site = "/etc/backhand/conf.d/wiki.toml"
	c.write(c.www[0], site, "[[route]]\nhost = 'wiki.example'\nfarm = 'web'\n")
	c.succeed(0, "backhand apply")
	c.succeed(0, deployAll("slow1", "--no-verdict"))
	c.succeed(0, deployAll("v2", "--no-verdict"))
	var wg sync.WaitGroup
	wg.Go(func() {
		c.findInstalling(2)
		c.www[2].run("pkill -KILL -f 'backhand assist$|install-release slow1$'")
		c.kill(2)
	})
	c.fail(0, "backhand rollback", "www3: the connection was lost")
	wg.Wait()
	c.settle()
	c.fail(0, "rm "+site+"; backhand apply", "delete conf.d/wiki.toml", "www3 was not updated")
	c.revive(2)
	c.www[0].runUntilSuccess("backhand status | grep -i 'www3.*deploy'")
	c.succeed(0, "backhand rollback", "back to slow1")
	c.expectReleases("slow1", "slow1", "slow1")
	c.succeed(0, "backhand apply", "delete conf.d/wiki.toml")
	c.waitForAll()

	c.mayFail.Store(true)
	c.succeed(0, "backhand maintenance on")
	c.kill(2)
	c.www[0].runUntilSuccess("backhand status | grep '^www3 .*silent'")
	c.succeed(0, "backhand maintenance off", "catches up")
	c.revive(2)
	c.expectStatus("/", 200, 0, 1, 2)
	c.resume()
}
