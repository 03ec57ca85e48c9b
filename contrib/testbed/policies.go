package main

import (
	"fmt"
	"strings"
)

// policyKind selects the program that runs on the front hosts.
type policyKind int

const (
	kindIdeal policyKind = iota // package ideal on a single front, forwarding to member agents
	kindAgent                   // backhand agents
	kindRival                   // another proxy, forwarding directly to the origins
)

// policy is a load balancer and its balancing algorithm.
type policy struct {
	key         string
	description string
	kind        policyKind
	chain       []string // for agents; nil selects the default chain
	isCustom    bool     // defined by -chain

	program string // executable of another proxy
	conf    string // template in conf/
	args    []string
	balance string // argument of HAProxy's balance directive

	simulatorRival string // equivalent model in the simulator; "" simulates the chain
}

// Key returns the policy's name. Key, Rival and Steps are used by conf/scenario.toml.
func (p policy) Key() string { return p.key }

// Rival returns the name of the equivalent balancer in the simulator, or "".
func (p policy) Rival() string { return p.simulatorRival }

// Steps returns the chain.
func (p policy) Steps() []string {
	if p.chain == nil {
		return []string{keyAuto}
	}
	return p.chain
}

// seedChain returns mod_backhand's example chain. seedBusyChain ignores the load average, and sorts
// by active requests alone.
func seedChain() []string {
	return []string{"removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"}
}

func seedBusyChain() []string {
	return []string{"removeSelf", "byAge 6", "byRandom", "byLogWindow", "byBusyChildren"}
}

// Names of the built-in policies.
const (
	keyIdeal     = "ideal"
	keyAuto      = "auto"
	keyRandom    = "random"
	keySeed      = "seed"
	keySeedBusy  = "seed-busy"
	keyLeastConn = "haproxy-leastconn"
	keyRandom2   = "haproxy-random"
	keyNginx     = "nginx"
	keyApache    = "apache"

	twoChoices = "two-choices" // a simulator model
)

func builtinPolicies() []policy {
	haproxy := func(key, balance, rival string) policy {
		return policy{
			key: key, description: "HAProxy, balance " + balance, kind: kindRival, balance: balance, simulatorRival: rival,
			program: "haproxy", conf: "haproxy.cfg", args: []string{"-db", "-f", "{conf}"},
		}
	}
	return []policy{
		{key: keyIdeal, description: "one front, all queues and true speeds", kind: kindIdeal, simulatorRival: "omniscient"},
		{key: keyAuto, description: "backhand, default chain", kind: kindAgent},
		haproxy(keyLeastConn, "leastconn", "leastconn"),
		haproxy(keyRandom2, "random(2)", twoChoices),
		{
			key: keyNginx, description: "nginx, random two least_conn", kind: kindRival, simulatorRival: twoChoices,
			program: "nginx", conf: "nginx.conf", args: []string{"-e", "{run}/error.log", "-c", "{conf}"},
		},
		{
			key: keyApache, description: "Apache, lbmethod heartbeat", kind: kindRival, simulatorRival: "heartbeat",
			program: "apache2", conf: "apache.conf", args: []string{"-DFOREGROUND", "-f", "{conf}"},
		},
		{key: keyRandom, description: "backhand, byRandom", kind: kindAgent, chain: []string{"byRandom"}},
		{key: keySeed, description: "backhand, the seed chain", kind: kindAgent, chain: seedChain()},
		{key: keySeedBusy, description: "backhand, the seed chain with byBusyChildren", kind: kindAgent, chain: seedBusyChain()},
	}
}

// parseCustomChain parses the value of -chain, NAME=STEP;STEP.
func parseCustomChain(text string) (policy, error) {
	name, steps, ok := strings.Cut(text, "=")
	p := policy{key: name, kind: kindAgent, isCustom: true}
	for s := range strings.SplitSeq(steps, ";") {
		s = strings.TrimSpace(s)
		if s != "" {
			p.chain = append(p.chain, s)
		}
	}
	if !ok || name == "" || len(p.chain) == 0 || strings.ContainsAny(text, "\"\\\n,") {
		return p, fmt.Errorf("-chain %q: want NAME=STEP;STEP, such as 'bare=byAge 6b;byTraffic'", text)
	}
	p.description = "backhand, " + strings.Join(p.chain, ", ")
	return p, nil
}
