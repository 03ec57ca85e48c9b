package convert

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// convertAccessControl applies the address, password and client certificate checks in s to r.
func (a *apacheConverter) convertAccessControl(s scope, r *rule) {
	a.convertRequire(s, r)
	convertOrderAllowDeny(s.findInnermost("order allow deny"), r)
	if d := s.findEffective("sslverifyclient"); d.matches("*/require") {
		r.set("client_cert", "true", d)
		if a.server.findEffective("sslcacertificatefile") == nil {
			r.failClosed(d, "there is no SSLCACertificateFile: set listen.client_ca and route.client_cert")
		}
	}
	for _, d := range s.findAll("sslrequiressl") {
		d.appliesTo.condition = `scheme != "https"`
	}
}

const reasonOneAllowList = "a route has one list of networks: put their intersection in allow"

// convertRequire converts Apache 2.4's Require. One match grants access, except in <RequireAll>.
func (a *apacheConverter) convertRequire(s scope, r *rule) {
	list, all := s.findInnermost("require <require*"), false
	if len(list) == 1 && list[0].matches("<requireany <requireall") {
		list[0].isContainer = true
		list, all = list[0].children, list[0].name == "<requireall"
	}
	open := !all && slices.ContainsFunc(list, grantsAll)
	for _, d := range list {
		switch file := s.findEffective("authuserfile"); {
		case open || grantsAll(d) || (d.matches("require/all") && len(list) > 1 && !all):
			d.setDefaultNote(NotNeeded, "")
		case d.matches("require/all"):
			r.deny(d)
		case d.matches("require/local require/ip") && all && r.get("allow") != "":
			r.failClosed(d, reasonOneAllowList)
		case d.matches("require/local"):
			allowNetworks(r, d, []string{"localhost"})
		case d.matches("require/ip"):
			allowNetworks(r, d, d.argsFrom(1))
		case d.matches("require/valid-user") && file != nil && s.findEffective("authtype").matches("*/basic") &&
			(s.findEffective("authbasicprovider") == nil || s.findEffective("authbasicprovider").matches("*/file")):
			r.set("users", tomlString(a.absPath(file.arg(0))), d, file, s.findEffective("authtype"), s.findEffective("authbasicprovider/file"))
			d.addNote(Approximated, reasonBasicAuth)
			if len(list) > 1 && !all {
				d.addNote(Approximated, "both the address and the password are required")
			}
		default:
			r.failClosed(d, reasonUnsupportedAuth)
		}
	}
}

// convertOrderAllowDeny converts the access control directives of Apache 1.3 to 2.2.
func convertOrderAllowDeny(list []*directive, r *rule) {
	in := &directive{children: list}
	allows, denies := in.findAll("allow"), in.findAll("deny")
	isAll := func(d *directive) bool { return strings.EqualFold(d.arg(1), "all") }
	order := scope{in}.findEffective("order")
	denyWins := order != nil && !order.matches("*/deny*")
	in.setDefaultNote(NotNeeded, "")
	switch denyAll := slices.ContainsFunc(denies, isAll); {
	case !denyWins && denies == nil, slices.ContainsFunc(allows, isAll) && (!denyWins || denies == nil):
	case denyWins && denyAll, allows == nil && (denyWins || denyAll):
		r.deny(list...)
	case denies != nil && !denyAll:
		r.failClosed(denies[0], `write a route with when = 'client in [...]' and answer = 403`)
	case r.get("allow") != "":
		r.failClosed(allows[0], reasonOneAllowList)
	default:
		r.sources = append(r.sources, denies...)
		for _, d := range allows {
			allowNetworks(r, d, d.argsFrom(1))
		}
	}
}

// allowNetworks adds networks to r's allow list. It accepts 10.1, 10.1.0.0/255.255.0.0 and CIDR.
func allowNetworks(r *rule, d *directive, networks []string) {
	if len(networks) == 0 {
		r.failClosed(d, "it names no network: set allow in the route")
	}
	for _, n := range networks {
		address, mask, _ := strings.Cut(strings.TrimSuffix(n, "."), "/")
		if m, err := netip.ParseAddr(mask); err == nil {
			if ones, bits := net.IPMask(m.AsSlice()).Size(); bits > 0 {
				n = fmt.Sprint(address, "/", ones)
			}
		} else if dots := strings.Count(address, "."); dots < 3 && mask == "" && strings.Trim(address, "0123456789.") == "" {
			n = fmt.Sprint(address, strings.Repeat(".0", 3-dots), "/", 8*(dots+1))
		} else if n == "localhost" {
			r.addToList("allow", `"::1"`, d)
			n = "127.0.0.0/8"
		}
		r.addToList("allow", tomlString(n), d)
	}
}

const redirectDirectives = "redirect redirectpermanent redirecttemp"

var redirectStatus = map[string]string{"permanent": "301", "temp": "302", "seeother": "303", "gone": "410"}

// parseRedirect parses the arguments "[status] path URL".
func parseRedirect(d *directive) (status, old, url string) {
	if first := strings.ToLower(d.arg(0)); redirectStatus[first] != "" || tomlNumber(first) == first {
		return cmp.Or(redirectStatus[first], first), d.arg(1), d.arg(2)
	}
	return cmp.Or(redirectStatus[strings.TrimPrefix(d.name, "redirect")], "302"), d.arg(0), d.arg(1)
}

// applyRedirect applies the first Redirect that matches r, and reports whether there is one. A
// virtual host's directives take precedence over the main server's.
func (a *apacheConverter) applyRedirect(r *rule) bool {
	var matching []*directive
	for _, prefix := range coveringPrefixes(r.path) {
		matching = append(matching, a.redirectsAt[prefix]...)
	}
	slices.SortFunc(matching, func(d, e *directive) int { return d.order - e.order })
	for _, in := range slices.Backward(a.server) {
		for _, d := range matching {
			if d.parent != in {
				continue
			}
			status, old, url := parseRedirect(d)
			r.earlyResponder = d
			rest := strings.TrimPrefix(r.path, old)
			if url == "" {
				r.set("answer", status, d)
			} else if rest == "" {
				r.redirectPrefix(url, status, d)
			} else {
				r.redirectPrefix(strings.TrimSuffix(url, "/")+"/"+strings.TrimPrefix(rest, "/"), status, d)
			}
			return true
		}
	}
	return false
}

var (
	apacheVariable     = regexp.MustCompile(`%\{([\w:-]+)\}(?:[se]\b)?`)
	apachePlaceholders = map[string]string{
		"HTTP_HOST": "{hostport}", "SERVER_NAME": "{host}", "REQUEST_URI": "{path}", "QUERY_STRING": "{query}", "REMOTE_ADDR": "{client}",
		"REQUEST_SCHEME": "{scheme}", "REQUEST_METHOD": "{method}", "SERVER_PORT": "{port}", "UNIQUE_ID": "{id}", "REMOTE_USER": "{user}",
		"HTTP_USER_AGENT": "{header.User-Agent}", "HTTP_REFERER": "{header.Referer}", "HTTP_COOKIE": "{header.Cookie}",
	}
)

func translateApacheVariables(s string) (string, bool) {
	return translateVariables(s, apacheVariable, func(name string) string {
		if field, is := strings.CutPrefix(name, "HTTP:"); is {
			return "{header." + field + "}"
		}
		return apachePlaceholders[name]
	})
}

var shortRewriteFlags = map[string]string{
	"redirect": "r", "forbidden": "f", "gone": "g", "proxy": "p", "nocase": "nc", "ornext": "or", "last": "l", "end": "l",
	"qsappend": "qsa", "qsdiscard": "qsd", "noescape": "ne",
}

// parseRewriteFlags returns the mod_rewrite flags of d, keyed by their short names.
func parseRewriteFlags(d *directive) map[string]string {
	flags := map[string]string{}
	for f := range strings.SplitSeq(strings.ToLower(strings.Trim(d.arg(2), "[]")), ",") {
		name, value, _ := strings.Cut(f, "=")
		flags[cmp.Or(shortRewriteFlags[name], name)] = cmp.Or(value, "temp")
	}
	return flags
}

// rewriteRules converts RedirectMatch and each RewriteRule that redirects, denies or proxies.
func (a *apacheConverter) rewriteRules() (rules []*rule) {
	rest := matchAll
	var conditions, passed []*directive
	add := func(d *directive, from []*directive, found ...*rule) {
		for _, r := range found {
			r.sources = from
			r.scope = a.server
			r.earlyResponder = d
			rules = append(rules, r)
		}
	}
	for _, d := range a.rewriteScope().findAll("rewritecond rewriterule") {
		d.defaultNote = conversionNote{}
		if !a.server.findEffective("rewriteengine").matches("*/on") {
			d.addNote(NotNeeded, "RewriteEngine is off")
			continue
		}
		if d.name == "rewritecond" {
			conditions = append(conditions, d)
			continue
		}
		when, ok := convertRewriteConds(conditions)
		flags, from := parseRewriteFlags(d), slices.Concat(passed, conditions, []*directive{d})
		pattern, negated := strings.CutPrefix(d.arg(0), "!")
		at, valid := regexpCondition("path", pattern, flags["nc"] != "")
		target := apacheCaptureTarget(d.arg(0), d.arg(1), flags, conditions)
		conditions, d.appliesTo = nil, matchAll
		if !negated {
			d.appliesTo = matchRegexpSuperset(pattern, flags["nc"] != "")
		}
		if !valid {
			at, ok = "", false
		} else if negated {
			when = and(when, not(at))
			at, pattern = "", "^"
		}
		d.appliesTo = d.appliesTo.and(and(rest.condition, when))
		url, known := translateApacheVariables(d.arg(1))
		status := cmp.Or(redirectStatus[flags["r"]], flags["r"])
		if flags["f"] != "" {
			status = "403"
		} else if flags["g"] != "" {
			status = "410"
		}
		if status == "" && flags["p"] == "" && strings.Contains(url, "://") {
			status = "302"
		}
		switch {
		case status >= "400" && !ok:
			d.requireFailClosed(reasonUnsupportedCondition)
		case status >= "400":
			r := newRule(rest.and(and(when, at)))
			r.set("answer", tomlNumber(status))
			add(d, from, r)
		case ok && known && status != "":
			if found := regexpRedirectRules(rest.and(when), pattern, url, status, flags["nc"] != "", target, d); found != nil {
				add(d, from, found...)
			} else {
				d.addNote(NotConverted, reasonUnsupportedRewrite)
			}
		case ok && url == "-" && flags["l"] != "" && len(flags) == 1:
			rest, passed = rest.and(not(and(when, at))), from
			d.setDefaultNote(NotNeeded, "no later rule is converted")
		case url == "-" && status == "":
			d.setDefaultNote(NotConverted, "its conditions or flags have no equivalent: later rules apply regardless")
		default:
			var found []*rule
			if ok && flags["p"] != "" {
				found = a.proxyRewriteRules(newRule(rest.and(when), from...), target, d)
			}
			rules = append(rules, found...)
			if found == nil {
				d.addNote(NotConverted, reasonUnsupportedRewrite)
			}
		}
	}
	for _, d := range a.server.findAll("redirectmatch") {
		status, pattern, url := parseRedirect(d)
		found := []*rule{newRule(matchAll)}
		if when, ok := regexpCondition("path", pattern, false); ok && url == "" {
			found[0].condition = when
			found[0].set("answer", status)
		} else {
			found = regexpRedirectRules(matchAll, pattern, url, status, false, a.redirectMatchTarget(d), d)
			if found == nil {
				// A RedirectMatch never applies to proxied requests.
				d.notes, d.defaultNote = nil, conversionNote{LeftToWebServer, ""}
			}
		}
		add(d, []*directive{d}, found...)
		if found != nil && found[0].get("path_regex") == "" && a.server.findAll("proxypass") != nil {
			d.addNote(Approximated, "it also applies to the paths of ProxyPass")
		}
	}
	return rules
}

// rewriteScope returns the blocks whose rewrite rules apply to the server, in their order.
func (a *apacheConverter) rewriteScope() scope {
	own := a.server[len(a.server)-1]
	options := strings.ToLower(joinDirectiveText(a.server.findAll("rewriteoptions")))
	for _, d := range a.server.findAll("rewriteoptions/inherit*") {
		d.setDefaultNote(NotNeeded, "")
	}
	switch {
	case len(a.server) == 1 || !strings.Contains(options, "inherit"):
		return scope{own}
	case strings.Contains(options, "before"):
		return a.server
	}
	return scope{own, a.server[0]}
}

// convertRewriteConds combines a list of RewriteCond into one condition. If one has no equivalent,
// exact is false and the condition matches a superset of the requests.
func convertRewriteConds(conditions []*directive) (_ string, exact bool) {
	var all, alternatives []string
	exact = true
	for i, d := range conditions {
		p, _ := translateApacheVariables(d.arg(0))
		operand, flags := conditionOperand(p), parseRewriteFlags(d)
		pattern, negated := strings.CutPrefix(d.arg(1), "!")
		if text, is := strings.CutPrefix(pattern, "="); is {
			pattern = "^" + regexp.QuoteMeta(strings.Trim(text, `"`)) + "$"
		}
		when, ok := regexpCondition(operand, pattern, flags["nc"] != "")
		if scheme := map[string]string{"on": "https", "off": "http"}[strings.Trim(pattern, "^$")]; d.arg(0) == "%{HTTPS}" && scheme != "" {
			when = "scheme == " + strconv.Quote(scheme)
		} else if !ok || operand == "" || strings.IndexAny(pattern, "-<>") == 0 ||
			variableReference.MatchString(d.arg(1)) {
			when = ""
			negated = false
			exact = false
		}
		if negated {
			when = not(when)
		}
		alternatives = append(alternatives, when)
		if flags["or"] == "" || i == len(conditions)-1 {
			if !slices.Contains(alternatives, "") {
				all = append(all, strings.Join(alternatives, " || "))
			}
			alternatives = nil
		}
	}
	return and(all...), exact
}
