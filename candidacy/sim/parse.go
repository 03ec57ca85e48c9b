package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/BurntSushi/toml"

	"backhand/candidacy"
	"backhand/gossip/node"
)

// Size limits in bytes for a scenario file and for each recording that it names.
const (
	MaxSize      = 256 << 10
	MaxRecording = 64 << 20
)

// Limits of a scenario. Larger ones would take days or exhaust memory.
const (
	maxNodes         = 10_000
	maxSeeds         = 100
	maxSweepValues   = 16 // per setting
	maxSimulatedTime = 24 * time.Hour
	maxRequests      = 1e9 // per simulation
)

// Parse parses a scenario file's text. name is used only in messages. open returns the contents of
// a recording that the file names. The error is always a *[Mistakes].
func Parse(name, text string, open func(name string) ([]byte, error)) (*Scenario, error) {
	p := &parser{open: open, scenario: new(Scenario)}
	if len(text) > MaxSize {
		p.addf("%s: the file is too large: keep it below %d bytes", name, MaxSize)
		return nil, &p.Mistakes
	}
	// Invalid UTF-8 is an error only in strings. The special spaces come from pasted web pages.
	text = strings.ToValidUTF8(string(node.PlainText([]byte(text))), string(utf8.RuneError))
	text = strings.NewReplacer("\u00a0", " ", "\u200b", "").Replace(text)
	top := &tomlTable{Mistakes: &p.Mistakes, source: &tomlSource{file: name, lines: strings.Split(text, "\n")}}
	if _, err := toml.Decode(text, &top.values); err != nil {
		var e toml.ParseError
		if errors.As(err, &e) {
			err = fmt.Errorf("line %d: invalid TOML: %s", e.Position.Line, e.Message)
		}
		p.addf("%s: %v", name, err)
		return nil, &p.Mistakes
	}
	p.readScenario(top)
	if len(p.Mistakes) == 0 {
		p.checkTotals(top)
	}
	if len(p.Mistakes) > 0 {
		return nil, &p.Mistakes
	}
	return p.scenario, nil
}

type parser struct {
	Mistakes
	open     func(name string) ([]byte, error)
	scenario *Scenario
}

func (p *parser) readScenario(top *tomlTable) {
	s := p.scenario
	s.Title = top.stringValue("title")
	for _, n := range top.integers("seeds", []int{1}, 0, 1<<53, maxSeeds) {
		s.Seeds = append(s.Seeds, uint64(n))
	}
	s.WarmUp = top.duration("warm_up", 15*time.Second, 0, maxSimulatedTime)
	s.Measure = top.duration("measure", 45*time.Second, time.Millisecond, maxSimulatedTime)
	s.Delay = top.duration("delay", 500*time.Microsecond, 0, time.Minute)
	p.readMembers(top.table("members"))
	p.readAntagonist(top.table("antagonist"))
	p.readWork(top.table("work"))
	p.readFronts(top.table("fronts"))
	p.readArrivals(top.table("arrivals"))
	p.readGossip(top.table("gossip"))
	for _, t := range top.tables("failure") {
		p.readFailure(t)
	}
	for _, t := range top.tables("policy") {
		p.readPolicy(t)
	}
	if len(s.Policies) == 0 && len(p.Mistakes) == 0 {
		p.addf("%s: no policy is defined: add [[policy]] with chain = [\"auto\"] or rival = \"leastconn\"", top.errorPrefix())
	}
	top.reportUnknownKeys()
}

func (p *parser) readMembers(t *tomlTable) {
	m := &p.scenario.Members
	m.Count = t.integer("count", 0, 1, maxNodes)
	if m.Count == 0 && !t.has("count") {
		t.keyErrorf("count", "is missing: add a setting such as count = 100")
	}
	m.Slots = t.integer("slots", 1, 1, 100_000)
	m.cpus = t.integer("cpus", 0, 1, 100_000)
	m.capacity = t.number("capacity", 0, 0.01, 100_000)
	m.FIFO = t.choice("discipline", "sharing", "fifo") == 1
	m.Workers = t.integer("workers", 0, 0, 1_000_000)
	left := m.Count
	for _, sub := range t.tables("slow") {
		slow := Slow{Count: sub.integer("count", 1, 1, max(1, left)), Factor: sub.number("factor", 1, 0.01, 1000)}
		sub.reportUnknownKeys()
		left -= slow.Count
		m.Slow = append(m.Slow, slow)
	}
	t.reportUnknownKeys()
}

func (p *parser) readAntagonist(t *tomlTable) {
	p.scenario.Antagonist = Antagonist{
		Share:  t.number("share", 0, 0, 0.99),
		Length: t.duration("length", 30*time.Second, time.Millisecond, time.Hour),
		Factor: t.number("factor", 2, 1, 1000),
	}
	t.reportUnknownKeys()
}

func (p *parser) readWork(t *tomlTable) {
	w := &p.scenario.Work
	w.Kind = WorkKind(t.choice("kind", "exponential", "pareto", "constant", "recorded"))
	w.Mean = t.durations("mean", []time.Duration{50 * time.Millisecond}, time.Microsecond, time.Hour, maxSweepValues)
	w.Alpha = t.number("alpha", 1.5, 0.1, 10)
	w.CV = t.number("cv", 2.3, 0.01, 1000)
	if limit := maxCV(w.Alpha); w.Kind == Pareto && w.CV >= limit {
		t.keyErrorf("cv", "is %v, want less than %.3g: the maximum for a Pareto distribution with "+
			"alpha = %v", w.CV, limit, w.Alpha)
	}
	if w.Kind == Recorded {
		w.Trace = p.readServiceTimes(t)
	}
	t.stringValue("file")
	t.reportUnknownKeys()
}

func (p *parser) readFronts(t *tomlTable) {
	f := &p.scenario.Fronts
	f.Count = t.integers("count", []int{1}, 1, maxNodes, maxSweepValues)
	f.Zipf = t.number("zipf", 0, 0, 10)
	f.Refresh = t.duration("refresh", 0, time.Millisecond, time.Minute)
	f.Tries = t.integer("tries", 3, 1, 16)
	f.AreMembers = t.boolValue("are_members")
	if f.AreMembers && t.has("count") {
		t.keyErrorf("count", "remove it: with are_members, every member is a load balancer")
	}
	t.reportUnknownKeys()
}

// maxPlausibleLoad is the largest load without a warning. More is probably a percentage.
const maxPlausibleLoad = 3

func (p *parser) readArrivals(t *tomlTable) {
	a := &p.scenario.Arrivals
	a.Load = t.numbers("load", nil, 0.0001, 100, maxSweepValues)
	for _, load := range a.Load {
		if load > maxPlausibleLoad {
			p.scenario.Warnings = append(p.scenario.Warnings, fmt.Sprintf("%s: load: is %v, which is %[2]v times "+
				"the members' capacity: use %.6g for %[2]v%%", t.errorPrefix("load"), load, load/100))
		}
	}
	a.Step = t.duration("step", time.Second, time.Millisecond, time.Hour)
	numSet := 0
	for _, key := range []string{"load", "rate", "rates", "trace"} {
		if t.has(key) {
			numSet++
		}
	}
	if numSet > 1 {
		t.addf("%s: set only one of load, rate, rates and trace", t.errorPrefix())
	}
	if numSet == 0 {
		a.Load = []float64{0.85}
	}
	if t.has("rate") {
		a.Rates = []float64{t.number("rate", 1, 0.001, 1e7)}
	}
	if t.has("rates") {
		a.Rates = p.readRates(t)
	}
	if t.has("trace") {
		a.Trace = p.readTrace(t)
	}
	t.get("rate")
	t.stringValue("rates")
	t.stringValue("trace")
	t.reportUnknownKeys()
}

func (p *parser) readGossip(t *tomlTable) {
	p.scenario.Gossip = Gossip{
		Interval: t.durations("interval", []time.Duration{time.Second}, 10*time.Millisecond, time.Hour, maxSweepValues),
		Jitter:   t.number("jitter", 0.1, 0, 0.9),
		Loss:     t.number("loss", 0, 0, 0.99),
	}
	t.reportUnknownKeys()
}

func (p *parser) readFailure(t *tomlTable) {
	f := Failure{
		Kind:    FailureKind(t.choice("kind", "refuses", "silent", "slow", "errors")),
		At:      t.duration("at", 0, 0, maxSimulatedTime),
		For:     t.duration("for", 0, 0, maxSimulatedTime),
		Members: t.integer("members", 1, 1, max(1, p.scenario.Members.Count)),
		Factor:  t.number("factor", 10, 0.01, 1e6),
	}
	if !t.has("kind") {
		t.keyErrorf("kind", "is missing: use one of refuses, silent, slow, errors")
	}
	if f.Kind != Slowed && t.has("factor") {
		t.keyErrorf("factor", "remove it: it applies only to kind = \"slow\"")
	}
	t.reportUnknownKeys()
	p.scenario.Failures = append(p.scenario.Failures, f)
}

func (p *parser) readPolicy(t *tomlTable) {
	pol := Policy{Name: t.stringValue("name"), Rival: strings.ToLower(t.stringValue("rival")), Chain: t.stringList("chain")}
	t.reportUnknownKeys()
	switch {
	case t.has("rival") == t.has("chain"):
		t.addf("%s: set either chain or rival", t.errorPrefix())
	case t.has("rival"):
		if !slices.Contains(rivalNames(), pol.Rival) {
			t.keyErrorf("rival", "is %q, want one of %s", pol.Rival, strings.Join(rivalNames(), ", "))
		}
		if pol.Name == "" {
			pol.Name = pol.Rival
		}
	default:
		p.checkChain(t, &pol)
	}
	for _, other := range p.scenario.Policies {
		if other.Name == pol.Name {
			t.keyErrorf("name", "duplicate name %q: give each policy a unique name", pol.Name)
		}
	}
	p.scenario.Policies = append(p.scenario.Policies, pol)
}

func (p *parser) checkChain(t *tomlTable, pol *Policy) {
	if len(pol.Chain) == 0 {
		t.keyErrorf("chain", "is empty: add steps, such as [\"auto\"]")
	}
	_, errs := candidacy.Builtin().Parse(pol.Chain)
	for _, e := range errs {
		if steps := candidacy.Builtin().Split(e.Text); len(steps) > 1 {
			t.keyErrorf("chain", `%q contains several steps: list them separately, as ["%s"]`, e.Text, strings.Join(steps, `", "`))
			continue
		}
		t.keyErrorf("chain", "%v", e)
	}
	if pol.Name == "" {
		pol.Name = strings.Join(pol.Chain, ", ")
	}
}

// checkTotals checks the limits that depend on several settings.
func (p *parser) checkTotals(top *tomlTable) {
	s := p.scenario
	if s.duration() > maxSimulatedTime {
		p.addf("%s: warm_up and measure add up to %v, want at most %v", top.errorPrefix("measure"), s.duration(), maxSimulatedTime)
		return
	}
	for _, c := range s.cases() {
		if n := s.arrivalRate(c) * s.duration().Seconds(); n > maxRequests {
			p.Mistakes = append(p.Mistakes, s.Warnings...) // they may explain the error
			p.addf("%s: a case would have %.2g requests, want at most %.0g: shorten measure or "+
				"lower the load", top.errorPrefix(), n, maxRequests)
			return
		}
	}
	if n := len(s.tasks()); n > 10_000 {
		p.addf("%s: the scenario needs %d simulations, want at most 10000", top.errorPrefix(), n)
	}
}
