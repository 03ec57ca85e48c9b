package config

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"backhand/proxy"
)

// maxRouteName is how many bytes the name of a route may have.
const maxRouteName = 64

// readConditions reads what a route is called, and what it matches beside host, path and files.
func (p *parser) readConditions(s *section, r *Route) {
	var ok bool
	r.Name, ok = s.Text("name", `"uploads"`)
	if ok && (r.Name == "" || len(r.Name) > maxRouteName || strings.ContainsFunc(r.Name, func(c rune) bool { return !unicode.IsPrint(c) })) {
		p.Wrong(s.LineOf("name"),
			`route.name is %q: use 1 to %d bytes of printable text, such as "uploads"`, r.Name,
			maxRouteName)
	}
	if r.When, ok = s.Text("when", `'method == "POST"'`); ok {
		if err := proxy.CheckWhen(r.When); err != nil {
			p.Wrong(s.LineOf("when"), "route.when: %v", err)
		}
	}
	for _, text := range listenTexts(s) {
		if port, err := portOf(text[strings.LastIndexByte(text, ':')+1:]); err != nil {
			p.Wrong(s.LineOf("listen"),
				"route.listen is %q: use the port of a [[listen]], such as 8448, or a list of ports",
				text)
		} else if !slices.Contains(r.Listen, port) {
			r.Listen = append(r.Listen, port)
		}
	}
}

// listenTexts returns the ports of a route as they are written: 443, ":443", or the whole address of the listener.
func listenTexts(s *section) (texts []string) {
	if v := s.Get("listen"); v != nil {
		for _, e := range v.Elements() {
			texts = append(texts, strings.TrimSpace(fmt.Sprint(e.Raw)))
		}
	}
	return texts
}

// readAnswer reads what a route may have in place of a farm, and reports whether it does without one.
func (p *parser) readAnswer(s *section, r *Route) (noFarm bool) {
	var ok bool
	if r.Redirect, ok = s.Text("redirect", `"https://example.com"`); strings.EqualFold(r.Redirect, proxy.RedirectHTTPS) {
		r.Redirect = proxy.RedirectHTTPS
	}
	if err := proxy.CheckRedirect(cmp.Or(r.Redirect, "?")); ok && err != nil {
		p.Wrong(s.LineOf("redirect"), "route.redirect is %q: %v", r.Redirect, err)
	}
	if v := s.Get("answer"); v != nil {
		if n, err := strconv.ParseInt(strings.TrimSpace(fmt.Sprint(v.Raw)), 10, 64); err == nil {
			v.Raw = n // in quotes, as when_empty has its status
		}
	}
	r.Answer = s.Integer("answer", 0, 200, 599)
	if err := proxy.CheckAnswer(r.Answer, s.Has("redirect")); err != nil {
		p.Wrong(s.LineOf("answer"), "route.answer is %d: %v", r.Answer, err)
	}
	if s.Has("farm") || s.Has("to") {
		if r.answers() {
			p.Wrong(s.LineOf(farmKey(s)), "route.%s conflicts with redirect or answer, "+
				"which send no request to a member: remove one", farmKey(s))
		}
		return false
	}
	if !slices.ContainsFunc(ruleKeys, s.Has) {
		return false // it is missing
	}
	s.Get("farm") // known, for what is misspelt
	s.Get("to")
	for _, key := range farmKeys {
		if s.Has(key) && (key != "chain" || r.answers()) {
			p.Wrong(s.LineOf(key), "route.%s applies only to a route that names its farm: "+
				"add farm and inherit = true, or remove it", key)
		}
	}
	for _, key := range []string{"request_headers", "max_body", "response_head", "buffer"} {
		if s.Has(key) && r.answers() {
			p.Odd(s.LineOf(key),
				"route.%s has no effect on a route that sends no request to a member: remove it", key)
		}
	}
	return true
}

// farmKeys say how a member of the farm is chosen and judged.
var farmKeys = []string{"chain", "when_empty", "retry_on", "error_on", "hedge"}

// answers reports whether the route answers all its requests itself.
func (r Route) answers() bool {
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
			p.Wrong(p.route[i].LineOf("name"),
				"the route in line %d is also named %q: give each route its own name",
				p.route[j].Line(), r.label())
		}
		named[r.label()] = i
	}
}

// checkRules notes what routes want of listeners that these do not have.
func (p *parser) checkRules() {
	if len(p.listens) == 0 || len(p.cfg.Absent) > 0 {
		return // not all are known
	}
	for i, r := range p.cfg.Route {
		s := p.route[i]
		p.checkPorts(s)
		asks := func(l listener) bool {
			return l.section.Has("client_ca") && (len(r.Listen) == 0 || slices.Contains(r.Listen, l.port))
		}
		if r.ClientCert && !slices.ContainsFunc(p.listens, asks) {
			p.Wrong(s.LineOf("client_cert"), "route.client_cert is set, but no listener requests "+
				`client certificates: set client_ca = "/etc/backhand/clients.pem" in [[listen]]`)
		}
		if r.Redirect == proxy.RedirectHTTPS {
			p.wantsHTTPS(s, "redirect")
		}
		p.wantsHTTPS(s, "users")
	}
	p.wantsHTTPS(p.status, "users")
	for _, l := range p.listens {
		p.wantsHTTPS(l.section, "redirect")
		if l.section.Has("client_ca") && !slices.ContainsFunc(p.cfg.Route, usesCert) {
			p.Odd(l.section.LineOf("client_ca"), "listen.client_ca requests a client certificate "+
				"but does not require one: set client_cert = true in the routes that require it")
		}
	}
}

func usesCert(r Route) bool {
	return r.ClientCert || slices.ContainsFunc(r.RequestFields, func(f proxy.Field) bool { return strings.Contains(f.Value, "{client_subject}") })
}

func (p *parser) checkPorts(s *section) {
	for _, text := range listenTexts(s) {
		colon := strings.LastIndexByte(text, ':')
		port, err := portOf(text[colon+1:])
		there := slices.DeleteFunc(slices.Clone(p.listens), func(l listener) bool { return l.port != port })
		switch {
		case err != nil:
		case len(there) == 0:
			p.Wrong(s.LineOf("listen"),
				"route.listen is %s, but no [[listen]] uses that port: correct it, or add a listener",
				text)
		case colon > 0 && text[0] != '*' && (len(there) > 1 || there[0].text != text):
			p.Wrong(s.LineOf("listen"), "route.listen is %q, but a route applies to all addresses "+
				"of a port: use %d, and restrict clients with allow", text, port)
		}
	}
}

// wantsHTTPS warns of a key that is of no use if nobody can come by https.
func (p *parser) wantsHTTPS(s *section, key string) {
	if s.Has(key) && len(p.cfg.Proxy.TrustedProxies) == 0 && !slices.ContainsFunc(p.listens, listener.mayServeHTTPS) {
		p.Odd(s.LineOf(key), "%s requires HTTPS, but no request can arrive over HTTPS: add a "+
			"[[listen]] with certificates, "+
			"or add the proxy that terminates TLS to proxy.trusted_proxies", s.Full(key))
	}
}

// isBelow reports whether a path is a prefix, or below it.
func isBelow(path, prefix string) bool {
	return prefix == "/" || strings.HasPrefix(path+"/", prefix+"/")
}

// warnCircle warns of a redirect to a path that the same route takes again.
func (p *parser) warnCircle(s *section, r Route) {
	to, _, _ := strings.Cut(r.Redirect, "?")
	takes := func(o Route) bool { return len(o.Path) > len(r.Path) && isBelow(to, o.Path) }
	if strings.HasPrefix(to, "/") && r.When == "" && len(r.Files) == 0 && isBelow(to, r.Path) &&
		!strings.HasPrefix(to+"/", p.cfg.Status.Path) && !slices.ContainsFunc(p.cfg.Route, takes) {
		p.Odd(s.LineOf("redirect"), "route.redirect %q is below the route's own path, "+
			"which causes a redirect loop: set when = 'path == %q' to match only that path",
			r.Redirect, r.Path)
	}
}
