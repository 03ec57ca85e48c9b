package convert

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// captureTarget translates the captures and variables in the target of d, which is in s. It reports
// whether all of them are known.
func (n nginxConverter) captureTarget(s scope, d *directive, text string) (t captureTarget, ok bool) {
	numbered, numberedFrom := n.numberedCaptures(s, d)
	type source struct{ operand, pattern string }
	sources := []source{{numberedFrom, numbered}}
	for _, in := range slices.Backward(s) {
		if pattern := locationPattern(in); pattern != "" {
			sources = append(sources, source{"path", pattern})
		}
	}
	sources = append(sources, source{"host", n.serverNamePattern()})
	if d.name == "rewrite" {
		t.path = numbered
	}
	ok = true
	use := func(from source, group string) string {
		pattern := map[string]*string{"path": &t.path, "host": &t.host}[from.operand]
		if from.pattern == "" || (*pattern != "" && *pattern != from.pattern) {
			ok = false
			return ""
		}
		*pattern = from.pattern
		return "{" + from.operand + "." + group + "}"
	}
	text = nginxVariable.ReplaceAllStringFunc(text, func(variable string) string {
		name := strings.Trim(variable, "${}")
		for _, from := range sources {
			if strings.Contains(from.pattern, "<"+name+">") {
				return use(from, name)
			}
		}
		return variable
	})
	text = dollarGroup.ReplaceAllStringFunc(text, func(group string) string { return use(sources[0], group[1:]) })
	text, t.keepsQuery = strings.CutSuffix(text, "$is_args$args")
	if d.name == "rewrite" {
		var dropsQuery bool
		text, dropsQuery = strings.CutSuffix(text, "?")
		t.keepsQuery = t.keepsQuery || !dropsQuery
	}
	url, known := n.translateVariables(text)
	t.url, t.ofSiteHost = url, t.host != "" && t.host == n.serverNamePattern()
	return t, ok && known && t.path+t.host != ""
}

// numberedCaptures returns the pattern that supplies $1 to d, and whether it matches the path or
// the host. The pattern is "" if that depends on the request.
func (n nginxConverter) numberedCaptures(s scope, d *directive) (pattern, operand string) {
	in := s[len(s)-1]
	if d.name == "rewrite" {
		return d.arg(0), "path"
	}
	for _, e := range in.findAll("rewrite if") {
		if (e.order < d.order || d.name != "return") && (e.name == "rewrite" || strings.Contains(e.text, "~")) {
			return "", "path"
		}
	}
	switch words := ifWords(in); {
	case in.name == "server":
		return n.serverNamePattern(), "host"
	case in.name == "if" && len(words) == 3 && words[0] == "$host" && strings.HasPrefix(words[1], "~"):
		return withIgnoreCase(words[2], words[1] == "~*"), "host"
	}
	return locationPattern(in), "path"
}

// locationPattern returns the pattern of a regexp location, or "".
func locationPattern(d *directive) string {
	if d.name == "location" {
		if kind, pattern := parseLocation(d); strings.HasPrefix(kind, "~") {
			return withIgnoreCase(pattern, kind == "~*")
		}
	}
	return ""
}

// serverNamePattern returns the server's name if that is a single regexp, or "".
func (n nginxConverter) serverNamePattern() string {
	if len(n.site.hostPatterns) != 1 || n.site.hosts != nil {
		return ""
	}
	return withIgnoreCase(n.site.hostPatterns[0].expr, true)
}

// serverRewriteRules converts an internal rewrite in a server block, provided that all of its
// results go to the same location, which proxies them unchanged.
func (n nginxConverter) serverRewriteRules(s scope, m match, d *directive) []*rule {
	server := s[len(s)-1]
	t, ok := n.captureTarget(s, d, d.arg(1))
	later := func(e *directive) bool { return e.order > d.order }
	if !ok || server.name != "server" || server.containsFunc(func(e *directive) bool { return locationPattern(e) != "" }) ||
		(d.arg(2) == "" && slices.ContainsFunc(server.findAll("rewrite return if"), later)) {
		return nil
	}
	fixed := cmp.Or(t.url[:strings.IndexAny(t.url+"?", "{?")], "/")
	i := slices.IndexFunc(n.locations, func(r *rule) bool { return r.overlaps(matchPrefix(fixed)) })
	if i < 0 || !strings.HasPrefix(fixed, "/") {
		return nil
	}
	location := n.locations[i]
	usesPath := func(e *tableEntry) bool {
		return strings.Contains(e.value, "{path}") || strings.Contains(e.value, "{query")
	}
	if location.match != matchPrefix(location.prefix()) || !strings.HasPrefix(fixed, location.prefix()) ||
		location.get("farm") == "" || location.viaLocalServer || slices.ContainsFunc(location.entries, usesPath) {
		return nil
	}
	// A URI in proxy_pass, or a further rewrite, would change the result.
	block := location.scope[len(location.scope)-1]
	if block.contains("rewrite return if") || strings.Contains(scope{block}.findEffective("*_pass").arg(0), "$") {
		return nil
	}
	r := location.clone(m)
	r.sources, r.entries = []*directive{block}, r.entries[1:]
	return r.rewriteWithCaptures(t, &farm{name: strings.Trim(location.get("farm"), `"`)}, d)
}

// breakRewriteRules converts "rewrite ... break" in a location that proxies to f.
func (n nginxConverter) breakRewriteRules(s scope, r *rule, f *farm, d, pass *directive) []*rule {
	t, ok := n.captureTarget(s, d, d.arg(1))
	// The rules of these directives come first, although nginx would not reach them.
	follows := func(e *directive) bool { return e.order > d.order && (e.name != "rewrite" || e.arg(2) != "break") }
	if !ok || slices.ContainsFunc(d.parent.findAll("rewrite return if"), follows) {
		return nil
	}
	return r.rewriteWithCaptures(t, f, d, pass)
}

// passWithVariables splits a proxy_pass URL that has a fixed host, and variables after it.
var passWithVariables = regexp.MustCompile(`^(https?://[^/$]+)((?:/.*)?\$.*)$`)
