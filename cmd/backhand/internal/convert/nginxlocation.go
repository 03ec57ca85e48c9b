package convert

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// nginxGuards decide who is let in, in ways that the file has no key for.
const nginxGuards = "auth_request auth_jwt access_by_lua* secure_link modsecurity"

var locationForm = regexp.MustCompile(`^(=|\^~|~\*|~|@)?(?s)(.*)$`)

func location(d *directive) (kind, path string) {
	m := locationForm.FindStringSubmatch(strings.Join(d.args, ""))
	return m[1], m[2]
}

// locations returns the rules of those in a block, in nginx's order: whole paths, prefixes with ^~, patterns, other prefixes.
func (n nginx) locations(s scope, outer match) []*rule {
	var whole, firm, patterns, prefixes []*rule
	all := s[len(s)-1].all("location")
	length := func(d *directive) int {
		if kind, path := location(d); !strings.HasPrefix(kind, "~") {
			return len(path)
		}
		return -1
	}
	slices.SortStableFunc(all, func(a, b *directive) int { return length(b) - length(a) })
	var loose []string // prefixes to which patterns are preferred
	spared := ""       // what patterns do not apply to, beside firm
	for _, d := range all {
		switch kind, path := location(d); kind {
		case "@":
			d.otherwise(Stays, "")
		case "=":
			whole = append(whole, n.location(s.with(d), match{path: path, when: "path == " + strconv.Quote(path), exact: true}, path)...)
		case "~", "~*":
			if when, ok := pathPattern(path, kind == "~*"); ok {
				patterns = append(patterns, n.location(s.with(d), outer.and(and(when, spared)), "")...)
			} else if d.holds("deny return auth_basic internal " + nginxGuards) {
				d.note(Lost, "the pattern needs more than RE2"+leftOpen)
			} else {
				d.note(Lost, "the pattern needs more than RE2")
			}
			if len(s) > 2 && s[1].all("location/~*") != nil {
				d.note(Differs, "the patterns of the server go before this one")
			}
		default:
			var within []string
			for _, p := range loose {
				if strings.HasPrefix(p, path) {
					within = append(within, not("path startsWith "+strconv.Quote(p)))
				}
			}
			rules := n.location(s.with(d), beginning(path), path)
			switch {
			case kind == "":
				loose, prefixes = append(loose, path), append(prefixes, rules...)
			case within == nil:
				firm = append(firm, rules...)
			default:
				spared, prefixes = and(spared, not(and(append(within, "path startsWith "+strconv.Quote(path))...))), append(prefixes, rules...)
			}
		}
	}
	return slices.Concat(whole, firm, patterns, prefixes)
}

var notFollowed = regexp.MustCompile(`^([^|()]*)\(\?!([\w/-]+)\)(\.\*)?$`)

// pathPattern returns the condition for one. It also says in RE2 a pattern that ends with a word which must not follow, as /\.(?!well-known) does.
func pathPattern(pattern string, anyCase bool) (string, bool) {
	m := notFollowed.FindStringSubmatch(strings.ReplaceAll(pattern, `\/`, "/"))
	if m == nil {
		return matches("path", pattern, anyCase)
	}
	var differs []string
	for i := range len(m[2]) {
		differs = append(differs, m[2][:i]+"([^"+m[2][i:i+1]+"]|$)")
	}
	return matches("path", m[1]+"("+strings.Join(differs, "|")+")", anyCase)
}

func (n nginx) location(s scope, m match, prefix string) []*rule {
	rules := slices.Concat(n.locations(s, m), n.rewrites(s, m))
	if slices.ContainsFunc(rules, func(r *rule) bool { return r.match == m }) {
		return rules
	}
	return append(rules, n.content(s, m, prefix)...)
}

// rewrites returns the rules for return, rewrite and if.
func (n nginx) rewrites(s scope, m match) (rules []*rule) {
	in := s[len(s)-1]
	for _, d := range in.block {
		var r *rule
		switch d.name {
		case "if":
			if when, ok := n.condition(d); ok {
				rules = append(rules, n.rewrites(s.with(d), m.and(when))...)
				d.frame = true
			} else if d.holds("return/4*") {
				r = newRule(m, in)
				r.close(d, "the condition cannot be said")
			}
		case "return":
			r = newRule(m, in)
			n.answer(r, d)
		case "rewrite":
			status := map[string]string{"permanent": "301", "redirect": "302"}[d.arg(2)]
			if url, ok := n.text(d.arg(1)); ok && (status != "" || strings.Contains(url, "://")) {
				if r = rewritten(m, d.arg(0), url, cmp.Or(status, "302"), false, d); r != nil {
					r.from = append(r.from, in)
				}
			}
		}
		if r != nil {
			n.addHeaders(s, r)
			rules = append(rules, r)
		}
	}
	return rules
}

func (n nginx) answer(r *rule, d *directive) {
	status, target := d.arg(0), d.arg(1)
	if number(status) != status {
		status, target = "302", status
	}
	switch url, known := n.text(target); {
	case strings.HasPrefix(status, "30") && (!known || strings.Contains(url, "$")):
		r.close(d, "there is no placeholder for that value")
	case strings.HasPrefix(status, "30"):
		r.redirect(url, status, d)
	case status == "444":
		r.refuse(d)
		d.note(Differs, "the answer is 403")
	default:
		if r.set("answer", status, d); target != "" {
			d.note(Differs, "the answer has no body")
		}
	}
}

// condition reads that of an if.
func (n nginx) condition(d *directive) (when string, ok bool) {
	text := strings.Join(d.args, "\x00")
	text = strings.TrimPrefix(strings.TrimPrefix(text, "("), "\x00")
	words := strings.Split(strings.TrimSuffix(strings.TrimSuffix(text, ")"), "\x00"), "\x00")
	p, _ := n.text(words[0])
	what := subject(p)
	switch {
	case what == "":
		return "", false
	case len(words) == 1:
		return what + ` != "" && ` + what + ` != "0"`, true
	case len(words) != 3:
		return "", false
	}
	op, negated := strings.CutPrefix(words[1], "!")
	if when, ok = matches(what, words[2], op == "~*"); op == "=" {
		when, ok = what+" == "+strconv.Quote(words[2]), !strings.Contains(words[2], "$")
	}
	if negated {
		when = not(when)
	}
	return when, ok
}

// content returns the rule by which requests are served, and before it those that refuse some.
func (n nginx) content(s scope, m match, prefix string) []*rule {
	in := s[len(s)-1]
	r := newRule(m, in)
	rules := n.guard(s, r)
	switch pass := (scope{in}).last("proxy_pass grpc_pass"); {
	case r.shut:
	case pass != nil:
		n.pass(s, r, pass, prefix)
	case s.all("root alias try_files *_pass stub_status") == nil:
		r.set("answer", "404")
	default:
		r.send(n.own(), "")
		for _, d := range slices.Concat(s.inner("add_header"), in.all("rewrite if set")) {
			d.otherwise(Stays, "")
		}
	}
	if d := s.last("client_max_body_size"); d != nil && !r.refuses() {
		r.set("max_body", size(d.arg(0)), d)
	}
	if d := s.last("*_read_timeout"); d != nil && !r.refuses() {
		r.set("response_head", duration(d.arg(0), time.Second), d)
	}
	return append(rules, r)
}

func (n nginx) pass(s scope, r *rule, d *directive, prefix string) {
	url := strings.TrimSuffix(d.arg(0), "$request_uri")
	if d.name == "grpc_pass" {
		url = "h2c://" + strings.TrimPrefix(url, "grpc://")
	}
	var f *farm
	scheme, host, path, ok := splitURL(url)
	if socket, is := strings.CutPrefix(url, "http://unix:"); is {
		socket, path, _ = strings.Cut(socket, ":")
		f, host = n.single("unix:"+socket, d), "localhost"
	} else if !ok || strings.Count(url, "://") > 1 {
		r.close(d, "want a fixed URL with http://, https:// or grpc://")
		return
	} else if f = n.farm(scheme, host, d); scheme == "https" {
		d.note(Differs, verified)
	}
	from := []*directive{d}
	for _, e := range s[len(s)-1].all("rewrite") {
		if old, to, ok := replacesPrefix(e.arg(0), e.arg(1)); ok && e.arg(2) == "break" && prefix != "" && below(old, prefix) && below(prefix, old) {
			path, from = to, append(from, e)
		}
	}
	if path == prefix {
		path = ""
	} else if path != "" && prefix != "" && r.path != prefix {
		r.match = match{path: prefix}
		d.note(Differs, "the path is replaced in whole segments only")
	}
	r.send(f, path, from...)
	if d.name == "proxy_pass" {
		setBuffering(s, r, d)
	}
	fields := s.inner("proxy_set_header grpc_set_header")
	if !slices.ContainsFunc(fields, func(d *directive) bool { return d.is("*/host") }) {
		r.field(request, "Host", host, false, true, d)
	}
	for _, d := range fields {
		value, known := n.text(strings.ReplaceAll(d.arg(1), "$proxy_host", host))
		r.field(request, d.arg(0), value, false, known && !strings.Contains(value, "$"), d)
	}
	for _, d := range s.inner("proxy_hide_header") {
		r.field(response, d.arg(0), "", false, true, d)
	}
	n.addHeaders(s, r)
}

// setBuffering buffers the directions that nginx buffers for a proxy_pass: by default, both.
func setBuffering(s scope, r *rule, pass *directive) {
	requests, responses := s.last("proxy_request_buffering"), s.last("proxy_buffering")
	switch {
	case requests.is("*/off") && responses.is("*/off"):
	case requests.is("*/off"):
		r.set("buffer", quote("response"), requests, responses)
	case responses.is("*/off"):
		r.set("buffer", quote("request"), requests, responses)
	default:
		r.set("buffer", "true", pass, requests, responses)
	}
}

func (n nginx) addHeaders(s scope, r *rule) {
	for _, d := range s.inner("add_header") {
		value, known := n.text(d.arg(1))
		r.field(response, d.arg(0), value, r.get(response+"."+quote(d.arg(0))) == "", known && !strings.Contains(value, "$"), d)
	}
}

// guard says who is let in, and returns the rules that refuse some before it.
func (n nginx) guard(s scope, r *rule) []*rule {
	rules := addresses(s.inner("allow deny"), r)
	for _, d := range s[len(s)-1].all("limit_except") {
		methods := d.args
		if slices.Contains(methods, "GET") {
			methods = append(slices.Clip(methods), "HEAD")
		}
		others := newRule(r.and(not("method in "+listOf(methods, strconv.Quote))), d)
		if len(d.block) == 1 && d.block[0].is("deny/all") {
			others.refuse(d.block[0])
		} else {
			others.close(d, "only deny all can be said in it")
		}
		rules = append(rules, others)
	}
	if on, file := s.last("auth_basic"), s.last("auth_basic_user_file"); on != nil && on.arg(0) != "off" {
		r.set("users", quote(n.absolute(file.arg(0))), on, file)
		on.note(Differs, basic)
		s.last("satisfy/any").note(Lost, "address and password must both be right")
	}
	if d := s.last("ssl_verify_client"); d.arg(0) == "on" {
		r.set("client_cert", "true", d)
	}
	for _, d := range s.inner("limit_req") {
		n.rate(r, d)
	}
	for name := range strings.FieldsSeq(nginxGuards) {
		if d := s.last(name); d != nil && d.arg(0) != "off" {
			r.close(d, "there is no such check")
		}
	}
	if d := s.last("internal"); d != nil {
		r.refuse(d)
		d.note(Differs, "clients get 403, and X-Accel-Redirect of members is not followed")
	}
	return rules
}

// addresses reads allow and deny, of which the first that matches counts.
func addresses(list []*directive, r *rule) []*rule {
	var allowed, denied, refused []string
	flush := func() {
		if denied != nil && allowed != nil {
			refused = append(refused, and(clientIn(denied), not(clientIn(allowed))))
		} else if denied != nil {
			refused = append(refused, clientIn(denied))
		}
		denied = nil
	}
	for i, d := range list {
		switch {
		case d.is("deny/all") && allowed == nil:
			r.refuse(list[:i+1]...)
			return nil
		case d.is("deny/all"):
			r.set("allow", listOf(allowed, quote), list[:i+1]...)
		case d.is("allow/all"):
			d.otherwise(Needless, "")
		case d.name == "allow":
			flush()
			allowed = append(allowed, d.arg(0))
			d.otherwise(Needless, "")
		default:
			denied = append(denied, d.arg(0))
		}
		if d.arg(0) == "all" {
			break
		}
	}
	if flush(); refused == nil {
		return nil
	}
	some := newRule(r.and(strings.Join(refused, " || ")), r.from...)
	some.refuse(list...)
	return []*rule{some}
}

// option returns what stands behind "name=" in the arguments.
func (d *directive) option(name string) string {
	for _, a := range d.from(0) {
		if key, value, _ := strings.Cut(a, "="); strings.EqualFold(key, name) {
			return value
		}
	}
	return ""
}

func (n nginx) rate(r *rule, d *directive) {
	for _, zone := range n.http.all("limit_req_zone/$*remote_addr") {
		if strings.HasPrefix(zone.option("zone"), d.option("zone")+":") {
			burst, _ := strconv.Atoi(d.option("burst"))
			r.set("rate", quote(strings.Replace(zone.option("rate"), "r/", "/", 1)), zone, d)
			r.set("burst", strconv.Itoa(burst+1), d)
			d.note(Differs, "each route counts by itself, nothing is delayed, and the answer is 429")
		}
	}
}
