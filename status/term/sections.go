package term

import (
	"strconv"
	"strings"
	"time"

	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
)

func terminalLine(c status.Certificate, now time.Time) string {
	text := strings.Join(c.Names, ", ") + ": " + cell.ExpiryText(c, now)
	if c.OrderedBy != "" {
		text += "; ordered by " + c.OrderedBy
	}
	if c.Error != "" {
		text += "; " + c.Error
	}
	return text
}

// adviceText returns the reason and the remedy as a sentence, or "" if there is neither a diagnosis
// nor a remedy.
func adviceText(p cell.Problem) string {
	switch {
	case p.Remedy != "" && p.Diagnosis != "":
		return p.Explanation + ": " + p.Remedy + "."
	case p.Remedy != "":
		return cell.Capitalize(p.Remedy) + " (" + p.Reason() + ")."
	case p.Diagnosis != "":
		return p.Explanation + "."
	}
	return ""
}

// ownHostSummary describes the load of this agent's host, or returns "" if it sends no beats.
func ownHostSummary(v status.View) string {
	for _, r := range v.Rows {
		if r.Self && r.Host != nil {
			return hostSummary(r.Host)
		}
	}
	return ""
}

func siteTable(lines []cell.SiteLine) tabular.Table {
	g := tabular.Table{Columns: []tabular.Column{
		{Title: "SITE"},
		{Title: "STATE"},
		{Title: "LAST WORKING PAGE", DropPriority: 1},
		{Title: "CERTIFICATE", DropPriority: 2},
		{Title: "COPIES", AlignRight: true, DropPriority: 3},
		{Title: "VERSION", DropPriority: 4},
		{Title: "FARM", DropPriority: tabular.OptionalColumn},
		{Title: "REASON", IsSentence: true},
	}}
	for _, l := range lines {
		g.AddRow(l.Name, l.State, l.LastPage, l.Certificate, l.Copies, cell.OrMissing(l.Version), l.Farm, l.Why)
	}
	return g
}

func forwardOffText(v status.FarmView) string {
	if v.Forwards == nil {
		return tabular.Missing
	}
	return cell.OrMissing(v.Forwards.Off)
}

func forwardDownText(v status.FarmView) string {
	if v.Forwards == nil {
		return tabular.Missing
	}
	return cell.OrMissing(v.Forwards.Down)
}

func farmTable(farms []status.FarmView) tabular.Table {
	g := tabular.Table{Columns: []tabular.Column{
		{Title: "FARM"},
		{Title: "STATE"},
		{Title: "CANDIDATES", AlignRight: true, DropPriority: 1},
		{Title: "FORWARD IF OFF", DropPriority: 3},
		{Title: "FORWARD IF DOWN", DropPriority: 2},
		{Title: "REASON", IsSentence: true},
	}}
	for _, f := range farms {
		g.AddRow(f.Name, string(f.State), strconv.Itoa(f.Candidates)+" of "+strconv.Itoa(f.Members),
			forwardOffText(f), forwardDownText(f), f.Why)
	}
	return g
}
