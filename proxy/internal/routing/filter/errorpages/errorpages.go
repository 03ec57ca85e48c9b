// Package errorpages has the filters for error_pages and intercept_errors.
package errorpages

import (
	"slices"
	"strconv"
	"strings"

	"backhand/proxy/errorpage"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
)

// Pages maps keys such as "503" and "5xx" to pages. A nil page selects the built-in text.
type Pages map[string]*errorpage.Page

// Intercept lists the statuses, such as "404" and "5xx", for which members' responses get pages.
type Intercept []string

func (i Intercept) includes(status int) bool {
	if len(i) == 0 {
		return false
	}
	keys := errorpage.Keys(status)
	return slices.Contains(i, keys[0]) || slices.Contains(i, keys[1])
}

// find returns the page for a status, with its key, from the first rule that has a key for it.
func find(r *filter.Request, status int) (page *errorpage.Page, key string, from *filter.Rule) {
	for _, rule := range r.Rules {
		pages, _ := rule.Filter.(Pages)
		for _, key := range errorpage.Keys(status) {
			if page, found := pages[key]; found {
				return page, key, rule
			}
		}
	}
	return nil, "", nil
}

// FindPage returns no page to gRPC clients, because they would show its text as the error message.
func (Pages) FindPage(r *filter.Request, status int, byAgent bool) (page *errorpage.Page) {
	if status >= 400 && (byAgent || filter.Find[Intercept](r).includes(status)) && !headers.IsGRPC(&r.Head.Section) {
		page, _, _ = find(r, status)
	}
	return page
}

// Explain lists the pages that no other rule hides, sorted together with those of earlier rules.
func (p Pages) Explain(e *filter.Explanation) {
	for key, page := range p {
		status, _ := strconv.Atoi(strings.ReplaceAll(key, "x", "9")) // no page of its own, in practice
		switch _, used, from := find(e.Request, status); {
		case used != key || from != e.Rule:
		case page == nil:
			e.Add(key + ": (built-in)")
		default:
			e.Add(key + ": " + page.File)
		}
	}
	if i := slices.IndexFunc(e.Lines, func(l filter.Line) bool { return l.Key == e.Rule.Setting }); i >= 0 {
		slices.SortFunc(e.Lines[i:], func(a, b filter.Line) int { return strings.Compare(a.Value, b.Value) })
	}
}

func (i Intercept) Explain(e *filter.Explanation) {
	switch {
	case !e.ToMember:
	case len(i) == 0:
		e.Add("false")
	case len(i) == 1 && i[0] == "5xx":
		e.Add("true")
	default:
		e.Add(strings.Join(i, " "))
	}
}
