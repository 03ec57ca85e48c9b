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

// frontAddresses are those of the load balancers that have their own hosts.
var frontAddresses = entryPoints{"127.0.0.9:80", "127.0.0.10:80"}

const (
	leastconn     = "leastconn"
	tuned         = "tuned"
	agents        = "agents"
	agentsOutside = "agents-outside"

	// With these, two load balancers share the hosts.
	frontsAgents    = "fronts"
	frontsClassic   = "fronts-classic"
	frontsAnnounce  = "fronts-announce"
	frontsTuned     = "fronts-tuned"
	frontsTunedIdle = "fronts-tuned-idle"

	// With these, each host runs its own load balancer, within its quota unless the name says so.
	hostsAgents         = "hosts"
	hostsClassic        = "hosts-classic"
	hostsLeastconn      = "hosts-leastconn"
	hostsDNS            = "hosts-dns"
	hostsCopies         = "hosts-copies"
	hostsCached         = "hosts-cached"
	hostsNginx          = "hosts-nginx"
	hostsTuned          = "hosts-tuned"
	hostsOutside        = "hosts-outside"
	hostsClassicOutside = "hosts-classic-outside"
	hostsTunedOutside   = "hosts-tuned-outside"
)

func allBalancers() []string {
	return []string{
		leastconn, agents, agentsOutside, tuned, frontsAgents, frontsClassic, frontsAnnounce, frontsTuned, frontsTunedIdle,
		hostsLeastconn, hostsAgents, hostsClassic, hostsDNS, hostsCopies, hostsCached, hostsNginx, hostsTuned,
		hostsOutside, hostsClassicOutside, hostsTunedOutside,
	}
}

// hasWord reports whether a balancer's name has one of the words between its hyphens.
func hasWord(balancer string, words ...string) bool {
	return slices.ContainsFunc(strings.Split(balancer, "-"), func(w string) bool { return slices.Contains(words, w) })
}

func isBackhand(balancer string) bool { return !hasWord(balancer, leastconn, tuned, "dns", "nginx") }

// rivalOf returns the tuned HAProxy that has the balancer's layout.
func rivalOf(balancer string) string {
	switch {
	case hasWord(balancer, frontsAgents):
		return frontsTuned
	case !hasWord(balancer, hostsAgents):
		return tuned
	case hasWord(balancer, "outside"):
		return hostsTunedOutside
	}
	return hostsTuned
}

// entryPoints are the addresses that clients connect to.
type entryPoints []string

// forClient returns the address that round-robin DNS has given to a client.
func (e entryPoints) forClient(source net.IP) string { return e[int(source.To4()[3])%len(e)] }

// startBalancer starts the load balancers of a trial without any state.
func (b *benchmark) startBalancer(name string) error {
	outside, err := b.cgroups.createHost("front", b.cores)
	if err != nil {
		return err
	}
	groupOn := func(h *host) cgroup {
		if hasWord(name, "outside") {
			return outside
		}
		return h.agent
	}
	if hasWord(name, hostsAgents) {
		return b.startOnEachHost(name, groupOn)
	}
	for i := 0; isBackhand(name) && i < len(b.farm); i++ {
		if err := b.startMemberAgent(b.farm[i], groupOn(b.farm[i]), agentConfig{OnlyAnnounces: name == frontsAnnounce}); err != nil {
			return err
		}
	}
	b.entries = frontAddresses[:1]
	if hasWord(name, frontsAgents) {
		b.entries = frontAddresses
	}
	for i, address := range b.entries {
		if err := b.startFront(name, fmt.Sprint("front", i+1), address, outside); err != nil {
			return err
		}
	}
	return nil
}

// startFront starts a load balancer on a host of its own, and waits until it uses every member.
func (b *benchmark) startFront(balancer, name, address string, g cgroup) (err error) {
	if isBackhand(balancer) {
		err = b.startAgent(g, agentConfig{Name: name, Address: address, HasRoute: true, IsClassic: hasWord(balancer, "classic")})
	} else {
		err = b.startHAProxy(g, haproxyConfig{
			Name: name, Address: address, Hosts: b.farm, Tuned: hasWord(balancer, tuned), IsShared: len(b.entries) > 1,
			UsesIdleCPU: balancer == frontsTunedIdle,
		})
	}
	if err != nil {
		return err
	}
	seen := map[string]bool{}
	return b.processes.waitFor(func() error {
		res, err := fetch(address, b.site.Files[0])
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
func (b *benchmark) startOnEachHost(name string, groupOn func(*host) cgroup) (err error) {
	b.entries = nil
	for _, h := range b.farm {
		b.entries = append(b.entries, h.address())
		switch g := groupOn(h); name {
		case hostsCached:
			err = b.startAgentBeforeCache(h)
		case hostsNginx:
			err = b.startCache(h, "cache.conf", cacheConfig{Address: h.address(), Hosts: b.farm})
		case hostsTuned, hostsTunedOutside:
			err = b.startHAProxy(g, haproxyConfig{Name: h.Name, Address: h.address(), Hosts: b.farm, Tuned: true, IsShared: true})
		case hostsLeastconn:
			err = b.startHAProxy(g, haproxyConfig{Name: h.Name, Address: h.address(), Hosts: b.farm, Checks: true})
		case hostsDNS:
			err = b.startHAProxy(g, haproxyConfig{Name: h.Name, Address: h.address(), Hosts: farm{h}})
		default:
			err = b.startMemberAgent(h, g, agentConfig{HasRoute: true, KeepsCopies: name == hostsCopies, IsClassic: hasWord(name, "classic")})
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
	UsesIdleCPU   bool // as each host's weight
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

func (b *benchmark) startMemberAgent(h *host, g cgroup, c agentConfig) error {
	c.Name = h.Name
	c.Address = h.address()
	c.Origin = cmp.Or(c.Origin, h.Origin())
	if c.OnlyAnnounces {
		c.Address = c.Origin
	}
	// GOMAXPROCS gives the agent its number of CPUs, from which it first estimates its capacity.
	return b.startAgent(g, c,
		"env", fmt.Sprint("GOMAXPROCS=", h.CPUs),
		"unshare", "-m", "sh", "-ec", mountKernelScript, h.kernelDir())
}

type agentConfig struct {
	Name, Address, Origin, StateDir string
	HasRoute                        bool // the agent accepts clients
	OnlyAnnounces                   bool
	KeepsCopies, IsClassic          bool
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
	// Use the same timer slack as the packaged systemd unit.
	slack := []string{"sh", "-ec", `echo 2000000 >/proc/self/timerslack_ns; exec "$@"`, "sh"}
	return b.processes.start(c.Name+"-agent", g, slices.Concat(wrapper, slack, []string{b.binary, "run", "--config", path})...)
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
