package convert

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

var locationSyntax = regexp.MustCompile(`^(=|\^~|~\*|~|@)?(?s)(.*)$`)

func parseLocation(d *directive) (kind, path string) {
	m := locationSyntax.FindStringSubmatch(strings.Join(d.args, ""))
	return m[1], m[2]
}

// nestedLocationRules returns the rules for all locations in a block, in nginx's order. Final
// rules, from exact and regexp locations, end nginx's search. Tentative rules, from prefix
// locations, have lower priority than the regexp locations of the enclosing blocks.
func (n nginxConverter) nestedLocationRules(s scope, outer match) (final, tentative []*rule) {
	var exact, nested, firm, patterns []*rule
	all := s[len(s)-1].findAll("location")
	lengths, paths := map[*directive]int{}, map[string]bool{} // without regexp locations
	for _, d := range all {
		if kind, path := parseLocation(d); !strings.HasPrefix(kind, "~") {
			lengths[d], paths[path] = 1+len(path), true
		}
	}
	slices.SortStableFunc(all, func(a, b *directive) int { return lengths[b] - lengths[a] })
	var longer, loose []string // all prefixes so far, and those that regexp locations override
	spared := ""               // excludes the ^~ prefixes that are not in firm
	for _, d := range all {
		kind, path := parseLocation(d)
		in := s.with(d)
		switch kind {
		case "@":
			d.setDefaultNote(LeftToWebServer, "")
			continue
		case "=":
			exact = append(exact, n.locationRules(in, matchExact(path), path)...)
		case "~", "~*":
			if when, ok := pathRegexpCondition(path, kind == "~*"); ok {
				m := outer.and(and(when, spared))
				first, rest := n.nestedLocationRules(in, m)
				patterns = append(patterns, slices.Concat(first, rest, n.locationRules(in, m, ""))...)
			} else {
				d.appliesTo = matchRegexpSuperset(path, kind == "~*")
				if s.findAll(nginxAccessDirectives) != nil {
					// It inherits access rules that other locations may override.
					d.requireFailClosed(reasonNeedsPCRE)
				} else {
					d.addNote(NotConverted, reasonNeedsPCRE)
				}
			}
			continue
		default:
			first, rest := n.nestedLocationRules(in, matchPrefix(path))
			for _, r := range first {
				r.match = r.and(excludeLongerPrefixes(longer, path))
			}
			nested, rest = append(nested, first...), append(rest, n.locationRules(in, matchPrefix(path), path)...)
			except := ""
			if kind != "" {
				except = excludeLongerPrefixes(loose, path)
			}
			switch {
			case kind == "":
				loose, tentative = append(loose, path), append(tentative, rest...)
			case except == "" && len(s) == 2:
				firm = append(firm, rest...)
			default:
				spared = and(spared, not(and(except, "path startsWith "+strconv.Quote(path))))
				tentative = append(tentative, rest...)
			}
			longer = append(longer, path)
		}
		exact = append(exact, trailingSlashRedirect(in, outer, paths)...)
	}
	return slices.Concat(exact, nested, firm, patterns), tentative
}

// excludeLongerPrefixes returns a condition that rejects paths under the prefixes extending parent.
func excludeLongerPrefixes(prefixes []string, parent string) (when string) {
	for _, p := range prefixes {
		if strings.HasPrefix(p, parent) {
			when = and(when, not("path startsWith "+strconv.Quote(p)))
		}
	}
	return when
}

// trailingSlashRedirect returns nginx's implicit redirect from /app to a proxied location /app/,
// unless a sibling location is named /app.
func trailingSlashRedirect(s scope, outer match, siblings map[string]bool) []*rule {
	d := s[len(s)-1]
	_, path := parseLocation(d)
	bare, ok := strings.CutSuffix(path, "/")
	if !ok || siblings[bare] || d.findAll("*_pass") == nil || !strings.HasPrefix(bare, outer.prefix()) {
		return nil
	}
	r := newRule(matchExact(bare), d)
	r.scope, r.earlyResponder = s, d
	if internal := s.findEffective("internal"); internal != nil {
		r.deny(internal)
	} else {
		r.redirectPrefix(path, "301", d)
	}
	return []*rule{r}
}

var negativeLookahead = regexp.MustCompile(`^([^|()]*)\(\?!([\w/-]+)\)(\.\*)?$`)

// pathRegexpCondition is regexpCondition for the path. It also rewrites a trailing negative
// lookahead of a literal, as in /\.(?!well-known), which RE2 does not support.
func pathRegexpCondition(pattern string, ignoreCase bool) (string, bool) {
	m := negativeLookahead.FindStringSubmatch(strings.ReplaceAll(pattern, `\/`, "/"))
	if m == nil {
		return regexpCondition("path", pattern, ignoreCase)
	}
	var differs []string
	for i := range len(m[2]) {
		differs = append(differs, m[2][:i]+"([^"+m[2][i:i+1]+"]|$)")
	}
	return regexpCondition("path", m[1]+"("+strings.Join(differs, "|")+")", ignoreCase)
}

// locationRules returns the rules for one location, excluding its nested locations.
func (n nginxConverter) locationRules(s scope, m match, prefix string) []*rule {
	if d := s.findEffective("internal"); d != nil {
		r := newRule(m, s[len(s)-1])
		r.scope = s
		r.deny(d)
		d.addNote(Approximated, "clients get 403, and X-Accel-Redirect from members is not followed")
		return []*rule{r}
	}
	in := s[len(s)-1]
	var rules []*rule
	for _, d := range in.findAll("limit_except") { // other methods skip the location's rewrites
		methods := d.args
		if slices.Contains(methods, "GET") {
			methods = append(slices.Clip(methods), "HEAD")
		}
		others := m.and(not("method in " + formatList(methods, strconv.Quote)))
		rules = append(rules, n.contentRules(s.with(d), others, prefix)...)
	}
	rules = append(rules, n.rewriteRules(s, m)...)
	if i := slices.IndexFunc(rules, func(r *rule) bool { return r.match == m }); i >= 0 {
		rules[i].sources = append(rules[i].sources, in) // it may come from an if that is always true
		for _, d := range slices.Concat(s.findAll("allow"), in.findAll("*_pass")) {
			d.setDefaultNote(NotNeeded, "return responds first")
		}
		return rules
	}
	return append(rules, n.contentRules(s, m, prefix)...)
}

// rewriteRules returns the rules for return, rewrite and if.
func (n nginxConverter) rewriteRules(s scope, m match) (rules []*rule) {
	in := s[len(s)-1]
	for _, d := range in.children {
		var found []*rule
		switch d.name {
		case "if":
			if result := evaluateConstantIf(d); result == isFalse {
				d.setDefaultNote(NotNeeded, "the condition is never true")
			} else if when, ok := n.ifCondition(d); ok || result == isTrue {
				rules = append(rules, n.ifRules(s, m, d, when)...)
			} else {
				d.addNote(NotConverted, reasonUnsupportedCondition)
			}
		case "return":
			found = n.returnRules(s, newRule(m), d)
		case "rewrite":
			d.appliesTo = matchRegexpSuperset(d.arg(0), false)
			status := map[string]string{"permanent": "301", "redirect": "302"}[d.arg(2)]
			if status == "" && !strings.Contains(d.arg(1), "://") {
				rules = append(rules, n.serverRewriteRules(s, m, d)...)
			} else if t, ok := n.captureTarget(s, d, d.arg(1)); ok {
				url, _ := n.translateVariables(d.arg(1))
				found = regexpRedirectRules(m, d.arg(0), url, cmp.Or(status, "302"), false, t, d)
			}
		}
		for _, r := range found {
			r.sources, r.earlyResponder = append(slices.Clip(r.sources), in), d
			r.scope = slices.DeleteFunc(slices.Clone(s), func(d *directive) bool { return d.name == "if" })
			n.convertAddHeader(s, r)
			rules = append(rules, r)
		}
	}
	return rules
}

func (n nginxConverter) returnRules(s scope, r *rule, d *directive) []*rule {
	status, target := d.arg(0), d.arg(1)
	if tomlNumber(status) != status {
		status, target = "302", status
	}
	if t, ok := n.captureTarget(s, d, target); ok && strings.HasPrefix(status, "30") {
		if rules := r.redirectWithCaptures(t, status, d); rules != nil {
			return rules
		}
	}
	switch url, known := n.translateVariables(target); {
	case strings.HasPrefix(status, "30") && (!known || strings.Contains(url, "$")):
		r.failClosed(d, "there is no placeholder for that value: write a route with redirect")
	case strings.HasPrefix(status, "30"):
		r.redirectToURL(url, status, d)
	case status == "444":
		r.deny(d)
		d.addNote(Approximated, "the response is 403")
	default:
		r.set("answer", status, d)
		if target != "" {
			n.convertReturnText(s, r, d)
		}
	}
	return []*rule{r}
}

// ifWords returns the condition of an if, without its parentheses.
func ifWords(d *directive) []string {
	if d.expandedIf != nil {
		return slices.Clone(d.expandedIf)
	}
	text := strings.Join(d.args, "\x00")
	text = strings.TrimPrefix(strings.TrimPrefix(text, "("), "\x00")
	return strings.Split(strings.TrimSuffix(strings.TrimSuffix(text, ")"), "\x00"), "\x00")
}

func (n nginxConverter) ifCondition(d *directive) (when string, ok bool) {
	words := ifWords(d)
	p, _ := n.translateVariables(words[0])
	operand := conditionOperand(p)
	if words[0] == "$ssl_protocol" && (len(words) == 1 || words[len(words)-1] == "") {
		words[0] = "$https" // both are empty without TLS
	}
	if words[0] == "$https" && len(words) == 1 {
		words = append(words, "=", "on")
	}
	if words[0] == "$https" && !strings.Contains(words[len(words)-1], "$") && len(words) == 3 && strings.HasSuffix(words[1], "=") {
		operand, words[2] = "scheme", map[string]string{"on": "https", "": "http"}[words[2]]
	}
	switch {
	case operand == "" || d.hasConstants:
		return "", false
	case len(words) == 1:
		return operand + ` != "" && ` + operand + ` != "0"`, true
	case len(words) != 3:
		return "", false
	}
	op, negated := strings.CutPrefix(words[1], "!")
	when, ok = regexpCondition(operand, words[2], op == "~*")
	if op == "=" {
		when, ok = operand+" == "+strconv.Quote(words[2]), !strings.Contains(words[2], "$")
	}
	if negated {
		when = not(when)
	}
	return when, ok
}

// contentRules returns the rules that serve or proxy the requests of m, preceded by deny rules.
func (n nginxConverter) contentRules(s scope, m match, prefix string) []*rule {
	in := s[len(s)-1]
	r := newRule(m, in)
	r.scope = s
	rules := n.convertAccessControl(s, r)
	if d := s.findEffective("client_max_body_size"); d != nil && !r.deniesAll {
		r.set("max_body", tomlSize(d.arg(0)), d)
	}
	if d := n.findReadTimeout(s); d != nil && !r.deniesAll {
		r.set("response_head", tomlDuration(d.arg(0), time.Second), d)
		n.raiseTimeouts(d, parseDuration(d.arg(0), time.Second), "response_idle", "tunnel_idle")
	}
	own := scope{in}
	if in.name == "limit_except" {
		own = s[len(s)-2:]
	}
	switch pass := own.findEffective("proxy_pass grpc_pass"); {
	case r.deniesAll:
		pass.setDefaultNote(NotNeeded, "its location denies all requests")
	case pass != nil:
		if d := own.findEffective("try_files"); d != nil {
			r.failClosed(d, "the agent cannot look for files before it proxies: move this to the members")
		}
		return append(rules, n.proxyPassRules(s, r, pass, prefix)...)
	case s.findAll("root alias try_files *_pass stub_status") == nil:
		r.entries = nil
		r.set("answer", "404")
	default:
		r.forwardTo(n.localFarm(), "")
		r.viaLocalServer = true
		noteBufferLimit(s.findEffective("client_max_body_size"))
		for _, d := range slices.Concat(s.findInnermost("add_header"), in.findAll("set")) {
			d.setDefaultNote(LeftToWebServer, "")
		}
	}
	return append(rules, r)
}

func (n nginxConverter) proxyPassRules(s scope, r *rule, d *directive, prefix string) (rules []*rule) {
	url, keepsURI := strings.CutSuffix(d.arg(0), "$request_uri")
	if d.name == "grpc_pass" {
		url = "h2c://" + strings.TrimPrefix(url, "grpc://")
	}
	var target captureTarget
	if m := passWithVariables.FindStringSubmatch(d.arg(0)); m != nil && d.parent.findAll("rewrite") == nil {
		if t, ok := n.captureTarget(s, d, m[2]); ok {
			url, target = m[1], t
		}
	}
	scheme, host, to, ok := splitURL(url)
	farm := func(base string) *farm { return n.upstreamFarm(scheme, host, base, d) }
	if socket, is := strings.CutPrefix(url, "http://unix:"); is && !strings.Contains(url, "$") {
		socket, to, _ = strings.Cut(socket, ":")
		host, farm = "localhost", n.socketFarm(socket, d)
	} else if !ok || strings.Count(url, "://") > 1 {
		r.failClosed(d, "want a fixed URL with http://, https:// or grpc://")
	} else if scheme == "https" {
		d.addNote(Approximated, reasonAlwaysVerified)
	}
	if d.hasConstants && to != "" && !keepsURI {
		// With variables, the URI of proxy_pass replaces the whole path and query, not a prefix.
		target = (captureTarget{url: to, path: "^/"})
		if d.parent.findAll("rewrite") != nil {
			r.failClosed(d, reasonUnsupportedRewrite)
		}
	}
	if r.deniesAll {
		return []*rule{r}
	}
	n.convertProxySettings(s, r, d, host)
	if target.url != "" {
		rules = r.rewriteWithCaptures(target, farm(""), d)
		if rules == nil {
			r.failClosed(d, reasonUnsupportedRewrite)
			return []*rule{r}
		}
		return rules
	}
	// replace adds the rules for a changed path, and reports whether they take all requests of r.
	replace := func(old, to string, by *directive) bool {
		switch dir, file := path.Split(to + strings.TrimPrefix(r.path, old)); {
		case !r.exact || !strings.HasPrefix(r.path, old):
		case file == "" && dir != "" && !strings.HasSuffix(r.path, "/"):
			// Only a member's URL can supply a path with a trailing slash for one without.
			r.forwardTo(farm(strings.TrimSuffix(dir, "/")), "/", d, by)
			rules = append(rules, r)
			return true
		case strings.HasSuffix(r.path, "/") && file != "":
			t := captureTarget{url: dir + file, path: "^" + regexp.QuoteMeta(r.path) + "$", keepsQuery: true}
			exact := r.clone(r.match)
			exact.impliedConditions = []string{matchExact(r.path).condition}
			if found := exact.rewriteWithCaptures(t, farm(""), d, by); found != nil {
				rules = append(rules, found...)
				return true
			}
		}
		rules = append(rules, r.replacePrefix(old, to, by, func(r *rule, to string) {
			r.forwardTo(farm(""), to, d, by)
		})...)
		return strings.HasPrefix(r.prefix(), old)
	}
	for _, e := range s[len(s)-1].findAll("rewrite") {
		if e.arg(2) != "break" || keepsURI || strings.Contains(e.arg(1), "://") {
			continue
		}
		old, onto, _ := parsePrefixRewrite(e.arg(0), e.arg(1))
		if !isExactPrefixRewrite(e.arg(0), e.arg(1)) {
			rules = append(rules, n.breakRewriteRules(s, r, farm(""), e, d)...)
		} else if replace(old, onto, e) {
			return rules
		}
	}
	switch {
	case keepsURI && to != "":
		replace("", to, d)
	case to == "" || to == prefix:
		r.forwardTo(farm(""), "", d)
		rules = append(rules, r)
	default:
		replace(prefix, to, d)
	}
	return rules
}

func (n nginxConverter) socketFarm(socket string, d *directive) func(base string) *farm {
	return func(base string) *farm {
		return n.singleServerFarm(strings.TrimSuffix("unix:"+socket+":"+base, ":"), d)
	}
}

// convertProxySettings sets the buffering and the header rules of a proxied rule.
func (n nginxConverter) convertProxySettings(s scope, r *rule, d *directive, host string) {
	if d.name == "proxy_pass" {
		setNginxBuffering(s, r, d)
		n.convertProxyRedirect(s, r)
	}
	// For a single site file, the main file may have another limit than nginx's default.
	if r.get("max_body") == "" && n.httpBlock.name == "http" {
		r.set("max_body", `"1MiB"`, d)
	}
	convertClearHeaders(s, r)
	headers := s.findInnermost("proxy_set_header grpc_set_header")
	if !slices.ContainsFunc(headers, func(d *directive) bool { return d.matches("*/host") }) {
		r.editHeader(requestHeadersKey, "Host", host, false, true, d)
	}
	for _, d := range headers {
		if convertIdentityHeader(s, r, d) {
			continue
		}
		value, known := n.translateVariables(strings.ReplaceAll(d.arg(1), "$proxy_host", host))
		r.editHeader(requestHeadersKey, d.arg(0), value, false, known && !strings.Contains(value, "$"), d)
	}
	for _, d := range s.findInnermost("proxy_hide_header") {
		r.editHeader(responseHeadersKey, d.arg(0), "", false, true, d)
	}
	n.convertAddHeader(s, r)
}

func (n nginxConverter) convertAddHeader(s scope, r *rule) {
	for _, d := range s.findInnermost("add_header") {
		if name, _ := findAuthHeader(s, r, d.arg(1)); name == "Set-Cookie" && d.matches("*/set-cookie") {
			d.setDefaultNote(NotNeeded, reasonAuthCookies)
			continue
		}
		if d.matches("*/alt-svc") && n.site.hasHTTP3 {
			d.setDefaultNote(NotNeeded, "listen.http3 sends Alt-Svc")
			continue
		}
		value, known := n.translateVariables(d.arg(1))
		replaces := r.get(responseHeadersKey+"."+tomlString(d.arg(0))) != "" ||
			(r.get("body") != "" && d.matches("*/content-type")) // nginx sends both, and clients use the last
		r.editHeader(responseHeadersKey, d.arg(0), value, !replaces, known && !strings.Contains(value, "$"), d)
	}
}

// convertAccessControl applies access rules and rate limits to r, and returns any extra deny rules.
func (n nginxConverter) convertAccessControl(s scope, r *rule) []*rule {
	rules := convertAllowDeny(s.findInnermost("allow deny"), r)
	if on, file := s.findEffective("auth_basic"), s.findEffective("auth_basic_user_file"); on != nil && on.arg(0) != "off" {
		r.set("users", tomlString(n.absPath(file.arg(0))), on, file)
		on.addNote(Approximated, reasonBasicAuth)
		s.findEffective("satisfy/any").addNote(Approximated, "both the address and the password are required")
	}
	for _, d := range s.findInnermost("limit_req") {
		if !isSuspended(s, d) {
			n.convertLimitReq(r, d)
		}
	}
	n.convertAuthRequest(s, r)
	return rules
}

// convertAllowDeny converts a list of allow and deny directives, in which the first match wins.
func convertAllowDeny(list []*directive, r *rule) []*rule {
	var allowed, denied, refused []string
	flush := func() {
		if denied != nil && allowed != nil {
			refused = append(refused, and(clientInCondition(denied), not(clientInCondition(allowed))))
		} else if denied != nil {
			refused = append(refused, clientInCondition(denied))
		}
		denied = nil
	}
	(&directive{children: list}).setDefaultNote(NotNeeded, "")
	for i, d := range list {
		switch {
		case d.matches("deny/all") && allowed == nil:
			r.deny(list[:i+1]...)
			return nil
		case d.matches("deny/all"):
			r.set("allow", formatList(allowed, tomlString), list[:i+1]...)
		case d.matches("allow/all"):
		case d.name == "allow":
			flush()
			allowed = append(allowed, d.arg(0))
		default:
			denied = append(denied, d.arg(0))
		}
		if d.arg(0) == "all" {
			break
		}
	}
	flush()
	if refused == nil {
		return nil
	}
	some := newRule(r.and(strings.Join(refused, " || ")), r.sources...)
	some.deny(list...)
	return []*rule{some}
}

// isSuspended reports whether nginx only logs what a limit would do in a scope, and notes that.
func isSuspended(s scope, limit *directive) bool {
	dryRun := s.findEffective(limit.name + "_dry_run")
	if dryRun.arg(0) != "on" {
		dryRun.addNote(NotNeeded, "limits are enforced by default")
		return false
	}
	for _, d := range []*directive{limit, dryRun} {
		d.addNote(NotNeeded, "where "+dryRun.name+" is on, nginx refuses no request, and neither does the agent")
	}
	return true
}

func (n nginxConverter) convertLimitReq(r *rule, d *directive) {
	for _, zone := range n.httpBlock.findAll("limit_req_zone") {
		key, isKnown := convertLimitKey(zone.arg(0))
		if isKnown && strings.HasPrefix(zone.optionValue("zone"), d.optionValue("zone")+":") && r.get("rate") == "" {
			burst, _ := strconv.Atoi(d.optionValue("burst"))
			r.set("rate", tomlString(strings.Replace(zone.optionValue("rate"), "r/", "/", 1)), zone, d)
			r.set("burst", strconv.Itoa(burst+1), d)
			note := "each route has its own counter, and excess requests get 429 instead of being delayed"
			if key != "" {
				r.set("rate_by", tomlString(key), zone, d)
				note += "; requests without the key count by address"
			}
			d.addNote(Approximated, note)
			return
		}
	}
	d.requireFailClosed("a route has one rate, counted by address, header, cookie or user: set rate and rate_by")
}

var limitKeyPattern = regexp.MustCompile(`^\$(http|cookie)_(\w+)$`)

// convertLimitKey returns the rate_by for the key of a limit_req_zone, or "" for the address.
func convertLimitKey(variable string) (key string, ok bool) {
	switch m := limitKeyPattern.FindStringSubmatch(variable); {
	case m == nil:
		return "", variable == "$remote_addr" || variable == "$binary_remote_addr"
	case m[1] == "http":
		return "header:" + strings.ReplaceAll(m[2], "_", "-"), true
	default:
		return "cookie:" + m[2], true
	}
}
