package status

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/node"
)

// pageOptions is what a viewer has chosen to see. All of it is in the query, so that it needs no script and can be sent to a colleague.
type pageOptions struct {
	Layout          string    // "table"; "" for tanks
	Sort            string    // key of a column, with "-" before it for the other way round
	TablePage       string    // of the table, from 1
	ConditionFilter Condition // "": all
	Search          string    // words that all must be in a member's name, farm, zone, address or state
	Member          string    // whose details are shown
	ExplainURL      string    // to explain
	ExpandedList    string    // the list that is not cut short
	Refresh         string    // seconds after which a browser without script asks anew; "0": the page holds still, with script too
}

// Bounds of a choice.
const (
	defaultRefreshSeconds = "2" // so that news comes before the page says that there is none
	maxRefreshSeconds     = 3600
	maxExplainURLLen      = 2048
)

func (c *pageOptions) fieldsByParam() map[string]*string {
	return map[string]*string{
		"as": &c.Layout, "sort": &c.Sort, "page": &c.TablePage, "only": (*string)(&c.ConditionFilter), "find": &c.Search, "member": &c.Member, "url": &c.ExplainURL,
		"all": &c.ExpandedList, "refresh": &c.Refresh,
	}
}

// parsePageOptions reads a query. What makes no sense is as if it were not there.
func parsePageOptions(q url.Values) (c pageOptions) {
	for name, field := range c.fieldsByParam() {
		limit := 64
		switch field {
		case &c.ExplainURL:
			limit = maxExplainURLLen
		case &c.Member:
			limit = node.MaxName
		}
		*field = truncate(sanitize(q.Get(name)), limit)
	}
	if c.Layout != "table" {
		c.Layout, c.Sort, c.TablePage = "", "", ""
	}
	if !slices.Contains(allConditions(), c.ConditionFilter) {
		c.ConditionFilter = ""
	}
	n, err := strconv.Atoi(c.Refresh)
	if c.Refresh = strconv.Itoa(n); err != nil || n < 0 || n > maxRefreshSeconds {
		c.Refresh = ""
	}
	return c
}

// QueryWithout returns the choice as a query, without one of its fields and without what is not to outlast a change of that.
func (c pageOptions) QueryWithout(name string) url.Values {
	if c.ExplainURL = ""; name == "sort" || name == "only" || name == "find" {
		c.TablePage = ""
	}
	q := url.Values{}
	for key, field := range c.fieldsByParam() {
		if *field != "" && key != name {
			q.Set(key, *field)
		}
	}
	return q
}

// LinkWith returns the link to the same page with one field changed.
func (c pageOptions) LinkWith(name, value string) string {
	q := c.QueryWithout(name)
	if value != "" {
		q.Set(name, value)
	}
	return "?" + q.Encode()
}

// memberLinkPrefix returns what, with a name behind it, is the link to a member's details.
func (c pageOptions) memberLinkPrefix() string {
	if q := c.QueryWithout("member"); len(q) > 0 {
		return "?" + q.Encode() + "&member="
	}
	return "?member="
}

// RefreshSeconds returns after how many seconds a browser without script is to ask anew; "": never. An explanation stays to be read.
func (c pageOptions) RefreshSeconds() string {
	switch {
	case c.Refresh == "0", c.ExplainURL != "":
		return ""
	case c.Refresh == "":
		return defaultRefreshSeconds
	}
	return c.Refresh
}

// RefreshesSlowly reports whether the page is meant to grow old in a browser without script.
func (c pageOptions) RefreshesSlowly() bool {
	return c.RefreshSeconds() != "1" && c.RefreshSeconds() != defaultRefreshSeconds
}

// matchesRow reports whether filter and search leave the row.
func (c *pageOptions) matchesRow(r *Row) bool {
	if c.ConditionFilter != "" && r.Condition != c.ConditionFilter {
		return false
	}
	if c.Search == "" {
		return true
	}
	text := strings.ToLower(strings.Join([]string{r.Name, r.Farm, r.Zone, r.Address, string(r.State)}, " "))
	for word := range strings.FieldsSeq(strings.ToLower(c.Search)) {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}
