package term

import (
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
)

const helpFlags = "a static server's manual switch, health, and whether its pushed statistics are current"

const helpSpare = "members that could fail without overloading the others"

const helpFallback = "requests for which no member was available, and how the agent handles them"

const helpPerBeat = "requests per member between two heartbeats; above 5, sorting by raw load causes bursts"

// rateCell formats one of the member's rates.
func rateCell(r status.Row, perSecond float64) string {
	if r.Farm == "" {
		return tabular.Missing
	}
	return status.FormatRate(perSecond)
}

// requestRateCell shows the requests that a member serves, or that a front forwards.
func requestRateCell(r status.Row) string {
	if r.Farm == "" && r.Host != nil && r.Condition != status.Lost && r.State != status.Left {
		return status.FormatRate(r.Host.Dispatched)
	}
	return rateCell(r, r.Rate)
}

// hostSummary returns text such as "load 0.50, CPU 7%, memory 25%".
func hostSummary(h *status.Host) string {
	text := "load " + cell.LoadText(h) + ", CPU " + cell.CPUText(h) + ", memory " + cell.MemoryText(h)
	if h.OtherWork {
		text += ", " + cell.OtherWorkReason(h)
	}
	return text
}

// stateCell shows the member's state, but does not call a failing member up.
func stateCell(r status.Row) string {
	if r.Condition == status.Failing {
		return cell.ConditionLabel(status.Failing)
	}
	return r.State.Label()
}
