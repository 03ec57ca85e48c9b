package cell

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
	"backhand/status"
)

// FormatRoughDuration formats a duration with one unit.
func FormatRoughDuration(d time.Duration) string {
	switch {
	case d < 90*time.Second:
		return fmt.Sprintf("%d s", max(0, d)/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d.Round(time.Minute)/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}

// FormatTimeOfDay formats t in now's time zone, with the date if t is over 12 hours ago.
func FormatTimeOfDay(t, now time.Time) string {
	t = t.In(now.Location())
	if now.Sub(t) > 12*time.Hour {
		return t.Format("Jan 2 15:04")
	}
	return t.Format(time.TimeOnly)
}

// FormatSince returns text such as "since 12:00:00, 3 min".
func FormatSince(t, now time.Time) string {
	return "since " + FormatTimeOfDay(t, now) + ", " + FormatRoughDuration(now.Sub(t))
}

// FormatBytes formats a size, of which 0 is unknown.
func FormatBytes(b uint64) string {
	if b == 0 {
		return tabular.Missing
	}
	return human.RoundSize(b)
}

// AgeCell shows the age of the member's latest beat or pushed statistics.
func AgeCell(r status.Row) string {
	switch {
	case r.Host != nil:
		return status.FormatSeconds(r.Host.Age)
	case r.UpdateAge != nil:
		return status.FormatSeconds(*r.UpdateAge)
	}
	return tabular.Missing
}

// WorkersCell shows the origin's idle and total worker processes.
func WorkersCell(r status.Row) string {
	if r.Service == nil || r.Service.Workers == 0 {
		return tabular.Missing
	}
	return fmt.Sprintf("%d/%d", r.Service.Idle, r.Service.Workers)
}

// ServeTimeCell shows the mean time and the number of the requests served for other agents.
func ServeTimeCell(r status.Row) string {
	if r.Service == nil || r.Service.Served == 0 {
		return tabular.Missing
	}
	return fmt.Sprintf("%s (%s)", status.FormatLatency(r.Service.ServeTime), human.Count(r.Service.Served))
}

func SpeedCell(r status.Row) string {
	if r.Host == nil || r.Host.Speed == 0 {
		return tabular.Missing
	}
	return status.FormatDecimal(r.Host.Speed)
}

// RowInFlight returns the member's open requests, or -1 if they are unknown. If requests do not pass
// an agent at the member, this agent's own count may be the only one.
func RowInFlight(r *status.Row) int64 {
	switch {
	case r.Physical:
		return r.Outstanding
	case r.Service == nil:
		return -1
	case r.State == status.Stale, r.State == status.Left: // its last beat is outdated
		return r.Outstanding
	case !r.Direct && !r.Untrusted:
		return int64(r.Service.InFlight)
	case r.Chosen == 0 && r.Service.InFlight == 0:
		return -1
	}
	return max(int64(r.Service.InFlight), r.Outstanding)
}

func InFlightCell(r status.Row) string {
	if n := RowInFlight(&r); n >= 0 {
		return strconv.FormatInt(n, 10)
	}
	return tabular.Missing
}

// RequestsCell shows the requests that this agent sent to the member and their share of the farm's.
func RequestsCell(r status.Row) string {
	if r.Farm == "" {
		return tabular.Missing
	}
	return fmt.Sprintf("%s (%s)", human.Count(r.Chosen), status.FormatPercent(r.Share))
}

// CandidateCell shows whether the member is a candidate. A stale one is, until byAge drops it.
func CandidateCell(r status.Row) string {
	switch {
	case r.Farm == "":
		return tabular.Missing
	case r.Candidate && r.PutLast:
		return "last"
	case r.Candidate && r.State == status.Stale:
		return "byAge"
	case r.Candidate:
		return "yes"
	}
	return "no"
}

// HostCell formats a host metric with f, or returns tabular.Missing if there are none.
func HostCell(r status.Row, f func(*status.Host) string) string {
	if h := TrustedHost(r); h != nil {
		return f(h)
	}
	return tabular.Missing
}

// CurrentHost returns the host metrics, or nil if there are none or they are outdated.
func CurrentHost(r status.Row) *status.Host {
	h := TrustedHost(r)
	if h == nil || r.State == status.Stale || r.State == status.Left || h.Age > node.SilentBeats*h.Interval {
		return nil
	}
	return h
}

// CurrentCell formats a host metric with f, or returns tabular.Missing if it is not current.
func CurrentCell(r status.Row, f func(*status.Host) string) string {
	if h := CurrentHost(r); h != nil {
		return f(h)
	}
	return tabular.Missing
}

func LoadText(h *status.Host) string { return status.FormatDecimal(h.Load) }

func CPUText(h *status.Host) string { return status.FormatWholePercent(h.CPUShare()) }

func MemoryText(h *status.Host) string {
	if h.MemTotal == 0 {
		return tabular.Missing
	}
	return status.FormatWholePercent(MemoryUsed(h))
}

// HasOtherWork reports whether the member's host is busy with work that its requests do not cause.
func HasOtherWork(r status.Row) bool { return CurrentHost(r) != nil && r.Host.OtherWork }

// ReasonCell explains the member's state or, if that needs no explanation, its load.
func ReasonCell(r status.Row) string {
	if r.Why == "" && HasOtherWork(r) {
		return OtherWorkReason(r.Host)
	}
	if r.Why == "" && r.Host != nil && r.Host.Pool != nil {
		return r.Host.Pool.Text
	}
	return r.Why
}

// StateLabel returns the row's state or, if that is up, its condition.
func StateLabel(r status.Row) string {
	if r.State == status.Up && r.Condition != "" {
		return ConditionLabel(r.Condition)
	}
	return r.State.Label()
}

// TrustedHost returns the host metrics, or nil if the member reports none or only worker counts.
func TrustedHost(r status.Row) *status.Host {
	if r.Untrusted {
		return nil
	}
	return r.Host
}

func RequestsPerBeatText(r status.RouteView) string {
	if r.K == nil {
		return tabular.Missing
	}
	return status.FormatDecimal(*r.K)
}

// ClusterSummary counts nodes and physicals, in total and by state.
func ClusterSummary(v status.View) string {
	var text strings.Builder
	text.WriteString(human.Plural(v.Nodes, "node"))
	if v.Physicals > 0 {
		text.WriteString(", " + human.Plural(v.Physicals, "static server"))
	}
	for i, c := range statesWithFailing(v) {
		if i == 0 {
			text.WriteString(": ")
		} else {
			text.WriteString(", ")
		}
		text.WriteString(human.Count(c.N) + " " + status.State(c.Name).Label())
	}
	return text.String()
}

// statesWithFailing returns v.States, with the failing nodes and physicals moved out of "up".
func statesWithFailing(v status.View) []status.Count {
	type server struct{ name, id string }
	failing, notUp := map[server]bool{}, map[server]bool{}
	for _, r := range v.Rows {
		if r.Condition == status.Failing {
			failing[server{r.Name, r.ID}] = true
		} else if r.State != status.Up {
			notUp[server{r.Name, r.ID}] = true
		}
	}
	// A server that is not up in another farm has been counted in that state.
	maps.DeleteFunc(failing, func(s server, _ bool) bool { return notUp[s] })
	states := append(slices.Clone(v.States), status.Count{Name: string(status.Failing), N: uint64(len(failing))})
	if states[0].Name == string(status.Up) {
		states[0].N -= min(states[0].N, uint64(len(failing)))
	}
	return slices.DeleteFunc(states, func(c status.Count) bool { return c.N == 0 })
}

// HerdingClass returns the CSS class for the route's herding risk, or "" if there is none.
func HerdingClass(r status.RouteView) string {
	switch {
	case !r.Herds:
		return ""
	case *r.K > severeHerdingThreshold:
		return "herd much"
	}
	return "herd"
}

const severeHerdingThreshold = 20
