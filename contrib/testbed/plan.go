package main

import (
	"fmt"
	"slices"
	"time"

	"backhand/contrib/testbed/trace"
)

type options struct {
	scenarios    []scenario
	policies     []policy
	fronts       []int // front counts for the main scenario
	members      int
	slowMembers  int
	reps         int
	warmup       time.Duration
	duration     time.Duration // length of one measurement
	lossDuration time.Duration // length of the loss scenario
	meanWork     time.Duration // per request
	load         float64
	seed         uint64
	maxCPUShare  float64 // a measurement that uses more of the machine's CPU is void
	binary       string  // path of backhand; "" builds it
	jsonFile     string
	untuned      bool // members have no capacity setting
	keepFiles    bool // keep the temporary directory
	simulate     bool
}

// group is a set of measurements that share a trace and differ only in policy.
type group struct {
	Scenario string
	Fronts   int
	Gossip   time.Duration
	trace    trace.Spec
}

// title names the group within its scenario.
func (g group) title() string {
	if g.Scenario == keyGossip {
		return fmt.Sprintf("beats every %v", g.Gossip)
	}
	return fmt.Sprintf("F = %d", g.Fronts)
}

// scenario is an experiment that -scenarios can select.
type scenario struct {
	key         string
	description string
	includes    func(policy) bool
	groups      func(options) []group
}

const (
	keyMain   = "main"
	keyGossip = "gossip"
	keyError  = "error"
	keySlow   = "slow"
	keyLight  = "light"
	keyLoss   = "loss"
)

const (
	defaultFronts       = 4 // in scenarios that do not vary it
	defaultBeatInterval = time.Second
	defaultSeconds      = 100
	lightLoad           = .2
	slowdownDuration    = 10 * time.Second
	slowdownInterval    = 25 * time.Second
	cooldownDuration    = 2 * time.Second // the load continues this long after the measured period
)

func allScenarios() []scenario {
	of := func(keys ...string) func(policy) bool {
		return func(p policy) bool { return p.isCustom || slices.Contains(keys, p.key) }
	}
	return []scenario{
		// byRandom alone cannot carry this load, because it overloads the slow members.
		{keyMain, "by number of fronts", func(p policy) bool { return p.key != keyRandom }, mainGroups},
		{keyGossip, "by beat interval", of(keyIdeal, keyAuto), gossipGroups},
		{keyError, "a member returns 500 in a millisecond", of(keyAuto, keyLeastConn, keyNginx, keyRandom), errorGroups},
		{
			keySlow, "members drop to a tenth of their speed, one every 25 s, for 10 s",
			of(keyIdeal, keyAuto, keyLeastConn, keyNginx), slowGroups,
		},
		{keyLight, "20 % load, equal members: the testbed's own overhead", of(keyIdeal, keyAuto, keyLeastConn), lightGroups},
		{keyLoss, "packet loss: false alarms and failed requests", of(), func(options) []group { return nil }},
	}
}

// defaultScenarios omits the loss scenario, which takes ten minutes and does not test balancing.
func defaultScenarios() []scenario {
	return slices.DeleteFunc(allScenarios(), func(s scenario) bool { return s.key == keyLoss })
}

func (s scenario) name() string { return s.key }

func (p policy) name() string { return p.key }

// defaultGroup returns the baseline that each scenario modifies.
func (o options) defaultGroup(scenario string) group {
	return group{scenario, defaultFronts, defaultBeatInterval, trace.Spec{
		Members: o.members, Slots: 4, Slow: o.slowMembers, SlowBy: 3, Antagonist: true,
		MeanWork: o.meanWork, Variation: 2.3, Load: o.load, Duration: o.warmup + o.duration + cooldownDuration,
	}}
}

func mainGroups(o options) (list []group) {
	for _, f := range o.fronts {
		g := o.defaultGroup(keyMain)
		g.Fronts = f
		list = append(list, g)
	}
	return list
}

func gossipGroups(o options) (list []group) {
	for _, t := range []time.Duration{time.Second / 2, time.Second, 5 * time.Second} {
		g := o.defaultGroup(keyGossip)
		g.Gossip = t
		list = append(list, g)
	}
	return list
}

func errorGroups(o options) []group {
	g := o.defaultGroup(keyError)
	g.trace.FailAt = o.warmup
	return []group{g}
}

func slowGroups(o options) []group {
	g := o.defaultGroup(keySlow)
	g.trace.Slowdowns, g.trace.SlowdownDuration = o.slowdownTimes(), slowdownDuration
	return []group{g}
}

// slowdownTimes returns when members slow down. An equally long measured period precedes each.
func (o options) slowdownTimes() (list []time.Duration) {
	for at := o.warmup + slowdownDuration; at+slowdownDuration <= o.warmup+o.duration && len(list) < o.members; at += slowdownInterval {
		list = append(list, at)
	}
	return list
}

func lightGroups(o options) []group {
	g := o.defaultGroup(keyLight)
	g.trace.Slow = 0
	g.trace.Antagonist = false
	g.trace.Load = lightLoad
	return []group{g}
}

// measurement is one run of a policy on a group's trace.
type measurement struct {
	group
	policy policy
	Rep    int // zero-based repetition
}

// name identifies the measurement in directory names and messages.
func (m measurement) name() string {
	return fmt.Sprintf("%d-%s-f%d-%v-%s", m.Rep+1, m.Scenario, m.Fronts, m.Gossip, m.policy.key)
}

// planMeasurements returns all measurements in order. Each repetition has its own traces, shared by
// all policies, and starts with a different policy.
func planMeasurements(o options) (list []measurement) {
	for rep := range o.reps {
		for _, s := range o.scenarios {
			var wanted []policy
			for _, p := range o.policies {
				if s.includes(p) {
					wanted = append(wanted, p)
				}
			}
			for _, g := range s.groups(o) {
				g.trace.Seed, g.trace.Fronts = o.seed+uint64(rep), g.Fronts
				for i := range wanted {
					list = append(list, measurement{g, wanted[(i+rep)%len(wanted)], rep})
				}
			}
		}
	}
	return list
}

// maxFronts returns the number of front hosts that the measurements need.
func maxFronts(measurements []measurement) (n int) {
	for _, t := range measurements {
		n = max(n, t.Fronts)
	}
	return n
}

func (o options) includesLoss() bool {
	return slices.ContainsFunc(o.scenarios, func(s scenario) bool { return s.key == keyLoss })
}

// activePolicies returns the selected policies that at least one selected scenario runs.
func (o options) activePolicies() []policy {
	return slices.DeleteFunc(slices.Clone(o.policies), func(p policy) bool {
		return !slices.ContainsFunc(o.scenarios, func(s scenario) bool { return s.includes(p) })
	})
}

func (o options) countMeasurements(measurements []measurement) int {
	if o.includesLoss() {
		return len(measurements) + 1 // the lossy clusters run concurrently
	}
	return len(measurements)
}

// estimateDuration returns the expected run time, including startup and draining.
func (o options) estimateDuration(measurements []measurement) time.Duration {
	const overhead = 6 * time.Second
	all := time.Duration(len(measurements)) * (o.warmup + o.duration + cooldownDuration + overhead)
	if o.includesLoss() {
		all += o.warmup + o.lossDuration + overhead
	}
	return all
}

func requiredPrograms(o options) []string {
	list := []string{"ip"}
	if o.includesLoss() {
		list = append(list, "nft")
	}
	for _, p := range o.activePolicies() {
		if p.program != "" {
			list = append(list, p.program)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}
