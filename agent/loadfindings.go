package agent

import (
	"fmt"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/status"
)

const (
	findingDemoted  = "demoted"
	findingOverload = "overload"
	// reportDemotionAfter hides the moment in which a farm-wide error has reached only one member.
	reportDemotionAfter = 2 * time.Second
	// reportDemotionFrom is a share that three bad results by chance do not reach.
	reportDemotionFrom = 0.1
)

// loadFindings reports the demoted and the overloaded members, in one finding per farm and kind.
func loadFindings(snap *node.Snapshot) (found []status.Finding) {
	for _, f := range snap.Farms {
		var demoted, overloaded []string
		for _, m := range f.Candidates {
			mix := m.StatusMix()
			if !m.Demoted.IsZero() && mix.Failed+mix.Rejected > reportDemotionFrom &&
				snap.Taken.Sub(m.Demoted) >= reportDemotionAfter {
				demoted = append(demoted, m.Name)
			}
			if _, _, queued := m.Counts(); queued > 0 {
				overloaded = append(overloaded, m.Name)
			}
		}
		add := func(kind, format, remedy string, names []string) {
			const maxNames = 5
			if len(names) > maxNames {
				names = append(names[:maxNames], "others")
			}
			if len(names) > 0 {
				problem := fmt.Sprintf(format, strings.Join(names, ", "), f.Name)
				found = append(found, newFinding(kind, problem, remedy))
			}
		}
		add(findingDemoted, "demoted %s for returning far more errors, 4xx or redirects than the rest of "+
			"farm %s", "check that the application is deployed and configured there", demoted)
		add(findingOverload, "requests are queued at %s because farm %s is overloaded",
			"add servers if this lasts", overloaded)
	}
	return found
}
