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

// MaxSize is the most bytes a scenario file may have, and each of the recordings that it names.
const (
	MaxSize      = 256 << 10
	MaxRecording = 64 << 20
)

// Bounds of a scenario: what is more takes days, or more memory than there is.
const (
	maxNodes    = 10_000
	maxSeeds    = 100
	maxSweep    = 16 // values of a key that has several
	maxPlay     = 24 * time.Hour
	maxRequests = 1e9 // of one simulation
)

// Parse reads a scenario from a file's text, whose name is only for messages. open returns what is in a recording that the
// file names. The error is always a *[Mistakes].
func Parse(name, text string, open func(name string) ([]byte, error)) (*Scenario, error) {
	p := &parser{open: open, s: new(Scenario)}
	if len(text) > MaxSize {
		p.wrong("%s: the file is too large: keep it below %d bytes", name, MaxSize)
		return nil, &p.Mistakes
	}
	text = strings.ToValidUTF8(string(node.PlainText([]byte(text))), string(utf8.RuneError)) // which counts in strings alone
	text = strings.NewReplacer("\u00a0", " ", "\u200b", "").Replace(text)                    // as they come from a web page
	top := &table{Mistakes: &p.Mistakes, source: &source{file: name, lines: strings.Split(text, "\n")}}
	if _, err := toml.Decode(text, &top.values); err != nil {
		var e toml.ParseError
		if errors.As(err, &e) {
			err = fmt.Errorf("line %d: invalid TOML: %s", e.Position.Line, e.Message)
		}
		p.wrong("%s: %v", name, err)
		return nil, &p.Mistakes
	}
	p.read(top)
	if len(p.Mistakes) == 0 {
		p.checkSums(top)
	}
	if len(p.Mistakes) > 0 {
		return nil, &p.Mistakes
	}
	return p.s, nil
}

type parser struct {
	Mistakes
	open func(name string) ([]byte, error)
	s    *Scenario
}

func (p *parser) read(top *table) {
	s := p.s
	s.Title = top.text("title")
	for _, n := range top.integers("seeds", []int{1}, 0, 1<<53, maxSeeds) {
		s.Seeds = append(s.Seeds, uint64(n))
	}
	s.WarmUp = top.duration("warm_up", 15*time.Second, 0, maxPlay)
	s.Measure = top.duration("measure", 45*time.Second, time.Millisecond, maxPlay)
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
		p.wrong("%s: no policy is defined: add [[policy]] with chain = [\"auto\"] or rival = \"leastconn\"", top.at())
	}
	top.close()
}

func (p *parser) readMembers(t *table) {
	m := &p.s.Members
	m.Count = t.integer("count", 0, 1, maxNodes)
	if m.Count == 0 && !t.has("count") {
		t.bad("count", "is missing: add a setting such as count = 100")
	}
	m.Slots = t.integer("slots", 1, 1, 100_000)
	m.FIFO = t.choice("discipline", "sharing", "fifo") == 1
	m.Workers = t.integer("workers", 0, 0, 1_000_000)
	left := m.Count
	for _, sub := range t.tables("slow") {
		slow := Slow{Count: sub.integer("count", 1, 1, max(1, left)), Factor: sub.number("factor", 1, 0.01, 1000)}
		sub.close()
		left -= slow.Count
		m.Slow = append(m.Slow, slow)
	}
	t.close()
}

func (p *parser) readAntagonist(t *table) {
	p.s.Antagonist = Antagonist{
		Share:  t.number("share", 0, 0, 0.99),
		Length: t.duration("length", 30*time.Second, time.Millisecond, time.Hour),
		Factor: t.number("factor", 2, 1, 1000),
	}
	t.close()
}

func (p *parser) readWork(t *table) {
	w := &p.s.Work
	w.Kind = WorkKind(t.choice("kind", "exponential", "pareto", "constant", "recorded"))
	w.Mean = t.durations("mean", []time.Duration{50 * time.Millisecond}, time.Microsecond, time.Hour, maxSweep)
	w.Alpha = t.number("alpha", 1.5, 0.1, 10)
	w.CV = t.number("cv", 2.3, 0.01, 1000)
	if most := maxCV(w.Alpha); w.Kind == Pareto && w.CV >= most {
		t.bad("cv", "is %v, want less than %.3g: the maximum for a Pareto distribution with "+
			"alpha = %v", w.CV, most, w.Alpha)
	}
	if w.Kind == Recorded {
		w.Trace = p.recordedWorks(t)
	}
	t.text("file")
	t.close()
}

func (p *parser) readFronts(t *table) {
	f := &p.s.Fronts
	f.Count = t.integers("count", []int{1}, 1, maxNodes, maxSweep)
	f.Zipf = t.number("zipf", 0, 0, 10)
	f.Refresh = t.duration("refresh", 0, time.Millisecond, time.Minute)
	f.Tries = t.integer("tries", 3, 1, 16)
	f.AreMembers = t.flag("are_members")
	if f.AreMembers && t.has("count") {
		t.bad("count", "remove it: with are_members, every member is a load balancer")
	}
	t.close()
}

// mostLoad is the overload that somebody may mean; more looks like a percentage.
const mostLoad = 3

func (p *parser) readArrivals(t *table) {
	a := &p.s.Arrivals
	a.Load = t.numbers("load", nil, 0.0001, 100, maxSweep)
	for _, load := range a.Load {
		if load > mostLoad {
			p.s.Warnings = append(p.s.Warnings, fmt.Sprintf("%s: load: is %v, which is %[2]v times "+
				"the members' capacity: use %.6g for %[2]v%%", t.at("load"), load, load/100))
		}
	}
	a.Step = t.duration("step", time.Second, time.Millisecond, time.Hour)
	ways := 0
	for _, key := range []string{"load", "rate", "rates", "trace"} {
		if t.has(key) {
			ways++
		}
	}
	if ways > 1 {
		t.wrong("%s: set only one of load, rate, rates and trace", t.at())
	}
	if ways == 0 {
		a.Load = []float64{0.85}
	}
	if t.has("rate") {
		a.Rates = []float64{t.number("rate", 1, 0.001, 1e7)}
	}
	if t.has("rates") {
		a.Rates = p.recordedRates(t)
	}
	if t.has("trace") {
		a.Trace = p.recordedArrivals(t)
	}
	t.get("rate")
	t.text("rates")
	t.text("trace")
	t.close()
}

func (p *parser) readGossip(t *table) {
	p.s.Gossip = Gossip{
		Interval: t.durations("interval", []time.Duration{time.Second}, 10*time.Millisecond, time.Hour, maxSweep),
		Jitter:   t.number("jitter", 0.1, 0, 0.9),
		Loss:     t.number("loss", 0, 0, 0.99),
	}
	t.close()
}

func (p *parser) readFailure(t *table) {
	f := Failure{
		Kind:    FailureKind(t.choice("kind", "refuses", "silent", "slow", "errors")),
		At:      t.duration("at", 0, 0, maxPlay),
		For:     t.duration("for", 0, 0, maxPlay),
		Members: t.integer("members", 1, 1, max(1, p.s.Members.Count)),
		Factor:  t.number("factor", 10, 0.01, 1e6),
	}
	if !t.has("kind") {
		t.bad("kind", "is missing: use one of refuses, silent, slow, errors")
	}
	if f.Kind != Slowed && t.has("factor") {
		t.bad("factor", "remove it: it applies only to kind = \"slow\"")
	}
	t.close()
	p.s.Failures = append(p.s.Failures, f)
}

func (p *parser) readPolicy(t *table) {
	pol := Policy{Name: t.text("name"), Rival: strings.ToLower(t.text("rival")), Chain: t.texts("chain")}
	t.close()
	switch {
	case t.has("rival") == t.has("chain"):
		t.wrong("%s: set either chain or rival", t.at())
	case t.has("rival"):
		if !slices.Contains(rivalNames(), pol.Rival) {
			t.bad("rival", "is %q, want one of %s", pol.Rival, strings.Join(rivalNames(), ", "))
		}
		if pol.Name == "" {
			pol.Name = pol.Rival
		}
	default:
		p.checkChain(t, &pol)
	}
	for _, other := range p.s.Policies {
		if other.Name == pol.Name {
			t.bad("name", "duplicate name %q: give each policy a unique name", pol.Name)
		}
	}
	p.s.Policies = append(p.s.Policies, pol)
}

func (p *parser) checkChain(t *table, pol *Policy) {
	if len(pol.Chain) == 0 {
		t.bad("chain", "is empty: add steps, such as [\"auto\"]")
	}
	_, errs := candidacy.Builtin().Parse(pol.Chain)
	for _, e := range errs {
		if steps := candidacy.Builtin().Split(e.Text); len(steps) > 1 {
			t.bad("chain", `%q contains several steps: list them separately, as ["%s"]`, e.Text, strings.Join(steps, `", "`))
			continue
		}
		t.bad("chain", "%v", e)
	}
	if pol.Name == "" {
		pol.Name = strings.Join(pol.Chain, ", ")
	}
}

// checkSums checks what no key alone can be blamed for.
func (p *parser) checkSums(top *table) {
	s := p.s
	if s.playTime() > maxPlay {
		p.wrong("%s: warm_up and measure add up to %v, want at most %v", top.at("measure"), s.playTime(), maxPlay)
		return
	}
	for _, c := range s.cases() {
		if n := s.rate(c) * s.playTime().Seconds(); n > maxRequests {
			p.Mistakes = append(p.Mistakes, s.Warnings...) // which may be why
			p.wrong("%s: a case would have %.2g requests, want at most %.0g: shorten measure or "+
				"lower the load", top.at(), n, maxRequests)
			return
		}
	}
	if n := len(s.tasks()); n > 10_000 {
		p.wrong("%s: the scenario needs %d simulations, want at most 10000", top.at(), n)
	}
}
