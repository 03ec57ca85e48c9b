package router

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/rewrite"
	"backhand/proxy/internal/routing/netset"
	"backhand/proxy/internal/routing/when"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/route"
)

// Route is a compiled [route.Route]. Its When includes the regular expressions, and its Farm is the
// first one of a split.
type Route struct {
	route.Route
	label             string   // unique name for metrics and logs
	prefix            string   // normalized by urlpath.Normal, without trailing slash
	files             []string // normalized
	to                string   // To, or the directory of template, without trailing slash
	targetDir         string   // to, normalized
	matchesPathParams bool     // Path or Files contain ";"

	index int // in the configured order
	// In the order of precedence, apart from port and host.
	rank         int
	isTerminal   bool                   // it has a farm, a redirect or a fixed response
	isDenyRule   bool                   // rejects by Files or When; precedes longer paths
	hasRules     bool                   // it does more than name a farm
	isLabel      bool                   // it only gives its name to the requests that it matches
	when         *when.Condition        // nil: always
	ownCondition string                 // When without the regular expressions
	template     *rewrite.Target        // To or Redirect if it uses them; else nil
	inverse      func() inverseTemplate // of a template in To
	rules        []*filter.Rule         // by index in ruleKinds; nil for a kind that it lacks
	kinds        uint64                 // the indexes in rules that are not nil, as a bit set

	farms []string // Farm, or the farms of Split, of which Farm is then the first

	hostNames       []string        // see hosts
	hostSet         map[string]bool // of hostNames; nil if they are few
	allowed, denied *netset.Set     // of Allow and Deny
}

// compile validates the route and fills in its derived fields.
func (r *Route) compile(newFarm FarmFactory) (errs []error) {
	bad := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("route %s: %w", r.label, fmt.Errorf(format, args...)))
	}
	if r.Split != nil {
		if err := r.Split.Check(); err != nil {
			bad("split: %w", err)
			return errs
		}
		r.farms = r.Split.Farms()
		r.Farm = r.farms[0]
	} else if r.Farm != "" {
		r.farms = []string{r.Farm}
	}
	p := cmp.Or(r.Path, "/")
	if !strings.HasPrefix(p, "/") || strings.ContainsAny(p, "?#") {
		bad("invalid path %q: it must start with a slash and contain no ? or #", r.Path)
		p = "/"
	}
	r.prefix = strings.TrimRight(urlpath.Normalize(p), "/")
	for _, h := range r.Host {
		r.hostNames = append(r.hostNames, headers.HostName(h))
	}
	if len(r.Host) == 0 {
		r.hostNames = []string{""}
	}
	if len(r.Host) > maxScannedHosts {
		r.hostSet = map[string]bool{}
		for _, h := range r.hostNames {
			r.hostSet[h] = true
		}
	}
	r.matchesPathParams = strings.Contains(p+strings.Join(r.Files, ""), ";")
	for _, f := range r.Files {
		if _, err := path.Match(f, ""); err != nil || f == "" || strings.Contains(f, "/") {
			bad("invalid file pattern %q: want a pattern without a slash, such as *.php", f)
		}
		r.files = append(r.files, urlpath.NormalizePattern(f))
	}
	if setting, err := r.compileRegex(); err != nil {
		bad("%s: %w", setting, err)
	}
	if r.To != "" && !rewrite.IsTemplate(r.PathRegex, r.To) && !urlpath.IsCleanPrefix(r.To) {
		bad("invalid target path %q: it must start with a slash, "+
			"be percent-encoded and have no dot segments", r.To)
	}
	r.to = strings.TrimRight(r.To, "/")
	if r.template != nil && r.To != "" {
		r.to = r.template.Dir()
	}
	r.targetDir = strings.TrimRight(urlpath.WithoutParameters(urlpath.Normalize(r.to+"/")), "/")
	for _, err := range r.compileRules(newFarm) {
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

// compileRegex extends r.When and sets r.template.
func (r *Route) compileRegex() (setting string, err error) {
	regex := rewrite.RouteRegex{PathRegex: r.PathRegex, HostRegex: r.HostRegex, When: r.When, To: r.To}
	if r.Redirect != route.RedirectHTTPS {
		regex.Redirect = r.Redirect
	}
	setting, err = regex.Compile()
	r.ownCondition = r.When
	r.When = regex.When
	r.template = regex.Template
	return setting, err
}

// compileRules compiles the condition, redirect and rules. The result may contain nil errors.
func (r *Route) compileRules(newFarm FarmFactory) []error {
	var errWhen, errAnswer error
	if r.When != "" {
		r.when, errWhen = when.Compile(r.When)
	}
	errAnswer = CheckAnswer(r.Answer, r.Redirect != "")
	if r.Responds() && r.Farm != "" {
		errAnswer = fmt.Errorf("farm %q cannot be combined with answer or redirect", r.Farm)
	}
	if r.hasBody() {
		errAnswer = cmp.Or(errAnswer, r.checkBody())
	}
	r.isTerminal = r.Responds() || r.Farm != ""
	r.isDenyRule = r.Answer >= 400 && (r.When != "" || len(r.Files) > 0)
	r.hasRules = r.Redirect != "" || r.Answer != 0 || !r.Rules.IsZero() || hasOwnChain(r)
	r.isLabel = !r.hasRules && !r.isTerminal && r.Name != ""
	r.hasRules = r.hasRules || r.isLabel
	return append([]error{errWhen, errAnswer, r.Rate.Check()}, r.compileFilters("route "+r.label, newFarm)...)
}

func (r *Route) hasBody() bool { return r.Body != "" || r.ContentType != "" }

func (r *Route) checkBody() error {
	switch {
	case r.Redirect != "" || r.Answer == 0 || r.Answer == 204 || r.Answer == 205:
		return errors.New("a body needs an answer other than 204 and 205, and no redirect")
	case !h1.ValidValue([]byte(r.ContentType)):
		return fmt.Errorf("invalid content type %q", r.ContentType)
	}
	return nil
}

// uniqueKeys returns one key per port, host and file pattern, for detecting duplicate routes.
func (r *Route) uniqueKeys() []string {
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

// hosts returns the route's normalized host names. "" matches any host.
func (r *Route) hosts() []string { return r.hostNames }

// hasFarm reports whether a farm is the route's own or one of its split.
func (r *Route) hasFarm(farm string) bool { return slices.Contains(r.farms, farm) }

func hasOwnChain(r *Route) bool { return !r.isTerminal && r.Chain != nil }

// inherits reports whether the requests that r serves must pass the rules of the enclosing routes.
// A route that responds with an error opens nothing, and a blocked client needs no login.
func (r *Route) inherits() bool { return !r.NoInherit && r.Answer < 400 }

// matches reports whether the request matches the route's path, files and condition. A trailing
// slash does not matter, and a file pattern may match any segment: "*.php" matches /index.php/news.
// Path parameters are ignored ("/intern;a/x" is under /intern) unless the route has some. Matching
// uses the client's path, before rewriting.
func (r *Route) matches(s *routeSearch) bool {
	reqPath := s.pathNoParams
	if r.matchesPathParams {
		reqPath = s.path
	}
	rest, ok := strings.CutPrefix(reqPath, s.pathVariant.NormalizePrefix(r.prefix))
	if !ok || (rest != "" && rest[0] != '/') {
		return false
	}
	if len(r.Files) > 0 && !s.prefixOnly && !r.matchesFile(reqPath) {
		return false
	}
	if r.when == nil || s.prefixOnly {
		return true
	}
	s.req.Path = reqPath
	return r.when.Holds(s.req)
}

func (r *Route) matchesFile(reading string) bool {
	for segment := range strings.SplitSeq(reading, "/") {
		for _, f := range r.files {
			if ok, _ := path.Match(f, segment); ok { // the patterns were validated
				return true
			}
		}
	}
	return false
}

// CheckAnswer validates a Route.Answer value, where 0 means unset.
func CheckAnswer(status int, redirects bool) error {
	switch {
	case status == 0:
	case redirects && !slices.Contains([]int{301, 302, 303, 307, 308}, status):
		return errors.New("a redirect needs status 301, 302, 303, 307 or 308")
	case !redirects && status/100 == 3:
		return errors.New("this is a redirect status: set redirect to the target")
	case status < 200 || status > 599:
		return errors.New("use a status from 200 to 599")
	}
	return nil
}

// takeNetworks removes the large parts of the allow and deny lists from a compiled route, because a
// long request retains its routes across reloads. A list that is too long for the audit becomes
// empty, but not nil.
func (r *Route) takeNetworks() netset.Lists {
	sets := netset.Lists{Allowed: r.allowed, Denied: r.denied}
	r.allowed, r.denied = nil, nil
	for _, list := range []*[]netip.Prefix{&r.Allow, &r.Deny} {
		if len(*list) > maxSolvedNetworks {
			*list = []netip.Prefix{}
		}
	}
	return sets
}

// deniesAccess reports whether the route's response is an access rule. That excludes a response for
// all remaining requests, and a status such as 404 for a whole path.
func deniesAccess(r *Route) bool {
	return ((r.Answer == 401 || r.Answer == 403) && !r.matchesAllPaths()) || (r.isDenyRule && r.Answer < 500)
}

// Index returns the route's position in the configured list.
func (r *Route) Index() int { return r.index }

// OwnCondition returns When as it was configured, without the regular expressions.
func (r *Route) OwnCondition() string { return r.ownCondition }
