//go:build long && linux

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// webServerExample returns the manual's example for another server that is in the given language
// and contains the words. This way the test runs exactly what users copy.
func webServerExample(t *testing.T, language, words string) string {
	t.Helper()
	var text []byte
	for _, name := range []string{"applications.md", "reference/interop.md"} {
		page, err := os.ReadFile(repository + "/contrib/docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, page...)
	}
	for _, block := range strings.Split(string(text), "```"+language+"\n")[1:] {
		block, _, _ = strings.Cut(block, "```")
		if strings.Contains(block, words) {
			return block
		}
	}
	t.Fatalf("the manual has no example in %s with %q", language, words)
	return ""
}

// startFPM starts php-fpm with a dynamic and a static pool, each with a status page, and returns
// their sockets.
func startFPM(t *testing.T, h *lab.Host) (grows, fixed string) {
	t.Helper()
	lab.Need(t, "php-fpm")
	dir, err := os.MkdirTemp("", "backhand-fpm-") // accessible to www-data
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	grows, fixed = filepath.Join(dir, "grows.sock"), filepath.Join(dir, "fixed.sock")
	conf := "[global]\ndaemonize = no\nerror_log = /dev/stderr\n"
	for socket, pm := range map[string]string{
		grows: "pm = dynamic\npm.max_children = 7\npm.start_servers = 2\npm.min_spare_servers = 1\npm.max_spare_servers = 3\n",
		fixed: "pm = static\npm.max_children = 3\n",
	} {
		conf += fmt.Sprintf("[%s]\nuser = www-data\nlisten = %s\nlisten.owner = www-data\npm.status_path = /fpm-status\n%s",
			strings.TrimSuffix(filepath.Base(socket), ".sock"), socket, pm)
	}
	file := filepath.Join(dir, "fpm.conf")
	if err := errors.Join(os.Chmod(dir, 0o755), os.WriteFile(file, []byte(conf), 0o600)); err != nil {
		t.Fatal(err)
	}
	program, _ := filepath.Glob("/usr/sbin/php-fpm*") // lab.Need has found one
	h.Start(t, program[0], "--nodaemonize", "--fpm-config", file)
	lab.Eventually(t, 20*time.Second, func() error {
		_, a := os.Stat(grows)
		_, b := os.Stat(fixed)
		return errors.Join(a, b)
	})
	return grows, fixed
}

// threeFarmConfig configures an agent that reaches one web server in three ways, each with its own
// farm and site.
func threeFarmConfig(balancer string, pages [3]string) string {
	text := fmt.Sprintf(`
[proxy]
trusted_proxies = [%q]

[status]
allow = ["127.0.0.0/8", "10.58.4.0/24"]

[[listen]]
address = ":80"
`, balancer)
	for i, farm := range []string{"plain", "v1", "v2"} {
		port, how := 8080, ""
		if farm != "plain" {
			port, how = 8082, fmt.Sprintf("send_proxy = %q\n", farm)
		}
		text += fmt.Sprintf(`
[[serve]]
farm       = %q
origin     = "http://127.0.0.1:%d"
check      = "/whoami.php"
status_url = "http://127.0.0.1:8080%s"
%s
[[route]]
host = [%[1]q]
path = "/"
farm = %[1]q
`, farm, port, pages[i], how)
	}
	return text
}

// testWebServerRecipes runs Apache, nginx and php-fpm with the manual's configurations, behind a
// front that the agents trust. With X-Forwarded-For and with both PROXY protocol versions,
// the servers must see the right client address and pass their health checks. The agents must also
// report the right numbers of workers.
func testWebServerRecipes(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "apache2", "php", "nginx", "php-fpm")
	c := newHeartbeatLab(t, 2)
	balancer := c.visitor.Addr.String() + "/32"
	here := func(s string) string { return strings.ReplaceAll(s, "10.58.5.0/24", balancer) }

	apache, nginx := c.members[0], c.members[1]
	agenttest.StartApache(t, apache, site("Listen 127.0.0.1:8080\nListen 127.0.0.1:8082\n"+here(webServerExample(t, "apache", "10.58.5.0/24"))+
		"<VirtualHost 127.0.0.1:8082>\n"+webServerExample(t, "apache", "RemoteIPProxyProtocol")+"</VirtualHost>\n"))
	const auto = "/server-status?auto"
	c.start(t, apache, "run", threeFarmConfig(balancer, [3]string{auto, auto, auto}))

	grows, fixed := startFPM(t, nginx)
	fpm := func(path, socket string) string {
		block := strings.Replace(webServerExample(t, "nginx", "fpm-status"), "location = /fpm-status", "location = "+path, 1)
		return regexp.MustCompile(`unix:\S+;`).ReplaceAllLiteralString(block, "unix:"+socket+";")
	}
	// nginx needs two server blocks: one takes the client's address from a header, and the other
	// from the PROXY protocol.
	byHeader, byProxy := here(webServerExample(t, "nginx", "10.58.5.0/24")), webServerExample(t, "nginx", "proxy_protocol")
	whoami := "location = /whoami.php { default_type text/plain; return 200 \"label: x\\nremote_addr: $remote_addr\\n\"; }\n"
	agenttest.StartNginx(t, nginx, site(byHeader+fpm("/grows", grows)+fpm("/fixed", fixed)+
		"}\nserver {\n"+strings.Replace(byProxy, "8080", "8082", 1)+whoami))
	c.start(t, nginx, "run", threeFarmConfig(balancer, [3]string{"/stub_status", "/grows", "/fixed?json"}))

	const client = "203.0.113.7"
	for _, row := range []struct {
		host    *lab.Host
		farm    string
		workers int // 0 if unknown
	}{
		{apache, "plain", 32},
		{apache, "v1", 32},
		{apache, "v2", 32},
		{nginx, "plain", 0}, // stub_status has no limit
		{nginx, "v1", 0},    // 2 processes are running, of at most 7
		{nginx, "v2", 3},
	} {
		t.Run(row.host.Name+" "+row.farm, func(t *testing.T) {
			lab.Eventually(t, 20*time.Second, func() error {
				req, err := http.NewRequest(http.MethodGet, "http://"+row.host.Addr.String()+"/whoami.php", nil)
				if err != nil {
					return err
				}
				req.Host = row.farm
				req.Header.Set("X-Forwarded-For", client)
				res, err := c.visitor.HTTPClient(t).Do(req)
				if err != nil {
					return err
				}
				if a, err := agenttest.ReadAnswer(res); err != nil || a.RemoteAddr != client {
					return fmt.Errorf("the web server takes %q for the client, %v; want %s", a.RemoteAddr, err, client)
				}
				return c.checkWorkerCount(t, row.host, row.farm, row.workers)
			})
		})
	}
}

// checkWorkerCount returns an error unless the host's own agent sees its web server as healthy,
// with the given number of workers.
func (c *labCluster) checkWorkerCount(t *testing.T, h *lab.Host, farm string, want int) error {
	t.Helper()
	res, err := c.visitor.HTTPClient(t).Get("http://" + h.Addr.String() + "/backhand/view.json")
	if err != nil {
		return err
	}
	defer res.Body.Close()
	var v status.View
	if err := json.NewDecoder(res.Body).Decode(&v); err != nil {
		return err
	}
	for _, r := range v.Rows {
		if r.Farm == farm && r.Self {
			if r.State != status.Up || r.Service.Workers != want {
				return fmt.Errorf("farm %s is %s with %d workers, want %d", farm, r.State, r.Service.Workers, want)
			}
			return nil
		}
	}
	return fmt.Errorf("no farm %s", farm)
}
