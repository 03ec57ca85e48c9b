package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

const frontAddress = "127.0.0.9:80"

const (
	leastconn     = "leastconn"
	tuned         = "tuned"
	agents        = "agents"
	agentsOutside = "agents-outside"
)

func allBalancers() []string { return []string{leastconn, agents, agentsOutside, tuned} }

func isHAProxy(balancer string) bool { return balancer == leastconn || balancer == tuned }

// startBalancer starts a load balancer without any state, and waits until it uses every host.
func (b *benchmark) startBalancer(name string) error {
	front, err := b.cgroups.createHost("front", b.cores)
	if err != nil {
		return err
	}
	if isHAProxy(name) {
		err = b.startHAProxy(front, name == tuned)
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
		if seen[res.member] = true; len(seen) < len(b.farm) {
			return fmt.Errorf("only %d hosts receive requests", len(seen))
		}
		return nil
	})
}

func (b *benchmark) startHAProxy(front cgroup, isTuned bool) error {
	data := struct {
		Address string
		Hosts   farm
		Tuned   bool
	}{frontAddress, b.farm, isTuned}
	if err := writeConfig("haproxy.cfg", "haproxy.cfg", data); err != nil {
		return err
	}
	return b.processes.start("haproxy", front, "haproxy", "-db", "-f", "haproxy.cfg")
}

func (b *benchmark) startAgents(front cgroup, outside bool) error {
	if err := b.startAgent(front, agentConfig{Name: "front", Address: frontAddress}); err != nil {
		return err
	}
	for _, h := range b.farm {
		g := h.agent
		if outside {
			g = front
		}
		// GOMAXPROCS gives the agent its number of CPUs, from which it first estimates its capacity.
		if err := b.startAgent(g, agentConfig{Name: h.Name, Address: h.IP + ":80", Origin: h.Origin()},
			"env", fmt.Sprint("GOMAXPROCS=", h.CPUs),
			"unshare", "-m", "sh", "-ec", `mount --bind "$0" /proc/loadavg; exec "$@"`, h.Name+".load",
		); err != nil {
			return err
		}
	}
	return nil
}

type agentConfig struct{ Name, Address, Origin, StateDir string }

func (b *benchmark) startAgent(g cgroup, c agentConfig, wrapper ...string) (err error) {
	if c.StateDir, err = os.MkdirTemp(workDir, c.Name); err != nil {
		return err
	}
	path := c.StateDir + ".toml"
	if err := writeConfig(path, "agent.toml", c); err != nil {
		return err
	}
	return b.processes.start(c.Name+"-agent", g, append(wrapper, b.binary, "run", "--config", path)...)
}

// fetchCapacities returns the capacities that the agents have learned, such as 2/2/3/2.
func (f farm) fetchCapacities() (string, error) {
	res, err := fetch(frontAddress, "/backhand/view.json")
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
