package status

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"backhand/status/history"
)

// Past is the cluster as it was during the shortest record that holds a moment.
type Past struct {
	From, Until time.Time
	// Rows has a row for each host and farm, with the values that the history holds. It is empty
	// in a gap.
	Rows     []Row
	Rate     float64
	PageTime time.Duration // 0 if no page was timed
	Pages    uint64
	Failed   uint64
}

// FindPast returns the past at a moment, for a farm or all if that is "". It may wait for the disk.
// h may be nil.
func (h *History) FindPast(at time.Time, farm string) Past {
	store, length := h.findStore(), history.Step
	records := slices.DeleteFunc(store.Steps(), func(r *history.Record) bool { return !r.Start.Equal(at.Truncate(length)) })
	if len(records) == 0 {
		length = time.Minute
		records = store.Minutes(at.Truncate(length), at.Truncate(length).Add(length))
	}
	if len(records) == 0 && len(store.Minutes(at.Add(-24*time.Hour), at)) == 0 { // otherwise it is a gap
		length = time.Hour
		records = store.Hours(at.Truncate(length), at.Truncate(length).Add(length))
	}
	if len(records) == 0 {
		return Past{From: at, Until: at}
	}
	r, p := records[0], newPoint(records, farm, length)
	past := Past{
		From: r.Start, Until: r.Start.Add(length), Rate: p.Rate, Pages: p.Pages, Failed: p.Failed,
		PageTime: time.Duration(p.Time * float64(time.Second)),
	}
	for _, name := range slices.Sorted(maps.Keys(r.Hosts)) {
		past.Rows = appendPastRows(past.Rows, name, r.Hosts[name], farm)
	}
	return past
}

// appendPastRows appends the rows of a host. The history does not divide its load among its farms,
// so the first row has all of it.
func appendPastRows(rows []Row, name string, h history.Host, farm string) []Row {
	const memoryScale, minOtherWork = 1 << 30, 0.2
	p := newHostPoint(h)
	row := Row{Name: name, Physical: h.Role == history.Static, WatchOnly: h.Role == history.Watch, Condition: p.Condition, Busy: &p.Busy}
	row.State = cmp.Or(map[Condition]State{Lost: Down, Aside: Draining}[p.Condition], Up)
	if h.Farms != "" {
		row.Rate = p.Rate
	}
	if h.Measured > 0 {
		row.Host = &Host{
			Load: h.Load / h.Measured, CPUIdle: 1 - p.CPU, Dispatched: h.Sent / h.Measured,
			MemTotal: memoryScale, MemAvailable: uint64(memoryScale * (1 - p.Memory)), DiskUsed: p.Disk, DiskPath: p.DiskPath,
		}
		if p.Other >= minOtherWork {
			row.Host.OtherWork, row.Host.OtherWorkShare = true, p.Other
			row.Host.OtherWorkKind, row.Host.OtherWorkUnit = p.OtherKind, p.OtherUnit
		}
	} else if p.Condition == Lost && !row.Physical {
		row.State = Stale
	}
	for row.Farm = range strings.SplitSeq(h.Farms, "\n") {
		if row.Farm == "" || isSelected(row.Farm, farm) {
			rows = append(rows, row)
			row.Rate, row.Busy = 0, nil
		}
	}
	return rows
}
