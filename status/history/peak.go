package history

import "time"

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

// Peaks holds a [Peak] for each farm.
type Peaks map[string]Peak

func (all Peaks) add(farm string, p Peak) {
	if old, ok := all[farm]; p.Seconds >= minPeakSeconds && (!ok || p.Work/p.Seconds >= old.Work/old.Seconds) {
		all[farm] = p
	}
}

// AddMinutes adds the ten-minute periods that end with one of the minutes from the given time on.
// The minutes must be in order.
func (all Peaks) AddMinutes(minutes []*Record, from time.Time) {
	first := 0
	for last, r := range minutes {
		start := r.Start.Add(time.Minute - PeakLength)
		for minutes[first].Start.Before(start) {
			first++
		}
		if r.Start.Before(from) {
			continue
		}
		for farm := range r.Farms {
			p := Peak{Start: start}
			for _, m := range minutes[first : last+1] {
				p.Add(m.Farms[farm].Demand)
			}
			all.add(farm, p)
		}
	}
}

// AddHour adds the peaks of an hour.
func (all Peaks) AddHour(r *Record) {
	for farm, f := range r.Farms {
		all.add(farm, Peak{r.Start.Add(time.Duration(min(f.PeakEnd, 60))*time.Minute - PeakLength), f.Demand})
	}
}

// sumHour returns the record of the hour that begins at start. minutes must be in order, and should
// begin ten minutes earlier.
func sumHour(start time.Time, minutes []*Record) *Record {
	hour, peaks := &Record{Start: start}, Peaks{}
	for _, m := range minutes {
		if !m.Start.Before(start) {
			hour.Add(m)
		}
	}
	peaks.AddMinutes(minutes, start)
	for name, f := range hour.Farms {
		f.Demand, f.PeakEnd = Demand{}, 0
		if p, ok := peaks[name]; ok {
			f.Demand, f.PeakEnd = p.Demand, p.Start.Add(PeakLength).Sub(start).Minutes()
		}
		hour.Farms[name] = f
	}
	return hour
}
