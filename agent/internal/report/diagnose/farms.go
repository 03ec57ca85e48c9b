package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/spelling"
	"backhand/status"
)

// newFinding returns a finding whose start time is unknown.
func newFinding(kind *finding.Kind, problem, remedy string) finding.Finding {
	return finding.New(kind, problem, remedy, time.Time{})
}

// StartDelay suppresses cluster findings after startup, while peers are still unknown.
const StartDelay = 10 * time.Second

// UnavailableFarms reports routed farms that have no available member.
func UnavailableFarms(
	cfg *config.Config, s *node.Snapshot, problemOf func(farm string) *status.PageProblem, now time.Time,
) (out []finding.Finding) {
	seen := map[string]bool{}
	for r := range config.BalancedRoutes(cfg) {
		if seen[r.Farm] {
			continue
		}
		seen[r.Farm] = true
		report := func(f finding.Finding) { out = append(out, f.About(r.Farm)) }
		triesAny := r.WhenEmpty == "" || r.WhenEmpty == "any"
		f := s.Farm(r.Farm)
		if f == nil || len(f.Members) == 0 {
			report(emptyFarmFinding(r, s))
		} else if down := f.LastResort(now); len(down) > 0 && triesAny && f.Forwards.Down.IsZero() {
			report(lastResortFinding(f, down, problemOf(f.Name), now))
		} else if reason := farmUnavailableReason(f, now); reason != "" {
			problem := fmt.Sprintf("no member of farm %q is available: %s", f.Name, reason)
			report(newFinding(finding.Farm, problem, "start, enable or undrain a member"))
		}
	}
	return out
}

func lastResortFinding(f *node.Farm, down []*node.Member, pages *status.PageProblem, now time.Time) finding.Finding {
	reason := farmUnavailableReason(f, now)
	mayBeMaintenance := pages == nil || pages.Reason == "503" || pages.Reason == "empty"
	if mayBeMaintenance && slices.ContainsFunc(down, func(m *node.Member) bool { return m.Health(now).Maintenance }) {
		problem := fmt.Sprintf("the application of farm %q is in maintenance (%s), and still gets all "+
			"requests", f.Name, reason)
		return newFinding(finding.Farm, problem, "end the maintenance mode when you are done; if there "+
			"is none, check the application and its database")
	}
	problem := fmt.Sprintf("all members of farm %q fail their health check (%s), so requests are "+
		"sent to them as a last resort", f.Name, reason)
	if slices.ContainsFunc(down, func(m *node.Member) bool { return m.Health(now).CheckRejection != 0 }) {
		return newFinding(finding.Farm, problem, "the application answers, so make that page public "+
			"again, or correct check or check_host")
	}
	servesPages := func(m *node.Member) bool { return m.Health(now).State == node.HealthWorking }
	if pages == nil && slices.ContainsFunc(down, servesPages) {
		return newFinding(finding.Farm, problem, "they serve pages, so fix the health check")
	}
	return newFinding(finding.Farm, problem, "check the application and its database")
}

func emptyFarmFinding(r config.Route, s *node.Snapshot) finding.Finding {
	var names []string
	for _, f := range s.Farms {
		if len(f.Members) > 0 {
			names = append(names, f.Name)
		}
	}
	problem := fmt.Sprintf("farm %q of route %s has no members", r.Farm, r.Label())
	remedy := "use one of the existing farms: " + strings.Join(names[:min(len(names), 8)], ", ")
	if suggestion := spelling.Nearest(r.Farm, names); suggestion != "" {
		remedy = fmt.Sprintf("did you mean %q?", suggestion)
	} else if len(names) == 0 {
		remedy = "check that the web servers have a [[serve]] table for it, and run backhand doctor " +
			"to see whether their beats arrive"
	}
	return newFinding(finding.Farm, problem, remedy)
}

// farmUnavailableReason summarizes why no member of f is available, or returns "" if one is.
func farmUnavailableReason(f *node.Farm, now time.Time) string {
	if reason := f.Standing.Reason(); reason != "" {
		return "the farm is " + reason
	}
	count := map[string]int{}
	for _, m := range f.Members {
		reason := m.Unfit()
		switch {
		case reason == "" && m.IsSilent(now):
			reason = "silent"
		case reason == "":
			return ""
		case reason == node.Draining.String():
			reason = "draining (until backhand undrain)"
		}
		count[reason]++
	}
	var all []string
	for reason, n := range count {
		all = append(all, fmt.Sprintf("%d %s", n, reason))
	}
	slices.Sort(all)
	return strings.Join(all[:min(len(all), 4)], ", ")
}

// Demotions reports the demoted members, in one finding per farm.
func Demotions(snap *node.Snapshot) (found []finding.Finding) {
	const maxNames = 5
	const remedy = "check that the application is deployed and configured there"
	for _, f := range snap.Farms {
		var demoted []string
		for _, m := range f.Candidates {
			h := m.Health(snap.Taken)
			if h.Has(node.FaultUnreachable) {
				continue // its errors are failed connections, which the application never saw
			}
			if !m.Demoted.IsZero() && h.State == node.HealthFailing && h.Has(node.FaultErrors|node.FaultRejections) {
				if requests := m.FailingRequests(); len(requests) > 0 {
					demoted = append(demoted, m.Name+" ("+strings.Join(requests[:min(len(requests), 3)], ", ")+")")
				} else {
					demoted = append(demoted, m.Name)
				}
			}
		}
		if len(demoted) > maxNames {
			demoted = append(demoted[:maxNames], "others")
		}
		if len(demoted) > 0 {
			problem := fmt.Sprintf("demoted %s for returning far more errors, 4xx or redirects than the rest of farm %s",
				strings.Join(demoted, ", "), f.Name)
			found = append(found, newFinding(finding.Demoted, problem, remedy).About(f.Name))
		}
	}
	return found
}
