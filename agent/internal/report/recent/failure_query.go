package recent

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"backhand/agent/control"
)

const (
	defaultLimit = 40
	// MaxLimit keeps an answer below the size limit of messages between agents.
	MaxLimit = 500
	// minIDPrefix is the length from which the beginning of an ID matches.
	minIDPrefix = 8
)

// scrubQuery returns q without the credentials and query of its URL.
func scrubQuery(q control.FailureQuery) control.FailureQuery {
	if q.URL != "" {
		host, path := splitURL(q)
		q.URL = host + path
	}
	return q
}

func splitURL(q control.FailureQuery) (host, path string) {
	if q.URL == "" || q.URL[0] == '/' || strings.Contains(cutParameters(q.URL), "://") {
		return splitTarget("", q.URL)
	}
	return splitTarget("", "http://"+q.URL)
}

func limitOf(q control.FailureQuery) int { return min(max(cmp.Or(q.Limit, defaultLimit), 1), MaxLimit) }

// FailureAnswer is one agent's answer to a control.FailureQuery.
type FailureAnswer struct {
	Failures []control.Failure  `json:"failures"`
	Omitted  int                `json:"omitted"` // matches beyond the limit, without hops
	Complete map[string]float64 `json:"complete_seconds"`
	Dropped  []string           `json:"dropped,omitempty"` // see Host
}

// Failures returns the failures that match q. self is the name of this host.
func (r *Recorder) Failures(q control.FailureQuery, self string, now time.Time) FailureAnswer {
	host, path := splitURL(q)
	path = string(appendEscaped(make([]byte, 0, maxPathBytes), path))
	matches := func(f *control.Failure) bool {
		return (q.ID == "" || f.ID == q.ID || (len(q.ID) >= minIDPrefix && strings.HasPrefix(f.ID, q.ID))) &&
			(q.Farm == "" || f.Farm == q.Farm) &&
			(q.Member == "" || f.Member == q.Member || (f.Hop && self == q.Member)) &&
			(q.Status == 0 || f.Status == q.Status) && (q.Since == 0 || f.Age-f.Took <= q.Since) &&
			(host == "" || strings.EqualFold(f.Host, host)) && strings.HasPrefix(f.Path, path)
	}
	answer := FailureAnswer{Complete: map[string]float64{}}
	var own, hops []control.Failure
	for c := range numClasses {
		if classes[c].isRoutine && !q.All && q.ID == "" && q.Status == 0 && q.URL == "" {
			continue
		}
		all, complete := r.failures[c].list(self, c, now.Sub(r.start))
		answer.Complete[classes[c].name] = complete.Seconds()
		if r.failures[c].hasDropped(q.Since, now.Sub(r.start)) {
			answer.Dropped = append(answer.Dropped, classes[c].name)
		}
		for _, f := range all {
			switch {
			case !matches(&f):
			case f.Hop:
				hops = append(hops, f)
			default:
				own = append(own, f)
			}
		}
	}
	answer.Failures = slices.Concat(selectFailures(own, limitOf(q)), selectFailures(hops, limitOf(q)))
	answer.Omitted = max(len(own)-limitOf(q), 0)
	return answer
}

// selectFailures returns at most limit failures, oldest first. It takes the newest failure of each
// kind in turn, so that a frequent one does not hide the others. In a turn, server errors go first.
func selectFailures(all []control.Failure, limit int) []control.Failure {
	type candidate struct {
		*control.Failure
		rank int
	}
	slices.SortStableFunc(all, func(a, b control.Failure) int { return cmp.Compare(a.Age, b.Age) })
	seen, candidates := map[failureKind]int{}, make([]candidate, len(all))
	for i := range all {
		f := &all[i]
		kind := failureKind{f.Status, f.Hop, f.GotCopy, f.Reason, f.Route, f.Farm, f.Member}
		candidates[i] = candidate{f, 2 * seen[kind]}
		seen[kind]++
		if f.Class != classes[serverError].name && f.Class != classes[abandoned].name {
			candidates[i].rank++
		}
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return a.rank - b.rank })
	selected := []control.Failure{}
	for _, c := range candidates[:min(limit, len(candidates))] {
		selected = append(selected, *c.Failure)
	}
	slices.SortStableFunc(selected, func(a, b control.Failure) int { return cmp.Compare(b.Age, a.Age) })
	return selected
}
