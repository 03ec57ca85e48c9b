package convert

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/text/human"
)

const (
	haproxySections = "global defaults frontend backend listen userlist peers resolvers mailers cache " +
		"program ring http-errors fcgi-app log-forward crt-store"
	haproxyEnvDirectives = "setenv presetenv unsetenv resetenv"
	haproxyMessages      = ".diag .notice .warning .alert"
	// haproxyTuningDirectives affect neither who is admitted nor where requests go.
	haproxyTuningDirectives = "daemon user group uid gid chroot pidfile master-worker nbthread cpu-map " +
		"tune.* profiling.* log log-* option/*log* timeout maxconn retries http-reuse stats/socket " +
		"stats/timeout ssl-default-*-cipher* ssl-dh-param-file compression description"
)

// haproxyParser groups lines into sections, and evaluates variables and conditional blocks.
type haproxyParser struct {
	env     haproxyEnv
	top     directive
	section *directive // top before the first section
	blocks  []conditionalBlock
}

// conditionalBlock is an open .if.
type conditionalBlock struct {
	start   *directive // the .if, or its copy in the current section
	active  truth      // whether the current branch applies
	taken   truth      // whether any branch so far applies
	hasElse bool
}

func parseHAProxy(file, text string) ([]*directive, error) {
	p := &haproxyParser{env: haproxyEnv{variables: map[string]envValue{}}}
	p.section = &p.top
	for i, line := range strings.Split(text, "\n") {
		if err := p.parseLine(file, i+1, line); err != nil {
			return nil, fmt.Errorf("%s:%d: %w", human.Printable(file), i+1, err)
		}
	}
	if len(p.blocks) > 0 {
		d := p.blocks[0].start
		return nil, fmt.Errorf("%s:%d: .if is never closed: add .endif", d.file, d.line)
	}
	return p.top.children, nil
}

func (p *haproxyParser) parseLine(file string, number int, text string) error {
	p.env.variables[".LINE"] = envValue{strconv.Itoa(number), true}
	name := cmp.Or(p.section.arg(0), p.section.name)
	p.env.variables[".SECTION"] = envValue{name, p.section.unresolved == ""}
	line, err := splitHAProxyLine(text, p.env)
	if err != nil || line.words == nil || line.words[0] == "" {
		return err
	}
	d := newDirective(file, number, line.text, line.words)
	d.unresolved = line.unresolved
	if d.matches(".if .elif .else .endif") {
		return p.addConditional(d)
	}
	if d.unresolved != "" && mayUseDefaults(d) {
		env := p.env
		env.useDefaults = true
		if line, err := splitHAProxyLine(text, env); err == nil && line.unresolved == "" {
			d.addNote(Approximated, "its variables have their defaults, which HAProxy's environment may override")
			d.args, d.unresolved = line.words[1:], ""
		}
	}
	if i := slices.Index(d.args, ""); i >= 0 { // HAProxy takes an empty word for the end of the line
		d.args = d.args[:i]
	}
	switch active := p.active(); {
	case active == isFalse:
		return nil
	case strings.ContainsFunc(d.name, func(r rune) bool { return r < ' ' || r > '~' }):
		// Unknown keywords close nothing, and this one could be a damaged access rule.
		return fmt.Errorf("the keyword %+.40q has invisible or non-ASCII characters: remove them", d.name)
	case d.matches(haproxySections):
		p.startSection(d)
		return nil
	case d.matches(haproxyEnvDirectives):
		p.env.apply(d, active == isTrue)
		d.setDefaultNote(NotNeeded, "")
	case d.matches(haproxyMessages):
		d.setDefaultNote(NotNeeded, "")
	case active == isUnknown && d.matches(haproxyTuningDirectives):
		d.addNote(Approximated, "its .if cannot be evaluated, and is assumed to apply")
	default:
		p.closeIfUncertain()
	}
	p.section.children = append(p.section.children, d)
	return nil
}

// active returns whether HAProxy reads the current line.
func (p *haproxyParser) active() truth {
	active := isTrue
	for _, b := range p.blocks {
		active = min(active, b.active)
	}
	return active
}

// closeIfUncertain leaves each open .if with an unknown result unconverted, which closes the
// current section.
func (p *haproxyParser) closeIfUncertain() {
	for _, b := range p.blocks {
		if b.active == isUnknown {
			b.start.defaultNote = conversionNote{}
		}
	}
}

func (p *haproxyParser) startSection(d *directive) {
	// If HAProxy skips d, the rules after .endif belong to the previous section.
	if p.section.matches("defaults frontend backend listen") {
		p.closeIfUncertain()
	}
	p.top.children, p.section = append(p.top.children, d), d
	for i, b := range p.blocks {
		if b.active == isUnknown {
			p.blocks[i].start = new(*b.start)
			d.children = append(d.children, p.blocks[i].start)
		}
	}
	p.closeIfUncertain()
}

// addConditional handles .if, .elif, .else and .endif.
func (p *haproxyParser) addConditional(d *directive) error {
	if d.name == ".if" {
		p.blocks = append(p.blocks, conditionalBlock{start: d})
	}
	switch {
	case len(p.blocks) == 0:
		return fmt.Errorf("%s has no .if: remove it", d.name)
	case len(p.blocks) > maxNestingDepth:
		return fmt.Errorf("blocks are nested more than %d deep: close some", maxNestingDepth)
	}
	p.section.children = append(p.section.children, d)
	d.setDefaultNote(NotNeeded, "")
	b, condition := &p.blocks[len(p.blocks)-1], isTrue
	switch {
	case d.name == ".endif":
		p.blocks = p.blocks[:len(p.blocks)-1]
		return nil
	case b.hasElse:
		return errors.New("a branch follows .else: move or remove it")
	case d.name == ".else":
		b.hasElse = true
	case d.unresolved != "":
		condition = isUnknown
	default:
		condition = evaluateHAProxyCondition(strings.Join(d.args, " "), p.env)
	}
	b.active, b.taken = min(condition, b.taken.not()), max(condition, b.taken)
	if b.active == isFalse {
		d.setDefaultNote(NotNeeded, "this branch does not apply, so its lines are skipped")
	}
	return nil
}
