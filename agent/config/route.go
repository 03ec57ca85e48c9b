package config

import (
	"errors"
	"fmt"
	"hash/fnv"
	"net/netip"
	"net/url"
	"slices"
	"strings"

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
	for _, it := range s.Names("host", `"www.example.com"`) {
		if h, err := hostPattern(it.Text); err != nil {
			p.Wrong(it.Line, "route.host is %q: %v", it.Text, err)
		} else {
			r.Host = append(r.Host, h)
		}
	}
	for _, key := range []string{"host", "files", "listen"} {
		if s.Empty(key) {
			p.Wrong(s.LineOf(key),
				"route.%s is an empty list, which matches no request: omit it to match all requests",
				key)
		}
	}
	text, ok := s.Text("path", `"/"`)
	switch err := checkPath(text); {
	case !s.Has("path") && slices.ContainsFunc(append([]string{"host", "files", "listen", "when"}, ruleKeys...), s.Has):
		r.Path = "/"
	case !ok && !s.Has("path"):
		s.Missing("path", `"/"`)
	case ok && err != nil:
		p.Wrong(s.LineOf("path"), "route.path is %q: %v", text, err)
	case ok:
		r.Path = text
		if len(text) > 1 {
			r.Path = strings.TrimSuffix(text, "/")
		}
	}
	for _, it := range s.Texts("files", `"*.php"`) {
		if err := checkPattern(it.Text); err != nil {
			p.Wrong(it.Line, "route.files is %q: %v", it.Text, err)
		} else {
			r.Files = append(r.Files, it.Text)
		}
	}
	p.readConditions(s, &r)
	r.Rules = p.readRules(s)
	var g goal
	if noFarm := p.readAnswer(s, &r); !noFarm {
		g = p.readFarmOf(s, &r)
	}
	r.Chain = p.readChain(s)
	r.WhenEmpty = s.Word("when_empty", "", "self", "any", "503")
	r.RetryOn = s.Statuses("retry_on", nil, "only 500, 502, 503, 504", func(n int64) bool { return n == 500 || 502 <= n && n <= 504 })
	r.Hedge = s.Flag("hedge")
	r.NoHedge = s.Has("hedge") && !r.Hedge
	r.ErrorOn = s.Statuses("error_on", proxy.DefaultErrorOn(), "statuses from 500 to 599",
		func(n int64) bool { return 500 <= n && n <= 599 })
	p.cfg.Route, p.goals = append(p.cfg.Route, r), append(p.goals, g)
	s.Close()
}

// hostPattern is hostName for the host of a route, which may begin with "*.".
func hostPattern(s string) (string, error) {
	domain, isPattern := strings.CutPrefix(s, "*.")
	h, err := hostName(domain)
	if isPattern {
		h = "*." + h
	}
	return h, err
}

// hostName returns a name as it is compared with the Host of requests.
func hostName(s string) (string, error) {
	h := strings.TrimSuffix(asBrowsersSend(strings.ToLower(s)), ".")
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
		if r.WhenEmpty == "self" && r.Farm != "" && !p.serves(r.Farm) {
			p.Wrong(p.route[i].LineOf("when_empty"), `route.when_empty is "self", `+
				`but this host does not serve %q: use "any" or "503", or add a [[serve]]`, r.Farm)
		}
	}
}

// checkOverlaps notes routes of which nothing says which one is meant.
func (p *parser) checkOverlaps() {
	for i, r := range p.cfg.Route {
		for j, o := range p.cfg.Route[:i] {
			if r.Path == "" || r.Path != o.Path || !share(r.Host, o.Host) || !share(r.Files, o.Files) || !share(r.Listen, o.Listen) || r.When != o.When {
				continue
			}
			p.Wrong(p.route[i].LineOf("path"), "route.path %q duplicates line %d for the same "+
				"host and files: change or remove one of the routes", r.Path,
				p.route[j].LineOf("path"))
			break
		}
	}
}

// share reports whether two lists have an element in common; an empty list, which stands for everything, is only like
// another one.
func share[T comparable](a, b []T) bool {
	if len(a) == 0 || len(b) == 0 {
		return len(a) == len(b)
	}
	return slices.ContainsFunc(a, func(x T) bool { return slices.Contains(b, x) })
}

func (p *parser) warnRoute(s *section, r Route) {
	if strings.HasPrefix(r.Path+"/", p.cfg.Status.Path) && r.Path != "" {
		p.Odd(s.LineOf("path"),
			"route.path %q is below status.path %q and receives no requests: change one of them",
			r.Path, p.cfg.Status.Path)
	}
	p.warnCircle(s, r)
	if r.Farm == "" || p.Broken || p.mayServe(r.Farm) {
		return
	}
	p.Odd(s.LineOf(farmKey(s)), "route.%s %q has no [[serve]] and no [[farm]], and without "+
		"gossip.send or gossip.peers no other node can serve it: correct the name or add one of these",
		farmKey(s), r.Farm)
}

// A route that rewrites names its goal by a URL, since ProxyPass wanted one. If the host in it is a farm of this file, or a word
// alone, members of that farm are asked. Any other host is left as it is (mod_athena): requests go to that very URL. It is a farm
// of its own then, with itself as the only member, so that it has states, statistics and a place on the page as others have.
// Farm and member are called host:port, with the port always there: no other farm can have that name. It is sent the Host of the
// client, as all members are.

// goal is a URL in to.
type goal struct {
	text   string
	scheme string
	host   string   // as it is written, without its port
	url    *url.URL // where requests go if the host is no farm, with its port; nil: it can only be a farm
	port   bool     // the port is written
	path   string   // without slash at the end, but for "/"
}

const (
	exampleTo = `"http://reports/app/"`
	farmGoal  = "use http:// and a farm name, such as " + exampleTo + "; each member's own URL " +
		"determines whether it uses TLS"
	otherGoal = "; or use the URL of a server, with a dot or a port in its host"
)

// readFarmOf reads the farm of a route: by its name or, where the path is rewritten, by a URL.
func (p *parser) readFarmOf(s *section, r *Route) (g goal) {
	text, ok := s.Text("to", exampleTo)
	switch {
	case !s.Has("to"):
		r.Farm = p.farmName(s, "farm")
		return g
	case s.Has("farm"):
		p.Wrong(s.LineOf("farm"),
			"route.farm and route.to are both set: remove farm, because the host in to names the farm")
	}
	if s.Get("farm"); !ok {
		return g
	}
	g, err := readGoal(text)
	if err != nil {
		p.Wrong(s.LineOf("to"), "route.to is %q: %v", text, err)
		return goal{}
	}
	r.To = g.path
	return g
}

// readGoal reads "http://farm/path/", or the URL of a server.
func readGoal(text string) (g goal, err error) {
	scheme, rest, ok := strings.Cut(text, "://")
	if scheme = strings.ToLower(scheme); !ok || !slices.Contains([]string{"http", "https", "h2c"}, scheme) {
		return g, errors.New(farmGoal + otherGoal)
	}
	g = goal{text: text, scheme: scheme, host: rest, path: "/"}
	if i := strings.IndexByte(rest, '/'); i >= 0 {
		g.host, g.path = rest[:i], rest[i:]
	}
	if err := g.readHost(); err != nil {
		return goal{}, err
	}
	if err := checkSent(g.path); err != nil {
		return goal{}, err
	}
	if len(g.path) > 1 {
		g.path = strings.TrimSuffix(g.path, "/")
	}
	return g, nil
}

// readHost finds out whether the host can be that of a server: an address, or a name with a dot or a port.
func (g *goal) readHost() error {
	u, err := url.Parse(g.scheme + "://" + g.host)
	isServer := err == nil && u.Host == g.host && isHost(u.Hostname()) && !strings.HasSuffix(g.host, ":") &&
		(u.Port() != "" || strings.ContainsAny(g.host, ".:"))
	switch {
	case !isServer && !isFarmName(g.host):
		return fmt.Errorf("%q is not a valid farm name: "+
			"use at most %d letters, digits, dots, hyphens and underscores%s", g.host, node.MaxFarm,
			otherGoal)
	case !isServer:
		return nil
	}
	if g.port = u.Port() != ""; g.port {
		if _, err := portOf(u.Port()); err != nil {
			return err
		}
		g.host = strings.TrimSuffix(g.host, ":"+u.Port())
	}
	u.Host = strings.ToLower(node.HostPort(u))
	g.url = u
	return nil
}

// farm returns what the farm of a server is called, and its only member: host:port or, where that is too long for a name, its
// beginning with a sum of the whole.
func (g *goal) farm() string {
	name := g.url.Host
	if len(name) <= node.MaxFarm {
		return name
	}
	sum := fnv.New32a()
	_, _ = sum.Write([]byte(name)) // which never fails
	mark := fmt.Sprintf("~%08x", sum.Sum32())
	return name[:node.MaxFarm-len(mark)] + mark
}

// setGoals finds out which routes that rewrite lead to a farm, and which to another host. It takes the whole file to know.
func (p *parser) setGoals() {
	for i, g := range p.goals {
		if g.path != "" {
			p.cfg.Route[i].Farm = p.farmOf(i, &g)
		}
	}
}

// farmOf returns the farm to which a route leads; "" if there is a mistake in it.
func (p *parser) farmOf(route int, g *goal) string {
	wrong := func(what string) string {
		p.Wrong(p.route[route].LineOf("to"), "route.to is %q: %s", g.text, what)
		return ""
	}
	switch isFarm := g.url == nil || p.namesFarm(g.host); {
	case !isFarm:
		return p.hostFarm(route, g)
	case g.port:
		return wrong("remove the port; each member of a farm has its own")
	case g.scheme != "http":
		return wrong(farmGoal)
	}
	return g.host
}

// namesFarm reports whether the file speaks of a farm of that name, other than in to.
func (p *parser) namesFarm(name string) bool {
	return p.isFarm(name) || p.serves(name) || p.hears(name) ||
		slices.ContainsFunc(p.cfg.Route, func(r Route) bool { return r.To == "" && r.Farm == name })
}

// hostFarm returns the farm of a host that is no farm, which is made for the first route that leads there.
func (p *parser) hostFarm(route int, g *goal) string {
	s, name := p.route[route], g.farm()
	line := s.LineOf("to")
	if i := slices.IndexFunc(p.cfg.Farm, func(f Farm) bool { return f.Name == name }); i >= 0 {
		if o := p.cfg.Farm[i].Member[0].URL; o.Scheme != g.scheme {
			p.Wrong(line, "route.to is %q, but another route uses %s:// for the same port: "+
				"use the scheme that the server expects in both", g.text, o.Scheme)
		}
		return name
	}
	if l := p.own(g.url); l != "" && !p.announce {
		p.Wrong(line,
			"route.to %q points to this agent, which listens on %q: use a farm name or another host",
			g.text, l)
		return ""
	}
	if _, err := netip.ParseAddr(g.url.Hostname()); err != nil && !g.port && p.sends() {
		p.Odd(line, "route.to is %q, and %q is not a farm in this file, so it is treated as a "+
			"host: add the port, %q, or, if it is a farm that other nodes serve, "+
			"add [[farm]] name = %q with a chain", g.text, g.host, g.url.Host, g.host)
	}
	none := p.None("farm")
	p.cfg.Farm = append(p.cfg.Farm, Farm{
		Name: name, Chain: p.defaultChain(s), Reach: p.readReach(none, g.url),
		Member: []Physical{{Name: name, URL: g.url, Weight: 1}},
	})
	p.farm, p.member = append(p.farm, none), append(p.member, []*section{none})
	return name
}

// farmKey returns the key that names the farm of a route.
func farmKey(s *section) string {
	if s.Has("to") {
		return "to"
	}
	return "farm"
}
