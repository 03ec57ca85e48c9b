package convert

import (
	"regexp"
	"slices"
	"strings"
)

var conditionGroup = regexp.MustCompile(`%(\d)`)

// apacheCaptureTarget translates the substitution of a RewriteRule. The result has no pattern if
// there is no equivalent.
func apacheCaptureTarget(pattern, text string, flags map[string]string, conditions []*directive) captureTarget {
	text, dropsQuery := strings.CutSuffix(text, "?")
	t := captureTarget{keepsQuery: flags["qsd"] == "" && ((!dropsQuery && !strings.Contains(text, "?")) || flags["qsa"] != "")}
	if n := len(conditions); n > 0 && conditionGroup.MatchString(text) {
		last := conditions[n-1]
		isAlternative := func(d *directive) bool { return parseRewriteFlags(d)["or"] != "" }
		if (last.arg(0) == "%{HTTP_HOST}" || last.arg(0) == "%{SERVER_NAME}") && strings.IndexAny(last.arg(1), "!=-<>") != 0 &&
			!slices.ContainsFunc(conditions, isAlternative) {
			t.host = withIgnoreCase(last.arg(1), parseRewriteFlags(last)["nc"] != "")
			text = conditionGroup.ReplaceAllString(text, "{host.$1}")
		}
	}
	url, known := translateApacheVariables(dollarGroup.ReplaceAllString(text, "{path.$1}"))
	for flag := range flags {
		known = known && slices.Contains([]string{"", "r", "p", "l", "nc", "ne", "qsa", "qsd"}, flag)
	}
	// Apache reads %1 as a capture, and encodes a # unless it is told not to.
	if known && !strings.HasPrefix(pattern, "!") && !strings.Contains(url, "%") && (flags["ne"] != "" || !strings.Contains(url, "#")) {
		t.url, t.path = url, withIgnoreCase(pattern, flags["nc"] != "")
	}
	return t
}

// redirectMatchTarget translates the target of a RedirectMatch. The result has no pattern if a
// ProxyPass or an earlier Redirect may take some of its requests.
func (a *apacheConverter) redirectMatchTarget(d *directive) captureTarget {
	_, pattern, url := parseRedirect(d)
	t := captureTarget{url: dollarGroup.ReplaceAllString(url, "{path.$1}"), keepsQuery: !strings.Contains(url, "?")}
	scope := matchRegexpSuperset(pattern, false)
	precedes := func(e *directive) bool {
		_, old, _ := parseRedirect(e)
		return (e.parent.name != "<virtualhost" && e.parent.parent != nil) || // in a section
			((e.name == "proxypass" || e.order < d.order || e.parent != d.parent) && scope.overlaps(matchPrefix(old)))
	}
	var others []*directive
	for _, in := range append(a.server.findAll("<location*"), a.server...) {
		others = append(others, in.findAll("proxypass "+redirectDirectives)...)
	}
	if !strings.ContainsAny(url, "%#") && !slices.ContainsFunc(others, precedes) {
		t.path = pattern
	}
	return t
}

var (
	urlWithPath    = regexp.MustCompile(`^(\w+://[^/{?]+)(/.*|\{path.*)$`)
	wholePathGroup = regexp.MustCompile(`^\^\([^()|]*[^\\]\.\*\)$`)
)

// proxyRewriteRules converts a RewriteRule with the flag P, or returns nil.
func (a *apacheConverter) proxyRewriteRules(r *rule, t captureTarget, d *directive) []*rule {
	m := urlWithPath.FindStringSubmatch(t.url)
	isOther := func(e *directive) bool { return !e.matches("<proxy balancermember proxyset") }
	if m == nil || t.path == "" {
		return nil
	}
	t.url = m[2]
	if slices.ContainsFunc(a.server.findAll("<location* <proxy* <if <else*"), func(e *directive) bool { return e.containsFunc(isOther) }) {
		return a.proxyPassLikeRules(r, t, m[1], d)
	}
	f, host, _ := a.farmForURL(m[1], d)
	if f == nil {
		return nil
	}
	r.scope = a.server
	rules := r.rewriteWithCaptures(t, f, d)
	for _, r := range rules {
		a.convertProxySettings(r, a.server, d, host)
	}
	return rules
}

// proxyPassLikeRules converts a RewriteRule with the flag P in a site with sections. If it keeps
// the path or replaces a prefix, it is a ProxyPass to origin for the requests of r. Otherwise the
// result is nil.
func (a *apacheConverter) proxyPassLikeRules(r *rule, t captureTarget, origin string, d *directive) (rules []*rule) {
	pattern, ignoresCase := strings.CutPrefix(t.path, "(?i)")
	with := strings.Replace(t.url, "{path.1}", "$1", 1)
	old, to, _ := parsePrefixRewrite(pattern, with)
	m, isPrefix := r.match, isExactPrefixRewrite(pattern, with) && !strings.Contains(with, "{")
	switch {
	case !t.keepsQuery:
		return nil
	case isPrefix && (len(old) <= 1 || !ignoresCase):
		if old == "" {
			old, to = "/", to+"/"
		}
	case with == "{path}", !ignoresCase && keepsPath(pattern, with):
		when, _ := regexpCondition("path", t.path, false)
		old = "/"
		to = "/"
		m = m.and(when)
	default:
		return nil
	}
	target := proxyTarget{proxyPass: d, prefix: old, url: origin + to, path: to}
	target.farm, target.host, _ = a.farmForURL(origin, d)
	if target.farm == nil {
		return nil
	}
	points := []string{old}
	for _, s := range a.indexedSections() {
		if coversPath(old, s.path) {
			points = append(points, s.path)
		}
	}
	for _, m.path = range longestFirst(points) {
		rules = append(rules, a.rulesAt(m, target)...)
	}
	for _, found := range rules {
		found.sources = slices.Concat(r.sources, found.sources)
	}
	return rules
}

// keepsPath reports whether a rewrite is like ^/socket\.io(.*) to /socket.io$1, or ^(/a/.*) to $1.
func keepsPath(pattern, with string) bool {
	prefix, ok := strings.CutSuffix(with, "$1")
	pattern = strings.TrimSuffix(pattern, "$")
	if with == "$1" {
		return wholePathGroup.MatchString(pattern)
	}
	return ok && (pattern == "^"+prefix+"(.*)" || pattern == "^"+regexp.QuoteMeta(prefix)+"(.*)") &&
		!strings.ContainsAny(prefix, "?{$(|")
}
