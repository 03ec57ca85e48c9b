package convert

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/text/regex"
)

// captureTarget is the target of a rewrite or redirect that needs path_regex or host_regex.
type captureTarget struct {
	url        string // with placeholders, such as {path.1}
	path, host string // the patterns, or ""
	keepsQuery bool   // the request's query follows that of url
	ofSiteHost bool   // host is the site's name, which the rule's own condition does not test
}

var (
	dollarGroup = regexp.MustCompile(`\$(\d)`)
	placeholder = regexp.MustCompile(`\{[^{}]*\}`)
	// targetPlaceholder matches the placeholders that a target with captures may have.
	targetPlaceholder = regexp.MustCompile(`^\{(scheme|hostport|port|query|uri|(host|path)(\.\w+)?)\}$`)
)

func withIgnoreCase(pattern string, ignoreCase bool) string {
	if ignoreCase {
		return "(?i)" + pattern
	}
	return pattern
}

// template returns the value for to or redirect, and whether it is equivalent to the source.
func (t captureTarget) template() (string, bool) {
	_, query, hasQuery := strings.Cut(t.url, "?")
	hasFragment := strings.Contains(t.url, "#")
	isUnknown := func(p string) bool { return !targetPlaceholder.MatchString(p) }
	switch {
	case strings.ContainsAny(t.url, `$\`), slices.ContainsFunc(placeholder.FindAllString(t.url, -1), isUnknown),
		// The agent would encode them.
		strings.Contains(query, "{path}"), strings.Contains(query, "{uri}"),
		hasFragment && t.keepsQuery:
		return "", false
	case strings.Contains(t.url, "{uri}"), hasFragment, hasQuery && !t.keepsQuery:
		return t.url, true
	case !t.keepsQuery:
		return t.url + "?", true
	case hasQuery:
		return t.url + "&{query}", true
	case t.path == "" || strings.Contains(t.url, "{path}"):
		return t.url + "?{query}", true
	}
	return t.url, true
}

// withCaptures returns a copy of r that also requires the patterns of t, and the template of t. It
// returns nil if there is no equivalent.
func (r *rule) withCaptures(t captureTarget, d *directive) (_ *rule, template string) {
	template, ok := t.template()
	r = r.clone(r.match)
	for _, p := range [][2]string{{"host", t.host}, {"path", t.path}} {
		if p[1] == "" {
			continue
		}
		when, valid := regexpCondition(p[0], p[1], false)
		ok = ok && valid
		if !(p[0] == "host" && t.ofSiteHost) && !hasConjunct(r.condition, when) {
			r.match = r.and(when)
		}
		r.impliedConditions = append(slices.Clip(r.impliedConditions), when)
		r.set(p[0]+"_regex", tomlString(patternEscaper.Replace(p[1])), d)
	}
	r.needsSiteHost = t.ofSiteHost
	if !ok {
		return nil, ""
	}
	return r, template
}

// redirectWithCaptures returns a copy of r that redirects to t, or no rule.
func (r *rule) redirectWithCaptures(t captureTarget, status string, d *directive) []*rule {
	r, url := r.withCaptures(t, d)
	if r == nil {
		return nil
	}
	r.redirectPrefix(url, status, d)
	return []*rule{r}
}

var (
	leadingPathGroup = regexp.MustCompile(`^\{path\.(\w+)\}`)
	// restOfPath matches patterns such as ^/api(.*)$, whose group takes all that follows a prefix.
	restOfPath = regexp.MustCompile(`^(?:(?:\(\?i\))?\^?|\^((?:/[\w-]+)+))\((?:/\??)?\.[*+]\)\??\$?$`)
)

// absoluteUnder returns a prefix of request paths for which the target begins with a slash, or "".
func (t captureTarget) absoluteUnder() string {
	group := leadingPathGroup.FindStringSubmatch(t.url)
	switch rest := restOfPath.FindStringSubmatch(t.path); {
	case strings.HasPrefix(t.url, "/"), strings.HasPrefix(t.url, "{path}"), strings.HasPrefix(t.url, "{uri}"):
		return "/"
	case group == nil:
	case groupBeginsWithSlash(t.path, group[1]):
		return "/"
	case rest != nil && group[1] == "1":
		return rest[1] + "/"
	}
	return ""
}

// groupBeginsWithSlash reports whether a group, given by number or name, begins with a slash in
// every match of pattern.
func groupBeginsWithSlash(pattern, group string) bool {
	tree, err := syntax.Parse("(?:"+pattern+")$", syntax.Perl) // always a concatenation
	if err != nil {
		return false
	}
	for _, part := range tree.Sub {
		if part.Op == syntax.OpCapture && (part.Name == group || strconv.Itoa(part.Cap) == group) {
			if re, err := regex.Compile(part.String()); err == nil {
				prefix, _ := re.LiteralPrefix()
				return strings.HasPrefix(prefix, "/")
			}
		}
	}
	return false
}

// rewriteWithCaptures returns a copy of r that sends the path t to a farm, or no rule. A second
// rule denies any requests for which the source would send a path without a leading slash.
func (r *rule) rewriteWithCaptures(t captureTarget, f *farm, from ...*directive) []*rule {
	prefix := t.absoluteUnder()
	all, path := r.withCaptures(t, from[0])
	if all == nil || prefix == "" {
		return nil
	}
	rules := []*rule{all}
	if prefix != "/" && !strings.HasPrefix(r.prefix(), prefix) {
		valid, _ := r.clone(r.and("path startsWith "+strconv.Quote(prefix))).withCaptures(t, from[0])
		all.deny(from[0])
		from[0].addNote(Approximated, "paths that it would leave without a leading slash get 403")
		rules = []*rule{valid, all}
	}
	// The agent merges the slash with a capture's own.
	r, path = rules[0], "/"+strings.TrimPrefix(path, "/")
	r.entries = slices.Concat([]*tableEntry{{"to", tomlString("http://" + f.name + path), false, from}}, f.chain, r.entries)
	// The source applies only the access rules that r already has.
	r.set("inherit", "false")
	return rules
}

// hasConjunct reports whether part is the whole condition, or its first or last conjunct.
func hasConjunct(condition, part string) bool { return withoutConjunct(condition, part) != condition }

func withoutConjunct(condition, part string) string {
	if condition == part {
		return ""
	}
	if hasTopLevelOr(condition) {
		return condition
	}
	return strings.TrimSuffix(strings.TrimPrefix(condition, part+" && "), " && "+part)
}

// writtenCondition returns the rule's condition without the parts that its patterns repeat.
func (r *rule) writtenCondition() string {
	condition := r.condition
	for _, part := range r.impliedConditions {
		if !r.deniesAll {
			condition = withoutConjunct(condition, part)
		}
	}
	return condition
}

// defaultSiteRules returns the site's rules for the hosts that its names do not match.
func (s *site) defaultSiteRules() []*rule {
	rules := slices.Clone(s.rules)
	for i, r := range rules {
		if r.needsSiteHost && !r.deniesAll {
			name := s.hostPatterns[0].source
			name.addNote(Approximated, "other hosts get 403 where a target needs a capture of this name")
			rules[i] = r.clone(r.match)
			rules[i].deny(name)
		}
	}
	return rules
}

// isExactPrefixRewrite reports whether a route's path replaces a prefix as the pattern does.
func isExactPrefixRewrite(pattern, with string) bool {
	old, to, ok := parsePrefixRewrite(pattern, with)
	return ok && strings.HasSuffix(old, "/") == strings.HasSuffix(to, "/") &&
		(old == "" || strings.HasSuffix(old, "/") || strings.Contains(pattern, "/?"))
}
