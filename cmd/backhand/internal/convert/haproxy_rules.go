package convert

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// frontendRules returns rules in HAProxy's order: denials and redirects, use_backend, the default.
func (h haproxyConverter) frontendRules(s scope) []*rule {
	in := s[len(s)-1]
	rules := h.directResponseRules(s, matchAll)
	for _, d := range in.findAll("use_backend") {
		_, when, acls, ok := splitHAProxyRule(s, d)
		back := h.backends[d.arg(0)]
		if ok {
			noteACLDifferences(d, acls)
			rules = append(rules, h.backendRules(s, d.arg(0), matchAll.and(when), append([]*directive{d}, acls...)...)...)
		} else if back.findAll("server") == nil || slices.ContainsFunc(back.findAll("*"), haproxyCanDeny) {
			r := newRule(matchAll.and(when), acls...)
			noteACLDifferences(d, acls)
			r.failClosed(d, "its backend denies requests, and "+reasonUnsupportedCondition)
			rules = append(rules, r)
		} else {
			d.addNote(NotConverted, reasonUnsupportedCondition)
		}
	}
	if d := s.findEffective("default_backend"); d != nil {
		return append(rules, h.backendRules(s, d.arg(0), matchAll, d)...)
	}
	if in.name == "listen" {
		return append(rules, h.backendRules(s, in.arg(0), matchAll, in)...)
	}
	r := newRule(matchAll, in)
	r.set("answer", "503")
	return append(rules, r)
}

func (h haproxyConverter) backendRules(front scope, name string, m match, from ...*directive) (rules []*rule) {
	r, back := newRule(m, from...), h.backends[name]
	if back == nil {
		r.failClosed(from[0], "there is no backend of that name with mode http: write a route for it")
		return []*rule{r}
	}
	if in := back[len(back)-1]; in != front[len(front)-1] {
		rules, in.isContainer = h.directResponseRules(back, m), true
	}
	r.scope = back
	for _, early := range rules {
		early.sources, early.scope = slices.Concat(early.sources, from), back
	}
	if back.findAll("server") == nil {
		r.set("answer", "503")
		return append(rules, r)
	}
	r.forwardTo(h.backendFarm(back), "")
	timeout := back.findEffective("timeout/server")
	r.setTimeout("response_head", haproxyTimeout(timeout), timeout)
	r.set("buffer", "false") // HAProxy never stores a whole body
	for _, variant := range convertHAProxyHeaders(front, back, r) {
		rules = append(rules, h.replacePathRules(back, variant)...)
	}
	return rules
}

// replacePathRules returns r, preceded by the rules for the backend's replace-path.
func (h haproxyConverter) replacePathRules(back scope, r *rule) (rules []*rule) {
	if d := convertibleReplacePath(back); d != nil {
		_, when, acls, _ := splitHAProxyRule(back, d)
		url := "/" + strings.TrimPrefix(backslashGroup.ReplaceAllString(d.arg(2), "{path.$1}"), "/")
		rewritten := r.clone(r.and(when))
		rewritten.entries = slices.DeleteFunc(rewritten.entries, func(e *tableEntry) bool { return e.key == "farm" })
		t := captureTarget{url: url, path: d.arg(1), keepsQuery: true}
		f := &farm{name: h.backendFarm(back).name} // r has the chain
		rules = append(rules, rewritten.rewriteWithCaptures(t, f, append([]*directive{d}, acls...)...)...)
	}
	return append(rules, r)
}

var backslashGroup = regexp.MustCompile(`\\(\d)`)

// convertibleReplacePath returns the last replace-path of a backend, provided that no other rule
// can see or skip its result. Otherwise it returns nil.
func convertibleReplacePath(s scope) *directive {
	all := s.findAll("http-request/replace-path")
	if all == nil || s[len(s)-1].name == "frontend" || s.findAll("use_backend default_backend redirect http-request/allow") != nil {
		return nil
	}
	d := all[len(all)-1]
	seesResult := func(e *directive) bool {
		words, _, _, _ := splitHAProxyRule(s, e)
		return e.order > d.order && (!e.matches("*/???-header") || len(words) < len(e.args) ||
			strings.Contains(e.arg(2), "%[path") || strings.Contains(e.arg(2), "%[url"))
	}
	if words, _, _, ok := splitHAProxyRule(s, d); !ok || len(words) != 3 || strings.ContainsAny(d.arg(2), "%?{") ||
		slices.ContainsFunc(s.findAll("http-request"), seesResult) {
		return nil
	}
	return d
}

// directResponseRules returns the rules of a section that respond without using a backend.
func (h haproxyConverter) directResponseRules(s scope, m match) (rules []*rule) {
	for _, kind := range []string{"tcp-request/connection", "tcp-request/session", "tcp-request/content", "monitor-uri", "block req*deny req*tarpit", "http-request", "redirect"} {
		rest, allowed := m, false // rest excludes requests that earlier rules of this kind allow
		var passed []*directive
		for _, d := range s.findAll(kind) {
			if allowed {
				d.setDefaultNote(NotNeeded, "an earlier rule allows all requests")
				continue
			}
			if d.matches("*/replace-path") && d == convertibleReplacePath(s) {
				continue // see backendRules
			}
			words, when, acls, ok := splitHAProxyRule(s, d)
			switch d.name {
			case "http-request":
			case "tcp-request":
				words = words[1:]
			default:
				words = append([]string{d.name}, words...)
			}
			action, r := &directive{args: words}, newRule(rest.and(when), slices.Concat([]*directive{d}, acls, passed)...)
			refuses := slices.Contains([]string{"deny", "block", "reject", "tarpit", "silent-drop"}, action.arg(0)) ||
				(action.arg(0) == "return" && action.argAfter("status") >= "400")
			switch verb := action.arg(0); {
			case verb == "auth":
				r.failClosed(d, "put the users in an htpasswd file and set users in the route")
			case d.unresolved != "" && haproxyCanDeny(d) && (!ok || verb == "redirect"):
				r.failClosed(d, reasonUnresolved(d))
			case !ok && haproxyCanDeny(d) && stickTableFetch.MatchString(d.text+joinDirectiveText(acls)):
				r.failClosed(d, reasonNoStickTables)
			case !ok && haproxyCanDeny(d), strings.HasPrefix(verb, "req"):
				r.failClosed(d, reasonUnsupportedCondition)
			case !ok:
				if verb == "allow" || verb == "accept" {
					d.addNote(NotConverted, reasonUnsupportedCondition)
				}
				continue
			case verb == "allow" || verb == "accept":
				d.setDefaultNote(NotNeeded, "")
				if when != "" {
					rest, passed = rest.and(not(when)), r.sources
				}
				allowed = when == ""
				noteACLDifferences(d, acls)
				continue
			case verb == "monitor-uri":
				r.match = rest.and("path == " + strconv.Quote(d.arg(0)))
				r.set("answer", "200")
			case refuses || verb == "return":
				status := cmp.Or(action.argAfter("deny_status"), action.argAfter("status"), map[bool]string{true: "403", false: "200"}[refuses])
				r.set("answer", tomlNumber(status))
				if (verb != "deny" && verb != "return") || !convertHAProxyReply(r, d, len(words)) {
					d.addNote(Approximated, "the agent only responds with status "+status)
				}
			case verb == "redirect":
				if !convertHAProxyRedirect(r, action, d) {
					r.failClosed(d, "its target or options have no equivalent: write a route with redirect")
				}
			case haproxyCanDeny(d):
				r.failClosed(d, h.reasonFor(d))
			default:
				continue
			}
			noteACLDifferences(d, acls)
			r.earlyResponder = d
			rules = append(rules, r)
		}
	}
	return rules
}

var stickTableFetch = regexp.MustCompile(`\b(sc\d?|src|table)_\w*(rate|cnt|cur|gpc)`)

func joinDirectiveText(all []*directive) string {
	return formatList(all, func(d *directive) string { return d.text })
}

func convertHAProxyRedirect(r *rule, action, d *directive) bool {
	url, ok := translateHAProxyVariables(action.arg(2))
	rest := "{uri}"
	if slices.Contains(action.args, "drop-query") {
		rest = "{path}"
	}
	if slices.Contains(action.args, "append-slash") || action.argAfter("set-cookie")+action.argAfter("clear-cookie") != "" {
		return false
	}
	switch action.arg(1) {
	case "scheme":
		url += "://{hostport}" + rest
	case "prefix":
		url = strings.TrimSuffix(url, "/") + rest
	}
	r.redirectToURL(url, cmp.Or(action.argAfter("code"), "302"), d)
	return ok
}

var (
	haproxyVariable     = regexp.MustCompile(`%\[([^\]]*)\]|%([^\[]\w*)`)
	haproxyFetch        = regexp.MustCompile(`^(?:req\.)?(\w+?)(?:_(beg|end|sub|reg|dom|dir))?(?:\(([\w.-]+)\))?(,lower)?$`)
	haproxyPlaceholders = map[string]string{
		"src": "{client}", "ci": "{client}", "src_port": "{client_port}", "cp": "{client_port}", "dst_port": "{port}", "method": "{method}", "path": "{path}",
		"query": "{query}", "pathq": "{uri}", "capture.req.uri": "{uri}", "unique-id": "{id}", "ID": "{id}", "uuid()": "{id}", "%": "%",
	}
)

// fetchPlaceholder returns the placeholder for an HAProxy sample fetch, or "" if there is none.
func fetchPlaceholder(name, arg string) string {
	switch kind := map[string]string{"hdr": "header", "fhdr": "header", "cook": "cookie", "urlp": "query", "url_param": "query"}[name]; {
	case kind == "" || arg == "":
		return haproxyPlaceholders[name]
	case kind == "header" && strings.EqualFold(arg, "host"):
		return "{hostport}"
	default:
		return "{" + kind + "." + arg + "}"
	}
}

func translateHAProxyVariables(s string) (string, bool) {
	if variableReference.MatchString(s) {
		return "", false
	}
	s = strings.ReplaceAll(s, ":"+haproxyClientCert+":", "{client_cert}")
	return translateVariables(s, haproxyVariable, func(name string) string {
		if m := haproxyFetch.FindStringSubmatch(name); m != nil && m[2]+m[4] == "" {
			return fetchPlaceholder(m[1], m[3])
		}
		return haproxyPlaceholders[name]
	})
}

// splitHAProxyRule splits a rule's arguments into its action and its if or unless condition. If the
// condition has no exact equivalent, ok is false and when matches a superset of the requests.
func splitHAProxyRule(s scope, d *directive) (action []string, when string, acls []*directive, ok bool) {
	i := slices.IndexFunc(d.args, func(w string) bool { return w == "if" || w == "unless" })
	if end := findUnresolvedKeyword(d, i); end >= 0 {
		return d.args[:end+1], "", nil, false
	}
	if i < 0 {
		return d.args, "", nil, true
	}
	var alternatives, all []string
	ok, negated := true, false
	for words := d.args[i+1:]; len(words) > 0; words = words[1:] {
		w := strings.TrimLeft(words[0], "!")
		negated = negated != ((len(words[0])-len(w))%2 == 1)
		var term string
		switch end := slices.Index(words, "}"); {
		case w == "":
			continue
		case w == "or" || w == "||" || w == "OR":
			alternatives, all = append(alternatives, and(all...)), nil
			continue
		case w == "{" && end > 0:
			term, words = aclCondition(words[1:end]), words[end:]
		case d.isUnresolved(w): // it could be "or", or be empty and end the line
			return d.args[:i], "", acls, false
		default:
			var from []*directive
			term, from = namedACLCondition(s, w)
			acls = append(acls, from...)
		}
		if testsChangedHeader(s, d, term) {
			term = ""
		}
		if term != "" && negated {
			term = not(term)
		}
		all = append(all, term)
		ok = ok && term != ""
		negated = false
	}
	alternatives = append(alternatives, and(all...))
	when = strings.Join(alternatives, " || ")
	switch {
	case slices.Contains(alternatives, ""), !ok && d.args[i] == "unless":
		when, ok = "", false
	case d.args[i] == "unless":
		when = not(when)
	}
	return d.args[:i], when, acls, ok
}

// haproxyValueOptions are the options of actions that are followed by a value.
var haproxyValueOptions = strings.Fields("status deny_status content-type string lf-string file lf-file " +
	"errorfile location prefix scheme code realm")

// findUnresolvedKeyword returns the index of an unknown variable in a rule's action that could
// supply or cut off its condition, or -1. The condition starts at index end, unless that is -1.
func findUnresolvedKeyword(d *directive, end int) int {
	for i, word := range d.args {
		if i == end {
			break
		}
		isValue := slices.Contains(haproxyValueOptions, d.arg(i-1)) || d.arg(i-2) == "hdr" ||
			(i == 2 && d.matches("*/set-header */add-header")) || (i == 0 && d.name == "use_backend")
		if d.isUnresolved(word) && !isValue {
			return i
		}
	}
	return -1
}

// testsChangedHeader reports whether a condition of d tests a header that HAProxy may have changed
// by then. Routes see the headers as the client sent them.
func testsChangedHeader(s scope, d *directive, when string) bool {
	when = strings.ToLower(when)
	return slices.ContainsFunc(s.findAll("http-request/*-header http-request/replace-value"), func(e *directive) bool {
		name := strings.ToLower(e.arg(1))
		operand := "header(" + strconv.Quote(name)
		if e.arg(2) == "-m" {
			pattern, _ := deletedHeaders(name, e.arg(3))
			operand = `header("` + strings.TrimSuffix(pattern, "*")
		}
		isEarlier := d.name != "http-request" || e.order < d.order || (e.parent != d.parent && d.parent.name == "backend")
		return isEarlier && (strings.Contains(when, operand) ||
			(name == "host" && strings.Contains(when, "host ")))
	})
}

// namedACLCondition returns the OR of the acl lines with that name, or "" if one is unsupported.
func namedACLCondition(s scope, name string) (when string, from []*directive) {
	var alternatives []string
	for _, d := range s.findNamed("acl", name) {
		alternatives, from = append(alternatives, aclCondition(d.argsFrom(1))), append(from, d)
	}
	switch method, is := strings.CutPrefix(name, "METH_"); {
	case slices.Contains(alternatives, ""):
		return "", from
	case from != nil:
		return strings.Join(alternatives, " || "), from
	case name == "METH_GET":
		return `method in ["GET", "HEAD"]`, nil
	case is:
		return "method == " + strconv.Quote(method), nil
	case name == "HTTP" || name == "TRUE":
		return "true", nil
	case name == "LOCALHOST":
		return clientInCondition([]string{"127.0.0.0/8", "::1"}), nil
	}
	return "", nil
}

// aclCondition converts an ACL's fetch, flags and patterns. It returns "" if they are unsupported.
func aclCondition(words []string) string {
	d := &directive{args: words}
	m := haproxyFetch.FindStringSubmatch(strings.Replace(d.arg(0), "url_beg", "path_beg", 1))
	if all := strings.Join(words, " "); m == nil || variableReference.MatchString(all) ||
		!utf8.ValidString(all) || strings.Contains(all, "\n") {
		return ""
	}
	operand := conditionOperand(fetchPlaceholder(m[1], m[3]))
	method := m[2]
	ignoreCase := m[4] != ""
	i := 1
	for ; strings.HasPrefix(d.arg(i), "-") && d.arg(i-1) != "--"; i++ {
		switch d.arg(i) {
		case "-i":
			ignoreCase = true
		case "-m":
			i++
			method = d.arg(i)
		case "--":
		default:
			return ""
		}
	}
	switch values := d.argsFrom(i); {
	case m[1] == "ssl_fc" && len(words) == 1:
		return `scheme == "https"`
	case operand != "" && method == "found":
		return presenceCondition(operand, m[3])
	case operand == "" || len(values) == 0:
		return ""
	case strings.HasPrefix(d.arg(0), "url_beg") && strings.Contains(strings.Join(values, ""), "?"):
		return ""
	case m[1] == "hdr" && operand != "host" && slices.Contains([]string{"", "str", "beg", "end"}, method):
		// hdr tests each element of a comma-separated list.
		pattern := "(" + strings.ReplaceAll(regexp.QuoteMeta(strings.Join(values, "\n")), "\n", "|") + ")"
		if method != "end" {
			pattern = `(^|,)\s*` + pattern
		}
		if method != "beg" {
			pattern += `\s*(,|$)`
		}
		return comparisonCondition(operand, "reg", []string{pattern}, ignoreCase)
	case operand == "client":
		return clientInCondition(values)
	case operand == "host" && strings.Contains(strings.Join(values, ""), ":"):
		return comparisonCondition(`header("Host")`, method, values, ignoreCase)
	default:
		return comparisonCondition(operand, method, values, ignoreCase)
	}
}

func comparisonCondition(operand, method string, values []string, ignoreCase bool) string {
	var alternatives []string
	for _, v := range values {
		op := map[string]string{"": "==", "str": "==", "beg": "startsWith", "end": "endsWith", "sub": "contains"}[method]
		pattern := map[string]string{
			"reg": v, "dom": `(^|[./?:])` + regexp.QuoteMeta(strings.Trim(v, ".")) + `($|[./?:])`, "dir": `(^|/)` + regexp.QuoteMeta(strings.Trim(v, "/")) + `($|/)`,
		}[method]
		switch when, ok := regexpCondition(operand, pattern, ignoreCase); {
		case op != "" && operand == "host":
			alternatives = append(alternatives, "host "+op+" "+strconv.Quote(strings.ToLower(v)))
		case op != "" && ignoreCase:
			alternatives = append(alternatives, "lower("+operand+") "+op+" "+strconv.Quote(strings.ToLower(v)))
		case op != "":
			alternatives = append(alternatives, operand+" "+op+" "+strconv.Quote(v))
		case pattern != "" && ok:
			alternatives = append(alternatives, when)
		default:
			return ""
		}
	}
	return strings.Join(alternatives, " || ")
}
