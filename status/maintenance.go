package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/gossip/finding"
)

// eventStateMaintenance is the State of an event in which visitors got a maintenance page.
const eventStateMaintenance = "maintenance"

// Maintenance is a site that 'backhand maintenance' has closed.
type Maintenance struct {
	Site  string    `json:"site,omitempty"`  // empty for all sites
	Farms []string  `json:"farms,omitempty"` // those that serve no other site
	Until time.Time `json:"until,omitzero"`  // zero for an open end
	By    string    `json:"by"`
}

// Label returns the site, or "all sites".
func (m Maintenance) Label() string { return cmp.Or(m.Site, "all sites") }

// IsClosed reports whether a maintenance has closed all sites of a farm.
func (v *View) IsClosed(farm string) bool {
	return farm != "" && slices.ContainsFunc(v.Maintenance, func(m Maintenance) bool {
		return m.Site == "" || slices.Contains(m.Farms, farm)
	})
}

// maintenanceCauses returns a cause without an alert for each of the first closed sites.
func (cs *clusterStatus) maintenanceCauses() (all []trackedCause) {
	for _, m := range cs.info.Maintenance[:min(len(cs.info.Maintenance), maxCausesPerKind)] {
		c := trackedCause{causeKey: causeKey{causeMaintenance, m.Label()}, Level: finding.LevelLook}
		c.Text, c.What = m.Site+" is closed for maintenance", m.Label()+", by "+m.By
		c.Remedy = strings.TrimSpace("run backhand maintenance off "+m.Site) + " when you are done"
		if m.Site == "" {
			c.Text = "All sites are closed for maintenance"
		} else {
			c.Sites = []string{m.Site}
		}
		if !m.Until.IsZero() {
			c.Explanation = "It ends at " + m.Until.Format("2006-01-02 15:04 MST")
		}
		all = append(all, c)
	}
	return all
}
