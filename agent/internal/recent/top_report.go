package recent

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/gossip/text/human"
)

// MaxMinutes is the longest period of a TopQuery.
const MaxMinutes = numMinutes - 1

// TopQuery asks for the statistics of paths and clients.
type TopQuery struct {
	// Minutes is the number of complete minutes, from 1 to 5, that precede the current one. Default 5.
	Minutes int `json:"minutes,omitempty"`
	Limit   int `json:"limit,omitempty"` // rows per list; default 10
}

// Row has the statistics of a path or client. Latency is the time to the response headers.
type Row struct {
	Name         string  `json:"name"` // host and path, or address
	Requests     uint64  `json:"requests"`
	Rate         float64 `json:"requests_per_second"`
	Errors       uint64  `json:"errors"`        // 5xx, and responses that were cut off
	ClientErrors uint64  `json:"client_errors"` // 4xx
	Timed        uint64  `json:"timed"`         // the requests with a latency; streams have none
	Mean         float64 `json:"mean_seconds"`
	Max          float64 `json:"max_seconds"`
	// Abandoned counts the requests whose clients left during a hang. They are not Errors.
	Abandoned uint64 `json:"abandoned,omitempty"`
}

func (c counts) row(name string) Row {
	return Row{
		Name: name, Requests: uint64(c.requests), Errors: uint64(c.errors), ClientErrors: uint64(c.clientErrors),
		Timed: uint64(c.timed), Mean: c.waitSum / float64(max(c.timed, 1)), Max: float64(c.maxWait),
		Abandoned: uint64(c.abandoned),
	}
}

// add adds a row that covers the given number of seconds.
func (r *Row) add(o Row, seconds float64) {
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

// TopAnswer is one agent's answer to a TopQuery. It has all rows, because a path can lead in the
// cluster without leading on any load balancer.
type TopAnswer struct {
	Seconds   float64 `json:"seconds"`
	Estimated bool    `json:"estimated"`
	Total     Row     `json:"total"`
	Paths     []Row   `json:"paths"`
	Clients   []Row   `json:"clients"`
}

// Top returns the statistics of the requests that this agent received from clients.
func (r *Recorder) Top(q TopQuery, now time.Time) TopAnswer {
	t, elapsed := &r.traffic, now.Sub(r.start)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance(elapsed)
	first := max(t.minute-int64(min(max(cmp.Or(q.Minutes, MaxMinutes), 1), MaxMinutes)), 0)
	answer := TopAnswer{Seconds: (elapsed - time.Duration(first)*time.Minute).Seconds()}
	var minutes []int
	var total counts
	for i := first; i <= t.minute; i++ {
		m := int(i % numMinutes)
		minutes = append(minutes, m)
		total.add(t.totals[m])
		answer.Estimated = answer.Estimated || t.isSampled[m] || t.paths.hasLost[m] || t.clients.hasLost[m]
	}
	answer.Total = total.row("")
	answer.Paths = t.paths.rows(minutes)
	answer.Clients = t.clients.rows(minutes)
	return answer
}

// TopReport has the leading paths and clients of all load balancers.
type TopReport struct {
	Seconds float64 `json:"seconds"` // the longest period that a load balancer covers
	// Estimated is true if requests were sampled, or if there were too many paths or clients to
	// count all.
	Estimated bool   `json:"estimated"`
	Total     Row    `json:"total"`
	Busiest   []Row  `json:"busiest"`
	Slowest   []Row  `json:"slowest"` // by mean latency
	Failing   []Row  `json:"failing"`
	Clients   []Row  `json:"clients"`
	Hosts     []Host `json:"hosts"`
}

// MergeTop adds up the replies to q.
func MergeTop(q TopQuery, replies []Reply[TopAnswer]) TopReport {
	var report TopReport
	paths, clients := map[string]Row{}, map[string]Row{}
	addRows := func(sums map[string]Row, rows []Row, seconds float64) {
		for _, row := range rows {
			sum := sums[row.Name]
			sum.add(row, seconds)
			sums[row.Name] = sum
		}
	}
	for _, r := range replies {
		a := r.Answer
		report.Hosts = append(report.Hosts, r.Host)
		if a.Total.Requests > 0 {
			report.Seconds, report.Estimated = max(report.Seconds, a.Seconds), report.Estimated || a.Estimated
			report.Total.add(a.Total, a.Seconds)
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
	byRequests := func(r Row) float64 { return float64(r.Requests) }
	report.Busiest, report.Clients = rankRows(paths, limit, byRequests), rankRows(clients, limit, byRequests)
	report.Slowest = rankSlowest(paths, limit)
	report.Failing = rankRows(paths, limit, func(r Row) float64 { return float64(r.Errors + r.Abandoned) })
	return report
}

// rankSlowest returns the paths with the highest mean latency. A crawler requests many paths once,
// so those get only a fifth of the rows, unless all paths are like that.
func rankSlowest(paths map[string]Row, limit int) []Row {
	rows := rankRows(paths, len(paths), func(r Row) float64 { return r.Mean })
	if slices.ContainsFunc(rows, func(r Row) bool { return r.Timed > 1 }) {
		singles := 0
		rows = slices.DeleteFunc(rows, func(r Row) bool {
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
func rankRows(all map[string]Row, limit int, score func(Row) float64) []Row {
	rows := []Row{}
	for name, row := range all {
		row.Name = human.Printable(name)
		if score(row) > 0 {
			rows = append(rows, row)
		}
	}
	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(score(b), score(a)), strings.Compare(a.Name, b.Name))
	})
	return rows[:min(limit, len(rows))]
}
