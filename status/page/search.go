package page

import (
	"slices"
	"strings"

	"backhand/status"
	"backhand/status/internal/cell"
)

// matchesRow reports whether r passes the condition filter and the search.
func (p page) matchesRow(r *status.Row) bool {
	if only := p.Options.ConditionFilter; only != "" && r.Condition != only {
		return false
	}
	if p.Options.Search == "" {
		return true
	}
	text := strings.ToLower(strings.Join(p.listSearchTexts(r), " "))
	return !slices.ContainsFunc(strings.Fields(strings.ToLower(p.Options.Search)), func(word string) bool {
		return !strings.Contains(text, word)
	})
}

// listSearchTexts returns what the page says about a row in words.
func (p page) listSearchTexts(r *status.Row) []string {
	texts := []string{
		r.Name, r.Farm, r.Address, string(r.State), r.State.Label(), cell.StateLabel(*r), r.Why, cell.ZoneAndLabelsCell(*r),
		p.describeState(&mapHost{rows: []*status.Row{r}}),
	}
	for _, s := range p.Sites {
		if s.Farm == r.Farm {
			texts = append(texts, s.Name)
		}
	}
	if host := cell.CurrentHost(*r); host != nil && host.OtherWork {
		texts = append(texts, cell.OtherWorkReason(host))
	}
	if r.Host != nil && r.Host.DiskFull {
		texts = append(texts, fullDiskSentence)
	}
	if r.Avoided {
		texts = append(texts, "avoided")
	}
	if r.Physical {
		texts = append(texts, "static")
	}
	return texts
}
