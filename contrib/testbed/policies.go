package main

import (
	"fmt"
	"strings"
)

// policyKind says what stands at the fronts.
type policyKind int

const (
	kindIdeal policyKind = iota // package ideal, at one front, before the members' agents
	kindAgent                   // our agents
	kindRival                   // another proxy, before the origins
)

// policy is a way to choose.
type policy struct {
	key         string
	description string
	kind        policyKind
	chain       []string // of our agents; nil: their default
	isCustom    bool     // by -chain

	program string // of a rival
	conf    string // in conf/
	args    []string
	balance string // HAProxy's

	simulatorRival string // of the simulator, which is the same; "": it plays the chain
}

// Key, Rival and Steps are for the simulator's scenario.
func (p policy) Key() string { return p.key }

// Rival returns which balancer of the simulator it is, or "".
func (p policy) Rival() string { return p.simulatorRival }

// Steps returns the chain.
func (p policy) Steps() []string {
	if p.chain == nil {
		return []string{keyAuto}
	}
	return p.chain
}

// The seed chain as it stands in the documents that the project starts from, and the same with requests under way, which
// are known at once, for the load average of a minute.
func seedChain() []string {
	return []string{"removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"}
}

func seedBusyChain() []string {
	return []string{"removeSelf", "byAge 6", "byRandom", "byLogWindow", "byBusyChildren"}
}

// The policies that are named elsewhere.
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

	twoChoices = "two-choices" // of the simulator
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
		{key: keyAuto, description: "backhand, no chain in the file", kind: kindAgent},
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
		{key: keySeedBusy, description: "backhand, the seed chain by requests under way", kind: kindAgent, chain: seedBusyChain()},
	}
}

// parseCustomChain makes a policy of -chain NAME=STEP;STEP.
func parseCustomChain(text string) (policy, error) {
	name, steps, ok := strings.Cut(text, "=")
	p := policy{key: name, kind: kindAgent, isCustom: true}
	for s := range strings.SplitSeq(steps, ";") {
		if s = strings.TrimSpace(s); s != "" {
			p.chain = append(p.chain, s)
		}
	}
	if !ok || name == "" || len(p.chain) == 0 || strings.ContainsAny(text, "\"\\\n,") {
		return p, fmt.Errorf("-chain %q: want NAME=STEP;STEP, such as 'bare=byAge 6b;byTraffic'", text)
	}
	p.description = "backhand, " + strings.Join(p.chain, ", ")
	return p, nil
}
