package proxy

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hedging"
	"backhand/proxy/internal/hop"
	"backhand/proxy/internal/netset"
	"backhand/proxy/internal/urlpath"
	"backhand/proxy/internal/when"
)

// Route maps requests to a farm and to the chain that picks the member, or redirects or answers them. One that does none
// of these has Rules alone: its requests go where they would have gone without it, and meet of the rules there what it leaves unsaid.
type Route struct {
	Name   string   // what metrics, logs and pages call it; "": see Label
	Listen []uint16 // ports of the Site's Listeners; none: all
	Host   []string // host names, or "*." and a domain for all below it; none: all. Case, a port and a dot at the end do not count
	Path   string   // prefix, in whole segments: "/app" is not "/apple"; "" is "/"
	Files  []string // patterns, as path.Match reads them, of a segment of the path: "*.php"; none: all
	When   string   // a condition over the request, in the language of byExpr; "": always

	// Redirect is a URL, or a path, that takes the place of Path as To does, for the client. One with ?, #, {path} or {uri} is
	// complete, and a ? at its end is left off. See [RedirectHTTPS], too.
	Redirect string
	// Answer is the status of a Redirect, by default 308; without one, a status that is sent without a page.
	Answer int
	Rules

	Farm string
	// To is what members get in place of Path, in whole segments, and with what comes behind it as it came: of Path "/reports"
	// and To "/app", "/reports/a%2Fb?c" is "/app/a%2Fb?c". A slash at the end of either does not count. What members say of
	// their URLs is mapped back (see mapback.go). "": the path stays as it is.
	To string
	// Chain chooses the member. On a route without a farm it counts only if Inherit is set, and then
	// replaces the chain of the route that supplies the farm.
	Chain *candidacy.Chain
	// WhenEmpty is what happens if the chain leaves nobody: "self", "any" or "503". "" is self if this host serves the
	// farm and its origin is up; else, if all are down, a member whose check got no answer (see [node.Farm.LastResort]); else 503.
	WhenEmpty string
	// RetryOn are statuses, of 500, 502, 503 and 504, upon which a request that may run twice is handed to another member.
	RetryOn []int
	// ErrorOn are statuses, from 500 to 599, with which a member fails a request, as far as it is judged by that (byError).
	// nil: [DefaultErrorOn].
	ErrorOn []int
	// Hedge sends a copy of an overdue GET or HEAD to a second member, so the request may run twice.
	Hedge bool
	// NoHedge disables hedging even if Hedge is set.
	NoHedge bool
}

var defaultErrorOn = []int{500, 502, 503, 504} // never written

// DefaultErrorOn returns the statuses that count as errors of a member where a Route names none.
func DefaultErrorOn() []int { return slices.Clone(defaultErrorOn) }

// isErrorStatus reports whether a member fails a request with that status. A nil route is one of which nothing is said.
func (r *route) isErrorStatus(status int) bool {
	if r == nil || r.ErrorOn == nil {
		return slices.Contains(defaultErrorOn, status)
	}
	return slices.Contains(r.ErrorOn, status)
}

// route is a Route made ready.
type route struct {
	Route
	latency           hedging.RouteLatency
	label             string   // what metrics and logs call it; unique
	prefix            string   // as urlpath.Normal has it, without slash at the end
	files             []string // likewise
	to                string   // To, without slash at the end
	matchesPathParams bool     // it speaks of parameters itself, so that those of requests count

	index                       int             // in the list that it came in
	isTerminal                  bool            // it says where its requests go
	isDenyRule                  bool            // it refuses by files or by a condition, and goes before longer paths
	hasRules                    bool            // there is more to it than a farm
	when                        *when.Condition // nil: always
	redirectTarget              *redirectTarget // of Redirect; nil: none
	requestRules, responseRules []headerRule

	hostNames       []string    // see hosts
	allowed, denied *netset.Set // of Allow and Deny
	derivedRoutes   sync.Map    // see applyChain
}

// Label returns what metrics, logs and pages call the route: its name, or else its hosts, path, patterns and ports. A condition
// is no part of it: it may hold a secret.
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

// compile returns what is wrong with the route, and prepares its prefix.
func (r *route) compile() (errs []error) {
	bad := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("route %s: %w", r.label, fmt.Errorf(format, args...)))
	}
	p := cmp.Or(r.Path, "/")
	if !strings.HasPrefix(p, "/") || strings.ContainsAny(p, "?#") {
		bad("invalid path %q: it must start with a slash and contain no ? or #", r.Path)
		p = "/"
	}
	r.prefix = strings.TrimRight(urlpath.Normal(p), "/")
	for _, h := range r.Host {
		r.hostNames = append(r.hostNames, headers.HostName(h))
	}
	if len(r.Host) == 0 {
		r.hostNames = []string{""}
	}
	r.matchesPathParams = strings.Contains(p+strings.Join(r.Files, ""), ";")
	for _, f := range r.Files {
		if _, err := path.Match(f, ""); err != nil || f == "" || strings.Contains(f, "/") {
			bad("invalid file pattern %q: want a pattern without a slash, such as *.php", f)
		}
		r.files = append(r.files, urlpath.NormalPattern(f))
	}
	if r.To != "" && !urlpath.IsClean(r.To) {
		bad("invalid target path %q: it must start with a slash, "+
			"be percent-encoded and have no dot segments", r.To)
	}
	r.to = strings.TrimRight(r.To, "/")
	for _, err := range r.compileRules() {
		if err != nil {
			bad("%w", err)
		}
	}
	needsFarm := r.Farm != "" || r.To != "" || !r.hasRules
	if needsFarm && !hop.ValidFarm(r.Farm) {
		bad("invalid farm name %q: want 1 to %d visible ASCII characters", r.Farm, node.MaxFarm)
	}
	if needsFarm && r.Chain == nil {
		bad("missing chain")
	}
	if !slices.Contains([]string{"", "self", "any", "503"}, r.WhenEmpty) {
		bad("when_empty is %q, want self, any or 503", r.WhenEmpty)
	}
	for _, status := range r.ErrorOn {
		if status < 500 || status > 599 {
			bad("error_on has %d, want statuses from 500 to 599", status)
		}
	}
	return errs
}

// compileRules prepares all that the route does beside naming a farm. Of the errors some may be nil.
func (r *route) compileRules() []error {
	var errWhen, errTarget, errAnswer error
	if r.When != "" {
		r.when, errWhen = when.Compile(r.When)
	}
	r.redirectTarget, errTarget = parseRedirect(r.Redirect)
	respondsItself := r.Redirect != RedirectHTTPS && (r.Redirect != "" || r.Answer != 0)
	if errAnswer = CheckAnswer(r.Answer, r.Redirect != ""); respondsItself && r.Farm != "" {
		errAnswer = fmt.Errorf("farm %q cannot be combined with answer or redirect", r.Farm)
	}
	r.isTerminal = respondsItself || r.Farm != ""
	r.isDenyRule = r.Answer >= 400 && (r.When != "" || len(r.Files) > 0)
	r.hasRules = r.Redirect != "" || r.Answer != 0 || !r.Rules.IsZero() || !r.isTerminal && r.Name != ""
	var errsRequest, errsResponse []error
	r.requestRules, errsRequest = newHeaderRules(r.RequestFields, false)
	r.responseRules, errsResponse = newHeaderRules(r.ResponseFields, true)
	return slices.Concat([]error{errWhen, errTarget, errAnswer, r.Rate.Check()}, errsRequest, errsResponse)
}

// uniqueKeys returns what must be unique: one for each port, host and pattern.
func (r *route) uniqueKeys() []string {
	files := r.Files
	if len(files) == 0 {
		files = []string{""}
	}
	var keys []string
	for _, h := range r.hosts() {
		for _, f := range files {
			key := fmt.Sprintf("host %q, path %q and file %q", h, r.prefix+"/", f)
			if r.When != "" {
				key += " when " + r.When
			}
			for _, port := range r.Listen {
				keys = append(keys, fmt.Sprintf("port %d, %s", port, key))
			}
			if len(r.Listen) == 0 {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// hosts returns the host names of the route in the form in which they are compared; "" is any.
func (r *route) hosts() []string { return r.hostNames }

func hasOwnChain(r *route) bool {
	return !r.isTerminal && r.Chain != nil && r.Inherit != InheritDefault
}

// applyChain returns a route like base, which has a farm, with the chain of r.
func (r *route) applyChain(base *route) *route {
	known, ok := r.derivedRoutes.Load(base)
	if !ok {
		derived := &route{Route: base.Route, label: base.label, prefix: base.prefix, to: base.to}
		derived.Chain = r.Chain
		known, _ = r.derivedRoutes.LoadOrStore(base, derived)
	}
	return known.(*route)
}

// A route's path matches with and without a slash at its end: "/app/" is "/app". A file pattern may match any segment of the path,
// so that "*.php" matches /index.php/news.
//
// Parameters of a segment do not count ("/intern;a/x" is below /intern), unless the route speaks of some.
//
// The route's file patterns and byHash path go by the path that the client knows, since routes and chains do.
func (r *route) matches(s *routeSearch) bool {
	reqPath := s.pathNoParams
	if r.matchesPathParams {
		reqPath = s.path
	}
	rest, ok := strings.CutPrefix(reqPath, s.pathVariant.Prefix(r.prefix))
	if !ok || rest != "" && rest[0] != '/' {
		return false
	}
	if len(r.Files) > 0 && !r.matchesFile(reqPath) {
		return false
	}
	if r.when == nil {
		return true
	}
	s.req.Path = reqPath
	return r.when.Holds(s.req)
}

func (r *route) matchesFile(reading string) bool {
	for segment := range strings.SplitSeq(reading, "/") {
		for _, f := range r.files {
			if ok, _ := path.Match(f, segment); ok { // the patterns were checked
				return true
			}
		}
	}
	return false
}
