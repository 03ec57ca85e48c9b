package gossip

import (
	"strings"
	"time"
)

// doctorShown is how long a doctor stays in the table after its last beat. In that time it looks
// for itself on the status pages of its peers.
const doctorShown = 20 * time.Second

// isDoctor reports whether the entry comes from the test beats of package doctor, of any release.
func (e *tableEntry) isDoctor() bool {
	return e.leaving && len(e.farms) == 0 && strings.HasPrefix(e.name, "doctor on ")
}

// removeFinishedDoctors removes the doctors that have stopped sending beats.
func (g *Gossiper) removeFinishedDoctors(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.table.removeFunc(func(e *tableEntry) bool {
		return e.isDoctor() && now.Sub(e.receivedAt) > e.interval+doctorShown
	})
}
