package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
)

const frontAddress = "127.0.0.9:80"

const (
	leastconn     = "leastconn"
	tuned         = "tuned"
	agents        = "agents"
	agentsOutside = "agents-outside"

	// With these, each host runs its own load balancer within its quota.
	hostsAgents    = "hosts"
	hostsLeastconn = "hosts-leastconn"
	hostsDNS       = "hosts-dns"
	hostsCopies    = "hosts-copies"
	hostsCached    = "hosts-cached"
	hostsNginx     = "hosts-nginx"
	hostsTuned     = "hosts-tuned"
)

func allBalancers() []string {
	return []string{
		leastconn, agents, agentsOutside, tuned,
		hostsLeastconn, hostsAgents, hostsDNS, hostsCopies, hostsCached, hostsNginx, hostsTuned,
	}
}

func isBackhand(balancer string) bool {
	return slices.Contains([]string{agents, agentsOutside, hostsAgents, hostsCopies, hostsCached}, balancer)
}

func isOnEachHost(balancer string) bool { return strings.HasPrefix(balancer, hostsAgents) }

// entryPoints are the addresses that clients connect to.
type entryPoints []string

// forClient returns the address that round-robin DNS has given to a client.
func (e entryPoints) forClient(source net.IP) string { return e[int(source.To4()[3])%len(e)] }

// startBalancer starts a load balancer without any state, and waits until it uses every host.
func (b *benchmark) startBalancer(name string) error {
	if isOnEachHost(name) {
		return b.startOnEachHost(name)
	}
	b.entries = entryPoints{frontAddress}
	front, err := b.cgroups.createHost("front", b.cores)
	if err != nil {
		return err
	}
	if !isBackhand(name) {
		err = b.startHAProxy(front, haproxyConfig{Name: "front", Address: frontAddress, Hosts: b.farm, Tuned: name == tuned})
	} else {
		err = b.startAgents(front, name == agentsOutside)
	}
	if err != nil {
		return err
	}
	seen := map[string]bool{}
	return b.processes.waitFor(func() error {
		res, err := fetch(frontAddress, b.site.Files[0])
		if err != nil {
			return err
		}
		seen[res.member] = true
		if len(seen) < len(b.farm) {
			return fmt.Errorf("only %d hosts receive requests", len(seen))
		}
		return nil
	})
}

// startOnEachHost starts a load balancer on each host, and waits until each one serves its clients.
func (b *benchmark) startOnEachHost(name string) (err error) {
	b.entries = nil
	for _, h := range b.farm {
		b.entries = append(b.entries, h.address())
		switch name {
		case hostsAgents, hostsCopies:
			err = b.startMemberAgent(h, h.agent, agentConfig{HasRoute: true, KeepsCopies: name == hostsCopies})
		case hostsCached:
			err = b.startAgentBeforeCache(h)
		case hostsNginx:
			err = b.startCache(h, "cache.conf", cacheConfig{Address: h.address(), Hosts: b.farm})
		case hostsTuned:
			err = b.startHAProxy(h.agent, haproxyConfig{Name: h.Name, Address: h.address(), Hosts: b.farm, Tuned: true, IsShared: true})
		case hostsLeastconn:
			err = b.startHAProxy(h.agent, haproxyConfig{Name: h.Name, Address: h.address(), Hosts: b.farm, Checks: true})
		case hostsDNS:
			err = b.startHAProxy(h.agent, haproxyConfig{Name: h.Name, Address: h.address(), Hosts: farm{h}})
		}
		if err != nil {
			return err
		}
	}
	return b.processes.waitFor(func() (err error) {
		for _, address := range b.entries {
			err = errors.Join(err, fetchAll(address, b.site.Files[0]))
		}
		return err
	})
}

type haproxyConfig struct {
	Name, Address string
	Hosts         farm
	Tuned, Checks bool
	IsShared      bool // other load balancers use the same hosts
}

func (b *benchmark) startHAProxy(g cgroup, c haproxyConfig) error {
	path := c.Name + ".cfg"
	if err := writeConfig(path, "haproxy.cfg", c); err != nil {
		return err
	}
	return b.processes.start(c.Name+"-haproxy", g, "haproxy", "-db", "-f", path)
}

type cacheConfig struct {
	Dir, Address string
	Hosts        farm
}

// startCache starts an nginx with an empty micro-cache, which counts as a load balancer of h.
func (b *benchmark) startCache(h *host, template string, c cacheConfig) (err error) {
	c.Dir, err = os.MkdirTemp(workDir, h.Name)
	if err != nil {
		return err
	}
	path := c.Dir + ".nginx"
	if err := writeConfig(path, template, c); err != nil {
		return err
	}
	return b.processes.start(h.Name+"-cache", h.agent, "nginx", "-e", "stderr", "-c", path)
}

// startAgentBeforeCache starts an agent, and a web server with a micro-cache that it uses in place
// of the host's usual one.
func (b *benchmark) startAgentBeforeCache(h *host) error {
	origin := h.IP + ":8081"
	if err := b.startCache(h, "origin-cache.conf", cacheConfig{Address: origin, Hosts: farm{h}}); err != nil {
		return err
	}
	return b.startMemberAgent(h, h.agent, agentConfig{Origin: origin, HasRoute: true, KeepsCopies: true})
}

func (b *benchmark) startAgents(front cgroup, outside bool) error {
	if err := b.startAgent(front, agentConfig{Name: "front", Address: frontAddress, HasRoute: true}); err != nil {
		return err
	}
	for _, h := range b.farm {
		g := h.agent
		if outside {
			g = front
		}
		if err := b.startMemberAgent(h, g, agentConfig{}); err != nil {
			return err
		}
	}
	return nil
}

func (b *benchmark) startMemberAgent(h *host, g cgroup, c agentConfig) error {
	c.Name = h.Name
	c.Address = h.address()
	c.Origin = cmp.Or(c.Origin, h.Origin())
	// GOMAXPROCS gives the agent its number of CPUs, from which it first estimates its capacity.
	return b.startAgent(g, c,
		"env", fmt.Sprint("GOMAXPROCS=", h.CPUs),
		"unshare", "-m", "sh", "-ec", `mount --bind "$0" /proc/loadavg; exec "$@"`, h.Name+".load")
}

type agentConfig struct {
	Name, Address, Origin, StateDir string
	HasRoute                        bool // the agent accepts clients
	KeepsCopies                     bool
}

func (b *benchmark) startAgent(g cgroup, c agentConfig, wrapper ...string) (err error) {
	c.StateDir, err = os.MkdirTemp(workDir, c.Name)
	if err != nil {
		return err
	}
	path := c.StateDir + ".toml"
	if err := writeConfig(path, "agent.toml", c); err != nil {
		return err
	}
	return b.processes.start(c.Name+"-agent", g, append(wrapper, b.binary, "run", "--config", path)...)
}

// fetchCapacities returns the capacities that the agents have learned, such as 2/2/3/2.
func (f farm) fetchCapacities(agent string) (string, error) {
	res, err := fetch(agent, "/backhand/view.json")
	if err != nil {
		return "", err
	}
	var view struct {
		Rows []struct {
			Name    string
			Service struct{ Slots float64 }
		}
	}
	err = json.Unmarshal(res.body, &view)
	slots := map[string]float64{}
	for _, r := range view.Rows {
		slots[r.Name] = r.Service.Slots
	}
	return f.formatByHost(slots), err
}

func (f farm) formatByHost(values map[string]float64) string {
	var words []string
	for _, h := range f {
		words = append(words, fmt.Sprintf("%.0f", values[h.Name]))
	}
	return strings.Join(words, "/")
}
