package status

import (
	"slices"
	"strings"
	"time"

	"backhand/gossip/finding"
)

// maxFindings limits how many findings a view shows.
const maxFindings = 64

// Finding is a problem with the cluster, its network or this agent that was detected at run time.
// Problems in the configuration file are reported as warnings instead.
type Finding struct {
	Kind  string    `json:"kind"` // a stable identifier for alerts; see package finding
	Text  string    `json:"text"` // the problem, followed by Remedy
	Since time.Time `json:"since,omitzero"`

	// Level is LevelWell for information. A [View] raises it to at least LevelLook for problems.
	Level Level `json:"level"`
	// Remedy says how to fix the problem. The code that creates the finding sets it.
	Remedy string `json:"remedy,omitempty"`
	// Subject tells findings of one kind apart, such as by their farm or name. It may be empty.
	Subject string `json:"subject,omitempty"`
	// Urgent is set if visitors are affected although their requests may not fail.
	Urgent bool `json:"urgent,omitempty"`
}

func newFinding(f Finding) Finding {
	f.Kind = sanitize(f.Kind)
	f.Text = sanitize(f.Text)
	f.Remedy = sanitize(f.Remedy)
	f.Since = f.Since.Round(0)
	f.Subject = sanitize(f.Subject)
	if !finding.ByName(f.Kind).IsInformation {
		f.Level = max(f.Level, LevelLook)
	}
	return f
}

// cutRemedy returns the text without its remedy, and reports whether it ends with one.
func (f Finding) cutRemedy() (problem string, found bool) {
	problem, found = strings.CutSuffix(f.Text, f.Remedy)
	return strings.TrimRight(problem, ";:. "), found && f.Remedy != ""
}

// problemText returns the text without its remedy.
func (f Finding) problemText() string {
	problem, _ := f.cutRemedy()
	return problem
}

func newFindings(info Info, now time.Time) []Finding {
	list := append(slices.Clone(info.Findings), faultFindings(info.Faults, now)...)
	out := make([]Finding, 0, len(list))
	for _, f := range list[:min(len(list), maxFindings)] {
		out = append(out, newFinding(f))
	}
	return out
}

// findingAgeText returns text such as "for 3 min", or "" if the finding's start is unknown.
func (v View) findingAgeText(f Finding) string {
	if f.Since.IsZero() {
		return ""
	}
	return "for " + formatSeconds(max(0, v.Now.Sub(f.Since)).Seconds())
}

// findingHeadline returns the verdict's text for a kind, or "" if the kind does not affect it.
func findingHeadline(kind, agent string) string {
	k := finding.ByName(kind)
	if k.Headline == "" || k.IsClusterWide {
		return k.Headline
	}
	return agent + " " + k.Headline
}
