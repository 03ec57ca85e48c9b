package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/candidacy"
	"backhand/gossip/text/document"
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

// maxTables limits the tables in a list.
const maxTables = 64

// Parse parses a scenario file's text. name is used only in messages. open returns the contents of
// a recording that the file names. The error is always a *[document.Errors].
func Parse(name, text string, open func(name string) ([]byte, error)) (*Scenario, error) {
	if len(text) > MaxSize {
		return nil, &document.Errors{{File: name, Line: 1, Message: fmt.Sprintf("the file is too large: keep it below %d bytes", MaxSize)}}
	}
	top := document.Read(name, []byte(text), nil)
	p := &parser{open: open, scenario: new(Scenario)}
	if !top.Broken {
		p.readScenario(top)
	}
	if len(top.Errors()) == 0 {
		p.checkTotals(top)
	}
	if err := document.Errors(top.Errors()).OrNil(); err != nil {
		return nil, err
	}
	return p.scenario, nil
}

type parser struct {
	open     func(name string) ([]byte, error)
	scenario *Scenario
}

// errorf records an error about a key. The text continues a sentence that begins with the key.
func errorf(t *document.Section, key, format string, args ...any) {
	t.Errorf(t.LineOf(key), "%s %s", t.FullKey(key), fmt.Sprintf(format, args...))
}

// readList returns up to maxLen values at key, or def. read returns one of them.
func readList[T any](t *document.Section, key string, maxLen int, read func(*document.Section, string, T, T, T) T, def, low, high T) (all []T) {
	for _, e := range t.Each(key, maxLen) {
		all = append(all, read(e, key, def, low, high))
	}
	if all == nil {
		return []T{def}
	}
	return all
}

// readChoice returns the index in words of the key's value, or 0 if it is absent or invalid.
func readChoice(t *document.Section, key string, words ...string) int {
	return slices.Index(words, t.Enum(key, words[0], words...))
}

func readString(t *document.Section, key string) string {
	s, _ := t.String(key, `"text"`)
	return s
}

func readTables(t *document.Section, key string) []*document.Section {
	all := t.Sections(key)
	if len(all) > maxTables {
		errorf(t, key, "has %d tables: use at most %d", len(all), maxTables)
		return nil
	}
	return all
}

func (p *parser) readScenario(top *document.Section) {
	s := p.scenario
	s.Title = readString(top, "title")
	for _, n := range readList(top, "seeds", maxSeeds, (*document.Section).Integer, 1, 0, 1<<53) {
		s.Seeds = append(s.Seeds, uint64(n))
	}
	s.WarmUp = top.Duration("warm_up", 15*time.Second, 0, maxSimulatedTime)
	s.Measure = top.Duration("measure", 45*time.Second, time.Millisecond, maxSimulatedTime)
	s.Delay = top.Duration("delay", 500*time.Microsecond, 0, time.Minute)
	p.readMembers(top.Section("members"))
	p.readAntagonist(top.Section("antagonist"))
	p.readWork(top.Section("work"))
	p.readFronts(top.Section("fronts"))
	p.readArrivals(top.Section("arrivals"))
	p.readGossip(top.Section("gossip"))
	for _, t := range readTables(top, "failure") {
		p.readFailure(t)
	}
	for _, t := range readTables(top, "policy") {
		p.readPolicy(t)
	}
	if len(s.Policies) == 0 && len(top.Errors()) == 0 {
		top.Errorf(1, "no policy is defined: add [[policy]] with chain = [\"auto\"] or rival = \"leastconn\"")
	}
	top.ReportUnknownKeys()
}

func (p *parser) readMembers(t *document.Section) {
	m := &p.scenario.Members
	m.Count = t.Integer("count", 0, 1, maxNodes)
	if m.Count == 0 && !t.Has("count") {
		errorf(t, "count", "is missing: add a setting such as count = 100")
	}
	m.Slots = t.Integer("slots", 1, 1, 100_000)
	m.cpus = t.Integer("cpus", 0, 1, 100_000)
	m.capacity = t.Float("capacity", 0, 0.01, 100_000)
	m.FIFO = readChoice(t, "discipline", "sharing", "fifo") == 1
	m.Workers = t.Integer("workers", 0, 0, 1_000_000)
	left := m.Count
	for _, sub := range readTables(t, "slow") {
		slow := Slow{Count: sub.Integer("count", 1, 1, max(1, left)), Factor: sub.Float("factor", 1, 0.01, 1000)}
		sub.ReportUnknownKeys()
		left -= slow.Count
		m.Slow = append(m.Slow, slow)
	}
	t.ReportUnknownKeys()
}

func (p *parser) readAntagonist(t *document.Section) {
	p.scenario.Antagonist = Antagonist{
		Share:  t.Float("share", 0, 0, 0.99),
		Length: t.Duration("length", 30*time.Second, time.Millisecond, time.Hour),
		Factor: t.Float("factor", 2, 1, 1000),
	}
	t.ReportUnknownKeys()
}

func (p *parser) readWork(t *document.Section) {
	w := &p.scenario.Work
	w.Kind = WorkKind(readChoice(t, "kind", "exponential", "pareto", "constant", "recorded"))
	w.Mean = readList(t, "mean", maxSweepValues, (*document.Section).Duration, 50*time.Millisecond, time.Microsecond, time.Hour)
	w.Alpha = t.Float("alpha", 1.5, 0.1, 10)
	w.CV = t.Float("cv", 2.3, 0.01, 1000)
	if limit := maxCV(w.Alpha); w.Kind == Pareto && w.CV >= limit {
		errorf(t, "cv", "is %v: use less than %.3g, the maximum for a Pareto distribution with "+
			"alpha = %v", w.CV, limit, w.Alpha)
	}
	if w.Kind == Recorded {
		w.Trace = p.readServiceTimes(t)
	}
	readString(t, "file")
	t.ReportUnknownKeys()
}

func (p *parser) readFronts(t *document.Section) {
	f := &p.scenario.Fronts
	f.Count = readList(t, "count", maxSweepValues, (*document.Section).Integer, 1, 1, maxNodes)
	f.Zipf = t.Float("zipf", 0, 0, 10)
	f.Refresh = t.Duration("refresh", 0, time.Millisecond, time.Minute)
	f.Tries = t.Integer("tries", 3, 1, 16)
	f.AreMembers = t.Bool("are_members")
	if f.AreMembers && t.Has("count") {
		errorf(t, "count", "conflicts with are_members, which makes every member a front: remove it")
	}
	t.ReportUnknownKeys()
}

// maxPlausibleLoad is the largest load without a warning. More is probably a percentage.
const maxPlausibleLoad = 3

func (p *parser) readArrivals(t *document.Section) {
	a := &p.scenario.Arrivals
	for _, e := range t.Each("load", maxSweepValues) {
		load := e.Float("load", 0.85, 0.0001, 100)
		a.Load = append(a.Load, load)
		if load > maxPlausibleLoad {
			warning := t.At(e.Line(), "arrivals.load is %v, which is %[1]v times the members' capacity: use %.6g for %[1]v%%", []any{load, load / 100})
			p.scenario.Warnings = append(p.scenario.Warnings, warning.String())
		}
	}
	a.Step = t.Duration("step", time.Second, time.Millisecond, time.Hour)
	numSet := 0
	for _, key := range []string{"load", "rate", "rates", "trace"} {
		if t.Has(key) {
			numSet++
		}
	}
	if numSet > 1 {
		t.Errorf(t.Line(), "arrivals has several of load, rate, rates and trace: set only one")
	}
	if numSet == 0 {
		a.Load = []float64{0.85}
	}
	if t.Has("rate") {
		a.Rates = []float64{t.Float("rate", 1, 0.001, 1e7)}
	}
	if t.Has("rates") {
		a.Rates = p.readRates(t)
	}
	if t.Has("trace") {
		a.Trace = p.readTrace(t)
	}
	t.Get("rate")
	readString(t, "rates")
	readString(t, "trace")
	t.ReportUnknownKeys()
}

func (p *parser) readGossip(t *document.Section) {
	p.scenario.Gossip = Gossip{
		Interval: readList(t, "interval", maxSweepValues, (*document.Section).Duration, time.Second, 10*time.Millisecond, time.Hour),
		Jitter:   t.Float("jitter", 0.1, 0, 0.9),
		Loss:     t.Float("loss", 0, 0, 0.99),
	}
	t.ReportUnknownKeys()
}

func (p *parser) readFailure(t *document.Section) {
	f := Failure{
		Kind:    FailureKind(readChoice(t, "kind", "refuses", "silent", "slow", "errors")),
		At:      t.Duration("at", 0, 0, maxSimulatedTime),
		For:     t.Duration("for", 0, 0, maxSimulatedTime),
		Members: t.Integer("members", 1, 1, max(1, p.scenario.Members.Count)),
		Factor:  t.Float("factor", 10, 0.01, 1e6),
	}
	if !t.Has("kind") {
		errorf(t, "kind", "is missing: use one of refuses, silent, slow, errors")
	}
	if f.Kind != Slowed && t.Has("factor") {
		errorf(t, "factor", "applies only to kind = \"slow\": remove it")
	}
	t.ReportUnknownKeys()
	p.scenario.Failures = append(p.scenario.Failures, f)
}

func (p *parser) readPolicy(t *document.Section) {
	pol := Policy{Name: readString(t, "name"), Rival: strings.ToLower(readString(t, "rival"))}
	for _, step := range t.Strings("chain", `"byAge 6"`) {
		pol.Chain = append(pol.Chain, step.Text)
	}
	t.ReportUnknownKeys()
	switch {
	case t.Has("rival") == t.Has("chain"):
		t.Errorf(t.Line(), "a policy needs either chain or rival: set one of them")
	case t.Has("rival"):
		if !slices.Contains(rivalNames(), pol.Rival) {
			errorf(t, "rival", "is %q: use one of %s", pol.Rival, strings.Join(rivalNames(), ", "))
		}
		if pol.Name == "" {
			pol.Name = pol.Rival
		}
	default:
		p.checkChain(t, &pol)
	}
	for _, other := range p.scenario.Policies {
		if other.Name == pol.Name {
			errorf(t, "name", "%q is used twice: give each policy a unique name", pol.Name)
		}
	}
	p.scenario.Policies = append(p.scenario.Policies, pol)
}

func (p *parser) checkChain(t *document.Section, pol *Policy) {
	if len(pol.Chain) == 0 {
		errorf(t, "chain", "is empty: add steps, such as [\"auto\"]")
	}
	_, errs := candidacy.Builtin().Parse(pol.Chain)
	for _, e := range errs {
		if steps := candidacy.Builtin().Split(e.Text); len(steps) > 1 {
			errorf(t, "chain", `has several steps in %q: list them separately, as ["%s"]`, e.Text, strings.Join(steps, `", "`))
			continue
		}
		errorf(t, "chain", "is invalid: %v", e)
	}
	if pol.Name == "" {
		pol.Name = strings.Join(pol.Chain, ", ")
	}
}

// checkTotals checks the limits that depend on several settings.
func (p *parser) checkTotals(top *document.Section) {
	s := p.scenario
	if s.duration() > maxSimulatedTime {
		top.Errorf(top.LineOf("measure"), "warm_up and measure add up to %v, want at most %v", s.duration(), maxSimulatedTime)
		return
	}
	for _, c := range s.cases() {
		if n := s.arrivalRate(c) * s.duration().Seconds(); n > maxRequests {
			hints := strings.Join(append([]string{""}, s.Warnings...), "; ") // they may explain the error
			top.Errorf(1, "a case would have %.2g requests, want at most %.0g: shorten measure or lower the load%s", n, maxRequests, hints)
			return
		}
	}
	if n := len(s.tasks()); n > 10_000 {
		top.Errorf(1, "the scenario needs %d simulations, want at most 10000", n)
	}
}
