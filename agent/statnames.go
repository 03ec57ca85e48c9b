package agent

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/status"
)

// findingStatistic is the kind of a finding: names of pushed statistics differ in their case alone.
const findingStatistic = "statistic"

// statisticRests is after how long one that is not pushed again counts as corrected.
const statisticRests = 10 * time.Minute

// statisticInStep is how byStat and byExpr name one.
var statisticInStep = regexp.MustCompile(`\bstat(?:\.|\(\s*["'])([\w.-]+)`)

// statisticsAlike tells of the first in each farm that is pushed as Load1 while others push, or a chain reads, load1.
func statisticsAlike(cfg *config.Config, s *node.Snapshot, now time.Time) (out []status.Finding) {
farms:
	for _, f := range s.Farms {
		var spelt map[string]string // by its lower case
		for _, m := range f.Members {
			if m.Physical == nil || len(m.Physical.Stats) == 0 {
				continue
			}
			if spelt == nil {
				spelt = statisticsRead(cfg, f.Name)
			}
			for _, v := range m.Physical.Stats {
				if now.Sub(v.At) > statisticRests {
					continue
				}
				lower := strings.ToLower(v.Name)
				if other := spelt[lower]; other != "" && other != v.Name {
					problem := fmt.Sprintf("%s in farm %s has the statistic %s, but %s is also pushed or used by "+
						"a chain, and names are case-sensitive", m.Name, f.Name, v.Name, other)
					out = append(out, newFinding(findingStatistic, problem, "use one spelling"))
					continue farms
				}
				spelt[lower] = v.Name
			}
		}
	}
	return out
}

// statisticsRead returns those that the chains of a farm name, by their lower case.
func statisticsRead(cfg *config.Config, farm string) map[string]string {
	var steps []string
	for r := range farmRoutes(cfg) {
		if r.Farm == farm && r.Chain != nil {
			steps = append(steps, r.Chain.Text()...)
		}
	}
	for _, f := range cfg.Farm {
		if f.Name == farm && f.Chain != nil {
			steps = append(steps, f.Chain.Text()...)
		}
	}
	spelt := map[string]string{}
	for _, m := range statisticInStep.FindAllStringSubmatch(strings.Join(steps, " "), -1) {
		spelt[strings.ToLower(m[1])] = m[1]
	}
	return spelt
}
