package main

import (
	"embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"backhand/contrib/testbed/ideal"
	"backhand/contrib/testbed/origin"
)

//go:embed conf
var confFiles embed.FS

const (
	originPort          = ":8080"
	controlPort         = ":8081" // of the ideal balancer
	apacheHeartbeatAddr = "239.255.221.21:27999"
	// Workers announced to Apache. As on real web servers, there are more than can run at once.
	apacheWorkers = 64
)

// templateData is the input to the server templates in conf/.
type templateData struct {
	Run, Addr, Name string
	Members         []string // origin addresses
	// For HAProxy and Apache.
	Balance, Beats string
	// For agents.
	Cluster  string
	Interval time.Duration
	Member   bool
	Slots    int
	Chain    []string
	Keys     string // path of the key file
}

// makeDir creates a directory if needed and returns its path. A host keeps its directory across
// measurements, because its agent caches host information there.
func (tb *testbed) makeDir(name string) (string, error) {
	dir := filepath.Join(tb.dir, name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
}

func (tb *testbed) originAddrs() (list []string) {
	for i := range tb.opt.members {
		list = append(list, address(memberHost(i))+originPort)
	}
	return list
}

func (tb *testbed) startOrigins(p *processSet, t measurement) error {
	spec := origin.Spec{Slots: t.trace.Slots, Workers: apacheWorkers}
	if t.policy.key == keyApache {
		spec.HeartbeatAddr = apacheHeartbeatAddr
	}
	for i := range tb.opt.members {
		dir, err := tb.makeDir(fmt.Sprintf("m%d", i))
		if err != nil {
			return err
		}
		// The member's agent sees this file as /proc/loadavg.
		avg := filepath.Join(dir, "loadavg")
		if err := os.WriteFile(avg, origin.FormatLoadAverage(0), 0o644); err != nil {
			return err
		}
		host := memberHost(i)
		spec.Members = append(spec.Members, origin.Member{
			Namespace: tb.net.namespace(host), Listen: address(host) + originPort, LoadAvgPath: avg,
		})
	}
	text, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	_, err = p.start("origins", roleOrigins, exec.Command(tb.executable, originCommand, string(text)))
	return err
}

// startSelf runs a subcommand of this program on a host, with spec as its JSON argument.
func (tb *testbed) startSelf(p *processSet, host int, name, role, command string, spec any) error {
	text, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	cmd := tb.net.command(host, tb.executable, command, string(text))
	cmd.Env = append(os.Environ(), singleThreadEnv)
	_, err = p.start(name, role, cmd)
	return err
}

// singleThreadEnv is set for agents and the ideal balancer, because many hosts share the machine.
const singleThreadEnv = "GOMAXPROCS=1"

func (tb *testbed) startAgents(p *processSet, t measurement) error {
	for i := range tb.opt.members {
		v := templateData{Name: fmt.Sprintf("m%d", i), Addr: address(memberHost(i)), Member: true, Slots: t.trace.Slots}
		if tb.opt.untuned {
			v.Slots = 0
		}
		if err := tb.startAgent(p, t, memberHost(i), roleAgents, v); err != nil {
			return err
		}
	}
	return nil
}

// startAgent starts a host's agent. A member sees its origin's load average, not the machine's.
func (tb *testbed) startAgent(p *processSet, t measurement, host int, role string, v templateData) (err error) {
	v.Run, err = tb.makeDir(v.Name)
	if err != nil {
		return err
	}
	v.Cluster, v.Interval = tb.net.prefix, t.Gossip
	file, err := renderConfig("agent.toml", v.Run, v)
	if err != nil {
		return err
	}
	argv := []string{tb.binary, "run", "--config", file}
	if v.Member {
		mount := []string{"sh", "-c", `mount --bind "$0" /proc/loadavg && exec "$@"`, filepath.Join(v.Run, "loadavg")}
		argv = append(mount, argv...)
	}
	cmd := tb.net.command(host, argv...)
	cmd.Env = append(os.Environ(), singleThreadEnv)
	_, err = p.start(v.Name, role, cmd)
	return err
}

func (tb *testbed) startIdeal(p *processSet, t measurement) ([]string, error) {
	addr := address(frontHost(0))
	spec := ideal.Spec{Listen: addr + ":80", Control: addr + controlPort, Slots: t.trace.Slots}
	for i := range tb.opt.members {
		spec.Members = append(spec.Members, address(memberHost(i))+":80")
	}
	return []string{spec.Listen}, tb.startSelf(p, frontHost(0), "ideal", roleFronts, idealCommand, spec)
}

func (tb *testbed) startFronts(p *processSet, t measurement) (addrs []string, err error) {
	for i := range t.Fronts {
		v := templateData{Name: fmt.Sprintf("f%d", i), Addr: address(frontHost(i)), Chain: t.policy.chain}
		addrs = append(addrs, v.Addr+":80")
		if err := tb.startAgent(p, t, frontHost(i), roleFronts, v); err != nil {
			return nil, err
		}
	}
	return addrs, nil
}

func (tb *testbed) startRivals(p *processSet, t measurement) (addrs []string, err error) {
	for i := range t.Fronts {
		name := fmt.Sprintf("f%d", i)
		v := templateData{
			Name: name, Addr: address(frontHost(i)), Members: tb.originAddrs(), Balance: t.policy.balance, Beats: apacheHeartbeatAddr,
		}
		v.Run, err = tb.makeDir(name + "-" + t.policy.key)
		if err != nil {
			return nil, err
		}
		file, err := renderConfig(t.policy.conf, v.Run, v)
		if err != nil {
			return nil, err
		}
		argv := []string{t.policy.program}
		for _, a := range t.policy.args {
			argv = append(argv, strings.NewReplacer("{conf}", file, "{run}", v.Run).Replace(a))
		}
		addrs = append(addrs, v.Addr+":80")
		if _, err := p.start(name, roleFronts, tb.net.command(frontHost(i), argv...)); err != nil {
			return nil, err
		}
	}
	return addrs, nil
}
