//go:build long

package e2e

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

const (
	packagedConfig = "/etc/backhand/backhand.toml"
	packagedSite   = "www.example.com"
	drainReason    = "repairs"
)

// debPackage is a deb file, and the version that its agent announces.
type debPackage struct{ path, version string }

// packagedHost is a scratch host whose agent comes from a deb.
type packagedHost struct {
	*scratchHost
	version string         // that its agent must run
	route   string         // its name for the split route; "" if it has none
	cluster string         // the owner of its stored state, as of the first check
	events  []status.Event // as of the last check

	release         string // the version of its application; "" if it has not deployed
	hasFailedDeploy bool
}

// packagedCluster has two fronts with a shared address. They split a route between the farm
// web (www1 and www2) and the farm canary, whose only member is an announcing host.
type packagedCluster struct {
	*lab.Lab
	t                            *testing.T
	lb1, lb2, www1, www2, canary *packagedHost
	hosts, balancers             []*packagedHost
	clients                      *lab.Host // also runs the CA
	ca                           *wildcardCA
	load                         *clusterLoad // nil unless it runs

	// The expected state.
	bans          map[string]control.Ban // by network
	shares        string
	splitBy       string
	canaryClients []int
	certificate   *x509.Certificate
	orders        int32
}

// startPackagedCluster installs the package on all hosts, and configures them with its setup
// command. It adds the split and the certificates by hand, as the manual describes.
func startPackagedCluster(t *testing.T, deb debPackage) *packagedCluster {
	c := &packagedCluster{Lab: lab.New(t, 6), t: t, bans: map[string]control.Ban{}}
	addHost := func(name string) *packagedHost {
		h := &packagedHost{scratchHost: startScratchHost(t, c.Host(len(c.hosts)+1), name, ""), version: deb.version}
		h.run("rm /usr/bin/backhand; groupdel backhand-keys") // the package must provide both
		h.install(deb, "Next: backhand setup")
		c.hosts = append(c.hosts, h)
		return h
	}
	c.lb1, c.lb2 = addHost("lb1"), addHost("lb2")
	c.www1, c.www2, c.canary = addHost("www1"), addHost("www2"), addHost("canary")
	c.balancers, c.clients = c.hosts[:2], c.Host(6)
	c.ca = startWildcardCA(t, c.clients)
	for client := range clientCount {
		c.must(c.clients.Command(t.Context(), "ip", "addr", "add", clientAddress(client)+"/24", "dev", c.clients.Dev).Run())
	}
	c.startOrigin(c.www1, "127.0.0.1:8080")
	c.startOrigin(c.www2, "127.0.0.1:8080")
	c.startOrigin(c.canary, "0.0.0.0:80")

	const balancer, member = "--balancer --shared " + sharedV4, "--origin http://127.0.0.1:8080"
	roles := map[*packagedHost]string{
		c.lb1: balancer, c.lb2: balancer, c.www1: member, c.www2: member, c.canary: "--announce --farm canary",
	}
	keys := c.lb1.run("backhand keygen keys >/dev/null 2>&1; cat keys")
	c.onAllHosts(func(h *packagedHost) error {
		_, err := h.tryRun("backhand setup --start --keys - "+roles[h], keys)
		return err
	})
	https := strings.ReplaceAll(c.ca.acmeTable()+c.ca.dnsTable(true), c.ca.dir, "/etc/backhand") +
		"[[listen]]\naddress = ':443'\ncertificates = ['auto']\n"
	for _, h := range c.balancers {
		for _, name := range []string{"ca.pem", "secret", "dns.key"} {
			h.runWithFile("install -m 640 -g backhand-keys /dev/stdin /etc/backhand/"+name, filepath.Join(c.ca.dir, name))
		}
		_, err := h.tryRun("cat >>"+packagedConfig, https)
		c.must(err)
		h.route = "/"
		h.run(`sed -i 's/^farm = .*/split = { web = 100, canary = 0 }/' ` + packagedConfig + "; backhand reload")
	}
	c.waitForNewCertificate()
	c.waitForMembers(status.Up)
	return c
}

// startOrigin starts a web server that responds with the host's name.
func (c *packagedCluster) startOrigin(h *packagedHost, address string) {
	ln, err := h.Listen(c.t.Context(), "tcp", address)
	c.must(err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.URL.Path == "/slow" {
			time.Sleep(loadInterval)
		}
		fmt.Fprint(w, h.name)
	})}
	c.t.Cleanup(func() { server.Close() })
	go func() { _ = server.Serve(ln) }()
}

func (c *packagedCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// onAllHosts calls f for all hosts concurrently.
func (c *packagedCluster) onAllHosts(f func(*packagedHost) error) {
	c.t.Helper()
	var wg sync.WaitGroup
	errs := make([]error, len(c.hosts))
	for i, h := range c.hosts {
		wg.Go(func() {
			if err := f(h); err != nil {
				errs[i] = fmt.Errorf("%s: %w", h.name, err)
			}
		})
	}
	wg.Wait()
	c.must(errors.Join(errs...))
}

// install installs a package, and checks that dpkg prints the given messages.
func (h *packagedHost) install(deb debPackage, messages ...string) {
	h.t.Helper()
	out := h.runWithFile("cat >backhand.deb; dpkg --no-triggers -i backhand.deb", deb.path)
	for _, message := range messages {
		if !strings.Contains(out, message) {
			h.t.Fatalf("%s: installing %s does not print %q:\n%s", h.name, deb.version, message, out)
		}
	}
}

// runWithFile runs a script whose standard input is a file of this machine.
func (h *packagedHost) runWithFile(script, path string) string {
	h.t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		h.t.Fatal(err)
	}
	out, err := h.tryRun(script, string(data))
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

func (h *packagedHost) startAgent() error {
	_, err := h.tryRun("systemctl enable --now backhand.service", "")
	return err
}

// stopAgent stops the service, and waits until the agent has released its state directory.
func (h *packagedHost) stopAgent() error {
	_, err := h.tryRun("systemctl disable --now backhand.service; flock /var/lib/backhand/lock true", "")
	return err
}

// control returns a client for the agent's control socket, which costs less than a command.
func (h *packagedHost) control() *control.Client {
	return control.NewClient(h.stateDir())
}

// stateDir returns the path of the agent's state directory, as seen from this machine.
func (h *packagedHost) stateDir() string {
	return fmt.Sprintf("/proc/%d/root/var/lib/backhand", h.init.Pid())
}
