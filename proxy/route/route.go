// Package route defines the settings of a route: the requests that it matches, where they go, and
// the rules that apply to them. Package proxy has an alias for each type, and
// [backhand/proxy.NewRoutes] compiles a list of routes.
//
// The types are plain values. Their methods examine one route or setting alone; precedence and
// inheritance are left to the proxy's router.
//
// Agents of different versions compare digests that are derived from the names, order and nesting
// of the fields of [Rules] and of the types within it. Fields can be added, but any other change
// needs a new version of the digests.
package route

import (
	"cmp"
	"fmt"
	"strings"

	"backhand/candidacy"
	"backhand/proxy/internal/routing/filter/rewrite"
)

// Route maps requests to a farm and a chain, a redirect, or a fixed response. A route with only
// Rules adds them to the route that its requests would otherwise match, and one with only a Name
// reports them under that name.
type Route struct {
	Name   string   // used in metrics, logs and pages; "": see Label
	Listen []uint16 // ports of Settings.Listeners; none: all
	Host   []string // names or "*.domain"; none: all. Case, port and trailing dot are ignored
	Path   string   // prefix, in whole segments: "/app" is not "/apple"; "" is "/"
	Files  []string // path.Match patterns for any path segment, such as "*.php"; none: all
	When   string   // a condition in the language of byExpr; "": always

	// PathRegex and HostRegex are RE2 patterns that must match as well, as if they were part of
	// When. To and Redirect can use their groups, as in {path.1} or {host.NAME}. With PathRegex, To
	// and Redirect replace the whole path, and To may have a query.
	PathRegex, HostRegex string

	// Redirect is a URL or path that replaces Path in a redirect. Nothing is appended if it
	// contains ?, #, {path} or {uri}, and a trailing ? is removed. See also [RedirectHTTPS].
	Redirect string
	// Answer is the status of a Redirect (default 308), or else of a fixed response.
	Answer int
	Rules

	Farm string
	// Split, if not nil, replaces Farm and divides the clients between several farms. The access
	// rules for the destinations on all of them apply, whatever the shares are.
	Split Split
	// To replaces Path for members, in whole segments: with Path "/reports" and To "/app",
	// "/reports/a%2Fb?c" becomes "/app/a%2Fb?c". Trailing slashes are ignored. URLs in response
	// headers are rewritten in reverse. "" leaves the path unchanged.
	To string
	// Chain chooses the member. On a route without a farm, it replaces the chain of the route that
	// supplies the farm.
	Chain *candidacy.Chain
	// WhenEmpty is the fallback if the chain leaves no member: "self", "any" or "503". "" tries a
	// healthy local origin, then a member whose failed health check may be wrong (see
	// [backhand/gossip/node.Farm.LastResort]), and then responds with 503.
	WhenEmpty string
	// RetryOn lists the statuses (500, 502, 503 or 504) on which an idempotent request is retried.
	RetryOn []int
	// ErrorOn lists the 5xx statuses that byError counts as failures. nil:
	// [backhand/proxy.DefaultErrorOn].
	ErrorOn []int
	// Hedge also sends an overdue GET or HEAD to a second member, so the request may run twice.
	Hedge bool
}

// RedirectHTTPS is the Route.Redirect value that redirects http requests to https and passes
// others.
const RedirectHTTPS = "https"

// Responds reports whether the route answers all its requests itself, with a redirect or a fixed
// response. [RedirectHTTPS] does not count, because it passes https requests on.
func (r Route) Responds() bool {
	return r.Redirect != RedirectHTTPS && (r.Redirect != "" || r.Answer != 0)
}

// IsConditional reports whether the route has a condition or a regular expression. Such routes are
// tried in list order if they have equal precedence otherwise.
func (r Route) IsConditional() bool { return r.When != "" || r.PathRegex != "" || r.HostRegex != "" }

// Label returns the route's name for metrics, logs and pages: Name, or else its hosts, path,
// patterns and ports. It omits the condition, which may contain a secret.
func (r Route) Label() string {
	if r.Name != "" {
		return r.Name
	}
	s := strings.Join(r.Host, ",") + cmp.Or(r.Path, "/")
	if len(r.Files) > 0 {
		s += " " + strings.Join(r.Files, ",")
	}
	for _, port := range r.Listen {
		s += fmt.Sprintf(" :%d", port)
	}
	return s
}

// CheckRegex validates PathRegex, HostRegex and, if it uses them, To or Redirect. With an error it
// returns the name of the setting in the configuration file.
func (r Route) CheckRegex() (setting string, err error) {
	regex := rewrite.RouteRegex{PathRegex: r.PathRegex, HostRegex: r.HostRegex, When: r.When, To: r.To}
	if r.Redirect != RedirectHTTPS {
		regex.Redirect = r.Redirect
	}
	return regex.Compile()
}
