package page

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
	"backhand/status"
	"backhand/status/internal/cell"
)

// pageOptions selects what the page shows. All options are query parameters, so they work without
// JavaScript and links can be shared.
type pageOptions struct {
	Layout          string           // "table", or "map" for the map with a single host's routes
	Sort            string           // column key; a "-" prefix reverses the order
	TablePage       string           // 1-based
	ConditionFilter status.Condition // empty shows all
	Search          string           // words that must all occur in a host's texts; see page.matchesRow
	Member          string           // the member whose details are open
	Address         string           // of that member, if several hosts have its name
	Farm, Route     string           // to which the page is narrowed
	Period          string           // of the timeline; see periods
	Moment          string           // of the map, in Unix seconds; empty for now
	ExplainURL      string
	ExpandedList    string // name of the list to show in full
	Refresh         string // seconds between reloads without JavaScript; "0" pauses all updates
}

const (
	defaultRefreshSeconds = "2" // short enough to reload before the page shows "No data"
	maxRefreshSeconds     = 3600
	maxExplainURLLen      = 2048
)

func (c *pageOptions) fieldsByParam() map[string]*string {
	return map[string]*string{
		"as": &c.Layout, "sort": &c.Sort, "page": &c.TablePage, "only": (*string)(&c.ConditionFilter), "find": &c.Search, "member": &c.Member, "url": &c.ExplainURL,
		"farm": &c.Farm, "route": &c.Route, "at": &c.Address, "all": &c.ExpandedList, "refresh": &c.Refresh, "period": &c.Period, "when": &c.Moment,
	}
}

// parsePageOptions reads the options from a query and ignores invalid values.
func parsePageOptions(q url.Values) (c pageOptions) {
	for name, field := range c.fieldsByParam() {
		limit := 64
		switch field {
		case &c.ExplainURL, &c.Route:
			limit = maxExplainURLLen
		case &c.Member, &c.Farm, &c.Address:
			limit = node.MaxName
		}
		*field = tabular.Truncate(human.Printable(q.Get(name)), limit)
	}
	if c.Layout != "table" {
		c.Sort, c.TablePage = "", ""
	}
	if c.Layout != "table" && c.Layout != "map" {
		c.Layout = ""
	}
	if !slices.Contains(cell.AllConditions(), c.ConditionFilter) {
		c.ConditionFilter = ""
	}
	if findPeriod(c.Period).key != c.Period {
		c.Period = ""
	}
	if c.moment().IsZero() {
		c.Moment = ""
	}
	n, err := strconv.Atoi(c.Refresh)
	c.Refresh = strconv.Itoa(n)
	if err != nil || n < 0 || n > maxRefreshSeconds {
		c.Refresh = ""
	}
	return c
}

// moment returns the time of the map, or zero for now.
func (c pageOptions) moment() time.Time {
	seconds, err := strconv.ParseUint(c.Moment, 10, 36)
	if err != nil {
		return time.Time{}
	}
	return time.Unix(int64(seconds), 0)
}

// IsTable reports whether the members are shown as a table.
func (c pageOptions) IsTable() bool { return c.Layout == "table" }

// QueryWithout returns the options as a query, without the named one and those that it resets.
func (c pageOptions) QueryWithout(name string) url.Values {
	if name == "member" {
		c.Address = ""
	}
	if name == "as" { // only the map has a past
		c.Moment = ""
	}
	if name == "sort" || name == "only" || name == "find" {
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

// LinkWith returns a link to the page with one option changed.
func (c pageOptions) LinkWith(name, value string) string {
	q := c.QueryWithout(name)
	if value != "" {
		q.Set(name, value)
	}
	return "?" + q.Encode()
}

// ResumeLink returns the link to a page that reloads itself without JavaScript.
func (c pageOptions) ResumeLink() string {
	c.ExplainURL, c.Member, c.Address = "", "", ""
	return c.LinkWith("refresh", "")
}

// Link returns a link to the page as it is. A needless "?" would make it another entry in the
// browser's history.
func (c pageOptions) Link() string { return strings.TrimSuffix("./"+c.LinkWith("", ""), "?") }

// FlowLink returns a link to the page narrowed to a "farm" or a "route", or without a name, with
// all requests.
func (c pageOptions) FlowLink(kind, name string) string {
	c.Farm, c.Route, c.Member, c.Address, c.TablePage = "", "", "", "", ""
	return c.LinkWith(kind, name)
}

// memberLinkPrefix returns the link to a member's details, up to the member's name.
func (c pageOptions) memberLinkPrefix() string {
	if q := c.QueryWithout("member"); len(q) > 0 {
		return "?" + q.Encode() + "&member="
	}
	return "?member="
}

// RefreshSeconds returns the reload interval for browsers without JavaScript, or "" for none. A
// page with an explanation, a host's details or the past is not reloaded, so that it can be read.
func (c pageOptions) RefreshSeconds() string {
	switch {
	case c.Refresh == "0", c.IsForReading():
		return ""
	case c.Refresh == "":
		return defaultRefreshSeconds
	}
	return c.Refresh
}

// IsForReading reports whether a reload without JavaScript would lose the viewer's place.
func (c pageOptions) IsForReading() bool {
	return c.ExplainURL != "" || c.Member != "" || c.Moment != ""
}

// RefreshesSlowly reports whether the viewer chose to let the page age between reloads.
func (c pageOptions) RefreshesSlowly() bool {
	return c.RefreshSeconds() != "1" && c.RefreshSeconds() != defaultRefreshSeconds
}

// selects reports whether r is a row of the member whose details are open.
func (c pageOptions) selects(r *status.Row) bool {
	return c.Member != "" && r.Name == c.Member && (c.Address == "" || r.Address == c.Address)
}
