package history

import (
	"slices"
	"time"
)

const (
	// PeakLength is the time over which a peak is measured.
	PeakLength = 10 * time.Minute
	// minPeakSeconds is how much of that must have been observed.
	minPeakSeconds = 8 * 60
)

// Peak is the demand in a farm's busiest ten minutes.
type Peak struct {
	Start time.Time
	Demand
}

// PeakFinder finds the [Peak] of each farm in records that are added in order. The zero value is
// ready to use.
type PeakFinder struct {
	Peaks  map[string]Peak // by farm
	recent []*Record       // the minutes of the last PeakLength
}

func (f *PeakFinder) add(farm string, p Peak) {
	old, ok := f.Peaks[farm]
	if p.Seconds < minPeakSeconds || (ok && p.Work/p.Seconds < old.Work/old.Seconds) {
		return
	}
	if f.Peaks == nil {
		f.Peaks = map[string]Peak{}
	}
	f.Peaks[farm] = p
}

// AddMinute adds the ten minutes that end with r, unless that begins before from.
func (f *PeakFinder) AddMinute(r *Record, from time.Time) {
	start := r.Start.Add(time.Minute - PeakLength)
	f.recent = append(slices.DeleteFunc(f.recent, func(m *Record) bool { return m.Start.Before(start) }), r)
	if r.Start.Before(from) {
		return
	}
	for farm := range r.Farms {
		p := Peak{Start: start}
		for _, m := range f.recent {
			p.Add(m.Farms[farm].Demand)
		}
		f.add(farm, p)
	}
}

// AddHour adds the peaks of an hour.
func (f *PeakFinder) AddHour(r *Record) {
	for name, farm := range r.Farms {
		f.add(name, Peak{r.Start.Add(time.Duration(min(farm.PeakEnd, 60))*time.Minute - PeakLength), farm.Demand})
	}
}

// moveTo moves the peaks into the record of their hour, and returns that.
func (f *PeakFinder) moveTo(hour *Record) *Record {
	for name, farm := range hour.Farms {
		farm.Demand, farm.PeakEnd = Demand{}, 0
		if p, ok := f.Peaks[name]; ok {
			farm.Demand, farm.PeakEnd = p.Demand, p.Start.Add(PeakLength).Sub(hour.Start).Minutes()
		}
		hour.Farms[name] = farm
	}
	clear(f.Peaks)
	return hour
}
