package config

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/proxy"
	"backhand/proxy/route"
)

// Route is a [route.Route] as the file defines it. Its values are normalized: a Host is in lower case,
// without a port, brackets or a final dot, and Path and To have no trailing slash unless they are "/".
// Name is set if When is, and Farm is the first farm of a Split.
//
// The setting to is a URL whose host is the farm, such as "http://farm_one/reports/". Any other host
// with a dot or port gets a single-member farm named host:port in Config.Farm.
type Route struct {
	route.Route
	// Source is the route's file and line, "site.toml:12", or "" if no files are included.
	Source string
	// InheritedFarms are the farms from which a route with a chain but no farm can choose.
	InheritedFarms []string
	// Sitemap is the path of the file that names pages for KeepCopies. Default: none.
	Sitemap string
}

func (p *parser) readRoute(s *section) {
	r := Route{}
	if p.HasIncludes() {
		r.Source = p.Position(s.Line())
	}
	for _, it := range s.SplitStrings("host", `"www.example.com"`) {
		if h, err := parseHostPattern(it.Text); err != nil {
			p.Errorf(it.Line, "route.host is %q: %v", it.Text, err)
		} else {
			r.Host = append(r.Host, h)
		}
	}
	for _, key := range []string{"host", "files", "listen"} {
		if s.IsEmptyList(key) {
			p.Errorf(s.LineOf(key),
				"route.%s is an empty list, which matches no request: omit it to match all requests",
				key)
		}
	}
	text, ok := s.String("path", `"/"`)
	switch err := checkPath(text); {
	case !s.Has("path") && slices.ContainsFunc(slices.Concat(criteriaKeys, ruleKeys), s.Has):
		r.Path = "/"
	case !ok && !s.Has("path"):
		s.ReportMissing("path", `"/"`)
	case len(text) > maxPathLen:
		p.Errorf(s.LineOf("path"), "route.path has %d bytes: the maximum is %d", len(text), maxPathLen)
	case ok && err != nil:
		p.Errorf(s.LineOf("path"), "route.path is %q: %v", text, err)
	case ok:
		r.Path = text
		if len(text) > 1 {
			r.Path = strings.TrimSuffix(text, "/")
		}
	}
	for _, it := range s.Strings("files", `"*.php"`) {
		if err := checkFilePattern(it.Text); err != nil {
			p.Errorf(it.Line, "route.files is %q: %v", it.Text, err)
		} else {
			r.Files = append(r.Files, it.Text)
		}
	}
	p.readConditions(s, &r)
	p.readRegex(s, &r)
	r.Rules = p.readRules(s)
	p.readSitemap(s, &r)
	var target rewriteTarget
	if noFarm := p.readDirectResponse(s, &r); !noFarm {
		target = p.readRouteFarm(s, &r)
	}
	p.readAnswerBody(s, &r)
	p.checkRegex(s, &r)
	if s.Get("chain") != nil || s.Has(farmKey(s)) {
		r.Chain = p.readChain(s)
	}
	r.WhenEmpty = s.Enum("when_empty", "", "self", "any", "503")
	r.RetryOn = s.StatusCodes("retry_on", nil, "only 500, 502, 503, 504", func(n int64) bool { return n == 500 || (502 <= n && n <= 504) })
	r.Hedge = s.Bool("hedge")
	r.ErrorOn = s.StatusCodes("error_on", proxy.DefaultErrorOn(), "statuses from 500 to 599",
		func(n int64) bool { return 500 <= n && n <= 599 })
	p.cfg.Route, p.rewriteTargets = append(p.cfg.Route, r), append(p.rewriteTargets, target)
	s.ReportUnknownKeys()
}

// parseHostPattern is like normalizeHost but allows a leading "*.".
func parseHostPattern(s string) (string, error) {
	domain, isPattern := strings.CutPrefix(s, "*.")
	h, err := normalizeHost(domain)
	if isPattern {
		h = "*." + h
	}
	return h, err
}

// normalizeHost validates a host name and returns the form that is compared with the Host header.
func normalizeHost(s string) (string, error) {
	h := strings.TrimSuffix(toPunycode(strings.ToLower(s)), ".")
	switch trimmed := strings.TrimSuffix(strings.TrimPrefix(h, "["), "]"); {
	case isHost(trimmed):
		return trimmed, nil
	case strings.Contains(h, "*"):
		return "", errors.New(`use * only as in "*.example.com"; ` +
			"put other patterns in when, or omit host to match all hosts")
	case strings.Contains(h, "/"):
		return "", errors.New(`use only the host name, such as "www.example.com"`)
	case strings.Contains(h, ":"):
		return "", errors.New("remove the port; use listen to restrict a route to a port")
	}
	return "", errors.New(`use a host name, such as "www.example.com"`)
}

func (p *parser) checkWhenEmpty() {
	for i, r := range p.cfg.Route {
		for _, farm := range r.Farms() {
			if r.WhenEmpty == "self" && !p.servesFarm(farm) {
				p.Errorf(p.routeTables[i].LineOf("when_empty"), `route.when_empty is "self", `+
					`but this host does not serve %q: use "any" or "503", or add a [[serve]]`, farm)
			}
		}
	}
}

func (p *parser) warnRoute(s *section, r Route) {
	if strings.HasPrefix(r.Path+"/", p.cfg.Status.Path) && r.Path != "" {
		p.Warnf(s.LineOf("path"),
			"route.path %q is below status.path %q and receives no requests: change one of them",
			r.Path, p.cfg.Status.Path)
	}
	p.warnRedirectLoop(s, r)
	for _, farm := range r.Farms() {
		if p.Broken || p.mayHaveMembers(farm) {
			continue
		}
		p.Warnf(s.LineOf(farmKey(s)), "route.%s %q has no [[serve]] and no [[farm]], and without "+
			"gossip.send or gossip.peers no other node can serve it: correct the name or add one of these",
			farmKey(s), farm)
	}
}

// route.to is a URL, as in Apache's ProxyPass. A host that is a configured farm or a single word
// names a farm. As in mod_athena, any other host is a server. It becomes an implicit farm with one
// member, so that it has states and statistics and appears on the status page. Both are named
// host:port, which no explicit farm can be. Like all members, it receives the client's Host header.

// rewriteTarget is the parsed URL of route.to or of route.forward_auth.
type rewriteTarget struct {
	table   *section // holds the URL
	key     string   // in table
	text    string
	scheme  string
	host    string   // as written, without the port
	url     *url.URL // server URL with port, if host is not a farm; nil if it must be a farm
	hasPort bool     // the port is explicit
	path    string   // no trailing slash unless it is "/"
}

const (
	exampleTo      = `"http://reports/app/"`
	farmTargetHint = "use http:// and a farm name, such as " + exampleTo + "; each member's own URL " +
		"determines whether it uses TLS"
	serverTargetHint = "; or use the URL of a server, with a dot or a port in its host"
)

// readRouteFarm reads route.farm, route.split or, for a route that rewrites the path, route.to.
func (p *parser) readRouteFarm(s *section, r *Route) (g rewriteTarget) {
	s.Get("split")
	if s.Has("split") {
		p.readSplit(s, r)
		return g
	}
	text, ok := s.String("to", exampleTo)
	switch {
	case !s.Has("to"):
		r.Farm = p.readFarmName(s, "farm")
		return g
	case s.Has("farm"):
		p.Errorf(s.LineOf("farm"),
			"route.farm and route.to are both set: remove farm, because the host in to names the farm")
	}
	s.Get("farm")
	if !ok {
		return g
	}
	g, err := parseRewriteTarget(text, r.usesCaptures(text))
	if err != nil {
		p.Errorf(s.LineOf("to"), "route.to is %q: %v", text, err)
		return rewriteTarget{}
	}
	r.To = g.path
	g.table = s
	g.key = "to"
	return g
}

// parseRewriteTarget parses "http://farm/path/" or the URL of a server. The path of a template is
// returned as written.
func parseRewriteTarget(text string, isTemplate bool) (g rewriteTarget, err error) {
	if strings.HasPrefix(text, "/") {
		return g, fmt.Errorf("begin with the farm, as in %q", "http://FARM"+text)
	}
	scheme, rest, ok := strings.Cut(text, "://")
	scheme = strings.ToLower(scheme)
	if !ok || !slices.Contains([]string{"http", "https", "h2c"}, scheme) {
		return g, errors.New(farmTargetHint + serverTargetHint)
	}
	g = rewriteTarget{text: text, scheme: scheme, host: rest, path: "/"}
	if i := strings.IndexByte(rest, '/'); i >= 0 {
		g.host, g.path = rest[:i], rest[i:]
	}
	if err := g.parseHost(); err != nil {
		return rewriteTarget{}, err
	}
	if isTemplate {
		return g, nil
	}
	if err := checkUpstreamPath(g.path); err != nil {
		return rewriteTarget{}, err
	}
	if len(g.path) > 1 {
		g.path = strings.TrimSuffix(g.path, "/")
	}
	return g, nil
}

// parseHost sets g.url if the host can be a server: an IP address, or a name with a dot or port.
func (g *rewriteTarget) parseHost() error {
	u, err := url.Parse(g.scheme + "://" + g.host)
	isServer := err == nil && u.Host == g.host && isHost(u.Hostname()) && !strings.HasSuffix(g.host, ":") &&
		(u.Port() != "" || strings.ContainsAny(g.host, ".:"))
	switch {
	case !isServer && !isFarmName(g.host):
		return fmt.Errorf("%q is not a valid farm name: "+
			"use at most %d letters, digits, dots, hyphens and underscores%s", g.host, node.MaxFarm,
			serverTargetHint)
	case !isServer:
		return nil
	}
	g.hasPort = u.Port() != ""
	if g.hasPort {
		if _, err := parsePort(u.Port()); err != nil {
			return err
		}
		g.host = strings.TrimSuffix(g.host, ":"+u.Port())
	}
	u.Host = strings.ToLower(node.HostPort(u))
	g.url = u
	return nil
}

// implicitFarmName returns host:port, truncated and suffixed with a hash if it is too long.
func (g *rewriteTarget) implicitFarmName() string {
	name := g.url.Host
	if len(name) <= node.MaxFarm {
		return name
	}
	sum := fnv.New32a()
	_, _ = sum.Write([]byte(name)) // never fails
	mark := fmt.Sprintf("~%08x", sum.Sum32())
	return name[:node.MaxFarm-len(mark)] + mark
}

// resolveRewriteTargets sets the farm of each route with route.to. All tables must have been read.
func (p *parser) resolveRewriteTargets() {
	for i, g := range p.rewriteTargets {
		if g.path != "" {
			p.cfg.Route[i].Farm = p.farmForTarget(&g)
		}
	}
}

// farmForTarget returns the farm that g refers to, or "" after recording an error.
func (p *parser) farmForTarget(g *rewriteTarget) string {
	reportError := func(problem string) string {
		p.Errorf(g.table.LineOf(g.key), "%s is %q: %s", g.table.FullKey(g.key), g.text, problem)
		return ""
	}
	switch isFarm := g.url == nil || p.mentionsFarm(g.host); {
	case !isFarm:
		return p.ensureImplicitFarm(g)
	case g.hasPort:
		return reportError("remove the port; each member of a farm has its own")
	case g.scheme != "http":
		return reportError(farmTargetHint)
	}
	return g.host
}

// mentionsFarm reports whether a setting other than route.to names the farm.
func (p *parser) mentionsFarm(name string) bool {
	return p.hasFarmTable(name) || p.servesFarm(name) || p.receivesHeartbeatsFor(name) || p.isRouteFarm(name)
}

// ensureImplicitFarm returns the single-member farm for a server URL, creating it on first use.
func (p *parser) ensureImplicitFarm(g *rewriteTarget) string {
	s, name := g.table, g.implicitFarmName()
	line, key := s.LineOf(g.key), s.FullKey(g.key)
	if i := p.farmPosition(name); i >= 0 {
		if o := p.cfg.Farm[i].Member[0].URL; o.Scheme != g.scheme {
			p.Errorf(line, "%s is %q, but another route uses %s:// for the same port: "+
				"use the scheme that the server expects in both", key, g.text, o.Scheme)
		}
		return name
	}
	if l := p.ownListenerFor(g.url); l != "" && !p.announceOnly {
		p.Errorf(line,
			"%s %q points to this agent, which listens on %q: use a farm name or another host",
			key, g.text, l)
		return ""
	}
	if _, err := netip.ParseAddr(g.url.Hostname()); err != nil && !g.hasPort && p.sendsBeats() {
		p.Warnf(line, "%s is %q, and %q is not a farm in %s, so it is treated as a "+
			"host: add the port, %q, or, if it is a farm that other nodes serve, "+
			"add [[farm]] name = %q with a chain", key, g.text, g.host, p.scopeName(), g.url.Host, g.host)
	}
	none := p.None("farm")
	p.cfg.Farm = append(p.cfg.Farm, Farm{
		Name: name, Chain: p.defaultChain(s), Conns: p.readConnectionSettings(none, g.url),
		Member: []Physical{{Name: name, URL: g.url, Weight: 1}},
	})
	p.farmTables, p.memberTables = append(p.farmTables, none), append(p.memberTables, []*section{none})
	return name
}

// farmKey returns the key that names the farm of a route.
func farmKey(s *section) string {
	switch {
	case s.Has("split"):
		return "split"
	case s.Has("to"):
		return "to"
	}
	return "farm"
}

const maxRouteNameLen = 64

// readConditions reads route.name, route.when and route.listen.
func (p *parser) readConditions(s *section, r *Route) {
	var ok bool
	r.Name, ok = s.String("name", `"uploads"`)
	if ok && (r.Name == "" || len(r.Name) > maxRouteNameLen || strings.ContainsFunc(r.Name, func(c rune) bool { return !unicode.IsPrint(c) })) {
		p.Errorf(s.LineOf("name"),
			`route.name is %q: use 1 to %d bytes of printable text, such as "uploads"`, r.Name,
			maxRouteNameLen)
	}
	r.When, ok = s.String("when", `'method == "POST"'`)
	if ok {
		if err := proxy.CheckWhen(r.When); err != nil {
			p.Errorf(s.LineOf("when"), "route.when: %v", err)
		}
	}
	for _, text := range routeListenValues(s) {
		if port, err := parsePort(text[strings.LastIndexByte(text, ':')+1:]); err != nil {
			p.Errorf(s.LineOf("listen"),
				"route.listen is %q: use the port of a [[listen]], such as 8448, or a list of ports",
				text)
		} else if !slices.Contains(r.Listen, port) {
			r.Listen = append(r.Listen, port)
		}
	}
}

// routeListenValues returns the elements of route.listen as written: 443, ":443" or a full address.
func routeListenValues(s *section) (texts []string) {
	if v := s.Get("listen"); v != nil {
		for _, e := range v.Elements() {
			texts = append(texts, strings.TrimSpace(fmt.Sprint(e.Raw)))
		}
	}
	return texts
}

// readDirectResponse reads route.redirect and route.answer, and reports whether no farm is needed.
func (p *parser) readDirectResponse(s *section, r *Route) (noFarm bool) {
	var ok bool
	r.Redirect, ok = s.String("redirect", `"https://example.com"`)
	if strings.EqualFold(r.Redirect, route.RedirectHTTPS) {
		r.Redirect = route.RedirectHTTPS
	}
	if err := proxy.CheckRedirect(cmp.Or(r.Redirect, "?")); ok && err != nil && (r.Redirect == "" || !r.usesCaptures(r.Redirect)) {
		p.Errorf(s.LineOf("redirect"), "route.redirect is %q: %v", r.Redirect, err)
	}
	if v := s.Get("answer"); v != nil {
		if n, err := strconv.ParseInt(strings.TrimSpace(fmt.Sprint(v.Raw)), 10, 64); err == nil {
			v.Raw = n // accept a quoted status, as when_empty does
		}
	}
	r.Answer = s.Integer("answer", 0, 200, 599)
	if err := proxy.CheckAnswer(r.Answer, s.Has("redirect")); err != nil {
		p.Errorf(s.LineOf("answer"), "route.answer is %d: %v", r.Answer, err)
	}
	if s.Has(farmKey(s)) {
		if r.Responds() {
			p.Errorf(s.LineOf(farmKey(s)), "route.%s conflicts with redirect or answer, "+
				"which send no request to a member: remove one", farmKey(s))
		}
		return false
	}
	if !slices.ContainsFunc(ruleKeys, s.Has) {
		return false // the caller reports the missing farm
	}
	s.Get("farm") // mark as known, for spelling suggestions
	s.Get("to")
	s.Get("split")
	for _, key := range balancingKeys {
		if s.Has(key) && (key != "chain" || r.Responds()) {
			p.Errorf(s.LineOf(key), "route.%s applies only to a route that names its farm: "+
				"add farm, or remove it", key)
		}
	}
	for _, key := range []string{"request_headers", "max_body", "response_head", "buffer", "rewrite_location", "hold", "retry_404", "keep_copies", "sticky", "long_poll"} {
		if s.Has(key) && r.Responds() {
			p.Warnf(s.LineOf(key),
				"route.%s has no effect on a route that sends no request to a member: remove it", key)
		}
	}
	return true
}

// balancingKeys are the route settings that control member selection and retries.
var balancingKeys = []string{"chain", "when_empty", "retry_on", "error_on", "hedge"}

func (r Route) label() string { return r.Label() }

// nameRoutes ensures that every route has a distinct label in logs and metrics.
func (p *parser) nameRoutes() {
	conditions, named := map[string]int{}, map[string]int{}
	for i := range p.cfg.Route {
		r := &p.cfg.Route[i]
		if r.Name == "" && r.IsConditional() {
			label := r.label()
			conditions[label]++
			r.Name = fmt.Sprintf("%s when#%d", label, conditions[label])
		}
		if j, is := named[r.label()]; is && r.Name+p.cfg.Route[j].Name != "" {
			line := p.routeTables[i].LineOf("name")
			p.Errorf(line, "the route in %s is also named %q: give each route its own name",
				p.Where(p.routeTables[j].Line(), line), r.label())
		}
		named[r.label()] = i
	}
}

// checkRoutesAgainstListeners reports route settings that no listener supports.
func (p *parser) checkRoutesAgainstListeners() {
	if len(p.listeners) == 0 || len(p.cfg.Absent) > 0 {
		return // some listeners are unknown
	}
	for i, r := range p.cfg.Route {
		s := p.routeTables[i]
		p.checkRoutePorts(s)
		requestsCert := func(l listener) bool {
			return l.section.Has("client_ca") && (len(r.Listen) == 0 || slices.Contains(r.Listen, l.port))
		}
		if r.ClientCert && !slices.ContainsFunc(p.listeners, requestsCert) {
			p.Errorf(s.LineOf("client_cert"), "route.client_cert is set, but no listener requests "+
				`client certificates: set client_ca = "/etc/backhand/clients.pem" in [[listen]]`)
		}
		if r.Redirect == route.RedirectHTTPS {
			p.warnIfNoHTTPS(s, "redirect")
		}
		p.warnIfNoHTTPS(s, "users")
	}
	p.warnIfNoHTTPS(p.statusTable, "users")
	for _, l := range p.listeners {
		p.warnIfNoHTTPS(l.section, "redirect")
		if l.section.Has("client_ca") && !slices.ContainsFunc(p.cfg.Route, usesClientCert) {
			p.Warnf(l.section.LineOf("client_ca"), "listen.client_ca requests a client certificate "+
				"but does not require one: set client_cert = true in the routes that require it")
		}
	}
}

func usesClientCert(r Route) bool {
	return r.ClientCert || slices.ContainsFunc(r.RequestFields, func(f route.Field) bool {
		return strings.Contains(f.Value, "{client_subject}") || strings.Contains(f.Value, "{client_cert}")
	})
}

func (p *parser) checkRoutePorts(s *section) {
	for _, text := range routeListenValues(s) {
		colon := strings.LastIndexByte(text, ':')
		port, err := parsePort(text[colon+1:])
		onPort := slices.DeleteFunc(slices.Clone(p.listeners), func(l listener) bool { return l.port != port })
		switch {
		case err != nil:
		case len(onPort) == 0:
			p.Errorf(s.LineOf("listen"),
				"route.listen is %s, but no [[listen]] uses that port: correct it, or add a listener",
				text)
		case colon > 0 && text[0] != '*' && (len(onPort) > 1 || onPort[0].text != text):
			p.Errorf(s.LineOf("listen"), "route.listen is %q, but a route applies to all addresses "+
				"of a port: use %d, and restrict clients with allow", text, port)
		}
	}
}

// warnIfNoHTTPS warns if key is set but no request can arrive over HTTPS.
func (p *parser) warnIfNoHTTPS(s *section, key string) {
	if s.Has(key) && len(p.cfg.Proxy.Trusted) == 0 && !slices.ContainsFunc(p.listeners, listener.mayServeHTTPS) {
		p.Warnf(s.LineOf(key), "%s requires HTTPS, but no request can arrive over HTTPS: add a "+
			"[[listen]] with certificates, "+
			"or add the proxy that terminates TLS to proxy.trusted_proxies", s.FullKey(key))
	}
}

// hasPathPrefix reports whether path is prefix or lies below it.
func hasPathPrefix(path, prefix string) bool {
	return prefix == "/" || strings.HasPrefix(path+"/", prefix+"/")
}

// warnRedirectLoop warns about a redirect to a path that the same route matches again.
func (p *parser) warnRedirectLoop(s *section, r Route) {
	to, _, _ := strings.Cut(r.Redirect, "?")
	if strings.HasPrefix(to, "/") && !r.IsConditional() && len(r.Files) == 0 && hasPathPrefix(to, r.Path) &&
		!strings.HasPrefix(to+"/", p.cfg.Status.Path) && !p.hasLongerRoute(to, r.Path) {
		p.Warnf(s.LineOf("redirect"), "route.redirect %q is below the route's own path, "+
			"which causes a redirect loop: set when = 'path == %q' to match only that path",
			r.Redirect, r.Path)
	}
}

// criteriaKeys are the settings besides path that select a route's requests.
var criteriaKeys = []string{"host", "files", "listen", "when", "path_regex", "host_regex"}

// ruleKeys are the settings that make a route useful without a farm.
var ruleKeys = []string{
	"name", "redirect", "answer", "allow", "client_cert", "rate", "burst", "users", "max_body", "response_head", "request_headers", "response_headers",
	"buffer", "deny", "inherit", "chain", "error_pages", "intercept_errors", "compress", "compress_types",
	"compress_min_size", "forward_auth", "rewrite_location", "hold", "retry_404", "keep_copies", "sticky",
	"long_poll",
}

const maxKeepCopies = 30 * 24 * time.Hour

// readRules reads a route's access rules, limits and header edits.
func (p *parser) readRules(s *section) route.Rules {
	r := route.Rules{
		NoInherit: !s.BoolOr("inherit", true), ClientCert: s.Bool("client_cert"), Rate: p.readRate(s), Users: p.readUsers(s),
		MaxBody: s.Size("max_body", 0, 0, 1<<50), ResponseHead: s.Duration("response_head", 0, 100*time.Millisecond, 24*time.Hour),
		RequestFields: p.readHeaderEdits(s, "request_headers"), ResponseFields: p.readHeaderEdits(s, "response_headers"),
		Buffer:    route.Buffering(s.Enum("buffer", "", "true", "false", "request", "response")),
		Responses: p.readResponseRules(s), ForwardAuth: p.readForwardAuth(s),
		RewriteLocation: s.Enum("rewrite_location", "", "true", "false", "always"),
	}
	p.readRateOptions(s, &r)
	var allowOK, denyOK bool
	r.Allow, allowOK = p.readClientNetworks(s, "allow")
	r.Deny, denyOK = p.readClientNetworks(s, "deny")
	if !allowOK {
		r.Allow = []netip.Prefix{}
	}
	if !denyOK {
		r.Deny = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")}
	}
	if r.MaxBody == 0 && s.Has("max_body") {
		r.MaxBody = -1
	}
	r.Hold = s.Duration("hold", 0, 0, 5*time.Minute)
	if r.Hold == 0 && s.Has("hold") {
		r.Hold = -1
	}
	r.KeepCopies = s.Duration("keep_copies", 0, 0, maxKeepCopies)
	if r.KeepCopies == 0 && s.Has("keep_copies") {
		r.KeepCopies = -1
	}
	r.Retry404, r.Sticky = readOptionalBool(s, "retry_404"), readOptionalBool(s, "sticky")
	r.LongPoll = readOptionalBool(s, "long_poll")
	return r
}

// readOptionalBool returns nil if the key is absent.
func readOptionalBool(s *section, key string) *bool {
	isOn := s.Bool(key)
	if s.Has(key) {
		return &isOn
	}
	return nil
}

func (p *parser) readRate(s *section) route.Rate {
	burst := s.Integer("burst", 0, 1, 1e9)
	text, ok := s.String("rate", `"10/s"`)
	if !ok {
		if s.Has("burst") && !s.Has("rate") {
			p.Errorf(s.LineOf("burst"), `route.burst requires route.rate: add rate = "10/s"`)
		}
		return route.Rate{}
	}
	rate, err := parseRate(text)
	rate.Burst = burst
	err = cmp.Or(err, rate.Check())
	if err != nil {
		p.Errorf(s.LineOf("rate"), "route.rate is %q: %v", text, err)
	}
	return rate
}

// ratePattern rejects three decimals, because "1.000/s" means a thousand in many locales.
var ratePattern = regexp.MustCompile(`^(\d{1,9}(?:\.\d\d?)?) *(?:r|reqs?|requests?)? *(?:/|per|p|in) *([\d.]*) *([a-z]+)$`)

// parseRate parses forms such as "10/s", "10r/s", "10 rps", "100/10s", "5 per minute" and "0.5/s".
func parseRate(text string) (route.Rate, error) {
	if m := ratePattern.FindStringSubmatch(strings.ToLower(text)); m != nil {
		n, _ := strconv.ParseFloat(m[1], 64) // validated by ratePattern
		if per, err := human.ParseDuration(cmp.Or(m[2], "1") + m[3]); err == nil && n > 0 && per > 0 && per <= 31*24*time.Hour {
			whole := math.Ceil(n)
			return route.Rate{Requests: int(whole), Per: time.Duration(float64(per) * (whole / n))}, nil
		}
	}
	return route.Rate{}, errors.New(`use requests per period, such as "10/s", ` +
		`"30/m" or "100/10s"; the burst is a separate setting: burst = 20`)
}

// readUsers returns the path of an htpasswd file. An agent can start without the file; it then
// denies access and reports the problem. A value that is not a path may be a password, so it is
// never shown.
func (p *parser) readUsers(s *section) string {
	const example = "/etc/backhand/users"
	file, ok := s.String("users", strconv.Quote(example))
	line, key := s.LineOf("users"), s.FullKey("users")
	if !ok {
		return ""
	}
	if !path.IsAbs(file) {
		p.Errorf(line, "%s is not an absolute path: "+
			"use the path of an htpasswd file, created with 'htpasswd -cB %s NAME'", key, example)
		return ""
	}
	if p.lenient || p.userFiles[file] {
		return file
	}
	p.userFiles[file] = true
	text, err := p.env.ReadFile(file)
	if err != nil {
		p.Errorf(line, "%s cannot be read: %v: correct the path, or give the agent's user read access",
			key, err)
		return file
	}
	for _, err := range proxy.CheckUsers(text) {
		p.Errorf(line, "%s %s: %v", key, file, err)
	}
	return file
}
