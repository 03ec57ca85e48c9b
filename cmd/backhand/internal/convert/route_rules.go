package convert

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"backhand/agent/config"
	"backhand/gossip/text/human"
	"backhand/gossip/text/regex"
)

// match selects a subset of a site's requests.
type match struct {
	path           string // prefix of whole segments; with a trailing slash, only paths below it
	condition      string
	requiredPrefix string // a path prefix that condition implies
	exact          bool   // condition allows only path itself
}

// rule pairs a match with the route settings that apply to its requests.
type rule struct {
	match
	table
	deniesAll      bool       // responds with 403, regardless of other settings
	failedClosed   bool       // deniesAll was set because of an unconverted directive
	viaLocalServer bool       // its requests still pass through this host's web server
	scope          scope      // the blocks whose directives apply to it
	earlyResponder *directive // the return or redirect that answers before access rules are checked

	impliedConditions []string // the parts of condition that path_regex and host_regex repeat
	needsSiteHost     bool     // see captureTarget.ofSiteHost
}

var matchAll = match{path: "/"}

func newRule(m match, from ...*directive) *rule { return &rule{match: m, sources: from} }

// matchPrefix matches the paths that begin with prefix, which may end in the middle of a segment.
func matchPrefix(prefix string) match {
	if strings.HasSuffix(prefix, "/") {
		return match{path: prefix}
	}
	return match{path: prefix[:strings.LastIndexByte(prefix, '/')+1], condition: "path startsWith " + strconv.Quote(prefix), requiredPrefix: prefix}
}

func matchExact(path string) match {
	return match{path: path, condition: "path == " + strconv.Quote(path), exact: true}
}

var anchoredPrefix = regexp.MustCompile(`^\^(/[\w/-]*)(?:$|[^?*{\w/-])`)

// matchRegexpSuperset matches at least the paths that pattern does, even if it is not valid RE2.
func matchRegexpSuperset(pattern string, ignoreCase bool) match {
	m := matchAll
	if found := anchoredPrefix.FindStringSubmatch(pattern); found != nil && !hasTopLevelAlternation(pattern) {
		m.condition, _ = regexpCondition("path", "^"+found[1], ignoreCase)
		if !ignoreCase {
			m.requiredPrefix = found[1]
		}
	}
	if when, ok := pathRegexpCondition(pattern, ignoreCase); ok {
		m.condition = when
	}
	return m
}

var plainGroup = regexp.MustCompile(`\([^()\[\\]*\)`)

// hasTopLevelAlternation reports whether a pattern may have a | outside its groups.
func hasTopLevelAlternation(pattern string) bool {
	return strings.Contains(plainGroup.ReplaceAllString(pattern, ""), "|")
}

// prefix returns the string with which all matching paths begin.
func (m match) prefix() string {
	if len(m.requiredPrefix) > len(m.path) {
		return m.requiredPrefix
	}
	return m.path
}

// overlaps reports whether a path could match both.
func (m match) overlaps(o match) bool {
	if len(m.prefix()) > len(o.prefix()) {
		m, o = o, m
	}
	return strings.HasPrefix(o.prefix(), m.prefix()) && (!m.exact || m.path == o.prefix()) &&
		(isWithinPath(m.path, o.path) || isWithinPath(o.path, m.path))
}

func (m match) and(when string) match {
	m.condition = and(m.condition, when)
	return m
}

func and(all ...string) string {
	all = slices.DeleteFunc(slices.Clone(all), func(s string) bool { return s == "" })
	for i, s := range all {
		if len(all) > 1 && hasTopLevelOr(s) {
			all[i] = "(" + s + ")"
		}
	}
	return strings.Join(all, " && ")
}

var quotedText = regexp.MustCompile("`[^`]*`" + `|"(?:[^"\\]|\\.)*"`)

func hasTopLevelOr(when string) bool {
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

// regexpCondition returns the condition that operand matches pattern, and whether it is valid RE2
// without unexpanded variables.
func regexpCondition(operand, pattern string, ignoreCase bool) (string, bool) {
	pattern = patternEscaper.Replace(withIgnoreCase(pattern, ignoreCase))
	_, err := regex.Compile(pattern)
	return operand + " matches `" + pattern + "`", err == nil && !strings.Contains(pattern, "`") &&
		human.Printable(pattern) == pattern && !variableReference.MatchString(pattern)
}

// patternEscaper escapes the whitespace in a regular expression that tomlString would change.
var patternEscaper = strings.NewReplacer(`\\`, `\\`,
	"\\\t", `\t`, "\t", `\t`, "\\\n", `\n`, "\n", `\n`, "\\\r", `\r`, "\r", `\r`)

func clientInCondition(networks []string) string {
	return "client in " + formatList(networks, strconv.Quote)
}

// isWithinPath reports whether path is dir or is below it, ignoring trailing slashes.
func isWithinPath(path, dir string) bool {
	return strings.HasPrefix(strings.TrimRight(path, "/")+"/", strings.TrimRight(dir, "/")+"/")
}

// coversPath is like isWithinPath, but "/a/" does not cover "/a".
func coversPath(dir, path string) bool {
	return strings.HasPrefix(path, dir) && isWithinPath(path, dir)
}

func (r *rule) returnsErrorStatus() bool { return r.get("answer") >= "400" }

// pathLength is the length by which the router ranks a path.
func (m match) pathLength() int { return len(strings.TrimRight(m.path, "/")) }

// outranks reports whether the router tries r before the earlier route. It prefers conditional deny
// rules, then longer paths, then routes with a condition.
func (r *rule) outranks(earlier *rule) bool {
	conditionalDeny, earlierConditionalDeny := r.returnsErrorStatus() && r.condition != "", earlier.returnsErrorStatus() && earlier.condition != ""
	switch {
	case r.returnsErrorStatus() && r.fixedResponse() == earlier.fixedResponse():
		// The order does not matter.
		return false
	case conditionalDeny != earlierConditionalDeny:
		return conditionalDeny && (r.pathLength() != earlier.pathLength() || earlier.condition == "")
	}
	return r.pathLength() > earlier.pathLength() ||
		(r.pathLength() == earlier.pathLength() && r.condition != "" && earlier.condition == "")
}

// rulesToRoutes turns first-match-wins rules into equivalent routes. Each route gets a condition
// that excludes the earlier rules that it would outrank. Unreachable rules are dropped.
func (c *converter) rulesToRoutes(rules []*rule) (routes []*rule, _ error) {
	var earlier []*rule
	index := newRuleIndex()
	for _, r := range rules {
		if index.covers(r.match) {
			continue
		}
		route := *r
		route.sourceRule = cmp.Or(r.sourceRule, r)
		if r.deniesAll {
			route.entries = r.entries[:1]
		}
		bare := strings.TrimSuffix(r.path, "/")
		if bare != r.path && bare != "" && !r.exact && !index.covers(matchExact(bare)) {
			route.match = route.and("path != " + strconv.Quote(bare))
		}
		rivals, excluded := index.outrankedBy(&route, r.prefix()), map[int]bool{}
		for range 2 { // the first exclusion can raise the route's rank
			for _, i := range rivals {
				e := earlier[i]
				if excluded[i] || !e.overlaps(r.match) || !route.outranks(routes[i]) {
					continue
				}
				if route.returnsErrorStatus() && index.hasResponseBefore(i, e.path, r) {
					continue // the same deny rule already precedes e
				}
				pathCondition := ""
				if !e.exact && !coversPath(e.path, r.path) {
					end := map[bool]string{false: "(/|$)"}[strings.HasSuffix(e.path, "/")]
					pathCondition, _ = regexpCondition("path", "^"+regexp.QuoteMeta(e.path)+end, false)
				}
				route.condition, excluded[i] = and(route.condition, not(and(pathCondition, e.condition))), true
			}
		}
		c.routeBytes += len(route.condition) + len("[[route]]\npath = \"/\"")
		if c.routeBytes > config.MaxFileSize {
			return nil, errors.New(
				"too many routes for one configuration file: convert fewer sites at once")
		}
		index.add(len(earlier), r, &route)
		earlier, routes = append(earlier, r), append(routes, &route)
	}
	return routes, nil
}

// deny makes the rule respond with 403.
func (r *rule) deny(from ...*directive) {
	if r.deniesAll {
		from = slices.Concat(r.entries[0].sources, from)
	}
	r.markConverted()
	r.entries, r.deniesAll = []*tableEntry{{key: "answer", value: "403", sources: from}}, true
}

// clone returns a copy of r with a different match.
func (r *rule) clone(m match) *rule {
	c := *r
	c.match, c.entries = m, slices.Clone(r.entries)
	return &c
}

// forwardTo makes r proxy to f. A non-empty path replaces the rule's path prefix.
func (r *rule) forwardTo(f *farm, path string, from ...*directive) {
	first := &tableEntry{"to", tomlString("http://" + f.name + path), false, from}
	if path == "" || (isWithinPath(path, r.path) && isWithinPath(r.path, path)) {
		first.key, first.value = "farm", tomlString(f.name)
	}
	r.entries = slices.Concat([]*tableEntry{first}, f.chain, r.entries)
}

// replacePrefix returns rules that rewrite the path prefix old to to, for the requests of r. apply
// sets each rule's destination, which replaces that rule's path. Routes replace only whole
// segments, so any other replacement is reported or fails closed.
func (r *rule) replacePrefix(old, to string, d *directive, apply func(*rule, string)) []*rule {
	if rest, ok := strings.CutPrefix(r.prefix(), old); ok {
		old, to = r.prefix(), to+rest
	} else if r.exact || !strings.HasPrefix(old, r.prefix()) {
		return nil
	}
	whole := r.clone(match{path: old, condition: r.condition, exact: r.exact})
	if r.condition == matchPrefix(old).condition {
		whole.condition = ""
	}
	whole.replacePath(to, d, apply)
	if r.exact || strings.HasSuffix(old, "/") {
		return []*rule{whole}
	}
	rest := r.clone(matchPrefix(old).and(whole.condition))
	rest.deny(d)
	d.addNote(Approximated, "only whole segments are replaced: paths such as "+old+"x get 403")
	return []*rule{whole, rest}
}

// replacePath is like replacePrefix, where old is the rule's own path.
func (r *rule) replacePath(to string, d *directive, apply func(*rule, string)) {
	switch from, onto := strings.HasSuffix(r.path, "/"), strings.HasSuffix(to, "/"); {
	case from && !onto:
		r.failClosed(d, "a route cannot replace "+r.path+" with "+to+": end both or neither with a slash")
		return
	case onto && !from && (to != "/" || !r.exact):
		d.addNote(Approximated, r.path+" is replaced with "+to+" without the trailing slash")
	}
	apply(r, cmp.Or(to, "/"))
}

// redirectToURL makes r redirect to exactly url, without appending the request's path or query.
func (r *rule) redirectToURL(url, status string, d *directive) {
	if !strings.ContainsAny(url, "?#") && !strings.Contains(url, "{uri}") && !strings.Contains(url, "{path}") {
		url += "?"
	}
	r.redirectPrefix(url, status, d)
}

// redirectPrefix makes r redirect to url, followed by the part of the path after r.path.
func (r *rule) redirectPrefix(url, status string, d *directive) {
	r.set("redirect", tomlString(url), d)
	r.set("answer", tomlNumber(status), d)
}

var (
	prefixRewritePattern = regexp.MustCompile(`^\^?((?:/[\w-]+)*/?)(\??)\(\.\*\)\$?$`)
	captureReference     = regexp.MustCompile(`[$%]\d`)
)

// parsePrefixRewrite recognizes a rewrite that replaces a prefix, such as ^/old/(.*) to /new/$1.
func parsePrefixRewrite(pattern, with string) (old, to string, ok bool) {
	m := prefixRewritePattern.FindStringSubmatch(strings.ReplaceAll(pattern, `\/`, "/"))
	to, ok = strings.CutSuffix(with, "$1")
	if m == nil || !ok || strings.ContainsAny(to, "$?") || captureReference.MatchString(to) ||
		(len(m[1]) > 1 && pattern[0] != '^') || (m[2] != "" && !strings.HasSuffix(m[1], "/")) {
		return "", "", false
	}
	if m[2] != "" && m[1] != "/" { // the slash is optional
		to, ok = strings.CutSuffix(to, "/")
		return strings.TrimSuffix(m[1], "/"), to, ok
	}
	return m[1], to, true
}

// regexpRedirectRules converts a redirect with a path regexp, or returns nil if unsupported. url is
// the target with $1 for captures, and t is the same in the general form, or zero if there is none.
func regexpRedirectRules(m match, pattern, url, status string, ignoreCase bool, t captureTarget, d *directive) []*rule {
	r := newRule(m, d)
	old, to, _ := parsePrefixRewrite(pattern, url)
	if t.keepsQuery && t.host == "" && isExactPrefixRewrite(pattern, url) {
		if len(old) <= 1 {
			r.redirectToURL(strings.TrimSuffix(to, "/")+"{uri}", status, d)
			return []*rule{r}
		} else if !ignoreCase {
			return r.replacePrefix(old, to, d, func(r *rule, to string) { r.redirectPrefix(to, status, d) })
		}
	}
	hasCaptures := captureReference.MatchString(url) || strings.Contains(t.url, "{path.") || t.host != ""
	losesQuery := t.keepsQuery && !strings.HasSuffix(url, "{path}") && !strings.Contains(url, "{uri}")
	if t.path != "" && (hasCaptures || losesQuery) {
		if rules := r.redirectWithCaptures(t, status, d); rules != nil {
			return rules
		}
	}
	when, ok := regexpCondition("path", pattern, ignoreCase)
	if !ok || hasCaptures {
		d.addNote(NotConverted, reasonUnsupportedRewrite)
		return nil
	}
	if !slices.Contains([]string{"^", ".*", "^.*$", "(.*)", "^(.*)$"}, pattern) {
		r.match = m.and(when)
	}
	if rest, ok := strings.CutSuffix(url, "{path}"); ok {
		url = rest + "{uri}"
	} else if !strings.HasSuffix(url, "?") && !strings.Contains(url, "{uri}") {
		d.addNote(Approximated, "the request's query string is not appended")
	}
	r.redirectToURL(strings.TrimSuffix(url, "?"), status, d)
	return []*rule{r}
}

// translateVariables replaces variables with placeholders, and reports whether all were known.
func translateVariables(text string, variable *regexp.Regexp, placeholder func(name string) string) (string, bool) {
	known := true
	text = variable.ReplaceAllStringFunc(text, func(v string) string {
		p := placeholder(strings.Join(variable.FindStringSubmatch(v)[1:], ""))
		known = known && p != ""
		return p
	})
	return text, known
}

// conditionOperand returns the equivalent of a placeholder in a route condition, or "".
func conditionOperand(placeholder string) string {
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

const reasonBasicAuth = "passwords are accepted only over HTTPS and are not forwarded: the web server must " +
	"not ask for them again"
