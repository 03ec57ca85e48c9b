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

// guard says who is let in.
func (a *apache) guard(s scope, r *rule) {
	a.require(s, r)
	allowFrom(s.inner("order allow deny"), r)
	if d := s.last("sslverifyclient"); d.is("*/require") {
		if r.set("client_cert", "true", d); a.server.last("sslcacertificatefile") == nil {
			r.close(d, "there is no SSLCACertificateFile: set listen.client_ca and route.client_cert")
		}
	}
	for _, d := range s.all("sslrequiressl") {
		d.only.when = `scheme != "https"`
	}
}

const oneList = "a route has one list of networks: put their intersection in allow"

// require reads those of Apache 2.4, of which one must hold, or all in <RequireAll>.
func (a *apache) require(s scope, r *rule) {
	list, all := s.inner("require <require*"), false
	if len(list) == 1 && list[0].is("<requireany <requireall") {
		list[0].frame = true
		list, all = list[0].block, list[0].name == "<requireall"
	}
	open := !all && slices.ContainsFunc(list, grantsAll)
	for _, d := range list {
		switch file := s.last("authuserfile"); {
		case open || grantsAll(d) || d.is("require/all") && len(list) > 1 && !all:
			d.otherwise(Needless, "")
		case d.is("require/all"):
			r.refuse(d)
		case d.is("require/local require/ip") && all && r.get("allow") != "":
			r.close(d, oneList)
		case d.is("require/local"):
			allow(r, d, []string{"localhost"})
		case d.is("require/ip"):
			allow(r, d, d.from(1))
		case d.is("require/valid-user") && file != nil && s.last("authtype").is("*/basic") &&
			(s.last("authbasicprovider") == nil || s.last("authbasicprovider").is("*/file")):
			r.set("users", quote(a.absolute(file.arg(0))), d, file, s.last("authtype"), s.last("authbasicprovider/file"))
			if d.note(Differs, basic); len(list) > 1 && !all {
				d.note(Differs, "both the address and the password are required")
			}
		default:
			r.close(d, noAuth)
		}
	}
}

// allowFrom reads Order, Allow and Deny of Apache 1.3 to 2.2.
func allowFrom(list []*directive, r *rule) {
	in := &directive{block: list}
	allows, denies := in.all("allow"), in.all("deny")
	everybody := func(d *directive) bool { return strings.EqualFold(d.arg(1), "all") }
	order := scope{in}.last("order")
	denyWins := order != nil && !order.is("*/deny*")
	in.otherwise(Needless, "")
	switch denyAll := slices.ContainsFunc(denies, everybody); {
	case !denyWins && denies == nil, slices.ContainsFunc(allows, everybody) && (!denyWins || denies == nil):
	case denyWins && denyAll, allows == nil && (denyWins || denyAll):
		r.refuse(list...)
	case denies != nil && !denyAll:
		r.close(denies[0], `write a route with when = 'client in [...]' and answer = 403`)
	case r.get("allow") != "":
		r.close(allows[0], oneList)
	default:
		r.from = append(r.from, denies...)
		for _, d := range allows {
			allow(r, d, d.from(1))
		}
	}
}

// allow reads networks as Apache writes them: 10.1, 10.1.0.0/255.255.0.0, 10.1.0.0/16.
func allow(r *rule, d *directive, networks []string) {
	if len(networks) == 0 {
		r.close(d, "it names no network: set allow in the route")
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
			r.include("allow", `"::1"`, d)
			n = "127.0.0.0/8"
		}
		r.include("allow", quote(n), d)
	}
}

const redirects = "redirect redirectpermanent redirecttemp"

var redirectStatus = map[string]string{"permanent": "301", "temp": "302", "seeother": "303", "gone": "410"}

// redirectOf reads "[status] path URL".
func redirectOf(d *directive) (status, old, url string) {
	if first := strings.ToLower(d.arg(0)); redirectStatus[first] != "" || number(first) == first {
		return cmp.Or(redirectStatus[first], first), d.arg(1), d.arg(2)
	}
	return cmp.Or(redirectStatus[strings.TrimPrefix(d.name, "redirect")], "302"), d.arg(0), d.arg(1)
}

// redirect reports whether a Redirect takes the requests of the rule. Those of a virtual host go first.
func (a *apache) redirect(r *rule) bool {
	for _, in := range slices.Backward(a.server) {
		for _, d := range in.all(redirects) {
			status, old, url := redirectOf(d)
			if !strings.HasPrefix(old, "/") || !covers(old, r.path) {
				continue
			}
			r.early = d
			if rest := strings.TrimPrefix(r.path, old); url == "" {
				r.set("answer", status, d)
			} else if rest == "" {
				r.move(url, status, d)
			} else {
				r.move(strings.TrimSuffix(url, "/")+"/"+strings.TrimPrefix(rest, "/"), status, d)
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

func apacheText(s string) (string, bool) {
	return translate(s, apacheVariable, func(name string) string {
		if field, is := strings.CutPrefix(name, "HTTP:"); is {
			return "{header." + field + "}"
		}
		return apachePlaceholders[name]
	})
}

// flagsOf reads those of mod_rewrite, by their short names.
func flagsOf(d *directive) map[string]string {
	flags := map[string]string{}
	for f := range strings.SplitSeq(strings.ToLower(strings.Trim(d.arg(2), "[]")), ",") {
		name, value, _ := strings.Cut(f, "=")
		flags[cmp.Or(map[string]string{"redirect": "r", "forbidden": "f", "gone": "g", "proxy": "p", "nocase": "nc", "ornext": "or", "last": "l", "end": "l"}[name], name)] = cmp.Or(value, "temp")
	}
	return flags
}

// rewrites returns the rules for those of mod_rewrite that redirect or refuse, and for RedirectMatch.
func (a *apache) rewrites() (rules []*rule) {
	rest := everything
	var conditions, passed []*directive
	add := func(d *directive, from []*directive, found ...*rule) {
		for _, r := range found {
			r.from, r.scope, r.early = from, a.server, d
			rules = append(rules, r)
		}
	}
	for _, d := range a.rewriteScope().all("rewritecond rewriterule") {
		d.spare = note{}
		if !a.server.last("rewriteengine").is("*/on") {
			d.note(Needless, "RewriteEngine is off")
			continue
		}
		if d.name == "rewritecond" {
			conditions = append(conditions, d)
			continue
		}
		when, ok := rewriteConditions(conditions)
		flags, from := flagsOf(d), slices.Concat(passed, conditions, []*directive{d})
		pattern, negated := strings.CutPrefix(d.arg(0), "!")
		at, valid := matches("path", pattern, flags["nc"] != "")
		if conditions, d.only = nil, everything; !negated {
			d.only = around(pattern, flags["nc"] != "")
		}
		if !valid {
			at, ok = "", false
		} else if negated {
			at, when, pattern = "", and(when, not(at)), "^"
		}
		d.only = d.only.and(and(rest.when, when))
		url, known := apacheText(d.arg(1))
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
			d.fail(noCondition)
		case status >= "400":
			r := newRule(rest.and(and(when, at)))
			r.set("answer", number(status))
			add(d, from, r)
		case ok && known && status != "":
			if found := rewritten(rest.and(when), pattern, url, status, flags["nc"] != "", d); found != nil {
				add(d, from, found...)
			} else {
				d.note(Lost, noRewrite)
			}
		case ok && url == "-" && flags["l"] != "" && len(flags) == 1:
			rest, passed = rest.and(not(and(when, at))), from
			d.otherwise(Needless, "no later rule is converted")
		case url == "-" && status == "":
			d.otherwise(Lost, "its conditions or flags have no equivalent: later rules apply regardless")
		case flags["p"] != "" && (strings.HasPrefix(url, "ws://") || strings.HasPrefix(url, "wss://")):
			d.otherwise(Lost, "WebSocket requests follow the same routes as other requests")
		default:
			d.note(Lost, noRewrite)
		}
	}
	for _, d := range a.server.all("redirectmatch") {
		status, pattern, url := redirectOf(d)
		found := []*rule{newRule(everything)}
		if when, ok := matches("path", pattern, false); ok && url == "" {
			found[0].when = when
			found[0].set("answer", status)
		} else if found = rewritten(everything, pattern, url, status, false, d); found == nil {
			d.notes, d.spare = nil, note{Stays, ""} // it never applies to proxied requests
		}
		if add(d, []*directive{d}, found...); found != nil && a.server.all("proxypass") != nil {
			d.note(Differs, "it also applies to the paths of ProxyPass")
		}
	}
	return rules
}

// rewriteScope returns the blocks whose rewrite rules apply to the server, in their order.
func (a *apache) rewriteScope() scope {
	own := a.server[len(a.server)-1]
	options := strings.ToLower(textOf(a.server.all("rewriteoptions")))
	for _, d := range a.server.all("rewriteoptions/inherit*") {
		d.otherwise(Needless, "")
	}
	switch {
	case len(a.server) == 1 || !strings.Contains(options, "inherit"):
		return scope{own}
	case strings.Contains(options, "before"):
		return a.server
	}
	return scope{own, a.server[0]}
}

// rewriteConditions returns the condition for a list of RewriteCond. If one has no equivalent, it
// returns false and a condition that holds at least whenever the list does.
func rewriteConditions(conditions []*directive) (_ string, exact bool) {
	var all, either []string
	exact = true
	for i, d := range conditions {
		p, _ := apacheText(d.arg(0))
		what, flags := subject(p), flagsOf(d)
		pattern, negated := strings.CutPrefix(d.arg(1), "!")
		if text, is := strings.CutPrefix(pattern, "="); is {
			pattern = "^" + regexp.QuoteMeta(strings.Trim(text, `"`)) + "$"
		}
		when, ok := matches(what, pattern, flags["nc"] != "")
		if scheme := map[string]string{"on": "https", "off": "http"}[strings.Trim(pattern, "^$")]; d.arg(0) == "%{HTTPS}" && scheme != "" {
			when = "scheme == " + strconv.Quote(scheme)
		} else if !ok || what == "" || strings.IndexAny(pattern, "-<>") == 0 {
			when, negated, exact = "", false, false
		}
		if negated {
			when = not(when)
		}
		if either = append(either, when); flags["or"] == "" || i == len(conditions)-1 {
			if !slices.Contains(either, "") {
				all = append(all, strings.Join(either, " || "))
			}
			either = nil
		}
	}
	return and(all...), exact
}
