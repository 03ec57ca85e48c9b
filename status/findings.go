package status

import (
	"slices"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
)

// maxFindings limits how many findings a view shows.
const maxFindings = 64

func sanitizeFinding(f finding.Finding) finding.Finding {
	f.Kind = human.Printable(f.Kind)
	f.Text = human.Printable(f.Text)
	f.Remedy = human.Printable(f.Remedy)
	f.Since = f.Since.Round(0)
	f.Subject = human.Printable(f.Subject)
	if !finding.ByName(f.Kind).IsInformation {
		f.Level = max(f.Level, finding.LevelLook)
	}
	return f
}

func newFindings(info Info, now time.Time) []finding.Finding {
	list := append(slices.Clone(info.Findings), faultFindings(info.Faults, now)...)
	out := make([]finding.Finding, 0, len(list))
	for _, f := range list[:min(len(list), maxFindings)] {
		out = append(out, sanitizeFinding(f))
	}
	return out
}

// findingHeadline returns the verdict's text for a kind, or "" if the kind does not affect it.
func findingHeadline(kind, agent string) string {
	k := finding.ByName(kind)
	if k.Headline == "" || k.IsClusterWide {
		return k.Headline
	}
	return agent + " " + k.Headline
}
