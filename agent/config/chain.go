package config

import (
	"cmp"
	"strconv"
	"strings"

	"backhand/candidacy"
)

// readChain returns the chain of a route, or of a farm, the default one if it has none, or nil if it is wrong.
func (p *parser) readChain(s *section) *candidacy.Chain {
	items := s.Texts("chain", `"byAge 6"`)
	if !s.Has("chain") {
		return p.defaultChain(s)
	}
	if s.Empty("chain") {
		p.Wrong(s.LineOf("chain"),
			`%s has no steps: remove it to use the default chain, or use ["off"] to disable balancing`,
			s.Full("chain"))
	}
	if len(items) == 0 {
		return nil
	}
	lines := make([]string, len(items))
	for i, it := range items {
		lines[i] = it.Text
		if steps := p.reg.Split(it.Text); len(steps) > 1 {
			note := p.Odd
			if _, err := p.reg.Step(it.Text); err != nil {
				note, lines[i] = p.Wrong, steps[0]
			}
			for n := range steps {
				steps[n] = strconv.Quote(steps[n])
			}
			note(it.Line, "%s has %q as one step: use a separate string for each step, [%s]",
				s.Full("chain"), it.Text, strings.Join(steps, ", "))
		}
	}
	c, errs := p.reg.Parse(lines)
	for _, e := range errs {
		at := items[min(max(e.Step, 1), len(items))-1].Line
		p.Wrong(at, "%s: %v", s.Full("chain"), e)
	}
	return c
}

// defaultChain returns the chain of those that have none of their own.
func (p *parser) defaultChain(s *section) *candidacy.Chain {
	c, errs := p.reg.Parse(candidacy.DefaultChain())
	for _, e := range errs {
		p.Wrong(s.Line(), "%s has no chain, and the default chain is invalid: %v: set a chain",
			s.Name(), e)
	}
	return c
}

// warnChains passes on what package candidacy says of the chains that the user has written.
func (p *parser) warnChains() {
	var uses []candidacy.Use
	var tables []*section
	add := func(s *section, c *candidacy.Chain, farm string) {
		if c == nil || !s.Has("chain") {
			return
		}
		u := candidacy.Use{Chain: c, Members: p.membersOf(farm), OnlyPhysicals: p.hasPhysicals(farm) && !p.serves(farm), Busy: p.advice}
		if p.sends() {
			u.Interval = p.cfg.Gossip.Interval
		}
		uses, tables = append(uses, u), append(tables, s)
	}
	for i, r := range p.cfg.Route {
		add(p.route[i], r.Chain, cmp.Or(r.Farm, cmp.Or(r.InheritedFarms...)))
	}
	for i, f := range p.cfg.Farm {
		if p.athena != nil { // else it is not used, which warnFarm says
			add(p.farm[i], f.Chain, f.Name)
		}
	}
	for _, a := range candidacy.Advise(uses) {
		if s := tables[a.Use]; a.Step == 0 {
			p.Odd(s.LineOf("chain"), "%s %s", s.Full("chain"), a.Text)
		} else {
			p.Odd(p.lineOfStep(s, a.Step), "%s: %s", s.Full("chain"), a.Text)
		}
	}
}

// lineOfStep returns where a step stands, counted from 1. One element of the list may stand for several.
func (p *parser) lineOfStep(s *section, step int) int {
	for _, it := range s.Texts("chain", `"byAge 6"`) {
		if c, errs := p.reg.Parse([]string{it.Text}); errs == nil {
			step -= len(c.Text())
		}
		if step <= 0 {
			return it.Line
		}
	}
	return s.LineOf("chain")
}

// membersOf returns how many members a farm has, if that is known from the file: if no other node can serve it; else 0.
func (p *parser) membersOf(farm string) int {
	if p.sends() || p.hears(farm) {
		return 0
	}
	n := 0
	for _, f := range p.cfg.Farm {
		if f.Name == farm {
			n += len(f.Member)
		}
	}
	if p.serves(farm) {
		n++
	}
	return n
}
