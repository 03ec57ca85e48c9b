//go:build long

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
)

// obeyBans edits the host's configuration so that the agent accepts ban and unban commands from
// other hosts.
func (h *installation) obeyBans() {
	text, err := os.ReadFile(h.file)
	h.must(err)
	h.must(os.WriteFile(h.file, []byte(strings.Replace(string(text), "[node]\n", "[node]\nobey = [\"ban\", \"unban\"]\n", 1)), 0o600))
}

func (h *installation) bans() map[string]control.Ban {
	var list []control.Ban
	h.must(json.Unmarshal([]byte(h.mustRun("ban", "--list", "--json")), &list))
	byNetwork := map[string]control.Ban{}
	for _, b := range list {
		byNetwork[b.Network] = b
	}
	return byNetwork
}

// statusFor sends a request on behalf of the client address, as a trusted proxy would, and returns
// the status. Its User-Agent header imitates log lines, which must not confuse fail2ban.
func (h *installation) statusFor(client, target string) int {
	req, err := http.NewRequestWithContext(h.t.Context(), http.MethodGet, h.url+target, nil)
	h.must(err)
	req.Header.Set("X-Forwarded-For", client)
	req.Header.Set("User-Agent", `\" 401 1 198.51.100.66 - - [01/Jan/2001:00:00:00 +0000] "GET / HTTP/1.1" 401 1 `+
		`","client":"198.51.100.66","status":401,"reason":"ban",`)
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	h.must(err)
	res.Body.Close()
	return res.StatusCode
}

func TestBansSurviveUpgrade(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	h := install(t, "lb", "[proxy]\ntrusted_proxies = [\"127.0.0.0/8\", \"192.0.2.1/32\"]\n")
	h.start("")
	for _, c := range []struct {
		line, want string
		code       int
	}{
		{"ban --list", "no bans", exitOK},
		{"ban 203.0.113.0/24 --for 7d", "only this host", exitOK},
		{"ban 198.51.100.7 --for forever --reason spam", "banned 198.51.100.7 forever", exitOK},
		{"unban 203.0.113.7", "203.0.113.0/24 still covers it", exitOK},
		{"ban --list", "spam", exitOK},
		{"explain --client 203.0.113.7 http://x/", "203.0.113.0/24", exitOK},
		{"ban 203.0.113.7 --for 0s", "between 1s", exitUsage},
		{"ban 203.0.113.7 --for 60", "invalid duration", exitUsage},
		{"ban 127.0.0.1", "localhost", exitUsage},
		{"ban 10.0.0.0/8", "too large", exitUsage},
		{"ban 192.0.2.1", "prox", exitError},
		{"ban", "missing argument", exitUsage},
	} {
		if code, out := h.command(strings.Fields(c.line)...); code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("%s: exit code %d with %q, want %d with %q", c.line, code, out, c.code, c.want)
		}
	}
	h.upgrade()
	if status := h.statusFor("198.51.100.7", "/"); status != http.StatusForbidden || len(h.bans()) != 2 {
		t.Errorf("after an upgrade, the status is %d and the bans are %v", status, h.bans())
	}
}

// startFail2ban starts a separate fail2ban server with this project's fail2ban files, and one jail
// that watches the host's access log.
func startFail2ban(h *installation, bantime string) (client func(args ...string), stop func()) {
	dir := filepath.Join(h.dir, "fail2ban")
	h.must(os.CopyFS(dir, os.DirFS(repository+"/contrib/fail2ban")))
	for name, text := range map[string]string{
		"fail2ban.conf": "[Definition]\nloglevel = INFO\nlogtarget = DIR/log\nsyslogsocket = auto\nsocket = DIR/sock\n" +
			"pidfile = DIR/pid\ndbfile = None\ndbpurgeage = 1d\nallowipv6 = yes\n",
		"jail.conf": fmt.Sprintf("[web]\nenabled = true\nbackend = polling\nusedns = no\nignoreself = false\nlogpath = %s/access\n"+
			"filter = backhand[status=\"401|403\"]\nmaxretry = 3\nfindtime = 1h\nbantime = %s\n"+
			"action = backhand[backhand=%q, options=\"--state-dir %s\"]\n", h.dir, bantime, h.program, h.state),
	} {
		h.must(os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, "DIR", dir)), 0o600))
	}
	options := []string{"-c", dir, "-s", dir + "/sock", "-p", dir + "/pid"}
	server := exec.Command("fail2ban-server", append(options, "-f", "start")...)
	h.must(server.Start())
	stop = func() {
		if server.ProcessState == nil {
			_ = server.Process.Signal(syscall.SIGTERM)
			_ = server.Wait()
		}
	}
	h.t.Cleanup(func() {
		stop()
		if h.t.Failed() {
			log, _ := os.ReadFile(dir + "/log")
			h.t.Logf("fail2ban has logged:\n%s", log)
		}
	})
	return func(args ...string) {
		if out, err := exec.Command("fail2ban-client", slices.Concat(options, args)...).CombinedOutput(); err != nil {
			h.t.Fatalf("fail2ban-client %v: %v: %s", args, err, out)
		}
	}, stop
}

func TestFail2ban(t *testing.T) {
	lab.Need(t, "fail2ban")
	t.Parallel()
	for format, bantime := range map[string]string{"combined": "600", "json": "-1"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			h := install(t, "lb", fmt.Sprintf("[proxy]\ntrusted_proxies = [\"127.0.0.0/8\"]\n[log]\naccess = \"{dir}/access\"\nformat = %q\n"+
				"[[route]]\npath = \"/login\"\nanswer = 401\n[[route]]\npath = \"/admin\"\nanswer = 403\n", format))
			h.start("")
			h.mustRun("ban", "203.0.113.1", "--for", "1h")
			client, stop := startFail2ban(h, bantime)
			for range 3 {
				h.statusFor("203.0.113.1", "/login") // banned, so it must not count
				h.statusFor("203.0.113.2", "/login") // only its header looks like a failure
			}
			for range 3 {
				h.statusFor("203.0.113.3", "/admin")
				h.statusFor("2001:db8::4", "/admin")
			}
			h.waitUntil("fail2ban has banned two clients", func() bool { return len(h.bans()) >= 3 })
			b := h.bans()["203.0.113.3"]
			if b.Reason != "fail2ban web 203.0.113.3" || b.Expires.IsZero() != (bantime == "-1") || time.Until(b.Expires) > 601*time.Second {
				t.Errorf("the ban is %+v", b)
			}
			if status := h.statusFor("2001:db8::5", "/"); status != http.StatusForbidden {
				t.Errorf("a banned network got %d", status)
			}
			client("set", "web", "unbanip", "203.0.113.3")
			h.waitUntil("the ban is lifted", func() bool { return h.statusFor("203.0.113.3", "/") == http.StatusOK })
			stop()
			if all := h.bans(); len(all) != 2 || all["2001:db8::/64"].Reason == "" {
				t.Errorf("after fail2ban has stopped, the bans are %v", all)
			}
			log, err := os.ReadFile(filepath.Join(h.dir, "fail2ban", "log"))
			h.must(err)
			for _, unwanted := range []string{"203.0.113.1", "203.0.113.2", "198.51.100.66", "ERROR"} {
				if strings.Contains(string(log), unwanted) {
					t.Errorf("fail2ban's log has %s", unwanted)
				}
			}
		})
	}
}
