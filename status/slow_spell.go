package status

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

const (
	// EventStateSlow is the State of an event in which a farm's pages took far longer than usual.
	EventStateSlow = "slow"

	// A spell needs a message once it has lasted urgentSpellTime, if its slow pages take urgentWait
	// and are urgentShare of the farm's, and several clients have had them meanwhile.
	urgentSpellTime, urgentWait, urgentShare = 5 * time.Minute, 2 * time.Second, 0.1
	// maxSpellTime is how long a spell keeps its times from becoming the usual ones.
	maxSpellTime = 24 * time.Hour
	// spellResumeWindow is how soon after its last slow page a new process continues a spell.
	spellResumeWindow = 5 * time.Minute
	// spellUpdateInterval is how often the text of its event changes.
	spellUpdateInterval = 30 * time.Second

	maxSpeeds = 1024 // the sites and members that are judged in one farm
)

// farmSpeed follows the times of one farm's pages.
type farmSpeed struct {
	speeds map[node.PageSource]*pageSpeed
	// minority judges the whole farm, while no site or member is slow. It notices a few slow kinds
	// of pages, such as a checkout.
	minority pageSpeed
	sample   node.PageTally // the clients' pages that minority has not judged yet
	spell    *slowSpell     // nil while none is slow
	sharedAt time.Time      // when several clients last had slow pages

	// These fade with the time constant urgentSpellTime.
	compared, slow, slowLevels float64
}

// slowSpell is a time in which a site, a member or a minority of a farm's pages is slow.
type slowSpell struct {
	since, until time.Time      // until is the time of the last slow page
	sites        []string       // that are or were slow
	members      []string       // that are slow now
	pages        node.PageTally // of the sites or, if those are not slow, of the members
	isOfMinority bool
	isUrgent     bool
	isRecovering bool // its latest pages are quick, but have not been for long enough to end it

	evidence slowEvidence

	event     *Event
	updatedAt time.Time // of event.Why
}

// IsSlow reports whether the farm is in a slow spell that should not become the norm.
func (h *History) IsSlow(farm string) bool {
	all := h.slowFarms.Load()
	return all != nil && slices.Contains(*all, farm)
}

// recordSpeeds adds the pages of a sample, and begins and ends the slow spells.
func (h *History) recordSpeeds(cs *clusterStatus, pages map[node.PageSource]node.PageTally, elapsed time.Duration) {
	for source, t := range pages {
		if h.speeds[source.Farm] == nil && len(h.speeds) < maxFarms {
			h.speeds[source.Farm] = &farmSpeed{speeds: map[node.PageSource]*pageSpeed{}}
		}
		if p := h.speeds[source.Farm]; p != nil {
			p.add(source, t, cs.now)
		}
	}
	var slowFarms []string
	patience := map[string]time.Duration{}
	for name, p := range h.speeds {
		f := cs.findFarm(name)
		p.fade(elapsed)
		p.updateSpell(cs, f, elapsed)
		f.spell, patience[name] = p.spell, p.findPatience(f, cs.now)
		if p.spell != nil && cs.now.Sub(p.spell.since) < maxSpellTime {
			slowFarms = append(slowFarms, name)
		}
		if len(p.speeds) == 0 && p.spell == nil {
			delete(h.speeds, name)
		}
	}
	h.slowFarms.Store(&slowFarms)
	h.patience.Store(&patience)
}

// findFarm returns the named farm, or an empty one if nothing else is known of it now.
func (cs *clusterStatus) findFarm(name string) *farmStatus {
	if i, ok := slices.BinarySearchFunc(cs.farms, name, func(f *farmStatus, name string) int { return cmp.Compare(f.name, name) }); ok {
		return cs.farms[i]
	}
	return &farmStatus{name: name}
}

func (p *farmSpeed) add(source node.PageSource, t node.PageTally, now time.Time) {
	if t.Compared == 0 || (p.speeds[source] == nil && len(p.speeds) == maxSpeeds) {
		return
	}
	p.speeds[source] = cmp.Or(p.speeds[source], new(pageSpeed))
	p.speeds[source].add(t, now)
	if !source.IsMember {
		p.sample.Add(t)
		p.compared += float64(t.Compared)
		p.slow += float64(t.Slow)
		p.slowLevels += float64(t.SlowLevels)
	}
}

func (p *farmSpeed) fade(elapsed time.Duration) {
	keep := math.Exp(-elapsed.Seconds() / urgentSpellTime.Seconds())
	p.compared, p.slow, p.slowLevels = keep*p.compared, keep*p.slow, keep*p.slowLevels
}

// findSlow returns the present state of a spell, which has no pages if nothing is slow. It leaves out
// members that balancing avoids for their other work, because they get next to no requests.
func (p *farmSpeed) findSlow(f *farmStatus, at time.Time) (now slowSpell) {
	var ofMembers node.PageTally
	now.isRecovering = true
	for source, s := range p.speeds {
		if !s.isSlow {
			continue
		}
		m := f.findMember(source.Name)
		if !source.IsMember {
			now.sites = append(now.sites, source.Name)
			now.pages.Add(s.pages)
		} else if m != nil && (m.canServe() || m.health.LastResort) && !m.member.Other.Avoided {
			now.members = append(now.members, source.Name)
			ofMembers.Add(s.pages)
		} else {
			s.reset()
			continue
		}
		now.isRecovering = now.isRecovering && s.isRecovering(at)
		if now.since.IsZero() || s.onset.first.Before(now.since) {
			now.since = s.onset.first
		}
		if s.lastSlowTime().After(now.until) {
			now.until = s.lastSlowTime()
		}
	}
	now.members = slices.Compact(slices.SortedFunc(slices.Values(now.members), human.CompareNatural))
	now.pages = cmp.Or(now.pages, ofMembers)
	if m := &p.minority; now.pages.Slow > 0 || at.Sub(m.comparedAt) > speedMemory {
		m.reset()
	} else if m.isSlow {
		return slowSpell{since: m.onset.first, until: m.lastSlowTime(), pages: m.pages, isOfMinority: true}
	}
	return now
}

// isDownWithErrors reports whether the farm's pages fail without a wait.
func (f *farmStatus) isDownWithErrors() bool {
	return f.failsEverything() && f.pages.Reason != reasonTimeout && f.traffic.Hanging == 0
}

// findMember returns the member with a printable name, or nil.
func (f *farmStatus) findMember(name string) *memberStatus {
	if i := slices.IndexFunc(f.members, func(m *memberStatus) bool { return human.Printable(m.member.Name) == name }); i >= 0 {
		return f.members[i]
	}
	return nil
}

func (p *farmSpeed) updateSpell(cs *clusterStatus, f *farmStatus, elapsed time.Duration) {
	maps.DeleteFunc(p.speeds, func(_ node.PageSource, s *pageSpeed) bool { return cs.now.Sub(s.comparedAt) > speedMemory })
	p.minority.addToMinority(p.sample, cs.now)
	p.sample = node.PageTally{}
	if f.isDownWithErrors() { // failed pages have no times, so nothing else would end the spell
		p.minority.reset()
		for _, s := range p.speeds {
			s.reset()
		}
	}
	now, events := p.findSlow(f, cs.now), &cs.history.events
	if now.pages.Slow == 0 {
		if s := p.spell; s != nil && s.event != nil {
			s.updateEvent(cs, f)
			events.setEnd(s.event, s.until)
		}
		p.spell = nil
		return
	}
	if p.spell == nil {
		p.spell = &slowSpell{since: now.since, evidence: cs.newSlowEvidence(f, p, now.since)}
	}
	s := p.spell
	if now.until.After(s.until) { // a site with few pages may be the last to recover
		s.until = now.until
	}
	s.members, s.isRecovering = now.members, now.isRecovering
	s.sites = slices.Compact(slices.Sorted(slices.Values(append(s.sites, now.sites...))))
	if now.pages.Slow >= s.pages.Slow {
		s.pages, s.isOfMinority = now.pages, now.isOfMinority
	}
	isGoingOn := cs.now.Sub(s.until) < minLeadTime // members recover at different times
	if (isGoingOn || s.evidence.seconds == 0) && !s.evidence.isFinal {
		s.evidence.add(cs, f, p, elapsed.Seconds())
	}
	wait := node.Level(FiniteOrZero(p.slowLevels / p.slow)).Duration()
	isFelt := wait >= urgentWait && cs.now.Sub(p.sharedAt) < urgentSpellTime && (len(now.sites) > 0 || p.slow >= urgentShare*p.compared)
	s.isUrgent = s.isUrgent || (isFelt && s.until.Sub(s.since) >= urgentSpellTime)

	if s.event == nil {
		e := Event{At: s.since, Farm: human.Printable(f.name), State: EventStateSlow, Why: s.describe(f), Diagnosis: s.evidence.leading.code}
		s.event = events.begin(e, cs.now)
	}
	if cs.now.Sub(s.updatedAt) >= spellUpdateInterval || s.event.Diagnosis != s.evidence.leading.code {
		s.updateEvent(cs, f)
	}
}

func (s *slowSpell) updateEvent(cs *clusterStatus, f *farmStatus) {
	s.updatedAt = cs.now
	cs.history.events.explain(s.event, s.describe(f), s.evidence.leading.diagnosis, s.sites)
}

// label names the sites that are slow. An agent without routes knows them only from beats.
func (s *slowSpell) label(f *farmStatus) string {
	var sites []Site
	for _, name := range s.sites {
		if name != "" {
			sites = append(sites, Site{Name: name})
		}
	}
	return LabelSites(sites, f.label())
}

func (s *slowSpell) namePages() string {
	if s.isOfMinority {
		return "some pages"
	}
	return "pages"
}

// meanwhileText begins the part of a text that says what else has happened.
const meanwhileText = "; meanwhile, "

// describe returns the reason for the spell's event.
func (s *slowSpell) describe(f *farmStatus) string {
	took, usual := s.pages.SlowTime()
	text := s.namePages() + " of " + s.label(f) + " took " + FormatLatency(took.Seconds())
	if s.evidence.leading.code != DiagnosisRelease { // the timeline adds the times before a release from its table
		text += " instead of " + FormatLatency(usual.Seconds())
	}
	return text + s.evidence.describe()
}

// isCurrent reports whether pages are slow now, as far as is known. A spell that has caused a
// message stays so until it ends.
func (s *slowSpell) isCurrent() bool {
	return s.isUrgent || (!s.isRecovering && !s.evidence.mayBeBacklog())
}

// isShared reports whether all hosts are slow without more requests. s may be nil.
func (s *slowSpell) isShared() bool { return s != nil && s.evidence.leading.code == diagnosisShared }

// slowCause returns the cause for a farm in a slow spell.
func (f *farmStatus) slowCause() trackedCause {
	s := f.spell
	took, usual := s.pages.SlowTime()
	c := trackedCause{
		causeKey: causeKey{causeSlowFarm, f.name},
		Level:    finding.LevelLook, Farm: human.Printable(f.name), Since: s.since, IsSlowness: true,
		What: s.namePages() + " take " + FormatLatency(took.Seconds()) + ", usually " + FormatLatency(usual.Seconds()),
	}
	subject := s.label(f)
	if hosts := s.evidence.leading.hosts; len(hosts) > 0 {
		c.Members = hosts[:min(len(hosts), MaxNamedMembers)]
		c.More = len(hosts) - len(c.Members)
		if len(s.sites) == 0 {
			subject = c.SubjectText()
		}
	}
	c.Text, c.resolvedText = subject+" is slow", subject+" was recently slow"
	if strings.Contains(subject, ", ") {
		c.Text, c.resolvedText = subject+" are slow", subject+" were recently slow"
	}
	return c
}
