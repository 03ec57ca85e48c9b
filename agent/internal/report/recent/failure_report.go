package recent

import (
	"cmp"
	"math"
	"slices"
	"time"

	"backhand/agent/control"
	"backhand/gossip/text/human"
)

// Reply is the answer of one host, or the reason why there is none.
type Reply[T any] struct {
	control.QueriedHost
	Answer   T
	Received time.Time
	// IsFront is true if the host may be a front.
	IsFront bool
}

// MergeFailures combines the replies to q into one entry per request.
//
// A member's record without a front's usually belongs to a request that was retried with
// success. It is therefore listed only if a front did not answer, or if q asks for a
// particular request or for everything, and no front has omitted any.
func MergeFailures(q control.FailureQuery, replies []Reply[FailureAnswer], now time.Time) control.FailureReport {
	var report control.FailureReport
	var all, hops []control.Failure
	listsHops := false
	for _, r := range replies {
		r.QueriedHost.Complete = map[string]float64{}
		for _, c := range classes {
			if seconds, ok := r.Answer.Complete[c.name]; ok {
				r.QueriedHost.Complete[c.name] = seconds
			}
			if slices.Contains(r.Answer.Dropped, c.name) {
				r.QueriedHost.Dropped = append(r.QueriedHost.Dropped, c.name)
			}
		}
		report.Hosts, report.Omitted = append(report.Hosts, r.QueriedHost), report.Omitted+r.Answer.Omitted
		listsHops = listsHops || (r.IsFront && r.Problem != "")
		for _, f := range r.Answer.Failures {
			f.Node = r.Name
			f.Hops = nil
			f.Age = min(max(f.Age, 0), math.MaxInt32) + now.Sub(r.Received).Seconds()
			f.Time = now.Add(-toDuration(f.Age)).Round(time.Millisecond)
			for _, s := range []*string{
				&f.ID, &f.Class, &f.Client, &f.Method, &f.Host, &f.Path, &f.Route, &f.Farm, &f.Member, &f.Reason, &f.Error,
			} {
				*s = human.Printable(*s)
			}
			if f.Hop {
				hops = append(hops, f)
			} else {
				all = append(all, f)
			}
		}
	}
	listsHops = listsHops || (report.Omitted == 0 && (q.All || q.ID != "" || q.URL != ""))
	byID := map[string][]int{} // a proxy in front may send an ID several times
	for i, f := range all {
		byID[f.ID] = append(byID[f.ID], i)
	}
	slices.SortStableFunc(hops, func(a, b control.Failure) int { return cmp.Compare(a.Age, b.Age) })
	for _, hop := range hops {
		switch same := byID[hop.ID]; {
		case hop.ID != "" && len(same) > 0:
			f := &all[slices.MinFunc(same, func(i, j int) int {
				return cmp.Compare(math.Abs(all[i].Age-hop.Age), math.Abs(all[j].Age-hop.Age))
			})]
			f.Hops = slices.Insert(f.Hops, 0, hop)
		case listsHops:
			byID[hop.ID], all = append(same, len(all)), append(all, hop)
		}
	}
	report.Failures = selectFailures(all, limitOf(q))
	report.Omitted += len(all) - len(report.Failures)
	return report
}
