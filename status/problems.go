package status

import (
	"cmp"
	"slices"
	"time"

	"backhand/gossip/finding"
)

// problem is the causes that share a headline. The embedded one has the advice.
type problem struct {
	Cause
	Causes []Cause
}

// problems groups the verdict's causes, worst first. Each finding has its own advice.
func (v *View) problems() (all []problem) {
	for _, c := range v.Verdict.Causes {
		i := slices.IndexFunc(all, func(p problem) bool { return p.Headline == c.Headline && c.Finding == "" })
		if i < 0 {
			i, all = len(all), append(all, problem{Cause: c})
		}
		all[i].Causes = append(all[i].Causes, c)
	}
	return all
}

// Reason returns the likely cause of the problem, or else what has been observed.
func (p problem) Reason() string {
	if p.Explanation == "" && len(p.Members) > 0 {
		return p.subjectText() + ": " + p.What
	}
	return cmp.Or(p.Explanation, p.What)
}

// adviceText returns the reason and the remedy as a sentence, or "" if there is neither a diagnosis
// nor a remedy.
func (p problem) adviceText() string {
	switch {
	case p.Remedy != "" && p.Diagnosis != "":
		return p.Explanation + ": " + p.Remedy + "."
	case p.Remedy != "":
		return capitalize(p.Remedy) + " (" + p.Reason() + ")."
	case p.Diagnosis != "":
		return p.Explanation + "."
	}
	return ""
}

// timeText says since when the cause has lasted, or when it has ended.
func (c Cause) timeText(now time.Time) string {
	if !c.Until.IsZero() {
		return "ended at " + formatTimeOfDay(c.Until, now)
	}
	return formatSince(c.Since, now)
}

// BannerLevel returns the level that colours the banner. Errors that have ended keep the verdict
// critical for a moment, but a red banner would contradict its headline.
func (p page) BannerLevel() finding.Level {
	if causes := p.Verdict.Causes; len(causes) > 0 && !causes[0].Until.IsZero() {
		return min(p.Verdict.Level, finding.LevelLook)
	}
	return p.Verdict.Level
}
