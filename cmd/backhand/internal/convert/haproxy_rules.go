package convert

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// frontend returns its rules in HAProxy's order: what refuses and redirects, then use_backend, then the default.
func (h haproxy) frontend(s scope) []*rule {
	in := s[len(s)-1]
	rules := h.early(s, everything)
	for _, d := range in.all("use_backend") {
		_, when, acls, ok := condition(s, d)
		back := h.backends[d.arg(0)]
		if ok {
			rules = append(rules, h.backend(s, d.arg(0), everything.and(when), append([]*directive{d}, acls...)...)...)
		} else if back.all("server") == nil || slices.ContainsFunc(back.all("*"), haproxyDenies) {
			r := newRule(everything.and(when), acls...)
			r.close(d, "its backend denies requests, and "+noCondition)
			rules = append(rules, r)
		} else {
			d.note(Lost, noCondition)
		}
	}
	if d := s.last("default_backend"); d != nil {
		return append(rules, h.backend(s, d.arg(0), everything, d)...)
	}
	if in.name == "listen" {
		return append(rules, h.backend(s, in.arg(0), everything, in)...)
	}
	r := newRule(everything, in)
	r.set("answer", "503")
	return append(rules, r)
}

func (h haproxy) backend(front scope, name string, m match, from ...*directive) (rules []*rule) {
	r, back := newRule(m, from...), h.backends[name]
	if back == nil {
		r.close(from[0], "there is no backend of that name with mode http: write a route for it")
		return []*rule{r}
	}
	if in := back[len(back)-1]; in != front[len(front)-1] {
		rules, in.frame = h.early(back, m), true
	}
	r.scope = back
	for _, early := range rules {
		early.from, early.scope = slices.Concat(early.from, from), back
	}
	if back.all("server") == nil {
		r.set("answer", "503")
		return append(rules, r)
	}
	r.send(h.farm(back), "")
	if d := back.last("timeout/server"); d != nil {
		r.set("response_head", duration(d.arg(1), time.Millisecond), d)
	}
	for _, d := range slices.Concat(front.with(back...).all("http-request/???-header"), back.with(front...).all("http-*response/???-header")) {
		words, when, _, ok := condition(nil, d)
		of, action := response, &directive{args: words}
		if d.name == "http-request" {
			of = request
		}
		value, known := haproxyText(action.arg(2))
		switch {
		case ok && when == "" && len(words) <= 3:
			r.field(of, action.arg(1), value, action.arg(0) == "add-header", known, d)
		case strings.EqualFold(action.arg(1), "X-Forwarded-Proto"):
			r.field(of, action.arg(1), "{scheme}", false, true, d)
		default:
			d.note(Lost, "headers are changed for a whole route: add a route with this condition")
		}
	}
	for _, d := range front.with(back...).all("option/forwardfor") {
		if name := d.after("header"); name != "" {
			r.field(request, name, "{client}", false, true, d)
		}
		if slices.Contains(d.args, "if-none") || d.after("except") != "" {
			d.note(Differs, "the client's address is always sent: see proxy.trusted_proxies")
		}
	}
	return append(rules, r)
}

// early returns the rules of a section that answer a request themselves.
func (h haproxy) early(s scope, m match) (rules []*rule) {
	for _, kind := range []string{"tcp-request/connection", "tcp-request/session", "tcp-request/content", "monitor-uri", "block req*deny req*tarpit", "http-request", "redirect"} {
		rest, allowed := m, false // what no earlier rule of the kind has let pass
		var passed []*directive
		for _, d := range s.all(kind) {
			if allowed {
				d.otherwise(Needless, "an earlier rule allows all requests")
				continue
			}
			words, when, acls, ok := condition(s, d)
			switch d.name {
			case "http-request":
			case "tcp-request":
				words = words[1:]
			default:
				words = append([]string{d.name}, words...)
			}
			action, r := &directive{args: words}, newRule(rest.and(when), slices.Concat([]*directive{d}, acls, passed)...)
			refuses := slices.Contains([]string{"deny", "block", "reject", "tarpit", "silent-drop"}, action.arg(0)) ||
				action.arg(0) == "return" && action.after("status") >= "400"
			switch verb := action.arg(0); {
			case verb == "auth":
				r.close(d, "put the users in an htpasswd file and set users in the route")
			case !ok && haproxyDenies(d) && counters.MatchString(d.text+textOf(acls)):
				r.close(d, noCounters)
			case !ok && haproxyDenies(d), strings.HasPrefix(verb, "req"):
				r.close(d, noCondition)
			case !ok:
				if verb == "allow" || verb == "accept" {
					d.note(Lost, noCondition)
				}
				continue
			case verb == "allow" || verb == "accept":
				if d.otherwise(Needless, ""); when != "" {
					rest, passed = rest.and(not(when)), r.from
				}
				allowed = when == ""
				continue
			case verb == "monitor-uri":
				r.match = rest.and("path == " + strconv.Quote(d.arg(0)))
				r.set("answer", "200")
			case refuses || verb == "return":
				status := cmp.Or(action.after("deny_status"), action.after("status"), map[bool]string{true: "403", false: "200"}[refuses])
				if r.set("answer", number(status)); len(words) > 3 || verb != "deny" && verb != "return" {
					d.note(Differs, "the agent only responds with status "+status)
				}
			case verb == "redirect":
				if !haproxyRedirect(r, action, d) {
					r.close(d, "its target or options have no equivalent: write a route with redirect")
				}
			case haproxyDenies(d):
				r.close(d, h.reasonFor(d))
			default:
				continue
			}
			r.early = d
			rules = append(rules, r)
		}
	}
	return rules
}

var counters = regexp.MustCompile(`\b(sc\d?|src|table)_\w*(rate|cnt|cur|gpc)`)

func textOf(all []*directive) string { return listOf(all, func(d *directive) string { return d.text }) }

func haproxyRedirect(r *rule, action, d *directive) bool {
	url, ok := haproxyText(action.arg(2))
	rest := "{uri}"
	if slices.Contains(action.args, "drop-query") {
		rest = "{path}"
	}
	if slices.Contains(action.args, "append-slash") || action.after("set-cookie")+action.after("clear-cookie") != "" {
		return false
	}
	switch action.arg(1) {
	case "scheme":
		url += "://{hostport}" + rest
	case "prefix":
		url = strings.TrimSuffix(url, "/") + rest
	}
	r.redirect(url, cmp.Or(action.after("code"), "302"), d)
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

// fetched returns the placeholder for a sample, or "".
func fetched(name, arg string) string {
	switch kind := map[string]string{"hdr": "header", "fhdr": "header", "cook": "cookie", "urlp": "query", "url_param": "query"}[name]; {
	case kind == "" || arg == "":
		return haproxyPlaceholders[name]
	case kind == "header" && strings.EqualFold(arg, "host"):
		return "{hostport}"
	default:
		return "{" + kind + "." + arg + "}"
	}
}

func haproxyText(s string) (string, bool) {
	return translate(s, haproxyVariable, func(name string) string {
		if m := haproxyFetch.FindStringSubmatch(name); m != nil && m[2]+m[4] == "" {
			return fetched(m[1], m[3])
		}
		return haproxyPlaceholders[name]
	})
}

// condition parts the arguments of a rule into what it does and when. If not all of that can be said, when holds at least
// whenever the rule's condition does.
func condition(s scope, d *directive) (action []string, when string, acls []*directive, ok bool) {
	i := slices.IndexFunc(d.args, func(w string) bool { return w == "if" || w == "unless" })
	if i < 0 {
		return d.args, "", nil, true
	}
	var either, all []string
	ok, negated := true, false
	for words := d.args[i+1:]; len(words) > 0; words = words[1:] {
		w := strings.TrimLeft(words[0], "!")
		negated = negated != ((len(words[0])-len(w))%2 == 1)
		var term string
		switch end := slices.Index(words, "}"); {
		case w == "":
			continue
		case w == "or" || w == "||" || w == "OR":
			either, all = append(either, and(all...)), nil
			continue
		case w == "{" && end > 0:
			term, words = criterion(words[1:end]), words[end:]
		default:
			var from []*directive
			term, from = named(s, w)
			acls = append(acls, from...)
		}
		if testsChangedHeader(s, d, term) {
			term = ""
		}
		if term != "" && negated {
			term = not(term)
		}
		all, ok, negated = append(all, term), ok && term != "", false
	}
	either = append(either, and(all...))
	switch when = strings.Join(either, " || "); {
	case slices.Contains(either, ""), !ok && d.args[i] == "unless":
		when, ok = "", false
	case d.args[i] == "unless":
		when = not(when)
	}
	return d.args[:i], when, acls, ok
}

// testsChangedHeader reports whether a condition of d tests a header that HAProxy may have changed
// by then. Routes see the headers as the client sent them.
func testsChangedHeader(s scope, d *directive, when string) bool {
	when = strings.ToLower(when)
	return slices.ContainsFunc(s.all("http-request/*-header http-request/replace-value"), func(e *directive) bool {
		name := strings.ToLower(e.arg(1))
		return (d.name != "http-request" || e.order < d.order) && (strings.Contains(when, "header("+strconv.Quote(name)) ||
			name == "host" && strings.Contains(when, "host "))
	})
}

// named returns the condition of an acl, of whose lines one must hold; "" if it cannot be said.
func named(s scope, name string) (when string, from []*directive) {
	var either []string
	for _, d := range s.all("acl") {
		if d.arg(0) == name {
			either, from = append(either, criterion(d.from(1))), append(from, d)
		}
	}
	switch method, is := strings.CutPrefix(name, "METH_"); {
	case slices.Contains(either, ""):
		return "", from
	case from != nil:
		return strings.Join(either, " || "), from
	case name == "METH_GET":
		return `method in ["GET", "HEAD"]`, nil
	case is:
		return "method == " + strconv.Quote(method), nil
	case name == "HTTP" || name == "TRUE":
		return "true", nil
	case name == "LOCALHOST":
		return clientIn([]string{"127.0.0.0/8", "::1"}), nil
	}
	return "", nil
}

// criterion returns the condition for a sample, flags and patterns; "" if it cannot be said.
func criterion(words []string) string {
	d := &directive{args: words}
	m := haproxyFetch.FindStringSubmatch(strings.Replace(d.arg(0), "url_beg", "path_beg", 1))
	if m == nil {
		return ""
	}
	what, how, anyCase, i := subject(fetched(m[1], m[3])), m[2], m[4] != "", 1
	for ; strings.HasPrefix(d.arg(i), "-") && d.arg(i-1) != "--"; i++ {
		switch d.arg(i) {
		case "-i":
			anyCase = true
		case "-m":
			i++
			how = d.arg(i)
		case "--":
		default:
			return ""
		}
	}
	switch values := d.from(i); {
	case m[1] == "ssl_fc" && len(words) == 1:
		return `scheme == "https"`
	case what != "" && how == "found":
		return what + ` != ""`
	case what == "" || len(values) == 0 || defined.MatchString(strings.Join(values, "")):
		return ""
	case strings.HasPrefix(d.arg(0), "url_beg") && strings.Contains(strings.Join(values, ""), "?"):
		return ""
	case m[1] == "hdr" && what != "host" && slices.Contains([]string{"", "str", "beg", "end"}, how):
		// hdr tests each element of a list that is separated by commas.
		pattern := "(" + strings.ReplaceAll(regexp.QuoteMeta(strings.Join(values, "\n")), "\n", "|") + ")"
		if how != "end" {
			pattern = `(^|,)\s*` + pattern
		}
		if how != "beg" {
			pattern += `\s*(,|$)`
		}
		return compared(what, "reg", []string{pattern}, anyCase)
	case what == "client":
		return clientIn(values)
	case what == "host" && strings.Contains(strings.Join(values, ""), ":"):
		return compared(`header("Host")`, how, values, anyCase)
	default:
		return compared(what, how, values, anyCase)
	}
}

func compared(what, how string, values []string, anyCase bool) string {
	var either []string
	for _, v := range values {
		op := map[string]string{"": "==", "str": "==", "beg": "startsWith", "end": "endsWith", "sub": "contains"}[how]
		pattern := map[string]string{
			"reg": v, "dom": `(^|[./?:])` + regexp.QuoteMeta(strings.Trim(v, ".")) + `($|[./?:])`, "dir": `(^|/)` + regexp.QuoteMeta(strings.Trim(v, "/")) + `($|/)`,
		}[how]
		switch when, ok := matches(what, pattern, anyCase); {
		case op != "" && what == "host":
			either = append(either, "host "+op+" "+strconv.Quote(strings.ToLower(v)))
		case op != "" && anyCase:
			either = append(either, "lower("+what+") "+op+" "+strconv.Quote(strings.ToLower(v)))
		case op != "":
			either = append(either, what+" "+op+" "+strconv.Quote(v))
		case pattern != "" && ok:
			either = append(either, when)
		default:
			return ""
		}
	}
	return strings.Join(either, " || ")
}
