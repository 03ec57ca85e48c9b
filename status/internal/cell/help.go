package cell

import (
	"slices"

	"backhand/status"
)

const HelpCandidate = "whether it can get requests (last: only if others fail; byAge: unless too long silent)"

const HelpAge = "time since the last heartbeat or pushed statistics"

const HelpBusy = "share of the capacity in use"

const HelpLoad = "one-minute load average; in a container, it may be the whole machine's"

const HelpUsed = "the share of the host's CPUs or memory that is in use"

const HelpWorkers = "the web server's idle and total workers"

const HelpServeTime = "mean time and number of the requests served for other agents, by the member's own count"

const HelpSpeed = "CPU benchmark result; higher is faster"

func LatencyHelp(v *status.View) string {
	return "a member's time to response headers in the last minute, measured by " + v.Agent.Name
}

func TrafficHelp(v *status.View) string {
	return "counted by the member's agent if requests pass it, else by " + v.Agent.Name
}

func SentHelp(v *status.View) string {
	return "requests from " + v.Agent.Name + ", and their share of the farm's"
}

// LegendEntry explains one or more columns.
type LegendEntry struct{ Titles, Help string }

// AddToLegend adds a column unless it has no help. Columns with the same help share an entry.
func AddToLegend(legend []LegendEntry, title, help string) []LegendEntry {
	if i := slices.IndexFunc(legend, func(e LegendEntry) bool { return e.Help == help }); i >= 0 {
		legend[i].Titles += ", " + title
	} else if help != "" {
		legend = append(legend, LegendEntry{title, help})
	}
	return legend
}
