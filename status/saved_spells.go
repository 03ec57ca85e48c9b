package status

import (
	"cmp"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// SavedSpell is a slow spell that outlives a restart. On a quiet site, the new process would need
// minutes to notice it again, and would report a recovery meanwhile. Its JSON keys are part of the
// state directory.
type SavedSpell struct {
	Farm     string            `json:"farm"`
	Since    time.Time         `json:"since"`
	Until    time.Time         `json:"until"`
	Sources  []node.PageSource `json:"sources"` // none if a minority is slow
	Usual    UsualPages        `json:"usual"`
	Pages    node.PageTally    `json:"pages"`
	IsUrgent bool              `json:"urgent,omitempty"`

	Diagnosis   string   `json:"diagnosis"`
	Explanation string   `json:"explanation"`
	Remedy      string   `json:"remedy"`
	Account     string   `json:"account"`
	Hosts       []string `json:"hosts,omitempty"`
}

// SaveSpells returns the open slow spells, sorted by farm.
func (h *History) SaveSpells() (all []SavedSpell) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for farm, p := range h.speeds {
		s := p.spell
		if s == nil {
			continue
		}
		d, now := s.evidence.leading, time.Now()
		saved := SavedSpell{
			Farm: farm, Since: toWallClock(s.since, now), Until: toWallClock(s.until, now),
			Pages: s.pages, Usual: p.minority.usual, IsUrgent: s.isUrgent,
			Diagnosis: d.code, Explanation: d.explanation, Remedy: d.remedy, Account: s.evidence.describe(), Hosts: d.hosts,
		}
		for source, speed := range p.speeds {
			if speed.isSlow {
				saved.Sources = append(saved.Sources, source)
			}
		}
		all = append(all, saved)
	}
	slices.SortFunc(all, func(a, b SavedSpell) int { return cmp.Compare(a.Farm, b.Farm) })
	return all
}

// ResumeSpells continues the spells that have had a slow page lately. They keep their diagnosis,
// because the new process does not know the time before them. Call it once, before Run.
func (h *History) ResumeSpells(all []SavedSpell, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, saved := range all {
		if age := now.Sub(saved.Until); age < 0 || age > spellResumeWindow {
			continue
		}
		p := &farmSpeed{speeds: map[node.PageSource]*pageSpeed{}}
		slow := pageSpeed{isSlow: true, onset: lead{first: saved.Since}, pages: saved.Pages, comparedAt: now, slowAt: saved.Until}
		for _, source := range saved.Sources {
			source.Name = human.Printable(source.Name)
			p.speeds[source] = new(slow)
		}
		p.minority = slow // until a slow source resets it
		p.minority.usual = saved.Usual
		d := diagnosis{
			human.Printable(saved.Diagnosis), human.Printable(saved.Explanation), human.Printable(saved.Remedy), saved.Account, sanitizeAll(saved.Hosts),
		}
		p.spell = &slowSpell{since: saved.Since, until: saved.Until, isUrgent: saved.IsUrgent, evidence: slowEvidence{
			isFinal: true, leading: leadingDiagnosis{diagnosis: d},
		}}
		h.speeds[saved.Farm] = p
	}
}
