package convert

import (
	"cmp"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"backhand/agent/config"
)

// match is which requests of a site are meant.
type match struct {
	path   string // in whole segments; with a slash at its end, only the paths below it
	when   string
	begins string // when allows only paths that begin so
	exact  bool   // when allows no other path
}

// rule is what is done with them.
type rule struct {
	match
	table
	shut   bool       // it refuses all, whatever else is said
	closed bool       // it is shut because a directive is not converted
	local  bool       // its requests still pass through this host's web server
	scope  scope      // the blocks whose directives apply to it
	early  *directive // the return or redirect that answers before access rules are checked
}

var everything = match{path: "/"}

func newRule(m match, from ...*directive) *rule { return &rule{match: m, table: table{from: from}} }

// beginning matches the paths that begin so, also within a segment.
func beginning(prefix string) match {
	if strings.HasSuffix(prefix, "/") {
		return match{path: prefix}
	}
	return match{path: prefix[:strings.LastIndexByte(prefix, '/')+1], when: "path startsWith " + strconv.Quote(prefix), begins: prefix}
}

// exactly matches one path.
func exactly(path string) match {
	return match{path: path, when: "path == " + strconv.Quote(path), exact: true}
}

var anchoredPrefix = regexp.MustCompile(`^\^(/[\w/-]*)(?:$|[^?*{\w/-])`)

// around returns a match that includes all paths that match the pattern, even if it is not RE2.
func around(pattern string, anyCase bool) match {
	m := everything
	if found := anchoredPrefix.FindStringSubmatch(pattern); found != nil && !alternates(pattern) {
		if m.when, _ = matches("path", "^"+found[1], anyCase); !anyCase {
			m.begins = found[1]
		}
	}
	if when, ok := pathPattern(pattern, anyCase); ok {
		m.when = when
	}
	return m
}

var plainGroup = regexp.MustCompile(`\([^()\[\\]*\)`)

// alternates reports whether a pattern may have a | outside its groups.
func alternates(pattern string) bool {
	return strings.Contains(plainGroup.ReplaceAllString(pattern, ""), "|")
}

// prefix returns the string with which all matching paths begin.
func (m match) prefix() string {
	if len(m.begins) > len(m.path) {
		return m.begins
	}
	return m.path
}

// overlaps reports whether a path could match both.
func (m match) overlaps(o match) bool {
	if len(m.prefix()) > len(o.prefix()) {
		m, o = o, m
	}
	return strings.HasPrefix(o.prefix(), m.prefix()) && (!m.exact || m.path == o.prefix()) &&
		(below(m.path, o.path) || below(o.path, m.path))
}

func (m match) and(when string) match {
	m.when = and(m.when, when)
	return m
}

func and(all ...string) string {
	all = slices.DeleteFunc(slices.Clone(all), func(s string) bool { return s == "" })
	for i, s := range all {
		if len(all) > 1 && hasBareOr(s) {
			all[i] = "(" + s + ")"
		}
	}
	return strings.Join(all, " && ")
}

var quotedText = regexp.MustCompile("`[^`]*`" + `|"(?:[^"\\]|\\.)*"`)

// hasBareOr reports whether a condition has || outside parentheses.
func hasBareOr(when string) bool {
	depth := 0
	for _, ch := range quotedText.ReplaceAllString(when, "") {
		switch {
		case ch == '(':
			depth++
		case ch == ')':
			depth--
		case ch == '|' && depth == 0:
			return true
		}
	}
	return false
}

func not(when string) string { return "!(" + when + ")" }

// matches returns the condition that something has a pattern, and false if that needs more than RE2.
func matches(what, pattern string, anyCase bool) (string, bool) {
	if anyCase {
		pattern = "(?i)" + pattern
	}
	_, err := regexp.Compile(pattern)
	return what + " matches `" + pattern + "`", err == nil && !strings.Contains(pattern, "`")
}

func clientIn(networks []string) string { return "client in " + listOf(networks, strconv.Quote) }

// below reports whether a path is another one, or lies in it.
func below(path, dir string) bool {
	return strings.HasPrefix(strings.TrimRight(path, "/")+"/", strings.TrimRight(dir, "/")+"/")
}

// covers is like below, but a directory with a slash at its end excludes the path without it.
func covers(dir, path string) bool { return below(path, dir) && strings.HasPrefix(path, dir) }

func (r *rule) refuses() bool { return r.get("answer") >= "400" }

// depth is the length by which the router ranks a path.
func (m match) depth() int { return len(strings.TrimRight(m.path, "/")) }

// outranks reports whether the router tries a route before an earlier one: it prefers refusals
// with a condition, then longer paths, then routes with a condition.
func (r *rule) outranks(earlier *rule) bool {
	fence, earlierFence := r.refuses() && r.when != "", earlier.refuses() && earlier.when != ""
	switch {
	case r.refuses() && r.get("answer") == earlier.get("answer"): // the order does not matter
		return false
	case fence != earlierFence:
		return fence && (r.depth() != earlier.depth() || earlier.when == "")
	}
	return r.depth() > earlier.depth() ||
		r.depth() == earlier.depth() && r.when != "" && earlier.when == ""
}

// ordered turns rules, of which the first match counts, into routes with the same meaning. Each
// route excludes the earlier rules that it would outrank. Unreachable rules are dropped.
func (c *converter) ordered(rules []*rule) (routes []*rule, _ error) {
	var earlier []*rule
	for _, r := range rules {
		taken := func(m match) bool {
			return slices.ContainsFunc(earlier, func(e *rule) bool {
				return covers(e.path, m.path) && (e.when == "" || e.when == m.when)
			})
		}
		if taken(r.match) {
			continue
		}
		route := *r
		if route.source = cmp.Or(r.source, r); r.shut {
			route.entries = r.entries[:1]
		}
		bare := strings.TrimSuffix(r.path, "/")
		if bare != r.path && bare != "" && !r.exact && !taken(exactly(bare)) {
			route.match = route.and("path != " + strconv.Quote(bare))
		}
		excluded := make([]bool, len(earlier))
		for range 2 { // the first exclusion can raise the route's rank
			for i, e := range earlier {
				if excluded[i] || !e.overlaps(r.match) || !route.outranks(routes[i]) {
					continue
				}
				if route.refuses() && slices.ContainsFunc(earlier[:i], func(o *rule) bool {
					return o.path == e.path && o.when == r.when && o.get("answer") == r.get("answer")
				}) {
					continue // the same refusal already precedes e
				}
				within := ""
				if !e.exact && !covers(e.path, r.path) {
					end := map[bool]string{false: "(/|$)"}[strings.HasSuffix(e.path, "/")]
					within, _ = matches("path", "^"+regexp.QuoteMeta(e.path)+end, false)
				}
				route.when, excluded[i] = and(route.when, not(and(within, e.when))), true
			}
		}
		if c.size += len(route.when) + len("[[route]]\npath = \"/\""); c.size > config.MaxSize {
			return nil, errors.New(
				"too many routes for one configuration file: convert fewer sites at once")
		}
		earlier, routes = append(earlier, r), append(routes, &route)
	}
	return routes, nil
}

// refuse has the rule answer 403.
func (r *rule) refuse(from ...*directive) {
	if r.shut {
		from = slices.Concat(r.entries[0].from, from)
	}
	r.markConverted()
	r.entries, r.shut = []*entry{{key: "answer", value: "403", from: from}}, true
}

// clone returns a copy of the rule for other requests.
func (r *rule) clone(m match) *rule {
	c := *r
	c.match, c.entries = m, slices.Clone(r.entries)
	return &c
}

// send leads to a farm. The path, if there is one, takes the place of the rule's.
func (r *rule) send(f *farm, path string, from ...*directive) {
	first := &entry{"to", quote("http://" + f.name + path), false, from}
	if path == "" || below(path, r.path) && below(r.path, path) {
		first.key, first.value = "farm", quote(f.name)
	}
	r.entries = slices.Concat([]*entry{first}, f.chain, r.entries)
}

// replacePrefix returns rules for the requests of r whose path begins with old, in which to
// replaces that string. apply sets the destination, which replaces the path of its rule. Routes
// replace whole segments, so any other replacement is reported or closed.
func (r *rule) replacePrefix(old, to string, d *directive, apply func(*rule, string)) []*rule {
	if rest, ok := strings.CutPrefix(r.prefix(), old); ok {
		old, to = r.prefix(), to+rest
	} else if r.exact || !strings.HasPrefix(old, r.prefix()) {
		return nil
	}
	whole := r.clone(match{path: old, when: r.when, exact: r.exact})
	if r.when == beginning(old).when {
		whole.when = ""
	}
	whole.replacePath(to, d, apply)
	if r.exact || strings.HasSuffix(old, "/") {
		return []*rule{whole}
	}
	rest := r.clone(beginning(old).and(whole.when))
	rest.refuse(d)
	d.note(Differs, "only whole segments are replaced: paths such as "+old+"x get 403")
	return []*rule{whole, rest}
}

// replacePath is replacePrefix for a rule whose path is the string that is replaced.
func (r *rule) replacePath(to string, d *directive, apply func(*rule, string)) {
	switch from, onto := strings.HasSuffix(r.path, "/"), strings.HasSuffix(to, "/"); {
	case from && !onto:
		r.close(d, "a route cannot replace "+r.path+" with "+to+": end both or neither with a slash")
		return
	case onto && !from && (to != "/" || !r.exact):
		d.note(Differs, r.path+" is replaced with "+to+" without the trailing slash")
	}
	apply(r, cmp.Or(to, "/"))
}

// redirect leads to exactly that URL.
func (r *rule) redirect(url, status string, d *directive) {
	if !strings.ContainsAny(url, "?#") && !strings.Contains(url, "{uri}") && !strings.Contains(url, "{path}") {
		url += "?"
	}
	r.move(url, status, d)
}

// move leads to where the URL takes the place of the rule's path.
func (r *rule) move(url, status string, d *directive) {
	r.set("redirect", quote(url), d)
	r.set("answer", number(status), d)
}

var (
	prefixPattern = regexp.MustCompile(`^\^?((?:/[\w-]+)*/?)(\??)\(\.\*\)\$?$`)
	captured      = regexp.MustCompile(`[$%]\d`)
)

// replacesPrefix reads a pattern and a replacement such as ^/old/(.*) and /new/$1.
func replacesPrefix(pattern, with string) (old, to string, ok bool) {
	m := prefixPattern.FindStringSubmatch(strings.ReplaceAll(pattern, `\/`, "/"))
	to, ok = strings.CutSuffix(with, "$1")
	if m == nil || !ok || strings.ContainsAny(to, "$?") || captured.MatchString(to) ||
		len(m[1]) > 1 && pattern[0] != '^' || m[2] != "" && !strings.HasSuffix(m[1], "/") {
		return "", "", false
	}
	if m[2] != "" && m[1] != "/" { // the slash is optional
		to, ok = strings.CutSuffix(to, "/")
		return strings.TrimSuffix(m[1], "/"), to, ok
	}
	return m[1], to, true
}

// rewritten returns the rules for a redirect by a pattern of the path, or nil.
func rewritten(m match, pattern, url, status string, anyCase bool, d *directive) []*rule {
	r := newRule(m, d)
	if old, to, ok := replacesPrefix(pattern, url); ok && len(old) <= 1 {
		if strings.HasSuffix(to, "/") != (old == "/") {
			d.note(Differs, "the path is appended after exactly one slash")
		}
		r.redirect(strings.TrimSuffix(to, "/")+"{uri}", status, d)
		return []*rule{r}
	} else if ok && !anyCase {
		return r.replacePrefix(old, to, d, func(r *rule, to string) { r.move(to, status, d) })
	}
	when, ok := matches("path", pattern, anyCase)
	if !ok || captured.MatchString(url) {
		d.note(Lost, noRewrite)
		return nil
	}
	if !slices.Contains([]string{"^", ".*", "^.*$", "(.*)", "^(.*)$"}, pattern) {
		r.match = m.and(when)
	}
	if rest, ok := strings.CutSuffix(url, "{path}"); ok {
		url = rest + "{uri}"
	} else if !strings.HasSuffix(url, "?") && !strings.Contains(url, "{uri}") {
		d.note(Differs, "the request's query string is not appended")
	}
	r.redirect(strings.TrimSuffix(url, "?"), status, d)
	return []*rule{r}
}

// sentAnyway are the fields of requests that the agent sees to, with the values by which others do.
var sentAnyway = map[string][]string{
	"Host": {"{host}", "{hostport}"}, "X-Forwarded-For": {"{client}"}, "X-Forwarded-Proto": {"{scheme}"},
	"X-Forwarded-Host": {"{host}", "{hostport}"}, "X-Forwarded-Port": {"{port}"}, "Proxy": {""},
}

const (
	request  = "request_headers"
	response = "response_headers"
)

// field sets one, or removes it by ""; with add it is one more line. known says that the value could be translated.
func (r *rule) field(of, name, value string, add, known bool, d *directive) {
	canonical := http.CanonicalHeaderKey(name)
	key := of + "." + quote(name)
	switch {
	case of == request && (canonical == "Connection" || canonical == "Upgrade" || known && slices.Contains(sentAnyway[canonical], value)):
		d.note(Needless, "the agent handles this header itself")
		return
	case !known && of == request && !add && sentAnyway[canonical] == nil:
		d.note(Lost, "there is no placeholder for that value; the header is removed, so that no "+
			"client can set it")
		value = ""
	case !known:
		d.note(Lost, "there is no placeholder for that value")
		return
	case add:
		r.include(of+"."+quote("+"+name), quote(value), d)
		return
	}
	r.entries = slices.DeleteFunc(r.entries, func(e *entry) bool {
		same := strings.EqualFold(strings.Replace(e.key, `."+`, `."`, 1), key)
		if same {
			e.from[0].otherwise(Needless, overruled)
		}
		return same
	})
	r.set(key, quote(value), d)
}

// translate replaces the variables of a text by placeholders, and reports whether all have one.
func translate(text string, variable *regexp.Regexp, placeholder func(name string) string) (string, bool) {
	known := true
	text = variable.ReplaceAllStringFunc(text, func(v string) string {
		p := placeholder(strings.Join(variable.FindStringSubmatch(v)[1:], ""))
		known = known && p != ""
		return p
	})
	return text, known
}

// subject returns what a condition calls that for which a placeholder stands, or "".
func subject(placeholder string) string {
	switch kind, name, has := strings.Cut(strings.Trim(placeholder, "{}"), "."); {
	case strings.LastIndexByte(placeholder, '{') != 0 || !strings.HasSuffix(placeholder, "}"):
	case has:
		return kind + "(" + strconv.Quote(name) + ")"
	case kind == "hostport":
		return "host"
	case slices.Contains([]string{"host", "method", "scheme", "client", "path", "query"}, kind):
		return kind
	}
	return ""
}

const basic = "passwords are accepted only over HTTPS and are not forwarded: the web server must " +
	"not ask for them again"
