//go:build long && linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
)

// TestDeploymentOnIdenticalHosts restarts nginx and php-fpm on three hosts that share the file
// everyone-both.toml. No request may fail, and a shared address must not move.
func TestDeploymentOnIdenticalHosts(t *testing.T) {
	lab.Need(t, "root", "ip", "nginx", "php-fpm", "keepalived", "curl")
	runConcurrently(t, map[string]func(*testing.T){
		"DNS": func(t *testing.T) {
			c := startIdenticalHosts(t, "")
			c.deployUnderLoad("10.58.4.1", "10.58.4.2", "10.58.4.3")
			c.wantDrainToReportClients()
		},
		"shared address": func(t *testing.T) {
			c := startIdenticalHosts(t, fmt.Sprintf("[addresses]\nshared = [%q]\n", sharedV4))
			for _, h := range c.hosts {
				c.start(h, "addresses")
			}
			c.deployUnderLoad(sharedV4)
		},
		"keepalived": func(t *testing.T) {
			c := startIdenticalHosts(t, "")
			recipe := c.write("keepalived.conf", manualBlock(t, "cluster.md", "keepalived"))
			for _, h := range c.hosts {
				pid := filepath.Join(c.dir, h.Name)
				h.Start(t, "keepalived", "-nlGP", "-f", recipe, "-p", pid+".pid", "-r", pid+".vrrp")
				c.waitUntilServed(sharedV4)
			}
			c.deployUnderLoad(sharedV4)
		},
	})
}

// identicalHosts is a lab of three hosts that both balance and serve, and a client.
type identicalHosts struct {
	t                  *testing.T
	dir, file, program string
	hosts              []*phpHost
	client             *http.Client
}

func startIdenticalHosts(t *testing.T, more string) *identicalHosts {
	l := lab.New(t, 4)
	c := &identicalHosts{t: t, dir: t.TempDir(), program: agenttest.BuildAgent(t), client: &http.Client{
		Timeout: 20 * time.Second, Transport: &http.Transport{DialContext: l.Host(4).Dial, MaxIdleConnsPerHost: 8},
	}}
	t.Cleanup(c.client.CloseIdleConnections)
	// Network namespaces share the host name and the disk.
	c.file = c.write("backhand.toml", strings.NewReplacer(
		"[node]\n", fmt.Sprintf("[node]\nname = '${NAME}'\nstate_dir = '%s/${NAME}'\n", c.dir),
		"/etc/backhand/keys", c.write("keys", wire.NewKey(1).Line()+"\n"),
	).Replace(readExampleFrom(t, "everyone-both.toml", "cluster"))+more)
	for _, host := range l.Hosts()[:3] {
		h := startPHPHost(t, host)
		c.hosts = append(c.hosts, h)
		c.start(h, "run")
	}
	for _, h := range c.hosts {
		c.waitUntilServed(h.Addr.String())
	}
	return c
}

func (c *identicalHosts) write(name, text string) string {
	file := filepath.Join(c.dir, name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return file
}

func (c *identicalHosts) start(h *phpHost, args ...string) *lab.Process {
	return h.Start(c.t, "env", append([]string{"NAME=" + h.Name, "BACKHAND_CONFIG=" + c.file, c.program}, args...)...)
}

// visit posts a form, which cannot be retried, and gets a static file.
func (c *identicalHosts) visit(address string) error {
	_, pageErr := bodyOK(c.client.Post("http://"+address+phpPagePaths[0], "text/plain", strings.NewReader("order")))
	_, fileErr := bodyOK(c.client.Get("http://" + address + assetPath(0)))
	return errors.Join(pageErr, fileErr)
}

func (c *identicalHosts) waitUntilServed(address string) {
	lab.Eventually(c.t, time.Minute, func() error { return c.visit(address) })
}

// holder returns the index of the host that has the shared address, or -1.
func (c *identicalHosts) holder() int {
	return slices.IndexFunc(c.hosts, func(h *phpHost) bool {
		ln, err := h.Listen(c.t.Context(), "tcp", sharedV4+":0")
		return err == nil && ln.Close() == nil
	})
}

// startLoad keeps three clients busy until the test ends or a request fails.
func (c *identicalHosts) startLoad(addresses []string) {
	var clients sync.WaitGroup
	var visits atomic.Int64
	for i := range 3 {
		address := addresses[i%len(addresses)]
		c.waitUntilServed(address)
		clients.Go(func() {
			for ctx := c.t.Context(); ctx.Err() == nil; visits.Add(1) {
				if err := c.visit(address); err != nil && ctx.Err() == nil {
					c.t.Error(err)
					return
				}
			}
		})
	}
	c.t.Cleanup(func() {
		clients.Wait()
		c.t.Logf("%d visits", visits.Load())
	})
}

func (c *identicalHosts) deployUnderLoad(addresses ...string) {
	t := c.t
	ctx, cancel := context.WithTimeout(t.Context(), deployTimeout)
	defer cancel()
	c.startLoad(addresses)
	holder, waiting := c.holder(), map[*phpHost]*lab.Process{}
	for _, h := range c.hosts {
		waiting[h] = c.start(h, "deploy", "--grace", "1s", "--", "sh", "-c", pauseScript(filepath.Join(c.dir, h.Name+".done")))
	}
	for range c.hosts {
		var h *phpHost
		lab.Eventually(t, deployTimeout, func() (err error) {
			for h = range waiting {
				if strings.Contains(waiting[h].Output(), "paused\n") {
					return nil
				}
				err = errors.Join(err, errors.New(waiting[h].Output()))
			}
			return err
		})
		h.nginx.Stop(t)
		h.fpm.Stop(t)
		h.startFPM(t)
		h.nginx.Start(t)
		c.write(h.Name+".done", "")
		if err := waiting[h].Wait(ctx); err != nil || strings.Contains(waiting[h].Output(), "keeps using") {
			t.Fatalf("deploy on %s: %v:\n%s", h.Name, err, waiting[h].Output())
		}
		delete(waiting, h)
		if c.holder() != holder {
			t.Fatalf("the shared address has moved during the deployment on %s", h.Name)
		}
	}
}

func (c *identicalHosts) wantDrainToReportClients() {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	drain := c.start(c.hosts[0], "drain", "--wait")
	if err := drain.WaitFor(ctx, "clients are still arriving"); err != nil {
		c.t.Errorf("%v:\n%s", err, drain.Output())
	}
}
