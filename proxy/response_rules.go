package proxy

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
)

// ResponseRules select error pages and compression for a site or a route. The agent that accepts
// the client applies them. A field that a route leaves zero comes from a broader route or the site.
type ResponseRules struct {
	// ErrorPages maps a status from 400 to 599, "4xx" or "5xx" to the body of the agents' own
	// responses with that status. A nil page selects the built-in text.
	ErrorPages map[string]*ErrorPage
	// InterceptErrors also uses ErrorPages for members' 5xx responses.
	InterceptErrors *bool

	// Compress lists "zstd" and "gzip" in order of preference. If empty but not nil, it disables
	// compression.
	Compress []string
	// CompressTypes are lower-case path.Match patterns for media types. The default has text types.
	CompressTypes []string
	// CompressMinSize is the length below which a body is not compressed. The default is 1 KiB.
	CompressMinSize int64
}

// mayHaveResponseRules is a cheap test that keeps the rules off the path of other requests.
func (x *exchange) mayHaveResponseRules() bool {
	return (x.hasRules || x.site.Responses != nil) && x.hop == nil && !x.isLocal
}

// findResponseRules returns the rules of the narrowest route that satisfies has, or else the
// site's. If these do not satisfy it either, it returns empty rules. from is nil unless it is a
// route's.
func (x *exchange) findResponseRules(has func(*ResponseRules) bool) (rules *ResponseRules, from *route) {
	if r := x.routes.narrowest(func(r *route) bool { return r.Responses != nil && has(r.Responses) }); r != nil {
		return r.Responses, r
	}
	if rules := x.site.Responses; rules != nil && has(rules) {
		return rules, nil
	}
	return &noResponseRules, nil
}

var noResponseRules ResponseRules // read-only

func hasInterceptErrors(r *ResponseRules) bool { return r.InterceptErrors != nil }

// explainResponseRules lists the error pages and compression settings in effect.
func (x *exchange) explainResponseRules() (all []Met) {
	add := func(key, value string, from *route) {
		if from == nil {
			all = append(all, Met{key, value, "proxy"})
		} else {
			all = append(all, Met{key, value, "route " + from.label})
		}
	}
	for key := range x.errorPageKeys() {
		status, err := strconv.Atoi(key)
		if err != nil {
			status = int(key[0]-'0')*100 + 99 // no page of its own, in practice
		}
		if page, used, from := x.findErrorPage(status); used == key && page != nil {
			add("error_pages", key+": "+page.page.File, from)
		} else if used == key {
			add("error_pages", key+": (built-in)", from)
		}
	}
	if r := x.routes.terminal(); r != nil && r.Farm == "" {
		return all // no member responds
	}
	if rules, from := x.findResponseRules(hasInterceptErrors); rules.InterceptErrors != nil {
		add("intercept_errors", fmt.Sprint(*rules.InterceptErrors), from)
	}
	return all
}

// errorPageKeys yields the sorted keys of the site's and the routes' error pages.
func (x *exchange) errorPageKeys() iter.Seq[string] {
	pages := map[string]*ErrorPage{}
	if x.site.Responses != nil {
		maps.Copy(pages, x.site.Responses.ErrorPages)
	}
	for _, r := range x.routes {
		if r.Responses != nil {
			maps.Copy(pages, r.Responses.ErrorPages)
		}
	}
	return slices.Values(slices.Sorted(maps.Keys(pages)))
}
