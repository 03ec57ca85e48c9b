package status

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

// formatSeconds formats a duration with at most two units.
func formatSeconds(seconds float64) string {
	s := int64(seconds)
	switch {
	case seconds < 10:
		return strconv.FormatFloat(max(0, seconds), 'f', 1, 64) + " s"
	case s < 120:
		return fmt.Sprintf("%d s", s)
	case s < 2*3600:
		return fmt.Sprintf("%d min", s/60)
	case s < 48*3600:
		return fmt.Sprintf("%d h %d min", s/3600, s/60%60)
	}
	return fmt.Sprintf("%d d %d h", s/86400, s/3600%24)
}

// formatRoughDuration formats a duration with one unit.
func formatRoughDuration(d time.Duration) string {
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

// formatTimeOfDay formats t in now's time zone, with the date if t is over 12 hours ago.
func formatTimeOfDay(t, now time.Time) string {
	t = t.In(now.Location())
	if now.Sub(t) > 12*time.Hour {
		return t.Format("Jan 2 15:04")
	}
	return t.Format(time.TimeOnly)
}

// formatSince returns text such as "since 12:00:00, 3 min".
func formatSince(t, now time.Time) string {
	return "since " + formatTimeOfDay(t, now) + ", " + formatRoughDuration(now.Sub(t))
}

// roundSignificant rounds v, which must be at least 1, so that the displayed value is stable.
func roundSignificant(v float64, digits int) uint64 {
	unit := math.Pow10(max(0, int(math.Log10(v))+1-digits))
	return uint64(math.Round(v/unit) * unit)
}

// formatRate formats a per-second rate. A positive rate is never shown as 0.
func formatRate(v float64) string {
	switch {
	case !(v > 0):
		return "0"
	case v < 9.95:
		return strconv.FormatFloat(max(v, 0.1), 'f', 1, 64)
	}
	return human.Count(roundSignificant(min(v, 1e18), 3))
}

func formatLatency(seconds float64) string {
	switch {
	case !(seconds > 0):
		return tabular.Missing
	case seconds < 0.00995:
		return formatRate(1000*seconds) + " ms"
	case seconds < 0.995:
		return human.Count(roundSignificant(1000*seconds, 2)) + " ms"
	}
	return formatSeconds(seconds)
}

// formatBytes formats a size, of which 0 is unknown.
func formatBytes(b uint64) string {
	if b == 0 {
		return tabular.Missing
	}
	return human.RoundSize(b)
}

// formatDecimal formats v with about three significant digits.
func formatDecimal(v float64) string {
	switch {
	case v < 9.995 && v > -9.995:
		return strconv.FormatFloat(v, 'f', 2, 64)
	case v < 99.95 && v > -99.95:
		return strconv.FormatFloat(v, 'f', 1, 64)
	case v < 1e9 && v > -1e9:
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 3, 64)
}

func formatPercent(share float64) string {
	if share != 0 && share < 0.0995 {
		return strconv.FormatFloat(100*share, 'f', 1, 64) + "%"
	}
	return formatWholePercent(share)
}

func formatWholePercent(share float64) string {
	return strconv.FormatFloat(100*share, 'f', 0, 64) + "%"
}

// The Cell methods format a row's values for both the page and the terminal.

// ageCell shows the age of the member's latest beat or pushed statistics.
func (r Row) ageCell() string {
	switch {
	case r.Host != nil:
		return formatSeconds(r.Host.Age)
	case r.UpdateAge != nil:
		return formatSeconds(*r.UpdateAge)
	}
	return tabular.Missing
}

// workersCell shows the origin's idle and total worker processes.
func (r Row) workersCell() string {
	if r.Service == nil || r.Service.Workers == 0 {
		return tabular.Missing
	}
	return fmt.Sprintf("%d/%d", r.Service.Idle, r.Service.Workers)
}

// serveTimeCell shows the mean time and the number of the requests served for other agents.
func (r Row) serveTimeCell() string {
	if r.Service == nil || r.Service.Served == 0 {
		return tabular.Missing
	}
	return fmt.Sprintf("%s (%s)", formatLatency(r.Service.ServeTime), human.Count(r.Service.Served))
}

func (r Row) speedCell() string {
	if r.Host == nil || r.Host.Speed == 0 {
		return tabular.Missing
	}
	return formatDecimal(r.Host.Speed)
}

// inFlight returns the member's open requests, or -1 if they are unknown. If requests do not pass
// an agent at the member, this agent's own count may be the only one.
func (r *Row) inFlight() int64 {
	switch {
	case r.Physical:
		return r.Outstanding
	case r.Service == nil:
		return -1
	case r.State == Stale, r.State == Left: // its last beat is outdated
		return r.Outstanding
	case !r.Direct && !r.Untrusted:
		return int64(r.Service.InFlight)
	case r.Chosen == 0 && r.Service.InFlight == 0:
		return -1
	}
	return max(int64(r.Service.InFlight), r.Outstanding)
}

func (r Row) inFlightCell() string {
	if n := r.inFlight(); n >= 0 {
		return strconv.FormatInt(n, 10)
	}
	return tabular.Missing
}

// rateCell formats one of the member's rates.
func (r Row) rateCell(perSecond float64) string {
	if r.Farm == "" {
		return tabular.Missing
	}
	return formatRate(perSecond)
}

// requestRateCell shows the requests that a member serves, or that a load balancer forwards.
func (r Row) requestRateCell() string {
	if r.Farm == "" && r.Host != nil && r.Condition != Lost && r.State != Left {
		return formatRate(r.Host.Dispatched)
	}
	return r.rateCell(r.Rate)
}

// requestsCell shows the requests that this agent sent to the member and their share of the farm's.
func (r Row) requestsCell() string {
	if r.Farm == "" {
		return tabular.Missing
	}
	return fmt.Sprintf("%s (%s)", human.Count(r.Chosen), formatPercent(r.Share))
}

// candidateCell shows whether the member is a candidate. A stale one is, until byAge drops it.
func (r Row) candidateCell() string {
	switch {
	case r.Farm == "":
		return tabular.Missing
	case r.Candidate && r.PutLast:
		return "last"
	case r.Candidate && r.State == Stale:
		return "byAge"
	case r.Candidate:
		return "yes"
	}
	return "no"
}

// hostCell formats a host metric with f, or returns tabular.Missing if there are none.
func (r Row) hostCell(f func(*Host) string) string {
	if h := r.trustedHost(); h != nil {
		return f(h)
	}
	return tabular.Missing
}

// currentHost returns the host metrics, or nil if there are none or they are outdated.
func (r Row) currentHost() *Host {
	h := r.trustedHost()
	if h == nil || r.State == Stale || r.State == Left || h.Age > node.SilentBeats*h.Interval {
		return nil
	}
	return h
}

// currentCell formats a host metric with f, or returns tabular.Missing if it is not current.
func (r Row) currentCell(f func(*Host) string) string {
	if h := r.currentHost(); h != nil {
		return f(h)
	}
	return tabular.Missing
}

func (h *Host) loadText() string { return formatDecimal(h.Load) }

func (h *Host) cpuText() string { return formatWholePercent(h.cpuUsed()) }

func (h *Host) memoryText() string {
	if h.MemTotal == 0 {
		return tabular.Missing
	}
	return formatWholePercent(h.memoryUsed())
}

// summary returns text such as "load 0.50, CPU 7%, memory 25%".
func (h *Host) summary() string {
	text := "load " + h.loadText() + ", CPU " + h.cpuText() + ", memory " + h.memoryText()
	if h.OtherWork {
		text += ", " + h.otherWorkReason()
	}
	return text
}

// hasOtherWork reports whether the member's host is busy with work that its requests do not cause.
func (r Row) hasOtherWork() bool { return r.currentHost() != nil && r.Host.OtherWork }

// reasonCell explains the member's state or, if that needs no explanation, its load.
func (r Row) reasonCell() string {
	if r.Why == "" && r.hasOtherWork() {
		return r.Host.otherWorkReason()
	}
	return r.Why
}

// stateLabel returns the row's state or, if that is up, its condition.
func (r Row) stateLabel() string {
	if r.State == Up && r.Condition != "" {
		return r.Condition.label()
	}
	return r.State.label()
}

// stateCell shows the member's state, but does not call a failing member up.
func (r Row) stateCell() string {
	if r.Condition == Failing {
		return Failing.label()
	}
	return r.State.label()
}

// trustedHost returns the host metrics, or nil if the member reports none or only worker counts.
func (r Row) trustedHost() *Host {
	if r.Untrusted {
		return nil
	}
	return r.Host
}

func (r RouteView) requestsPerBeatText() string {
	if r.K == nil {
		return tabular.Missing
	}
	return formatDecimal(*r.K)
}

// clusterSummary counts nodes and physicals, in total and by state.
func (v View) clusterSummary() string {
	var text strings.Builder
	text.WriteString(human.Plural(v.Nodes, "node"))
	if v.Physicals > 0 {
		text.WriteString(", " + human.Plural(v.Physicals, "static server"))
	}
	for i, c := range v.statesWithFailing() {
		if i == 0 {
			text.WriteString(": ")
		} else {
			text.WriteString(", ")
		}
		text.WriteString(human.Count(c.N) + " " + State(c.Name).label())
	}
	return text.String()
}

// statesWithFailing returns v.States, with the failing nodes and physicals moved out of "up".
func (v View) statesWithFailing() []Count {
	type server struct{ name, id string }
	failing, notUp := map[server]bool{}, map[server]bool{}
	for _, r := range v.Rows {
		if r.Condition == Failing {
			failing[server{r.Name, r.ID}] = true
		} else if r.State != Up {
			notUp[server{r.Name, r.ID}] = true
		}
	}
	// A server that is not up in another farm has been counted in that state.
	maps.DeleteFunc(failing, func(s server, _ bool) bool { return notUp[s] })
	states := append(slices.Clone(v.States), Count{string(Failing), uint64(len(failing))})
	if states[0].Name == string(Up) {
		states[0].N -= min(states[0].N, uint64(len(failing)))
	}
	return slices.DeleteFunc(states, func(c Count) bool { return c.N == 0 })
}

// sanitizeAll sanitizes each string. The result is non-nil, so that it encodes as [] in JSON.
func sanitizeAll(texts []string) []string {
	out := make([]string, 0, len(texts))
	for _, s := range texts {
		out = append(out, human.Printable(s))
	}
	return out
}

// finiteOrZero replaces NaN and infinities, which JSON cannot encode, with 0.
func finiteOrZero(v float64) float64 {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return 0
	}
	return v
}
