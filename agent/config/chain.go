package config

import (
	"cmp"
	"strconv"
	"strings"

	"backhand/candidacy"
)

// readChain returns the chain of a route or farm, the default chain if unset, or nil if invalid.
func (p *parser) readChain(s *section) *candidacy.Chain {
	items := s.Strings("chain", `"byAge 6"`)
	if !s.Has("chain") {
		return p.defaultChain(s)
	}
	if s.IsEmptyList("chain") {
		p.Errorf(s.LineOf("chain"),
			`%s has no steps: remove it to use the default chain, or use ["off"] to disable balancing`,
			s.FullKey("chain"))
	}
	if len(items) == 0 {
		return nil
	}
	lines := make([]string, len(items))
	for i, it := range items {
		lines[i] = it.Text
		if steps := p.registry.Split(it.Text); len(steps) > 1 {
			report := p.Warnf
			if _, err := p.registry.Step(it.Text); err != nil {
				report, lines[i] = p.Errorf, steps[0]
			}
			for n := range steps {
				steps[n] = strconv.Quote(steps[n])
			}
			report(it.Line, "%s has %q as one step: use a separate string for each step, [%s]",
				s.FullKey("chain"), it.Text, strings.Join(steps, ", "))
		}
	}
	c, errs := p.registry.Parse(lines)
	for _, e := range errs {
		at := items[min(max(e.Step, 1), len(items))-1].Line
		p.Errorf(at, "%s: %v", s.FullKey("chain"), e)
	}
	return c
}

// readSharedChain is like readChain, for tables whose chain needs no counters of its own. Those of
// one kind share the default, because a chain takes about 2 KiB.
func (p *parser) readSharedChain(s *section) *candidacy.Chain {
	s.Get("chain")
	if s.Has("chain") {
		return p.readChain(s)
	}
	if p.sharedChains[s.Name()] == nil {
		p.sharedChains[s.Name()] = p.readChain(s)
	}
	return p.sharedChains[s.Name()]
}

func (p *parser) defaultChain(s *section) *candidacy.Chain {
	c, errs := p.registry.Parse([]string{candidacy.Auto})
	for _, e := range errs {
		p.Errorf(s.Line(), "%s has no chain, and the default chain is invalid: %v: set a chain",
			s.Name(), e)
	}
	return c
}

// warnChains reports the advice of package candidacy about explicitly configured chains.
func (p *parser) warnChains() {
	var uses []candidacy.Use
	var tables []*section
	add := func(s *section, c *candidacy.Chain, farm string) {
		if c == nil || !s.Has("chain") {
			return
		}
		u := candidacy.Use{Chain: c, Members: p.staticMemberCount(farm), OnlyPhysicals: p.hasPhysicals(farm) && !p.servesFarm(farm), Busy: p.withAdvice}
		if p.sendsBeats() {
			u.Interval = p.cfg.Gossip.Interval
		}
		uses, tables = append(uses, u), append(tables, s)
	}
	for i, r := range p.cfg.Route {
		add(p.routeTables[i], r.Chain, cmp.Or(r.Farm, cmp.Or(r.InheritedFarms...)))
	}
	for i, f := range p.cfg.Farm {
		if p.athenaTable != nil { // otherwise the chain is unused, which warnFarm reports
			add(p.farmTables[i], f.Chain, f.Name)
		}
	}
	for _, a := range candidacy.Advise(uses) {
		s := tables[a.Use]
		if a.Step == 0 {
			p.Warnf(s.LineOf("chain"), "%s %s", s.FullKey("chain"), a.Text)
		} else {
			p.Warnf(p.lineOfStep(s, a.Step), "%s: %s", s.FullKey("chain"), a.Text)
		}
	}
}

// lineOfStep returns the line of a 1-based chain step. A list element may expand to several steps.
func (p *parser) lineOfStep(s *section, step int) int {
	for _, it := range s.Strings("chain", `"byAge 6"`) {
		if c, errs := p.registry.Parse([]string{it.Text}); errs == nil {
			step -= len(c.Text())
		}
		if step <= 0 {
			return it.Line
		}
	}
	return s.LineOf("chain")
}

// staticMemberCount returns the number of a farm's members, or 0 if other nodes may also serve it.
func (p *parser) staticMemberCount(farm string) int {
	if p.sendsBeats() || p.receivesHeartbeatsFor(farm) {
		return 0
	}
	n := 0
	if i := p.farmPosition(farm); i >= 0 {
		n = len(p.cfg.Farm[i].Member)
	}
	if p.servesFarm(farm) {
		n++
	}
	return n
}
