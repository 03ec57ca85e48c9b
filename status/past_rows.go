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
	From, Until time.Time // in a gap, as far as it reaches within a day
	// Rows has a row for each host and farm, with the values that the history holds. It is empty
	// in a gap.
	Rows     []Row
	Rate     float64
	PageTime time.Duration // 0 if no page was timed
	Pages    uint64
	Failed   uint64
}

// FindPast returns the past at a moment, for a farm or all if that is "". It may wait for the disk.
func FindPast(info Info, at time.Time, farm string, now time.Time) Past {
	store, length := info.History.findStore(), history.Step
	records := slices.DeleteFunc(store.Steps(), func(r *history.Record) bool { return !r.Start.Equal(at.Truncate(length)) })
	if len(records) == 0 {
		length = time.Minute
		records = slices.Collect(store.Minutes(at.Truncate(length), at.Truncate(length).Add(length)))
	}
	if len(records) == 0 && now.Sub(at) > history.MinuteRetention {
		length = time.Hour
		records = slices.Collect(store.Hours(at.Truncate(length), at.Truncate(length).Add(length)))
	}
	if len(records) == 0 {
		return findGap(store, at, length, now)
	}
	var sum pointSum
	r := records[0]
	sum.add(r, TimelineQuery{Farm: farm}, length)
	p := sum.result()
	past := Past{
		From: r.Start, Until: r.Start.Add(length), Rate: p.Rate, Pages: p.Pages, Failed: p.Failed,
		PageTime: time.Duration(p.Time * float64(time.Second)),
	}
	for _, name := range slices.Sorted(maps.Keys(r.Hosts)) {
		past.Rows = appendPastRows(past.Rows, name, narrowHost(r, r.Hosts[name], farm), farm)
	}
	for _, e := range info.listEvents(past.From, now) {
		if e.At.Before(past.Until) {
			past.mark(e)
		}
	}
	return past
}

// findGap returns the past for a moment that has no record of the given length.
func findGap(store *history.Store, at time.Time, length time.Duration, now time.Time) Past {
	const day = 24 * time.Hour
	read := store.Minutes
	if length == time.Hour {
		read = store.Hours
	}
	gap := Past{From: at.Add(-day), Until: at.Add(min(day, now.Sub(at)))}
	for r := range read(gap.From, gap.Until) {
		if r.Start.After(at) {
			gap.Until = r.Start
			break
		}
		gap.From = r.Start.Add(length)
	}
	return gap
}

// mark adds what an event says about hosts to their rows.
func (p *Past) mark(e Event) {
	for i := range p.Rows {
		switch r := &p.Rows[i]; {
		case e.State == EventStateSlow && e.Farm == r.Farm && slices.Contains(e.Hosts, r.Name):
			r.Why = "it was slow, and the others were not"
		case e.State == eventStatePool && e.Member == r.Name:
			r.Why = cmp.Or(r.Why, e.Why)
		}
	}
}

// narrowHost returns a host with only its requests for a farm, unless that is "". Those are not
// stored by host, so it gets the farm's share of the requests to its farms, or to all.
func narrowHost(r *history.Record, h history.Host, farm string) history.Host {
	if farm == "" {
		return h
	}
	var all, served float64
	for name, f := range r.Farms {
		all += f.Requests
		if slices.Contains(strings.Split(h.Farms, "\n"), name) {
			served += f.Requests
		}
	}
	own := r.Farms[farm].Requests
	h.Sent, h.Requests = FiniteOrZero(h.Sent*own/all), FiniteOrZero(h.Requests*own/served)
	return h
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
