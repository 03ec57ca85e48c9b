package cell

import (
	"cmp"
	"slices"
	"time"

	"backhand/status"
)

// GroupProblems groups the verdict's causes, worst first. Each finding has its own advice.
func GroupProblems(v *status.View) (all []Problem) {
	for _, c := range v.Verdict.Causes {
		i := slices.IndexFunc(all, func(p Problem) bool { return p.Headline == c.Headline && c.Finding == "" })
		if i < 0 {
			i, all = len(all), append(all, Problem{Cause: c})
		}
		all[i].Causes = append(all[i].Causes, c)
	}
	return all
}

// TimeText says since when the cause has lasted, or when it has ended.
func TimeText(c status.Cause, now time.Time) string {
	if !c.Until.IsZero() {
		return "ended at " + FormatTimeOfDay(c.Until, now)
	}
	return FormatSince(c.Since, now)
}

// Problem is the causes that share a headline. The embedded one has the advice.
type Problem struct {
	status.Cause
	Causes []status.Cause
}

// Reason returns the likely cause of the problem, or else what has been observed.
func (p Problem) Reason() string {
	if p.Explanation == "" && len(p.Members) > 0 {
		return p.SubjectText() + ": " + p.What
	}
	return cmp.Or(p.Explanation, p.What)
}
