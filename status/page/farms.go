package page

import (
	"cmp"
	"fmt"
	"slices"

	"backhand/gossip/finding"
	"backhand/gossip/text/tabular"
	"backhand/status"
)

// farmPanel shows the traffic of a farm.
type farmPanel struct {
	status.FarmFigures
	Settings   *status.FarmView // state and fallbacks; nil if the farm has no status.FarmView
	IsCritical bool
}

// FarmPanels returns the farms, largest first. The order changes only when membership does.
func (p page) FarmPanels() (panels []farmPanel) {
	bySize := func(a, b status.FarmFigures) int { return cmp.Compare(b.Members, a.Members) }
	for _, f := range slices.SortedStableFunc(slices.Values(p.AllFarms), bySize) {
		panel := farmPanel{FarmFigures: f}
		if j := slices.IndexFunc(p.Farms, func(v status.FarmView) bool { return v.Name == f.Name }); j >= 0 {
			panel.Settings = &p.Farms[j]
		}
		if j := slices.IndexFunc(p.Verdict.Causes, func(c status.Cause) bool { return c.Farm == f.Name }); j >= 0 {
			panel.IsCritical = p.Verdict.Causes[j].Level == finding.LevelErrors
		}
		panels = append(panels, panel)
	}
	return panels
}

// figure is a current value of a farm.
type figure struct {
	Name, Value string
	Alert       bool
}

// Figures returns the farm's current values.
func (f farmPanel) Figures() []figure {
	errors, waits := "none", tabular.Missing
	if f.Errors > 0 {
		errors = status.FormatRate(f.Errors) + "/s"
	}
	if f.P99 > 0 && f.Errors < f.Rate/2 { // errors are quick
		waits = status.FormatLatency(f.P50) + ", " + status.FormatLatency(f.P99)
	}
	return []figure{
		{"Requests", status.FormatRate(f.Rate) + "/s", false},
		{"Errors", errors, f.Errors > status.WarningErrorRatio*f.Rate},
		{"Median, slowest 1%", waits, false},
		{"Available", fmt.Sprintf("%d of %d", f.CanServe, f.Members), f.CanServe == 0 && f.Members > 0},
	}
}
