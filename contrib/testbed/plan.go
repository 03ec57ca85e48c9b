package main

import (
	"fmt"
	"slices"
	"time"

	"backhand/contrib/testbed/trace"
)

// options say what is measured.
type options struct {
	scenarios    []scenario
	policies     []policy
	fronts       []int // of the scenario main
	members      int
	slowMembers  int
	reps         int
	warmup       time.Duration
	duration     time.Duration // of a measurement
	lossDuration time.Duration // of the scenario loss
	meanWork     time.Duration // of the works
	load         float64
	seed         uint64
	maxCPUShare  float64 // share of the machine's CPU time above which a row is void
	binary       string  // backhand, if it is not to be built
	jsonFile     string
	untuned      bool // members have no capacity setting
	keepFiles    bool // the folder
	simulate     bool
}

// group is a number of measurements of one trace, which differ in the policy.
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

// scenario is a kind of measurement.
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
	defaultFronts       = 4 // where their number is not what it is about
	defaultBeatInterval = time.Second
	defaultSeconds      = 100
	lightLoad           = .2
	slowdownDuration    = 10 * time.Second
	slowdownInterval    = 25 * time.Second
	cooldownDuration    = 2 * time.Second // for which requests are due after those that count
)

func allScenarios() []scenario {
	of := func(keys ...string) func(policy) bool {
		return func(p policy) bool { return p.isCustom || slices.Contains(keys, p.key) }
	}
	return []scenario{
		// byRandom alone cannot carry this load: the slow members get more than they can do.
		{keyMain, "by number of fronts", func(p policy) bool { return p.key != keyRandom }, mainGroups},
		{keyGossip, "by the time between beats", of(keyIdeal, keyAuto), gossipGroups},
		{keyError, "a member answers 500 in a millisecond", of(keyAuto, keyLeastConn, keyNginx, keyRandom), errorGroups},
		{
			keySlow, "members fall to a tenth of their speed, one every 25 s, for 10 s",
			of(keyIdeal, keyAuto, keyLeastConn, keyNginx), slowGroups,
		},
		{keyLight, "20 % load, all members alike: what the testbed itself adds", of(keyIdeal, keyAuto, keyLeastConn), lightGroups},
		{keyLoss, "hosts lose beats: false alarms, and requests that fail", of(), func(options) []group { return nil }},
	}
}

// defaultScenarios are those that are about the choice, and measured where no others are named: loss takes ten minutes more,
// and says nothing of it.
func defaultScenarios() []scenario {
	return slices.DeleteFunc(allScenarios(), func(s scenario) bool { return s.key == keyLoss })
}

func (s scenario) name() string { return s.key }

func (p policy) name() string { return p.key }

// defaultGroup is the group that the others differ from.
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

// slowdownTimes returns when members fall: each time with as long a time before it that is measured, too.
func (o options) slowdownTimes() (list []time.Duration) {
	for at := o.warmup + slowdownDuration; at+slowdownDuration <= o.warmup+o.duration && len(list) < o.members; at += slowdownInterval {
		list = append(list, at)
	}
	return list
}

func lightGroups(o options) []group {
	g := o.defaultGroup(keyLight)
	g.trace.Slow, g.trace.Antagonist, g.trace.Load = 0, false, lightLoad
	return []group{g}
}

// measurement is one measurement: a policy on a group's trace.
type measurement struct {
	group
	policy policy
	Rep    int // from 0
}

// name is that of its folder, and of the progress.
func (t measurement) name() string {
	return fmt.Sprintf("%d-%s-f%d-%v-%s", t.Rep+1, t.Scenario, t.Fronts, t.Gossip, t.policy.key)
}

// planMeasurements returns all the measurements in their order. Each repetition has traces of its own, which are the same for all
// its policies, and begins with another policy.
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

// maxFronts returns how many hosts there must be for them.
func maxFronts(measurements []measurement) (n int) {
	for _, t := range measurements {
		n = max(n, t.Fronts)
	}
	return n
}

// includesLoss reports whether the scenario loss is among those that are wanted.
func (o options) includesLoss() bool {
	return slices.ContainsFunc(o.scenarios, func(s scenario) bool { return s.key == keyLoss })
}

// activePolicies returns the policies that some scenario is about.
func (o options) activePolicies() []policy {
	return slices.DeleteFunc(slices.Clone(o.policies), func(p policy) bool {
		return !slices.ContainsFunc(o.scenarios, func(s scenario) bool { return s.includes(p) })
	})
}

func (o options) countMeasurements(measurements []measurement) int {
	if o.includesLoss() {
		return len(measurements) + 1 // all its beds at once
	}
	return len(measurements)
}

// estimateDuration returns how long they take, with the time to start everything and to wait for the last answers.
func (o options) estimateDuration(measurements []measurement) time.Duration {
	const overhead = 6 * time.Second
	all := time.Duration(len(measurements)) * (o.warmup + o.duration + cooldownDuration + overhead)
	if o.includesLoss() {
		all += o.warmup + o.lossDuration + overhead
	}
	return all
}

// requiredPrograms returns those that must be installed.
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
