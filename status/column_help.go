package status

import "slices"

// Explanations of columns, for both the page and the terminal.
const (
	helpCandidate = "whether it can get requests (last: only if others fail; byAge: unless too long silent)"
	helpAge       = "time since the last heartbeat or pushed statistics"
	helpBusy      = "share of the capacity in use"
	helpLoad      = "one-minute load average; in a container, it may be the whole machine's"
	helpUsed      = "the share of the host's CPUs or memory that is in use"
	helpWorkers   = "the web server's idle and total workers"
	helpServeTime = "mean time and number of the requests served for other agents, by the member's own count"
	helpSpeed     = "CPU benchmark result; higher is faster"
	helpFlags     = "a static server's manual switch, health, and whether its pushed statistics are current"
	helpSpare     = "members that could fail without overloading the others"
	helpFallback  = "requests for which no member was available, and how the agent handles them"
	helpPerBeat   = "requests per member between two heartbeats; above 5, sorting by raw load causes bursts"
)

func (v *View) latencyHelp() string {
	return "a member's time to response headers in the last minute, measured by " + v.Agent.Name
}

func (v *View) trafficHelp() string {
	return "counted by the member's agent if requests pass it, else by " + v.Agent.Name
}

func (v *View) sentHelp() string {
	return "requests from " + v.Agent.Name + ", and their share of the farm's"
}

// legendEntry explains one or more columns.
type legendEntry struct{ Titles, Help string }

// addToLegend adds a column unless it has no help. Columns with the same help share an entry.
func addToLegend(legend []legendEntry, title, help string) []legendEntry {
	if i := slices.IndexFunc(legend, func(e legendEntry) bool { return e.Help == help }); i >= 0 {
		legend[i].Titles += ", " + title
	} else if help != "" {
		legend = append(legend, legendEntry{title, help})
	}
	return legend
}
