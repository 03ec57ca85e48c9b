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

var locationForm = regexp.MustCompile(`^(=|\^~|~\*|~|@)?(?s)(.*)$`)

func location(d *directive) (kind, path string) {
	m := locationForm.FindStringSubmatch(strings.Join(d.args, ""))
	return m[1], m[2]
}

// locations returns the rules of the locations in a block, in nginx's order. Final rules, from
// exact locations and patterns, end nginx's search. Tentative ones, from prefixes, yield to the
// patterns of the enclosing blocks.
func (n nginx) locations(s scope, outer match) (final, tentative []*rule) {
	var exact, nested, firm, patterns []*rule
	all := s[len(s)-1].all("location")
	length := func(d *directive) int {
		if kind, path := location(d); !strings.HasPrefix(kind, "~") {
			return len(path)
		}
		return -1
	}
	slices.SortStableFunc(all, func(a, b *directive) int { return length(b) - length(a) })
	var longer, loose []string // all prefixes so far, and those that yield to patterns
	spared := ""               // excludes the ^~ prefixes that are not in firm
	for _, d := range all {
		kind, path := location(d)
		in := s.with(d)
		switch kind {
		case "@":
			d.otherwise(Stays, "")
			continue
		case "=":
			exact = append(exact, n.location(in, exactly(path), path)...)
		case "~", "~*":
			if when, ok := pathPattern(path, kind == "~*"); ok {
				m := outer.and(and(when, spared))
				first, rest := n.locations(in, m)
				patterns = slices.Concat(patterns, first, rest, n.location(in, m, ""))
			} else if d.only = around(path, kind == "~*"); s.all(nginxGuards) != nil {
				d.fail(needsPCRE) // it inherits access rules that other locations may override
			} else {
				d.note(Lost, needsPCRE)
			}
			continue
		default:
			first, rest := n.locations(in, beginning(path))
			for _, r := range first {
				r.match = r.and(outside(longer, path))
			}
			nested, rest = append(nested, first...), append(rest, n.location(in, beginning(path), path)...)
			switch except := outside(loose, path); {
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
		exact = append(exact, slashRedirect(in, outer, all)...)
	}
	return slices.Concat(exact, nested, firm, patterns), tentative
}

// outside returns the condition that a path begins with none of the prefixes that extend parent.
func outside(prefixes []string, parent string) (when string) {
	for _, p := range prefixes {
		if strings.HasPrefix(p, parent) {
			when = and(when, not("path startsWith "+strconv.Quote(p)))
		}
	}
	return when
}

// slashRedirect returns the rule by which nginx redirects /app to a proxied location /app/, unless
// a sibling location is named /app.
func slashRedirect(s scope, outer match, siblings []*directive) []*rule {
	d := s[len(s)-1]
	_, path := location(d)
	bare, ok := strings.CutSuffix(path, "/")
	taken := slices.ContainsFunc(siblings, func(o *directive) bool {
		kind, name := location(o)
		return name == bare && !strings.HasPrefix(kind, "~")
	})
	if !ok || taken || d.all("*_pass") == nil || !strings.HasPrefix(bare, outer.prefix()) {
		return nil
	}
	r := newRule(exactly(bare), d)
	r.scope, r.early = s, d
	if internal := s.last("internal"); internal != nil {
		r.refuse(internal)
	} else {
		r.move(path, "301", d)
	}
	return []*rule{r}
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

// location returns the rules of a location, without those of the locations inside it.
func (n nginx) location(s scope, m match, prefix string) []*rule {
	if d := s.last("internal"); d != nil {
		r := newRule(m, s[len(s)-1])
		r.scope = s
		r.refuse(d)
		d.note(Differs, "clients get 403, and X-Accel-Redirect from members is not followed")
		return []*rule{r}
	}
	in := s[len(s)-1]
	var rules []*rule
	for _, d := range in.all("limit_except") { // other methods skip the location's rewrites
		methods := d.args
		if slices.Contains(methods, "GET") {
			methods = append(slices.Clip(methods), "HEAD")
		}
		others := m.and(not("method in " + listOf(methods, strconv.Quote)))
		rules = append(rules, n.content(s.with(d), others, prefix)...)
	}
	rules = append(rules, n.rewrites(s, m)...)
	if slices.ContainsFunc(rules, func(r *rule) bool { return r.match == m }) {
		for _, d := range slices.Concat(s.all("allow"), in.all("*_pass")) {
			d.otherwise(Needless, "return responds first")
		}
		return rules
	}
	return append(rules, n.content(s, m, prefix)...)
}

// rewrites returns the rules for return, rewrite and if.
func (n nginx) rewrites(s scope, m match) (rules []*rule) {
	in := s[len(s)-1]
	for _, d := range in.block {
		var found []*rule
		switch d.name {
		case "if":
			if when, ok := n.condition(d); ok {
				d.frame, d.only.when = true, when
				rules = append(rules, n.rewrites(s.with(d), m.and(when))...)
			} else {
				d.note(Lost, noCondition)
			}
		case "return":
			found = []*rule{newRule(m)}
			n.answer(found[0], d)
		case "rewrite":
			d.only = around(d.arg(0), false)
			status := map[string]string{"permanent": "301", "redirect": "302"}[d.arg(2)]
			if url, ok := n.text(d.arg(1)); ok && (status != "" || strings.Contains(url, "://")) {
				found = rewritten(m, d.arg(0), url, cmp.Or(status, "302"), false, d)
			}
		}
		for _, r := range found {
			r.from, r.early = append(slices.Clip(r.from), in), d
			r.scope = slices.DeleteFunc(slices.Clone(s), func(d *directive) bool { return d.name == "if" })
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
		r.close(d, "there is no placeholder for that value: write a route with redirect")
	case strings.HasPrefix(status, "30"):
		r.redirect(url, status, d)
	case status == "444":
		r.refuse(d)
		d.note(Differs, "the response is 403")
	default:
		if r.set("answer", status, d); target != "" {
			d.note(Differs, "the response has no body")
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
	if words[0] == "$https" && len(words) == 3 && strings.HasSuffix(words[1], "=") {
		what, words[2] = "scheme", map[string]string{"on": "https", "": "http"}[words[2]]
	}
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

// content returns the rules by which requests are served, and before them those that refuse some.
func (n nginx) content(s scope, m match, prefix string) []*rule {
	in := s[len(s)-1]
	r := newRule(m, in)
	r.scope = s
	rules := n.guard(s, r)
	if d := s.last("client_max_body_size"); d != nil && !r.shut {
		r.set("max_body", size(d.arg(0)), d)
	}
	if d := s.last("*_read_timeout"); d != nil && !r.shut {
		r.set("response_head", duration(d.arg(0), time.Second), d)
	}
	own := scope{in}
	if in.name == "limit_except" {
		own = s[len(s)-2:]
	}
	switch pass := own.last("proxy_pass grpc_pass"); {
	case r.shut:
		pass.otherwise(Needless, "its location denies all requests")
	case pass != nil:
		if d := own.last("try_files"); d != nil {
			r.close(d, "the agent cannot look for files before it proxies: move this to the members")
		}
		return append(rules, n.pass(s, r, pass, prefix)...)
	case s.all("root alias try_files *_pass stub_status") == nil:
		r.entries = nil
		r.set("answer", "404")
	default:
		r.send(n.own(), "")
		r.local = true
		for _, d := range slices.Concat(s.inner("add_header"), in.all("set")) {
			d.otherwise(Stays, "")
		}
	}
	return append(rules, r)
}

// pass returns the rules that proxy the requests of r.
func (n nginx) pass(s scope, r *rule, d *directive, prefix string) (rules []*rule) {
	url, keepsURI := strings.CutSuffix(d.arg(0), "$request_uri")
	if d.name == "grpc_pass" {
		url = "h2c://" + strings.TrimPrefix(url, "grpc://")
	}
	scheme, host, to, ok := splitURL(url)
	farm := func(base string) *farm { return n.farm(scheme, host, base, d) }
	if socket, is := strings.CutPrefix(url, "http://unix:"); is && !strings.Contains(url, "$") {
		socket, to, _ = strings.Cut(socket, ":")
		host, farm = "localhost", n.socketFarm(socket, d)
	} else if !ok || strings.Count(url, "://") > 1 {
		r.close(d, "want a fixed URL with http://, https:// or grpc://")
	} else if scheme == "https" {
		d.note(Differs, verified)
	}
	if r.shut {
		return []*rule{r}
	}
	n.proxySettings(s, r, d, host)
	// replace adds the rules for a changed path, and reports whether they take all requests of r.
	replace := func(old, to string, by *directive) bool {
		switch dir, file := path.Split(to + strings.TrimPrefix(r.path, old)); {
		case !r.exact || !strings.HasPrefix(r.path, old):
		case file == "" && dir != "" && !strings.HasSuffix(r.path, "/"):
			// Only a member's URL can supply a path with a trailing slash for one without.
			r.send(farm(strings.TrimSuffix(dir, "/")), "/", d, by)
			rules = append(rules, r)
			return true
		case strings.HasSuffix(r.path, "/") && strings.HasPrefix(file, "index."):
			by.note(Differs, "a route cannot replace "+r.path+" with a file: the server gets a request for "+dir)
			old, to = r.path, dir
		}
		rules = append(rules, r.replacePrefix(old, to, by, func(r *rule, to string) {
			r.send(farm(""), to, d, by)
		})...)
		return strings.HasPrefix(r.prefix(), old)
	}
	for _, e := range s[len(s)-1].all("rewrite") {
		old, onto, ok := replacesPrefix(e.arg(0), e.arg(1))
		if ok && e.arg(2) == "break" && !keepsURI && !strings.Contains(onto, "://") && replace(old, onto, e) {
			return rules
		}
	}
	switch {
	case keepsURI && to != "":
		replace("", to, d)
	case to == "" || to == prefix:
		r.send(farm(""), "", d)
		rules = append(rules, r)
	default:
		replace(prefix, to, d)
	}
	return rules
}

// socketFarm returns a function that gives the farm of a Unix socket for a base path.
func (n nginx) socketFarm(socket string, d *directive) func(base string) *farm {
	return func(base string) *farm { return n.single(strings.TrimSuffix("unix:"+socket+":"+base, ":"), d) }
}

// proxySettings sets the buffering and the headers of a proxied rule.
func (n nginx) proxySettings(s scope, r *rule, d *directive, host string) {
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
	if on, file := s.last("auth_basic"), s.last("auth_basic_user_file"); on != nil && on.arg(0) != "off" {
		r.set("users", quote(n.absolute(file.arg(0))), on, file)
		on.note(Differs, basic)
		s.last("satisfy/any").note(Differs, "both the address and the password are required")
	}
	for _, d := range s.inner("limit_req") {
		n.rate(r, d)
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
	(&directive{block: list}).otherwise(Needless, "")
	for i, d := range list {
		switch {
		case d.is("deny/all") && allowed == nil:
			r.refuse(list[:i+1]...)
			return nil
		case d.is("deny/all"):
			r.set("allow", listOf(allowed, quote), list[:i+1]...)
		case d.is("allow/all"):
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
	if flush(); refused == nil {
		return nil
	}
	some := newRule(r.and(strings.Join(refused, " || ")), r.from...)
	some.refuse(list...)
	return []*rule{some}
}

func (n nginx) rate(r *rule, d *directive) {
	for _, zone := range n.http.all("limit_req_zone/$remote_addr limit_req_zone/$binary_remote_addr") {
		if strings.HasPrefix(zone.option("zone"), d.option("zone")+":") && r.get("rate") == "" {
			burst, _ := strconv.Atoi(d.option("burst"))
			r.set("rate", quote(strings.Replace(zone.option("rate"), "r/", "/", 1)), zone, d)
			r.set("burst", strconv.Itoa(burst+1), d)
			d.note(Differs,
				"each route has its own counter, and excess requests get 429 instead of being delayed")
			return
		}
	}
	d.fail("a route has one rate, counted by client address: set rate and burst")
}
