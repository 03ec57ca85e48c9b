package status

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
)

// missingValue stands where a figure is not known.
const missingValue = "–"

// formatSeconds writes a length of time in the two units that matter at most.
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

// formatRoughDuration writes a length of time in one unit.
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

// formatTimeOfDay writes a time of day in the zone of now, with its date if that is not plain.
func formatTimeOfDay(t, now time.Time) string {
	if t = t.In(now.Location()); now.Sub(t) > 12*time.Hour {
		return t.Format("Jan 2 15:04")
	}
	return t.Format(time.TimeOnly)
}

// formatSince writes formatSince when, and for how long.
func formatSince(t, now time.Time) string {
	return "since " + formatTimeOfDay(t, now) + ", " + formatRoughDuration(now.Sub(t))
}

// roundSignificant returns a figure of 1 or more with so many digits, so that it stands still.
func roundSignificant(v float64, digits int) uint64 {
	unit := math.Pow10(max(0, int(math.Log10(v))+1-digits))
	return uint64(math.Round(v/unit) * unit)
}

// formatRate writes how many there are a second. What is not nothing is never written so.
func formatRate(v float64) string {
	switch {
	case !(v > 0):
		return "0"
	case v < 9.95:
		return strconv.FormatFloat(max(v, 0.1), 'f', 1, 64)
	}
	return formatCount(roundSignificant(min(v, 1e18), 3))
}

// formatLatency writes the time that a request took.
func formatLatency(seconds float64) string {
	switch {
	case !(seconds > 0):
		return missingValue
	case seconds < 0.00995:
		return formatRate(1000*seconds) + " ms"
	case seconds < 0.995:
		return formatCount(roundSignificant(1000*seconds, 2)) + " ms"
	}
	return formatSeconds(seconds)
}

// formatBytes writes bytes in the unit that leaves three digits.
func formatBytes(b uint64) string {
	const units = "KMGTPE"
	if b == 0 {
		return missingValue
	}
	v, unit := float64(b), ""
	for i := 0; v >= 1000 && i < len(units); i++ {
		v, unit = v/1024, units[i:i+1]+"i"
	}
	if v >= 10 || unit == "" {
		return fmt.Sprintf("%.0f %sB", v, unit)
	}
	return fmt.Sprintf("%.1f %sB", v, unit)
}

// formatCount writes a count with a comma before each three digits.
func formatCount(n uint64) string {
	s := strconv.FormatUint(n, 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// formatDecimal writes a figure that has no unit with three digits.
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

// formatPercent writes a share.
func formatPercent(share float64) string {
	if share != 0 && share < 0.0995 {
		return strconv.FormatFloat(100*share, 'f', 1, 64) + "%"
	}
	return strconv.FormatFloat(100*share, 'f', 0, 64) + "%"
}

// The cells of a row, as both the page and the terminal show them.

// ageCell is how old what is known of the member is.
func (r Row) ageCell() string {
	switch {
	case r.Host != nil:
		return formatSeconds(r.Host.Age)
	case r.UpdateAge != nil:
		return formatSeconds(*r.UpdateAge)
	}
	return missingValue
}

// workersCell are the ready and all the processes of the origin.
func (r Row) workersCell() string {
	if r.Service == nil || r.Service.Workers == 0 {
		return missingValue
	}
	return fmt.Sprintf("%d/%d", r.Service.Idle, r.Service.Workers)
}

// serveTimeCell is the ancestor's "~ms/req [#req]".
func (r Row) serveTimeCell() string {
	if r.Service == nil || r.Service.Served == 0 {
		return missingValue
	}
	return fmt.Sprintf("%s [%s]", formatDecimal(1000*r.Service.ServeTime), formatCount(r.Service.Served))
}

func (r Row) speedCell() string {
	if r.Host == nil || r.Host.Speed == 0 {
		return missingValue
	}
	return formatDecimal(r.Host.Speed)
}

func (r Row) inFlightCell() string {
	if r.Service == nil {
		return missingValue
	}
	return strconv.Itoa(r.Service.InFlight)
}

// requestsCell are those that this agent handed to the member, and their share of the farm's.
func (r Row) requestsCell() string {
	if r.Farm == "" {
		return missingValue
	}
	return fmt.Sprintf("%s (%s)", formatCount(r.Chosen), formatPercent(r.Share))
}

// candidateCell says in a word whether chains start with the member. They do with one that is stale; byAge drops it.
func (r Row) candidateCell() string {
	switch {
	case r.Farm == "":
		return missingValue
	case r.Candidate && r.PutLast:
		return "last"
	case r.Candidate && r.State == Stale:
		return "byAge"
	case r.Candidate:
		return "yes"
	}
	return "no"
}

// hostCell returns a figure of the host, or none where nothing is announced.
func (r Row) hostCell(f func(*Host) string) string {
	if h := r.trustedHost(); h != nil {
		return f(h)
	}
	return missingValue
}

// trustedHost are those of the host; nil where nothing is announced, or nothing but how busy its workers are.
func (r Row) trustedHost() *Host {
	if r.Untrusted {
		return nil
	}
	return r.Host
}

// requestsPerBeatText writes a route's K.
func (r RouteView) requestsPerBeatText() string {
	if r.K == nil {
		return missingValue
	}
	return formatDecimal(*r.K)
}

// clusterSummary says in a sentence what the cluster consists of.
func (v View) clusterSummary() string {
	var text strings.Builder
	text.WriteString(pluralize(v.Nodes, "node"))
	if v.Physicals > 0 {
		text.WriteString(", " + pluralize(v.Physicals, "physical"))
	}
	for i, c := range v.States {
		if i == 0 {
			text.WriteString(": ")
		} else {
			text.WriteString(", ")
		}
		text.WriteString(formatCount(c.N) + " " + c.Name)
	}
	return text.String()
}

func pluralize(n int, word string) string {
	if n == 1 {
		return "1 " + word
	}
	return formatCount(uint64(n)) + " " + word + "s"
}

// formatHighWater writes the load that counts as full, which is a power of two.
func formatHighWater(v float64) string { return strconv.FormatFloat(v, 'g', -1, 64) }

// sanitize returns a text that came from somebody else as one line of visible characters.
func sanitize(s string) string { return node.Printable(s) }

// sanitizeAll returns the cleaned texts, never nil: JSON has [] for none.
func sanitizeAll(texts []string) []string {
	out := make([]string, 0, len(texts))
	for _, s := range texts {
		out = append(out, sanitize(s))
	}
	return out
}

// finiteOrZero returns v, or 0 for what JSON cannot write.
func finiteOrZero(v float64) float64 {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return 0
	}
	return v
}
