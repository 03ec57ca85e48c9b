package recent

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/agent/control"
	"backhand/gossip/text/human"
)

// MaxMinutes is the longest period of a control.TopQuery.
const MaxMinutes = numMinutes - 1

func (c counts) row(name string) control.TopRow {
	return control.TopRow{
		Name: name, Requests: uint64(c.requests), Errors: uint64(c.errors), ClientErrors: uint64(c.clientErrors),
		Timed: uint64(c.timed), Mean: c.waitSum / float64(max(c.timed, 1)), Max: float64(c.maxWait),
		Abandoned: uint64(c.abandoned),
	}
}

// addRow adds to r a row that covers the given number of seconds.
func addRow(r *control.TopRow, o control.TopRow, seconds float64) {
	r.Requests = r.Requests + o.Requests
	r.Errors = r.Errors + o.Errors
	r.ClientErrors = r.ClientErrors + o.ClientErrors
	r.Abandoned += o.Abandoned
	r.Rate, r.Max = r.Rate+float64(o.Requests)/max(seconds, 1), max(r.Max, o.Max)
	r.Timed += o.Timed
	if r.Timed > 0 {
		r.Mean += (min(max(o.Mean, 0), o.Max) - r.Mean) * (float64(o.Timed) / float64(r.Timed))
	}
}

// TopAnswer is one agent's answer to a control.TopQuery. It has all rows, because a path can lead in the
// cluster without leading on any front.
type TopAnswer struct {
	Seconds   float64          `json:"seconds"`
	Estimated bool             `json:"estimated"`
	Total     control.TopRow   `json:"total"`
	Paths     []control.TopRow `json:"paths"`
	Clients   []control.TopRow `json:"clients"`
}

// Top returns the statistics of the requests that this agent received from clients.
func (r *Recorder) Top(q control.TopQuery, now time.Time) TopAnswer {
	t, elapsed := &r.traffic, now.Sub(r.start)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance(elapsed)
	first := max(t.minute-int64(min(max(cmp.Or(q.Minutes, MaxMinutes), 1), MaxMinutes)), 0)
	answer := TopAnswer{Seconds: (elapsed - time.Duration(first)*time.Minute).Seconds()}
	clients := &t.clients
	if q.ByUserAgent {
		clients = &t.userAgents
	}
	var minutes []int
	var total counts
	for i := first; i <= t.minute; i++ {
		m := int(i % numMinutes)
		minutes = append(minutes, m)
		total.add(t.totals[m])
		answer.Estimated = answer.Estimated || t.isSampled[m] || t.paths.hasLost[m] || clients.hasLost[m]
	}
	answer.Total = total.row("")
	answer.Paths = t.paths.rows(minutes)
	answer.Clients = clients.rows(minutes)
	return answer
}

// MergeTop adds up the replies to q.
func MergeTop(q control.TopQuery, replies []Reply[TopAnswer]) control.TopReport {
	var report control.TopReport
	paths, clients := map[string]control.TopRow{}, map[string]control.TopRow{}
	addRows := func(sums map[string]control.TopRow, rows []control.TopRow, seconds float64) {
		for _, row := range rows {
			sum := sums[row.Name]
			addRow(&sum, row, seconds)
			sums[row.Name] = sum
		}
	}
	for _, r := range replies {
		a := r.Answer
		report.Hosts = append(report.Hosts, r.QueriedHost)
		if a.Total.Requests > 0 {
			report.Seconds, report.Estimated = max(report.Seconds, a.Seconds), report.Estimated || a.Estimated
			addRow(&report.Total, a.Total, a.Seconds)
			addRows(paths, a.Paths, a.Seconds)
			addRows(clients, a.Clients, a.Seconds)
		}
	}
	// Hosts' minutes begin at different times, so their periods may exceed q.Minutes unequally.
	wanted := min(report.Seconds, 60*float64(min(cmp.Or(q.Minutes, MaxMinutes), MaxMinutes)))
	for i, r := range replies {
		if r.IsFront && r.Problem == "" && r.Answer.Seconds < 0.9*wanted {
			report.Hosts[i].Partial = max(r.Answer.Seconds, 1)
		}
	}
	limit := max(cmp.Or(q.Limit, 10), 1)
	byRequests := func(r control.TopRow) float64 { return float64(r.Requests) }
	report.Busiest, report.Clients = rankRows(paths, limit, byRequests), rankRows(clients, limit, byRequests)
	report.Slowest = rankSlowest(paths, limit)
	report.Failing = rankRows(paths, limit, func(r control.TopRow) float64 { return float64(r.Errors + r.Abandoned) })
	return report
}

// rankSlowest returns the paths with the highest mean latency. A crawler requests many paths once,
// so those get only a fifth of the rows, unless all paths are like that.
func rankSlowest(paths map[string]control.TopRow, limit int) []control.TopRow {
	rows := rankRows(paths, len(paths), func(r control.TopRow) float64 { return r.Mean })
	if slices.ContainsFunc(rows, func(r control.TopRow) bool { return r.Timed > 1 }) {
		singles := 0
		rows = slices.DeleteFunc(rows, func(r control.TopRow) bool {
			if r.Timed > 1 {
				return false
			}
			singles++
			return singles > limit/5
		})
	}
	return rows[:min(limit, len(rows))]
}

// rankRows returns the rows with the highest positive scores.
func rankRows(all map[string]control.TopRow, limit int, score func(control.TopRow) float64) []control.TopRow {
	rows := []control.TopRow{}
	for name, row := range all {
		row.Name = human.Printable(name)
		if score(row) > 0 {
			rows = append(rows, row)
		}
	}
	slices.SortFunc(rows, func(a, b control.TopRow) int {
		return cmp.Or(cmp.Compare(score(b), score(a)), strings.Compare(a.Name, b.Name))
	})
	return rows[:min(limit, len(rows))]
}
