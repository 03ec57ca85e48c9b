package access

import (
	"slices"
	"strconv"
	"time"

	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/rate"
)

var quotaHeaders = [...]string{"X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset"}

// quota is the state of the request's limit with the fewest remaining requests.
type quota struct {
	rule                    *Rate
	limit, remaining, reset int
}

func (*quota) Explain(*filter.Explanation) {}

func (l *Rate) attachQuota(r *filter.Request, q rate.Quota) {
	limiter := r.Site.Limiters[l.Route]
	next := quota{l, limiter.Burst(), limiter.Remaining(q), int((q.Debt + time.Second - 1) / time.Second)}
	if q.Wait > 0 {
		next.remaining = 0
	}
	if old := filter.Find[*quota](r); old == nil {
		r.Attach(new(next))
	} else if next.remaining < old.remaining || q.Wait > 0 {
		*old = next
	}
}

// EditResponse sets the quota headers, unless the application's own have fewer remaining requests.
func (l *Rate) EditResponse(r *filter.Request, res *filter.Response) {
	if !l.Headers {
		return
	}
	q := filter.Find[*quota](r)
	if q == nil || q.rule != l {
		return
	}
	if text, ok := res.Head.Lookup(quotaHeaders[1]); ok {
		if n, err := strconv.Atoi(string(text)); err == nil && n < q.remaining {
			return
		}
	}
	for i := range res.Head.Fields {
		f := &res.Head.Fields[i]
		if slices.ContainsFunc(quotaHeaders[:], func(name string) bool { return headers.EqualFold(f.Name, name) }) {
			f.Named = true // not forwarded
		}
	}
	for i, n := range [...]int{q.limit, q.remaining, q.reset} {
		headers.Add(res.Head, quotaHeaders[i], strconv.Itoa(n))
	}
}
