package recent

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

const (
	defaultLimit = 40
	// MaxLimit keeps an answer below the size limit of messages between agents.
	MaxLimit = 500
	// minIDPrefix is the length from which the beginning of an ID matches.
	minIDPrefix = 8
)

// Failure is a failed request.
type Failure struct {
	Time     time.Time `json:"time,omitzero"` // of its start, by the clock of the agent that asked
	Age      float64   `json:"age_seconds"`
	ID       string    `json:"id"`
	Node     string    `json:"node"`          // the agent that recorded it
	Hop      bool      `json:"hop,omitempty"` // that agent got it from a load balancer
	Class    string    `json:"class"`         // "server", "rejected", "application", "abandoned" or "canceled"
	Client   string    `json:"client"`
	Method   string    `json:"method"`
	Host     string    `json:"host"`
	Path     string    `json:"path"`
	Route    string    `json:"route"`
	Farm     string    `json:"farm"`
	Member   string    `json:"member"`
	Status   int       `json:"status"`
	Reason   string    `json:"reason"` // "" if the member sent the status
	Error    string    `json:"error,omitempty"`
	Attempts int       `json:"attempts"`
	Took     float64   `json:"took_seconds"`
	// GotCopy says that the client got a copy of the page instead of Status.
	GotCopy bool `json:"got_copy,omitempty"`
	// Hops are the records of the same request on the members' agents.
	Hops []Failure `json:"hops,omitempty"`
}

// FailureQuery selects failures. Zero fields match all.
type FailureQuery struct {
	ID     string  `json:"id,omitempty"` // or at least its first 8 characters
	Farm   string  `json:"farm,omitempty"`
	Member string  `json:"member,omitempty"`
	Status int     `json:"status,omitempty"`
	URL    string  `json:"url,omitempty"` // the beginning of a URL or path
	Since  float64 `json:"since_seconds,omitempty"`
	// All includes 4xx responses from members, and clients that disconnected. ID, Status and URL
	// imply it.
	All   bool `json:"all,omitempty"`
	Limit int  `json:"limit,omitempty"` // at most 500; default 40
}

// Scrubbed returns q without the credentials and query of its URL.
func (q FailureQuery) Scrubbed() FailureQuery {
	if q.URL != "" {
		host, path := q.splitURL()
		q.URL = host + path
	}
	return q
}

func (q FailureQuery) splitURL() (host, path string) {
	if q.URL == "" || q.URL[0] == '/' || strings.Contains(cutParameters(q.URL), "://") {
		return splitTarget("", q.URL)
	}
	return splitTarget("", "http://"+q.URL)
}

func (q FailureQuery) limit() int { return min(max(cmp.Or(q.Limit, defaultLimit), 1), MaxLimit) }

// FailureAnswer is one agent's answer to a FailureQuery.
type FailureAnswer struct {
	Failures []Failure          `json:"failures"`
	Omitted  int                `json:"omitted"` // matches beyond the limit, without hops
	Complete map[string]float64 `json:"complete_seconds"`
	Dropped  []string           `json:"dropped,omitempty"` // see Host
}

// Failures returns the failures that match q. self is the name of this host.
func (r *Recorder) Failures(q FailureQuery, self string, now time.Time) FailureAnswer {
	host, path := q.splitURL()
	path = string(appendEscaped(make([]byte, 0, maxPathBytes), path))
	matches := func(f *Failure) bool {
		return (q.ID == "" || f.ID == q.ID || (len(q.ID) >= minIDPrefix && strings.HasPrefix(f.ID, q.ID))) &&
			(q.Farm == "" || f.Farm == q.Farm) &&
			(q.Member == "" || f.Member == q.Member || (f.Hop && self == q.Member)) &&
			(q.Status == 0 || f.Status == q.Status) && (q.Since == 0 || f.Age-f.Took <= q.Since) &&
			(host == "" || strings.EqualFold(f.Host, host)) && strings.HasPrefix(f.Path, path)
	}
	answer := FailureAnswer{Complete: map[string]float64{}}
	var own, hops []Failure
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
	answer.Failures = slices.Concat(selectFailures(own, q.limit()), selectFailures(hops, q.limit()))
	answer.Omitted = max(len(own)-q.limit(), 0)
	return answer
}

// selectFailures returns at most limit failures, oldest first. It takes the newest failure of each
// kind in turn, so that a frequent one does not hide the others. In a turn, server errors go first.
func selectFailures(all []Failure, limit int) []Failure {
	type candidate struct {
		*Failure
		rank int
	}
	slices.SortStableFunc(all, func(a, b Failure) int { return cmp.Compare(a.Age, b.Age) })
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
	selected := []Failure{}
	for _, c := range candidates[:min(limit, len(candidates))] {
		selected = append(selected, *c.Failure)
	}
	slices.SortStableFunc(selected, func(a, b Failure) int { return cmp.Compare(b.Age, a.Age) })
	return selected
}
