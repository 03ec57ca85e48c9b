package diagnose

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// maxStatisticAge is the age at which a statistic that is no longer pushed counts as corrected.
const maxStatisticAge = 10 * time.Minute

// statisticRefPattern matches a reference to a statistic in a byStat or byExpr step.
var statisticRefPattern = regexp.MustCompile(`\bstat(?:\.|\(\s*["'])([\w.-]+)`)

// MisspelledStatistics reports, for each farm, the first statistic that is pushed as, say, Load1
// while another member pushes or a chain reads load1.
func MisspelledStatistics(cfg *config.Config, s *node.Snapshot, now time.Time) (out []finding.Finding) {
farms:
	for _, f := range s.Farms {
		var spellings map[string]string // keyed by lowercase name
		for _, m := range f.Members {
			if m.Physical == nil || len(m.Physical.Stats) == 0 {
				continue
			}
			if spellings == nil {
				spellings = statisticsUsedByChains(cfg, f.Name)
			}
			for _, v := range m.Physical.Stats {
				if now.Sub(v.At) > maxStatisticAge {
					continue
				}
				lower := strings.ToLower(v.Name)
				if other := spellings[lower]; other != "" && other != v.Name {
					problem := fmt.Sprintf("%s in farm %s has the statistic %s, but %s is also pushed or used by "+
						"a chain, and names are case-sensitive", m.Name, f.Name, v.Name, other)
					out = append(out, newFinding(finding.Statistic, problem, "use one spelling"))
					continue farms
				}
				spellings[lower] = v.Name
			}
		}
	}
	return out
}

// statisticsUsedByChains returns the statistics that a farm's chains read, keyed by lowercase name.
func statisticsUsedByChains(cfg *config.Config, farm string) map[string]string {
	var steps []string
	for r := range config.BalancedRoutes(cfg) {
		if r.Farm == farm && r.Chain != nil {
			steps = append(steps, r.Chain.Text()...)
		}
	}
	for _, f := range cfg.Farm {
		if f.Name == farm && f.Chain != nil {
			steps = append(steps, f.Chain.Text()...)
		}
	}
	spellings := map[string]string{}
	for _, m := range statisticRefPattern.FindAllStringSubmatch(strings.Join(steps, " "), -1) {
		spellings[strings.ToLower(m[1])] = m[1]
	}
	return spellings
}
