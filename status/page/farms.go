package page

import (
	"cmp"
	"slices"

	"backhand/gossip/finding"
	"backhand/status"
)

// maxChartedFarms is how many farms get charts even though they are healthy.
const maxChartedFarms = 8

// farmPanel shows the traffic of a farm.
type farmPanel struct {
	status.FarmFigures
	Settings   *status.FarmView // state and fallbacks; nil if the farm has no status.FarmView
	IsCritical bool
	ShowCharts bool
}

// FarmPanels returns the farms, largest first. The order changes only when membership does.
func (p page) FarmPanels() (panels []farmPanel) {
	bySize := func(a, b status.FarmFigures) int { return cmp.Compare(b.Members, a.Members) }
	for i, f := range slices.SortedStableFunc(slices.Values(p.AllFarms), bySize) {
		panel := farmPanel{FarmFigures: f, ShowCharts: i < maxChartedFarms}
		if j := slices.IndexFunc(p.Farms, func(v status.FarmView) bool { return v.Name == f.Name }); j >= 0 {
			panel.Settings = &p.Farms[j]
		}
		if j := slices.IndexFunc(p.Verdict.Causes, func(c status.Cause) bool { return c.Farm == f.Name }); j >= 0 {
			panel.ShowCharts = panel.ShowCharts || j < maxChartedFarms
			panel.IsCritical = p.Verdict.Causes[j].Level == finding.LevelErrors
		}
		panels = append(panels, panel)
	}
	return panels
}
