//go:build linux

package agent

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// reportsLab runs mod_athena's deployment model 1: Apache servers with a PHP application that
// queues requests for reports, and an archive server.
type reportsLab struct {
	*athenaLab
	balancer, app01, app02, archive, visitor *lab.Host
}

func TestAthenaModelOneProxyFollowsWhatPHPPagesPush(t *testing.T) {
	m := &reportsLab{athenaLab: newAthenaLab(t, 5, "apache2", "php", "nginx")}
	m.balancer, m.app01, m.app02, m.archive, m.visitor = m.Host(1), m.Host(2), m.Host(3), m.Host(4), m.Host(5)
	m.startExample(m.balancer, "model1.toml")
	m.startApp(m.app01, "app01")
	m.startApp(m.app02, "app02")
	agenttest.StartNginx(t, m.archive, agenttest.Site{
		Addr:  netip.AddrPortFrom(m.archive.Addr, 8080),
		Pages: map[string]string{"app/reports/index.html": "old01: finished reports\n", "sorry.html": "sorry\n"},
	})
	t.Run("equal members take turns", m.testRotation)
	t.Run("a member with a longer queue gets fewer requests", m.testFollowsLoad)
	t.Run("URLs in responses are rewritten", m.testReverseMapping)
	t.Run("external clients cannot reach the API, and read-only clients cannot update", m.testExternalAccess)
	t.Run("off falls back to another farm, down to an absolute URL", m.testFallbacks)
	t.Run("the documented commands", func(t *testing.T) {
		// Set the servers' queue lengths again on each attempt. The PHP pages push their queue
		// length in the background, so an old value can overwrite a newer one. A server that
		// wrongly looks busy would then get no requests, and so would never push the correct value.
		m.eventually(func() error {
			m.queueJobs(m.app01, "app01", 0)
			m.queueJobs(m.app02, "app02", 3)
			for range 10 {
				if got := m.servedBy(); got != "app01" {
					return fmt.Errorf("served by %q, want app01", got)
				}
			}
			return nil
		})
		m.runDocCommands(m.balancer, "model1.md")
	})
}

// startApp starts Apache with the example's configuration, and the timer that runs push.sh.
func (m *reportsLab) startApp(h *lab.Host, name string) {
	m.t.Helper()
	spool := m.spoolDir(name)
	if err := os.Mkdir(spool, 0o777); err != nil {
		m.t.Fatal(err)
	}
	if err := os.Chmod(spool, 0o777); err != nil { // override the umask
		m.t.Fatal(err)
	}
	page := map[string]string{
		"app/reports/index.php": readAthenaExample(m.t, "report.php"), "app/reports/push.php": readAthenaExample(m.t, "push.php"),
	}
	agenttest.StartApache(m.t, h, agenttest.Site{
		Addr: netip.AddrPortFrom(h.Addr, 8080), Pages: page,
		Config: readAthenaExample(m.t, "model1-apache.conf", "10.58.4.2", h.Addr.String(), "app01", name, "/var/spool/reports", spool,
			"/etc/backhand/curlrc", filepath.Join(m.dir, ".curlrc")),
	})
	// Start the queue length at zero. From here on, only the PHP pages update it.
	m.mustRunShell(h, "sh push.sh waiting=0", "BACKHAND_NAME="+name)
	timer := "cd %s; while :; do BACKHAND_CURL=curlrc BACKHAND_NAME=%s sh push.sh; sleep 1 >/dev/null 2>&1; done"
	h.Start(m.t, "sh", "-c", fmt.Sprintf(timer, m.dir, name))
}

func (m *reportsLab) spoolDir(name string) string { return filepath.Join(m.dir, "spool-"+name) }

// queueJobs queues n report jobs in a server's spool directory. It then requests a PHP page,
// which pushes the new queue length to the agent.
func (m *reportsLab) queueJobs(h *lab.Host, name string, n int) {
	m.t.Helper()
	before, err := filepath.Glob(filepath.Join(m.spoolDir(name), "*"))
	for _, file := range before {
		err = errors.Join(err, os.Remove(file))
	}
	if err != nil {
		m.t.Fatal(err)
	}
	for i := range n {
		if err := os.WriteFile(filepath.Join(m.spoolDir(name), fmt.Sprint(i)), nil, 0o644); err != nil {
			m.t.Fatal(err)
		}
	}
	want := fmt.Sprintf("%s: %d waiting\n", name, n)
	if r := m.fetch(m.visitor, http.MethodGet, "http://"+h.Addr.String()+":8080/app/reports/"); r.body != want {
		m.t.Fatalf("the page of %s returned %q, want %q", name, r.body, want)
	}
}

// servedBy sends a request through the front and returns the name of the server that
// responded.
func (m *reportsLab) servedBy() string {
	m.t.Helper()
	name, _, _ := strings.Cut(m.fetch(m.visitor, http.MethodGet, "http://10.58.4.1/reports/").body, ":")
	return name
}

// waitForOnly waits until the server named want responds ten times in a row.
func (m *reportsLab) waitForOnly(want string) {
	m.t.Helper()
	m.eventually(func() error {
		for range 10 {
			if got := m.servedBy(); got != want {
				return fmt.Errorf("served by %q, want %s", got, want)
			}
		}
		return nil
	})
}

func (m *reportsLab) testRotation(*testing.T) {
	seen := map[string]bool{}
	m.eventually(func() error {
		seen[m.servedBy()] = true
		if !seen["app01"] || !seen["app02"] || len(seen) != 2 {
			return fmt.Errorf("served by %v, want app01 and app02", seen)
		}
		return nil
	})
}

func (m *reportsLab) testFollowsLoad(*testing.T) {
	m.queueJobs(m.app01, "app01", 20)
	m.waitForOnly("app02")
	m.queueJobs(m.app02, "app02", 40)
	m.waitForOnly("app01")
}

func (m *reportsLab) testReverseMapping(t *testing.T) {
	r := m.fetch(m.visitor, http.MethodPost, "http://10.58.4.1/reports/", "Host", "www.example.com")
	location, cookie := r.header.Get("Location"), r.header.Get("Set-Cookie")
	_, order, _ := strings.Cut(location, "http://www.example.com/reports/?order=")
	if r.status != http.StatusSeeOther || len(order) != 16 {
		t.Errorf("an order returned %d with Location %q, want 303 to the order", r.status, location)
	}
	if !strings.HasPrefix(cookie, "order="+order+";") || !strings.Contains(cookie, "path=/reports/;") {
		t.Errorf("got cookie %q, want the order with path=/reports/", cookie)
	}
	// This redirect comes from Apache, which uses the server name in its own configuration.
	r = m.fetch(m.visitor, http.MethodGet, "http://10.58.4.1/reports", "Host", "www.example.com")
	if r.status != http.StatusMovedPermanently || r.header.Get("Location") != "http://www.example.com/reports/" {
		t.Errorf("the path without a trailing slash returned %d with Location %q, want 301 to the public URL", r.status, r.header.Get("Location"))
	}
}

func (m *reportsLab) testExternalAccess(t *testing.T) {
	const update = "/update/farm?h=farm_one,state=off"
	r := m.fetch(m.visitor, http.MethodGet, "http://10.58.4.1/athena"+update)
	if r.status != http.StatusNotFound {
		t.Errorf("an external update returned %d %q, want 404", r.status, r.body)
	}
	r = m.fetch(m.visitor, http.MethodGet, m.apiURL+update)
	if r.status != http.StatusForbidden {
		t.Errorf("an update from a read-only client returned %d %q, want 403", r.status, r.body)
	}
	if got := m.callAPI(m.visitor, `/status/farm?Eh=farm_one,f="%{state}%20%{fit}"`); got != "on 2\n" {
		t.Errorf("the farm is %q, want on 2", got)
	}
}

func (m *reportsLab) testFallbacks(*testing.T) {
	tell := func(args string) { m.callAPI(m.balancer, "/update/"+args) }
	for _, step := range []struct{ told, answers string }{
		{"farm?h=farm_one,state=off", "old01"},
		{"farm?h=farm_one,state=on,health=down", "sorry\n"},
		{"farm?h=farm_one,health=up", "app01"}, // it has the shorter queue
		{"phys?h=app01,h=app02,state=off", "old01"},
		{"phys?h=app01,h=app02,state=on,health=down", "sorry\n"},
		{"phys?h=app02,health=up", "app02"},
		{"phys?h=app01,health=up", "app01"},
	} {
		tell(step.told)
		m.waitForOnly(step.answers)
	}
	tell("farm?h=farm_one,health=down")
	m.eventually(func() error {
		r := m.fetch(m.visitor, http.MethodGet, "http://10.58.4.1/reports/a/b?c=d")
		if r.status != http.StatusServiceUnavailable || r.body != "sorry\n" {
			return errors.New("with the farm down, the request was served by " + r.body)
		}
		return nil
	})
	tell("farm?h=farm_one,health=up")
	m.waitForOnly("app01")
}
