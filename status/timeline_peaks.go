package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"backhand/status/history"
)

// Peak says whether a farm would have survived the loss of its largest member in its busiest ten
// minutes.
type Peak struct {
	Farm     string    `json:"farm"`
	At       time.Time `json:"at"`
	Until    time.Time `json:"until"`
	Rate     float64   `json:"requests_per_second"`
	Busy     float64   `json:"busy"`
	Survives string    `json:"survives"` // "yes", "no" or "unknown"
	Text     string    `json:"text"`
	Answer   string    `json:"answer"`
}

// addPeaks sets t.Peaks and t.MissingPeaks for the farms that r selects. t.Entries must be set.
func (t *Timeline) addPeaks(r *timelineReader) {
	t.Peaks = []Peak{}
	for _, name := range slices.Sorted(maps.Keys(t.farms)) {
		p := r.peaks.Peaks[name]
		if !r.hasFarm(name) || t.farms[name].Requests == 0 {
			continue
		}
		if p.Requests == 0 {
			t.MissingPeaks = append(t.MissingPeaks, t.explainMissingPeak(name))
			continue
		}
		peak := Peak{Farm: name, At: p.Start, Until: p.Start.Add(history.PeakLength), Rate: p.Requests / p.Seconds, Busy: min(p.Busy/p.Seconds, 1)}
		peak.Survives, peak.Answer = judgeLoss(p.Demand)
		peak.Text = fmt.Sprintf("The busiest ten minutes of %s had %s requests/s", t.labelFarm(name), FormatRate(peak.Rate))
		if peak.Answer != unmeasuredAnswer { // otherwise Busy counts only the CPUs
			peak.Text += ", and its hosts were " + FormatWholePercent(peak.Busy) + " busy"
		}
		peak.Text += "."
		isOverload := func(e Entry) bool { return e.Diagnosis == diagnosisOverload && e.Farm == name }
		if peak.Survives != "no" && slices.ContainsFunc(t.Entries, isOverload) { // a mean hides a short crowd
			peak.Survives = "no"
			peak.Answer = "But a burst of requests was too much even for all web servers, so do not count on surviving the loss of one."
		}
		t.Peaks = append(t.Peaks, peak)
	}
	slices.SortStableFunc(t.Peaks, func(a, b Peak) int { return cmp.Compare(b.Busy, a.Busy) })
}

func (t *Timeline) explainMissingPeak(farm string) string {
	text := "It is unknown whether " + t.labelFarm(farm) + " would survive the loss of a web server: "
	isStatic := func(l Lane) bool { return l.Role == history.Static && slices.Contains(l.Farms, farm) }
	if t.farms[farm].Demand.Seconds == 0 && slices.ContainsFunc(t.Hosts, isStatic) {
		return text + "set the capacity of each static server to tell."
	}
	return text + "that takes ten minutes with requests, and without slowness or an outage."
}

const unmeasuredAnswer = "It is unknown whether it would have survived the loss of a web server, because the others were " +
	"never seen to do that much. To tell, set capacity in [[serve]], or drain one for some minutes at a busy time."

// judgeLoss says whether a farm would have survived the loss of its largest member.
func judgeLoss(d history.Demand) (survives, answer string) {
	least, most := d.Least/d.Seconds, d.Most/d.Seconds
	isMostly := func(seconds float64) bool { return seconds > d.Seconds/2 }
	switch {
	case isMostly(d.OneMember):
		return "no", "It has only one web server, and would not survive its loss."
	case least >= 1:
		survives, answer = "no", "It would not have survived the loss of a web server: the others would have been full."
	case least >= minLoadForWaits:
		survives, answer = "no", "Do not count on surviving the loss of a web server: the others would have been at least "+FormatWholePercent(least)+" busy."
	case least > maxLoadAfterLoss:
		survives, answer = "unknown", "The loss of a web server would have been close: the others would have been at least "+FormatWholePercent(least)+" busy."
	case most > maxLoadAfterLoss:
		return "unknown", unmeasuredAnswer
	default:
		survives, answer = "yes", "It would have survived the loss of a web server: the others would have been at most "+FormatWholePercent(max(most, 0.01))+" busy."
	}
	switch {
	case survives == "yes" && most > 1.5*least+0.1:
		answer += " That bound is high, because it counts only the workers that were seen at work."
	case isMostly(d.SharedCPUs):
		answer += " That includes the CPUs that their other sites use."
	case isMostly(d.Unequal):
		answer += " The largest is worth much more than the others."
	}
	if survives == "yes" && isMostly(d.OneFront) {
		answer += " It has only one front, though."
	}
	return survives, answer
}
