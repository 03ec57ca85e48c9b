package cell

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
	"backhand/status"
)

// OtherWorkReason describes the host's other work.
func OtherWorkReason(h *status.Host) string { return status.DescribeOtherWork(HostOtherWork(h)) }

func HostOtherWork(h *status.Host) node.OtherWork {
	return node.OtherWork{Share: h.OtherWorkShare, Kind: h.OtherWorkKind, Unit: h.OtherWorkUnit}
}

// MemoryUsed returns the share of the memory in use, or 0 if that is unknown.
func MemoryUsed(h *status.Host) float64 {
	return status.FiniteOrZero((&node.Stats{MemTotal: h.MemTotal, MemAvailable: h.MemAvailable}).MemUsed())
}

// KeyCell returns text such as "2" or "unencrypted; lacks 1, 2".
func KeyCell(r status.Row) string {
	if r.Seal == nil {
		return tabular.Missing
	}
	text := "unencrypted"
	if r.Seal.Key > 0 {
		text = strconv.Itoa(r.Seal.Key)
	}
	if note := describeDifferences(r.Seal); note != "" {
		text += "; " + note
	}
	return text
}

// describeDifferences says how the node's keys differ from the local ones, or returns "".
func describeDifferences(s *status.Seal) string {
	var words []string
	for _, w := range []struct {
		label string
		keys  []int
	}{{"lacks", s.Lacks}, {"also has", s.Extra}, {"has a different", s.Differs}} {
		if len(w.keys) > 0 {
			words = append(words, w.label+" "+formatKeyIDs(w.keys))
		}
	}
	return strings.Join(words, ", ")
}

func formatKeyIDs(keys []int) string {
	words := make([]string, len(keys))
	for i, k := range keys {
		words[i] = strconv.Itoa(k)
	}
	return strings.Join(words, ", ")
}

// ModeSummary briefly describes how this agent uses its keys.
func ModeSummary(k *status.KeyView) string {
	switch {
	case k.Mode == "":
		return "none"
	case k.Sealing == 0:
		return fmt.Sprintf("%s, has keys %s, sends unencrypted beats", k.Mode, OrMissing(formatKeyIDs(k.Holds)))
	}
	return fmt.Sprintf("%s, has keys %s, encrypts with key %d", k.Mode, formatKeyIDs(k.Holds), k.Sealing)
}

func AllConditions() []status.Condition {
	return []status.Condition{status.Well, status.Aside, status.Full, status.Failing, status.Lost}
}

func Severity(c status.Condition) int { return slices.Index(AllConditions(), c) }

// ConditionLabel returns the condition's name on the page.
func ConditionLabel(c status.Condition) string {
	switch c {
	case status.Aside:
		return "in maintenance"
	case status.Lost:
		return "unavailable"
	}
	return string(c)
}

func UtilizationCell(r status.Row) string {
	if r.Busy == nil || r.Condition == status.Lost {
		return tabular.Missing
	}
	return status.FormatPercent(*r.Busy)
}

// flagsText returns the flags in mod_athena's terms: "on, up, in".
func flagsText(s *status.Standing) string {
	word := func(is bool, yes, no string) string {
		if is {
			return yes
		}
		return no
	}
	return word(s.Off, "off", word(s.Drain, "drain", "on")) + ", " + word(s.Down, "down", "up") + ", " + word(s.Out, "out", "in")
}

// maxShownStats limits the statistics per member on the page and terminal. The JSON has all.
const maxShownStats = 4

// StatsCell lists pushed statistics: "queue 3, threads 12, 5 more".
func StatsCell(r status.Row) string {
	var words []string
	for _, s := range r.Stats[:min(len(r.Stats), maxShownStats)] {
		words = append(words, s.Name+" "+FormatStatValue(s.Value))
	}
	if more := len(r.Stats) - len(words); more > 0 {
		words = append(words, human.Count(uint64(more))+" more")
	}
	return strings.Join(words, ", ")
}

// FormatStatValue formats a value of unknown unit: integers in full, others with four digits.
func FormatStatValue(v float64) string {
	if v == math.Trunc(v) && math.Abs(v) < 1e12 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 4, 64)
}

// FlagsCell returns a physical's flags, or "" for a node, whose own agent decides its state.
func FlagsCell(r status.Row) string {
	if r.Standing == nil {
		return ""
	}
	return flagsText(r.Standing)
}

// MaxCellWidth is the maximum number of characters that the page shows of a name.
const MaxCellWidth = 32

func OrMissing(s string) string {
	if s == "" {
		return tabular.Missing
	}
	return s
}

func OutstandingCell(r status.Row) string {
	if r.Farm == "" {
		return tabular.Missing
	}
	return strconv.FormatInt(r.Outstanding, 10)
}

// VersionLabel returns the version of the member's application, as set by 'backhand deploy'.
func VersionLabel(r status.Row) string {
	return cmp.Or(r.Labels["version."+r.Farm], r.Labels["version"])
}

// ZoneAndLabelsCell returns text such as "zone north, weight 2, gpu, rack=r1", or "".
func ZoneAndLabelsCell(r status.Row) string {
	var words []string
	if r.Zone != "" {
		words = append(words, "zone "+r.Zone)
	}
	if r.Weight != 0 && r.Weight != 1 {
		words = append(words, "weight "+FormatStatValue(r.Weight))
	}
	for _, key := range slices.Sorted(maps.Keys(r.Labels)) {
		if v := r.Labels[key]; v != "" {
			key += "=" + v
		}
		words = append(words, key)
	}
	return strings.Join(words, ", ")
}
