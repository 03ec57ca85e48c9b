package page

import (
	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/status"
)

// BannerLevel returns the level that colours the banner. Errors that have ended keep the verdict
// critical for a moment, but a red banner would contradict its headline.
func (p page) BannerLevel() finding.Level {
	if causes := p.Verdict.Causes; len(causes) > 0 && !causes[0].Until.IsZero() {
		return min(p.Verdict.Level, finding.LevelLook)
	}
	return p.Verdict.Level
}

// spareCapacityText describes how many members the farm could lose.
func spareCapacityText(f status.FarmFigures) string {
	switch {
	case f.Members == 0 && f.Rate > f.Errors:
		return "Members are known only to other fronts"
	case f.CanServe == 0:
		return "No member available"
	case f.Spare == nil:
		return "Spare capacity unknown"
	case *f.Spare == 0:
		return "No spare member"
	}
	return human.Plural(*f.Spare, "spare member")
}
