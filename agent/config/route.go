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

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy"
)

// Route maps requests to a farm and to the chain that picks the member, or redirects or answers them, or only has rules: see [proxy.Route].
type Route struct {
	Name   string   // for logs and metrics; one with When always has one
	Listen []uint16 // ports of listeners; none: all
	Host   []string // host names, lower case, without port, brackets and dot at the end, perhaps with "*." before them; none: all
	Path   string   // prefix, in whole segments; without slash at the end, but for "/"
	Files  []string // patterns of the last segment: "*.php"; none: all
	When   string   // a condition over the request; "": always

	Redirect string
	Answer   int
	proxy.Rules

	Farm string // "": it names none, and what follows does not count
	// InheritedFarms are the farms from which a route with a chain but no farm can choose.
	InheritedFarms []string
	// To is the path that members see in place of Path, without slash at the end, but for "/"; "" leaves the path as it is. In
	// the file it is a URL, to = "http://farm_one/reports/", of which the host is the farm. A host that is none, and has a dot or
	// a port, is a farm by itself: Config.Farm has one called host:port then, whose only member it is.
	To string
	// Chain picks the member. Default: see candidacy.DefaultChain.
	Chain *candidacy.Chain
	// WhenEmpty is what happens if the chain leaves nobody: "self", "any" or "503". "" is self if this host serves the farm,
	// else a member whose check got no answer, if all are down, else 503.
	WhenEmpty string
	// RetryOn are statuses, of 500, 502, 503 and 504, upon which a request that may run twice is handed to another member.
	// Default: none.
	RetryOn []int
	// ErrorOn are statuses, from 500 to 599, that count as an error of the member, for byError. Default: [proxy.DefaultErrorOn].
	ErrorOn []int
	// Hedge is hedge = true: a copy of an overdue GET or HEAD is sent to a second member.
	Hedge bool
	// NoHedge is an explicit hedge = false. It overrides Hedge.
	NoHedge bool
}

func (p *parser) readRoute(s *section) {
	r := Route{}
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
	case !s.Has("path") && slices.ContainsFunc(append([]string{"host", "files", "listen", "when"}, ruleKeys...), s.Has):
		r.Path = "/"
	case !ok && !s.Has("path"):
		s.ReportMissing("path", `"/"`)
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
	r.Rules = p.readRules(s)
	var target rewriteTarget
	if noFarm := p.readDirectResponse(s, &r); !noFarm {
		target = p.readRouteFarm(s, &r)
	}
	r.Chain = p.readChain(s)
	r.WhenEmpty = s.Enum("when_empty", "", "self", "any", "503")
	r.RetryOn = s.StatusCodes("retry_on", nil, "only 500, 502, 503, 504", func(n int64) bool { return n == 500 || 502 <= n && n <= 504 })
	r.Hedge = s.Bool("hedge")
	r.NoHedge = s.Has("hedge") && !r.Hedge
	r.ErrorOn = s.StatusCodes("error_on", proxy.DefaultErrorOn(), "statuses from 500 to 599",
		func(n int64) bool { return 500 <= n && n <= 599 })
	p.cfg.Route, p.rewriteTargets = append(p.cfg.Route, r), append(p.rewriteTargets, target)
	s.ReportUnknownKeys()
}

// parseHostPattern is hostName for the host of a route, which may begin with "*.".
func parseHostPattern(s string) (string, error) {
	domain, isPattern := strings.CutPrefix(s, "*.")
	h, err := normalizeHost(domain)
	if isPattern {
		h = "*." + h
	}
	return h, err
}

// normalizeHost returns a name as it is compared with the Host of requests.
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
		if r.WhenEmpty == "self" && r.Farm != "" && !p.servesFarm(r.Farm) {
			p.Errorf(p.routeTables[i].LineOf("when_empty"), `route.when_empty is "self", `+
				`but this host does not serve %q: use "any" or "503", or add a [[serve]]`, r.Farm)
		}
	}
}

// checkDuplicateRoutes notes routes of which nothing says which one is meant.
func (p *parser) checkDuplicateRoutes() {
	for i, r := range p.cfg.Route {
		for j, o := range p.cfg.Route[:i] {
			if r.Path == "" || r.Path != o.Path || !listsOverlap(r.Host, o.Host) || !listsOverlap(r.Files, o.Files) || !listsOverlap(r.Listen, o.Listen) || r.When != o.When {
				continue
			}
			p.Errorf(p.routeTables[i].LineOf("path"), "route.path %q duplicates line %d for the same "+
				"host and files: change or remove one of the routes", r.Path,
				p.routeTables[j].LineOf("path"))
			break
		}
	}
}

// listsOverlap reports whether two lists have an element in common; an empty list, which stands for everything, is only like
// another one.
func listsOverlap[T comparable](a, b []T) bool {
	if len(a) == 0 || len(b) == 0 {
		return len(a) == len(b)
	}
	return slices.ContainsFunc(a, func(x T) bool { return slices.Contains(b, x) })
}

func (p *parser) warnRoute(s *section, r Route) {
	if strings.HasPrefix(r.Path+"/", p.cfg.Status.Path) && r.Path != "" {
		p.Warnf(s.LineOf("path"),
			"route.path %q is below status.path %q and receives no requests: change one of them",
			r.Path, p.cfg.Status.Path)
	}
	p.warnRedirectLoop(s, r)
	if r.Farm == "" || p.HasSyntaxError || p.mayHaveMembers(r.Farm) {
		return
	}
	p.Warnf(s.LineOf(farmKey(s)), "route.%s %q has no [[serve]] and no [[farm]], and without "+
		"gossip.send or gossip.peers no other node can serve it: correct the name or add one of these",
		farmKey(s), r.Farm)
}

// A route that rewrites names its goal by a URL, since ProxyPass wanted one. If the host in it is a farm of this file, or a word
// alone, members of that farm are asked. Any other host is left as it is (mod_athena): requests go to that very URL. It is a farm
// of its own then, with itself as the only member, so that it has states, statistics and a place on the page as others have.
// Farm and member are called host:port, with the port always there: no other farm can have that name. It is sent the Host of the
// client, as all members are.

// rewriteTarget is a URL in to.
type rewriteTarget struct {
	text    string
	scheme  string
	host    string   // as it is written, without its port
	url     *url.URL // where requests go if the host is no farm, with its port; nil: it can only be a farm
	hasPort bool     // the port is written
	path    string   // without slash at the end, but for "/"
}

const (
	exampleTo      = `"http://reports/app/"`
	farmTargetHint = "use http:// and a farm name, such as " + exampleTo + "; each member's own URL " +
		"determines whether it uses TLS"
	serverTargetHint = "; or use the URL of a server, with a dot or a port in its host"
)

// readRouteFarm reads the farm of a route: by its name or, where the path is rewritten, by a URL.
func (p *parser) readRouteFarm(s *section, r *Route) (g rewriteTarget) {
	text, ok := s.String("to", exampleTo)
	switch {
	case !s.Has("to"):
		r.Farm = p.readFarmName(s, "farm")
		return g
	case s.Has("farm"):
		p.Errorf(s.LineOf("farm"),
			"route.farm and route.to are both set: remove farm, because the host in to names the farm")
	}
	if s.Get("farm"); !ok {
		return g
	}
	g, err := parseRewriteTarget(text)
	if err != nil {
		p.Errorf(s.LineOf("to"), "route.to is %q: %v", text, err)
		return rewriteTarget{}
	}
	r.To = g.path
	return g
}

// parseRewriteTarget reads "http://farm/path/", or the URL of a server.
func parseRewriteTarget(text string) (g rewriteTarget, err error) {
	scheme, rest, ok := strings.Cut(text, "://")
	if scheme = strings.ToLower(scheme); !ok || !slices.Contains([]string{"http", "https", "h2c"}, scheme) {
		return g, errors.New(farmTargetHint + serverTargetHint)
	}
	g = rewriteTarget{text: text, scheme: scheme, host: rest, path: "/"}
	if i := strings.IndexByte(rest, '/'); i >= 0 {
		g.host, g.path = rest[:i], rest[i:]
	}
	if err := g.parseHost(); err != nil {
		return rewriteTarget{}, err
	}
	if err := checkUpstreamPath(g.path); err != nil {
		return rewriteTarget{}, err
	}
	if len(g.path) > 1 {
		g.path = strings.TrimSuffix(g.path, "/")
	}
	return g, nil
}

// parseHost finds out whether the host can be that of a server: an address, or a name with a dot or a port.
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
	if g.hasPort = u.Port() != ""; g.hasPort {
		if _, err := parsePort(u.Port()); err != nil {
			return err
		}
		g.host = strings.TrimSuffix(g.host, ":"+u.Port())
	}
	u.Host = strings.ToLower(node.HostPort(u))
	g.url = u
	return nil
}

// implicitFarmName returns what the implicitFarmName of a server is called, and its only member: host:port or, where that is too long for a name, its
// beginning with a sum of the whole.
func (g *rewriteTarget) implicitFarmName() string {
	name := g.url.Host
	if len(name) <= node.MaxFarm {
		return name
	}
	sum := fnv.New32a()
	_, _ = sum.Write([]byte(name)) // which never fails
	mark := fmt.Sprintf("~%08x", sum.Sum32())
	return name[:node.MaxFarm-len(mark)] + mark
}

// resolveRewriteTargets finds out which routes that rewrite lead to a farm, and which to another host. It takes the whole file to know.
func (p *parser) resolveRewriteTargets() {
	for i, g := range p.rewriteTargets {
		if g.path != "" {
			p.cfg.Route[i].Farm = p.farmForTarget(i, &g)
		}
	}
}

// farmForTarget returns the farm to which a route leads; "" if there is a mistake in it.
func (p *parser) farmForTarget(route int, g *rewriteTarget) string {
	reportError := func(problem string) string {
		p.Errorf(p.routeTables[route].LineOf("to"), "route.to is %q: %s", g.text, problem)
		return ""
	}
	switch isFarm := g.url == nil || p.mentionsFarm(g.host); {
	case !isFarm:
		return p.ensureImplicitFarm(route, g)
	case g.hasPort:
		return reportError("remove the port; each member of a farm has its own")
	case g.scheme != "http":
		return reportError(farmTargetHint)
	}
	return g.host
}

// mentionsFarm reports whether the file speaks of a farm of that name, other than in to.
func (p *parser) mentionsFarm(name string) bool {
	return p.hasFarmTable(name) || p.servesFarm(name) || p.receivesHeartbeatsFor(name) ||
		slices.ContainsFunc(p.cfg.Route, func(r Route) bool { return r.To == "" && r.Farm == name })
}

// ensureImplicitFarm returns the farm of a host that is no farm, which is made for the first route that leads there.
func (p *parser) ensureImplicitFarm(route int, g *rewriteTarget) string {
	s, name := p.routeTables[route], g.implicitFarmName()
	line := s.LineOf("to")
	if i := slices.IndexFunc(p.cfg.Farm, func(f Farm) bool { return f.Name == name }); i >= 0 {
		if o := p.cfg.Farm[i].Member[0].URL; o.Scheme != g.scheme {
			p.Errorf(line, "route.to is %q, but another route uses %s:// for the same port: "+
				"use the scheme that the server expects in both", g.text, o.Scheme)
		}
		return name
	}
	if l := p.ownListenerFor(g.url); l != "" && !p.announceOnly {
		p.Errorf(line,
			"route.to %q points to this agent, which listens on %q: use a farm name or another host",
			g.text, l)
		return ""
	}
	if _, err := netip.ParseAddr(g.url.Hostname()); err != nil && !g.hasPort && p.sendsBeats() {
		p.Warnf(line, "route.to is %q, and %q is not a farm in this file, so it is treated as a "+
			"host: add the port, %q, or, if it is a farm that other nodes serve, "+
			"add [[farm]] name = %q with a chain", g.text, g.host, g.url.Host, g.host)
	}
	none := p.AbsentSection("farm")
	p.cfg.Farm = append(p.cfg.Farm, Farm{
		Name: name, Chain: p.defaultChain(s), Reach: p.readConnectionSettings(none, g.url),
		Member: []Physical{{Name: name, URL: g.url, Weight: 1}},
	})
	p.farmTables, p.memberTables = append(p.farmTables, none), append(p.memberTables, []*section{none})
	return name
}

// farmKey returns the key that names the farm of a route.
func farmKey(s *section) string {
	if s.Has("to") {
		return "to"
	}
	return "farm"
}

// maxRouteNameLen is how many bytes the name of a route may have.
const maxRouteNameLen = 64

// readConditions reads what a route is called, and what it matches beside host, path and files.
func (p *parser) readConditions(s *section, r *Route) {
	var ok bool
	r.Name, ok = s.String("name", `"uploads"`)
	if ok && (r.Name == "" || len(r.Name) > maxRouteNameLen || strings.ContainsFunc(r.Name, func(c rune) bool { return !unicode.IsPrint(c) })) {
		p.Errorf(s.LineOf("name"),
			`route.name is %q: use 1 to %d bytes of printable text, such as "uploads"`, r.Name,
			maxRouteNameLen)
	}
	if r.When, ok = s.String("when", `'method == "POST"'`); ok {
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

// routeListenValues returns the ports of a route as they are written: 443, ":443", or the whole address of the listener.
func routeListenValues(s *section) (texts []string) {
	if v := s.Get("listen"); v != nil {
		for _, e := range v.Elements() {
			texts = append(texts, strings.TrimSpace(fmt.Sprint(e.Raw)))
		}
	}
	return texts
}

// readDirectResponse reads what a route may have in place of a farm, and reports whether it does without one.
func (p *parser) readDirectResponse(s *section, r *Route) (noFarm bool) {
	var ok bool
	if r.Redirect, ok = s.String("redirect", `"https://example.com"`); strings.EqualFold(r.Redirect, proxy.RedirectHTTPS) {
		r.Redirect = proxy.RedirectHTTPS
	}
	if err := proxy.CheckRedirect(cmp.Or(r.Redirect, "?")); ok && err != nil {
		p.Errorf(s.LineOf("redirect"), "route.redirect is %q: %v", r.Redirect, err)
	}
	if v := s.Get("answer"); v != nil {
		if n, err := strconv.ParseInt(strings.TrimSpace(fmt.Sprint(v.Raw)), 10, 64); err == nil {
			v.Raw = n // in quotes, as when_empty has its status
		}
	}
	r.Answer = s.Integer("answer", 0, 200, 599)
	if err := proxy.CheckAnswer(r.Answer, s.Has("redirect")); err != nil {
		p.Errorf(s.LineOf("answer"), "route.answer is %d: %v", r.Answer, err)
	}
	if s.Has("farm") || s.Has("to") {
		if r.respondsDirectly() {
			p.Errorf(s.LineOf(farmKey(s)), "route.%s conflicts with redirect or answer, "+
				"which send no request to a member: remove one", farmKey(s))
		}
		return false
	}
	if !slices.ContainsFunc(ruleKeys, s.Has) {
		return false // it is missing
	}
	s.Get("farm") // known, for what is misspelt
	s.Get("to")
	for _, key := range balancingKeys {
		if s.Has(key) && (key != "chain" || r.respondsDirectly()) {
			p.Errorf(s.LineOf(key), "route.%s applies only to a route that names its farm: "+
				"add farm and inherit = true, or remove it", key)
		}
	}
	for _, key := range []string{"request_headers", "max_body", "response_head", "buffer"} {
		if s.Has(key) && r.respondsDirectly() {
			p.Warnf(s.LineOf(key),
				"route.%s has no effect on a route that sends no request to a member: remove it", key)
		}
	}
	return true
}

// balancingKeys say how a member of the farm is chosen and judged.
var balancingKeys = []string{"chain", "when_empty", "retry_on", "error_on", "hedge"}

// respondsDirectly reports whether the route respondsDirectly all its requests itself.
func (r Route) respondsDirectly() bool {
	return r.Redirect != proxy.RedirectHTTPS && (r.Redirect != "" || r.Answer != 0)
}

func (r Route) label() string {
	return proxy.Route{Name: r.Name, Listen: r.Listen, Host: r.Host, Path: r.Path, Files: r.Files}.Label()
}

// nameRoutes sees to it that logs and metrics can tell all routes apart.
func (p *parser) nameRoutes() {
	conditions, named := map[string]int{}, map[string]int{}
	for i := range p.cfg.Route {
		r := &p.cfg.Route[i]
		if label := r.label(); r.Name == "" && r.When != "" {
			conditions[label]++
			r.Name = fmt.Sprintf("%s when#%d", label, conditions[label])
		}
		if j, is := named[r.label()]; is && r.Name+p.cfg.Route[j].Name != "" {
			p.Errorf(p.routeTables[i].LineOf("name"),
				"the route in line %d is also named %q: give each route its own name",
				p.routeTables[j].Line(), r.label())
		}
		named[r.label()] = i
	}
}

// checkRoutesAgainstListeners notes what routes want of listeners that these do not have.
func (p *parser) checkRoutesAgainstListeners() {
	if len(p.listeners) == 0 || len(p.cfg.Absent) > 0 {
		return // not all are known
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
		if r.Redirect == proxy.RedirectHTTPS {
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
	return r.ClientCert || slices.ContainsFunc(r.RequestFields, func(f proxy.Field) bool { return strings.Contains(f.Value, "{client_subject}") })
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

// warnIfNoHTTPS warns of a key that is of no use if nobody can come by https.
func (p *parser) warnIfNoHTTPS(s *section, key string) {
	if s.Has(key) && len(p.cfg.Proxy.TrustedProxies) == 0 && !slices.ContainsFunc(p.listeners, listener.mayServeHTTPS) {
		p.Warnf(s.LineOf(key), "%s requires HTTPS, but no request can arrive over HTTPS: add a "+
			"[[listen]] with certificates, "+
			"or add the proxy that terminates TLS to proxy.trusted_proxies", s.FullKey(key))
	}
}

// hasPathPrefix reports whether a path is a prefix, or below it.
func hasPathPrefix(path, prefix string) bool {
	return prefix == "/" || strings.HasPrefix(path+"/", prefix+"/")
}

// warnRedirectLoop warns of a redirect to a path that the same route takes again.
func (p *parser) warnRedirectLoop(s *section, r Route) {
	to, _, _ := strings.Cut(r.Redirect, "?")
	matchesFirst := func(o Route) bool { return len(o.Path) > len(r.Path) && hasPathPrefix(to, o.Path) }
	if strings.HasPrefix(to, "/") && r.When == "" && len(r.Files) == 0 && hasPathPrefix(to, r.Path) &&
		!strings.HasPrefix(to+"/", p.cfg.Status.Path) && !slices.ContainsFunc(p.cfg.Route, matchesFirst) {
		p.Warnf(s.LineOf("redirect"), "route.redirect %q is below the route's own path, "+
			"which causes a redirect loop: set when = 'path == %q' to match only that path",
			r.Redirect, r.Path)
	}
}

// ruleKeys are those of which a route needs one to be of use without a farm.
var ruleKeys = []string{
	"name", "redirect", "answer", "allow", "client_cert", "rate", "burst", "users", "max_body", "response_head", "request_headers", "response_headers",
	"buffer", "deny", "inherit", "chain",
}

// readRules reads what a route asks of its requests, and changes in them.
func (p *parser) readRules(s *section) proxy.Rules {
	r := proxy.Rules{
		Inherit: readInherit(s), ClientCert: s.Bool("client_cert"), Rate: p.readRate(s), Users: p.readUsers(s),
		MaxBody: s.Size("max_body", 0, 0, 1<<50), ResponseHead: s.Duration("response_head", 0, 100*time.Millisecond, 24*time.Hour),
		RequestFields: p.readHeaderEdits(s, "request_headers"), ResponseFields: p.readHeaderEdits(s, "response_headers"),
		Buffer: proxy.Buffering(s.Enum("buffer", "", "true", "false", "request", "response")),
	}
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
	return r
}

func (p *parser) readRate(s *section) proxy.Rate {
	burst := s.Integer("burst", 0, 1, 1e9)
	text, ok := s.String("rate", `"10/s"`)
	if !ok {
		if s.Has("burst") && !s.Has("rate") {
			p.Errorf(s.LineOf("burst"), `route.burst requires route.rate: add rate = "10/s"`)
		}
		return proxy.Rate{}
	}
	rate, err := parseRate(text)
	rate.Burst = burst
	if err = cmp.Or(err, rate.Check()); err != nil {
		p.Errorf(s.LineOf("rate"), "route.rate is %q: %v", text, err)
	}
	return rate
}

// In a fraction there are no three figures: "1.000/s" is a thousand to many.
var ratePattern = regexp.MustCompile(`^(\d{1,9}(?:\.\d\d?)?) *(?:r|reqs?|requests?)? *(?:/|per|p|in) *([\d.]*) *([a-z]+)$`)

// parseRate reads "10/s", "10r/s", "10 rps", "100/10s", "5 per minute" and "0.5/s".
func parseRate(text string) (proxy.Rate, error) {
	if m := ratePattern.FindStringSubmatch(strings.ToLower(text)); m != nil {
		n, _ := strconv.ParseFloat(m[1], 64) // it has the form of one
		if per, err := node.ParseDuration(cmp.Or(m[2], "1") + m[3]); err == nil && n > 0 && per > 0 && per <= 31*24*time.Hour {
			whole := math.Ceil(n)
			return proxy.Rate{Requests: int(whole), Per: time.Duration(float64(per) * (whole / n))}, nil
		}
	}
	return proxy.Rate{}, errors.New(`use requests per period, such as "10/s", ` +
		`"30/m" or "100/10s"; the burst is a separate setting: burst = 20`)
}

// readUsers returns the path of an htpasswd file. An agent starts without it: it lets nobody in there, and says so, until the file is
// mended. What is no path is not shown, as it may be a password.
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
	if p.lenient {
		return file
	}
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

// readHeaderEdits reads a table of fields. Those that are added stand last, whatever the order of the file: a table has none.
func (p *parser) readHeaderEdits(s *section, key string) []proxy.Field {
	if v := s.Get(key); v != nil && (v.Raw != nil || v.IsList) {
		s.ReportWrongType(key, v, `a table, such as { "X-Frame-Options" = "DENY", "Server" = "" }`)
		return nil
	}
	var set, added []proxy.Field
	table := s.Section(key)
	for _, written := range table.Keys() {
		reportError := func(problem any) { p.Errorf(table.LineOf(written), "%s %q: %v", table.Name(), written, problem) }
		name, add := strings.CutPrefix(strings.TrimSpace(written), "+")
		name = strings.TrimSpace(name)
		for i, value := range headerValues(table, written) {
			f := proxy.Field{Name: name, Value: value, Add: add || i > 0}
			switch err := f.Check(key == "response_headers"); {
			case strings.HasPrefix(name, "-"):
				reportError(fmt.Sprintf(`use %q = "" to remove the header`, name[1:]))
			case strings.Contains(name, "*"):
				reportError("wildcards are not supported: list each header name")
			case err != nil:
				reportError(err)
			case f.Add:
				added = append(added, f)
			case slices.ContainsFunc(set, func(o proxy.Field) bool { return strings.EqualFold(o.Name, name) }):
				reportError("duplicate header (names are case-insensitive): " +
					"remove one, or use a list for several values")
			default:
				set = append(set, f)
			}
		}
	}
	return append(set, added...)
}

var lineBreak = regexp.MustCompile(`\s*\n\s*`)

// headerValues returns the lines of a field: a text, which may be broken as long policies are, a whole number, true, or a list of such.
func headerValues(table *section, key string) (values []string) {
	v := table.Get(key)
	if v == nil {
		return nil
	}
	if table.IsEmptyList(key) {
		return []string{""}
	}
	for _, e := range v.Elements() {
		_, isNumber := e.Raw.(int64)
		if text, isString := e.Raw.(string); isString {
			values = append(values, lineBreak.ReplaceAllString(strings.TrimSpace(text), " "))
		} else if isNumber || e.Raw == true { // false may mean that it is to go
			values = append(values, fmt.Sprint(e.Raw))
		} else {
			table.ReportWrongType(key, e, `a quoted value, or "" to remove the header`)
		}
	}
	return values
}
