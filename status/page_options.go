package status

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/node"
)

// choice is what a viewer has chosen to see. All of it is in the query, so that it needs no script and can be sent to a colleague.
type choice struct {
	As      string    // "table"; "" for tanks
	Sort    string    // key of a column, with "-" before it for the other way round
	Page    string    // of the table, from 1
	Only    Condition // "": all
	Find    string    // words that all must be in a member's name, farm, zone, address or state
	Member  string    // whose details are shown
	URL     string    // to explain
	All     string    // the list that is not cut short
	Refresh string    // seconds after which a browser without script asks anew; "0": the page holds still, with script too
}

// Bounds of a choice.
const (
	refreshUsual = "2" // so that news comes before the page says that there is none
	refreshMost  = 3600
	maxURL       = 2048
)

func (c *choice) fields() map[string]*string {
	return map[string]*string{
		"as": &c.As, "sort": &c.Sort, "page": &c.Page, "only": (*string)(&c.Only), "find": &c.Find, "member": &c.Member, "url": &c.URL,
		"all": &c.All, "refresh": &c.Refresh,
	}
}

// newChoice reads a query. What makes no sense is as if it were not there.
func newChoice(q url.Values) (c choice) {
	for name, field := range c.fields() {
		most := 64
		switch field {
		case &c.URL:
			most = maxURL
		case &c.Member:
			most = node.MaxName
		}
		*field = cut(clean(q.Get(name)), most)
	}
	if c.As != "table" {
		c.As, c.Sort, c.Page = "", "", ""
	}
	if !slices.Contains(conditions(), c.Only) {
		c.Only = ""
	}
	n, err := strconv.Atoi(c.Refresh)
	if c.Refresh = strconv.Itoa(n); err != nil || n < 0 || n > refreshMost {
		c.Refresh = ""
	}
	return c
}

// But returns the choice as a query, without one of its fields and without what is not to outlast a change of that.
func (c choice) But(name string) url.Values {
	if c.URL = ""; name == "sort" || name == "only" || name == "find" {
		c.Page = ""
	}
	q := url.Values{}
	for key, field := range c.fields() {
		if *field != "" && key != name {
			q.Set(key, *field)
		}
	}
	return q
}

// With returns the link to the same page with one field changed.
func (c choice) With(name, value string) string {
	q := c.But(name)
	if value != "" {
		q.Set(name, value)
	}
	return "?" + q.Encode()
}

// toMember returns what, with a name behind it, is the link to a member's details.
func (c choice) toMember() string {
	if q := c.But("member"); len(q) > 0 {
		return "?" + q.Encode() + "&member="
	}
	return "?member="
}

// Every returns after how many seconds a browser without script is to ask anew; "": never. An explanation stays to be read.
func (c choice) Every() string {
	switch {
	case c.Refresh == "0", c.URL != "":
		return ""
	case c.Refresh == "":
		return refreshUsual
	}
	return c.Refresh
}

// Slow reports whether the page is meant to grow old in a browser without script.
func (c choice) Slow() bool { return c.Every() != "1" && c.Every() != refreshUsual }

// finds reports whether filter and search leave the row.
func (c *choice) finds(r *Row) bool {
	if c.Only != "" && r.Condition != c.Only {
		return false
	}
	if c.Find == "" {
		return true
	}
	text := strings.ToLower(strings.Join([]string{r.Name, r.Farm, r.Zone, r.Address, string(r.State)}, " "))
	for word := range strings.FieldsSeq(strings.ToLower(c.Find)) {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}
