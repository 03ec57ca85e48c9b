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

// section is a <Directory>, <Files>, <Proxy> or <Location>, by the requests that it is for.
type section struct {
	match
	*directive
	rank int // in which Apache merges them: directories by their length, files, proxies, locations
}

const (
	rankFiles = 1<<30 + iota
	rankProxy
	rankLocation
)

// maxCombinations limits the rules for the patterns that can match below one path.
const maxCombinations = 200

// paths returns a rule for each path at which something changes, the longest first, and before each those for patterns.
func (a *apache) paths() (rules []*rule) {
	a.readSections()
	points := []string{"/"}
	for _, s := range a.sections {
		points = append(points, s.path)
	}
	for _, d := range a.server.all("proxypass " + redirects) {
		if _, old, _ := redirectOf(d); strings.HasPrefix(old, "/") {
			points = append(points, old)
			d.otherwise(Needless, "an earlier rule matches all its requests")
		}
	}
	defer a.dismissProxySections()
	slices.SortFunc(points, func(p, q string) int { return cmp.Or(len(q)-len(p), strings.Compare(p, q)) })
	for _, p := range slices.Compact(points) {
		t := a.targetOf(p)
		sections := slices.DeleteFunc(slices.Clone(a.sections), func(s section) bool {
			return !covers(s.path, p) || t.farm != nil && s.rank != rankLocation
		})
		if t.farm != nil {
			sections = append(a.proxySections(t), sections...)
		}
		a.budget = maxCombinations
		rules = append(rules, a.combine(match{path: p}, t, sections, len(sections))...)
	}
	return rules
}

// dismissProxySections marks the <Proxy> sections that match no converted ProxyPass, so that their
// access rules close nothing.
func (a *apache) dismissProxySections() {
	for _, d := range a.server.all("<proxy") {
		if !d.frame && d.notes == nil {
			d.spare = note{Needless, "no converted ProxyPass leads to its URL"}
			for _, e := range d.all("require <require* order allow deny *header") {
				e.otherwise(d.spare.kind, d.spare.why)
			}
		}
	}
}

// combine returns the rules for the requests of m. The sections from index decided on apply to all
// of them. Of the others, each one with a pattern may or may not apply, and gets rules of its own
// unless later sections override it.
func (a *apache) combine(m match, t target, sections []section, decided int) (rules []*rule) {
	var certain []section
	for i, s := range sections {
		if s.when == "" || i >= decided {
			certain = append(certain, s)
		}
	}
	base := a.rule(m, t, certain)
	for i := decided - 1; i >= 0; i-- {
		s := sections[i]
		if s.when == "" {
			continue
		}
		if s.overlaps(m) && !overridden(s, sections[i+1:], t.farm != nil) {
			if a.budget--; a.budget < 0 {
				s.fail("too many patterns can match the same request: merge some of them")
			} else {
				rules = append(rules, a.combine(m.and(s.when), t, sections, i)...)
			}
		}
		sections = slices.Delete(slices.Clone(sections), i, i+1)
	}
	for len(rules) > 0 && base.sameAs(rules[len(rules)-1]) {
		rules = rules[:len(rules)-1]
	}
	return append(rules, base)
}

// sameAs reports whether two rules do the same, now and after the final pass.
func (r *rule) sameAs(o *rule) bool {
	pending := func(block *directive) bool {
		return !slices.Contains(r.scope, block) && slices.ContainsFunc(block.block, func(d *directive) bool {
			return d.spare == note{} && !d.is(apacheNeedless+" *header")
		})
	}
	return !slices.ContainsFunc(o.scope, pending) && slices.EqualFunc(r.entries, o.entries,
		func(a, b *entry) bool { return a.key == b.key && a.value == b.value })
}

// overridden reports whether a section makes no difference to requests that match the later ones.
func overridden(s section, later []section, proxied bool) bool {
	var after scope
	for _, l := range later {
		after = append(after, l.directive)
	}
	require := after.last("require <require*")
	if require.is("require/all") && !grantsAll(require) && len(require.parent.all("require <require*")) == 1 {
		return true
	}
	return !slices.ContainsFunc(s.block, func(d *directive) bool {
		switch {
		case d.is("require <require*"):
			return require == nil
		case d.is("order allow deny"):
			return after.all("order allow deny") == nil
		case d.is("*header limitrequestbody"):
			return proxied
		}
		return !d.is(apacheNeedless + " " + apacheFiles)
	})
}

func (a *apache) readSections() {
	for _, d := range a.server.all("proxypassmatch") {
		d.only = around(d.arg(0), false)
	}
	for _, d := range a.server.all("<directory* <files* <location*") {
		if d.frame = true; !d.is("<location*") {
			for _, e := range d.all("*") {
				if !e.holds("backhand* " + apacheNeedless) {
					e.otherwise(Stays, "")
				}
			}
		}
		switch {
		case d.holds("sethandler/backhand-handler"):
		case d.is("<directory/proxy:*"): // Apache 1.3's <Proxy>
			d.fail("write it as <Proxy> and convert again")
		case !d.is("<location*") && !d.holds("backhand* *header limitrequestbody auth* require allow deny order ssl*"):
		case d.is("<directory*"):
			for _, at := range a.urlsOf(d) {
				a.sections = append(a.sections, newSection(match{path: at}, d, len(path.Clean(d.arg(0)))))
				for _, files := range d.all("<files*") {
					a.pattern(files, at, rankFiles)
				}
			}
		case d.is("<files*"):
			a.pattern(d, "/", rankFiles)
		case strings.Contains(d.text, "${") && defined.MatchString(d.arg(len(d.args)-1)):
			d.note(Lost, "the variable is not defined in these files: add a Define")
		case d.name == "<location" && strings.HasPrefix(d.arg(0), "/") && !strings.ContainsAny(d.arg(0), "*?["):
			a.sections = append(a.sections, newSection(match{path: d.arg(0)}, d, rankLocation))
		default:
			a.pattern(d, "/", rankLocation)
		}
	}
	slices.SortStableFunc(a.sections, func(a, b section) int { return a.rank - b.rank })
}

// newSection returns a section whose requests are known. Its access rules are then either
// converted or closed by guard, or have no effect.
func newSection(m match, d *directive, rank int) section {
	d.frame, d.only = true, everything.and(m.when)
	if m.when == "" && m.path != "/" {
		d.only = around("^"+regexp.QuoteMeta(m.path), false)
	}
	for _, e := range d.all("require <require* order allow deny sslverifyclient") {
		if e.spare.kind != Stays {
			e.otherwise(Needless, "it has no effect: another section or a redirect overrides it")
		}
	}
	for _, limit := range d.all("<limit <limitexcept") {
		methods := limit.args
		if slices.Contains(methods, "GET") || slices.Contains(methods, "HEAD") {
			methods = append([]string{"GET", "HEAD"}, methods...)
		}
		if limit.only.when = "method in " + listOf(methods, strconv.Quote); limit.name != "<limit" {
			limit.only.when = not(limit.only.when)
		}
	}
	return section{m, d, rank}
}

// urlsOf returns the paths below which the files of a <Directory> are.
func (a *apache) urlsOf(d *directive) (out []string) {
	if d.name != "<directory" || strings.ContainsAny(d.arg(0), "~*?[") {
		return nil
	}
	root := a.server.last("documentroot")
	for _, other := range a.server.all("<directory") {
		if root == nil && other.holds("backhand*") {
			root = other
			other.note(Differs, "there is no DocumentRoot, so this directory is used as the root")
		}
	}
	var places [][2]string
	if root != nil {
		places = append(places, [2]string{"/", root.arg(0)})
	}
	for _, alias := range a.server.all("alias scriptalias") {
		places = append(places, [2]string{alias.arg(0), alias.arg(1)})
	}
	for _, p := range places {
		if dir, base := a.absolute(d.arg(0)), a.absolute(p[1]); below(base, dir) {
			out = append(out, path.Join("/", p[0]))
		} else if below(dir, base) {
			out = append(out, path.Join("/", p[0], dir[len(base):]))
		}
	}
	return out
}

// pattern adds a section that goes by one.
func (a *apache) pattern(d *directive, at string, rank int) {
	pattern := d.arg(len(d.args) - 1)
	switch glob := strings.NewReplacer(`\*`, "[^/]*", `\?`, "[^/]", `\[!`, "[^", `\[`, "[", `\]`, "]", `\|`, "|").Replace(regexp.QuoteMeta(pattern)); {
	case d.is("*match */~"):
	case strings.Contains(pattern, "|"): // as guides to mod_backhand have it: <Files .php|.asp>
		pattern = "(" + glob + ")$"
	default:
		pattern = "^" + glob + "$"
	}
	if rank == rankFiles { // a script's name may stand anywhere in the path
		pattern = strings.NewReplacer("[^", "[^", `\^`, `\^`, `\$`, `\$`, "^", "/", "$", "(/|$)").Replace(pattern)
	}
	m := around(pattern, false)
	if _, ok := pathPattern(pattern, false); ok {
		m.path = at
		a.sections = append(a.sections, newSection(m, d, rank))
	} else if d.only = m; rank == rankLocation {
		d.note(Lost, needsPCRE)
	}
}

// target is the ProxyPass for a path.
type target struct {
	pass       *directive
	old, url   string
	farm       *farm // nil if the web server keeps the request
	host, path string
}

func (a *apache) targetOf(p string) (t target) {
	server := a.server
	if server.last("proxypassinherit").is("*/off") {
		server = server[len(server)-1:]
	}
	for _, d := range slices.Backward(server.all("proxypass")) { // the first counts
		if strings.HasPrefix(d.arg(0), "/") && covers(d.arg(0), p) {
			t = target{pass: d, old: d.arg(0), url: d.arg(1)}
		}
	}
	for _, s := range a.sections {
		if pass := s.all("proxypass"); pass != nil && s.rank == rankLocation && s.when == "" && covers(s.path, p) {
			pass[0].otherwise(Needless, overruled)
			t = target{pass: pass[0], old: s.path, url: pass[0].arg(0)}
		}
	}
	if t.pass != nil && t.url != "!" {
		if t.farm, t.host, t.path = a.farm(t.url, t.pass); t.farm == nil {
			t.pass.note(Stays, "the agent connects to members only by HTTP")
		}
	}
	return t
}

// rule returns the rule for requests to which exactly these sections apply.
func (a *apache) rule(m match, t target, sections []section) *rule {
	r := newRule(m)
	r.scope = a.server
	for _, s := range sections {
		if r.scope = r.scope.with(s.directive); s.when != "" || s.path == m.path && s.rank != rankProxy {
			r.from = append(r.from, s.directive)
		}
	}
	if t.farm != nil {
		to := t.path
		if to == "" && strings.HasSuffix(t.old, "/") {
			to = "/"
			t.pass.note(Differs, "a slash is added to its URL")
		}
		if rest := strings.TrimPrefix(m.path, t.old); strings.HasSuffix(to, "/") && strings.HasPrefix(rest, "/") {
			to += rest[1:]
		} else {
			to += rest
		}
		r.replacePath(to, t.pass, func(r *rule, to string) { r.send(t.farm, to, t.pass) })
		if !r.shut {
			a.proxied(r, r.scope, t.pass, t.host)
		}
		return r
	}
	if r.from = append(r.from, t.pass); a.redirect(r) {
		return r
	}
	if a.guard(r.scope, r); !r.shut {
		a.balance(r, r.scope)
	}
	for _, d := range r.scope.all("*header limitrequestbody") {
		d.otherwise(Stays, "")
	}
	return r
}

// proxySections returns the <Proxy> sections for the URLs to which a ProxyPass leads.
func (a *apache) proxySections(t target) (sections []section) {
	for _, d := range a.server.all("<proxy <proxymatch") {
		prefix := strings.TrimSuffix(d.arg(0), "*")
		rest, narrower := strings.CutPrefix(prefix, t.url)
		switch {
		case d.is("*match */~") || strings.ContainsAny(prefix, "*?[$") || prefix != "" && strings.Contains(t.url, "|"):
			d.note(Lost, "routes match the path that the client requests: use <Location>")
			d.otherwise("", "") // another site may have dismissed it
		case strings.HasPrefix(t.url, prefix):
			sections = append(sections, newSection(everything, d, rankProxy))
		case narrower:
			m := match{path: "/", when: "path startsWith " + strconv.Quote(t.old+rest), begins: t.old + rest}
			sections = append(sections, newSection(m, d, rankProxy))
		}
	}
	return sections
}

// balance leads to the cluster by the chain of mod_backhand, or to this host's web server.
func (a *apache) balance(r *rule, s scope) {
	steps := s.inner("backhand backhandfromso")
	if steps == nil && a.find("[gossip]") == nil {
		r.send(a.own(), "")
		r.local = true
		return
	}
	f, serves := &farm{name: "web"}, true
	for _, d := range steps {
		words := d.args
		if d.name == "backhandfromso" {
			words = d.from(1)
		}
		step := strings.TrimPrefix(strings.Join(words, " "), "backhand_")
		serves = strings.EqualFold(step, "addSelf") || serves && !strings.EqualFold(step, "removeSelf")
		f.steps(d, step)
	}
	if steps == nil {
		f.steps(nil, "off")
	}
	if r.send(f, ""); serves {
		r.local = true
		a.the("[[serve]]").set("farm", `"web"`)
		a.the("[[serve]]").set("origin", quote(a.Origin))
	}
}

// proxied adds what else is said of requests that ProxyPass takes.
func (a *apache) proxied(r *rule, s scope, pass *directive, host string) {
	knownOptions(pass, "timeout retry keepalive upgrade lbmethod stickysession")
	switch {
	case s.last("proxypreservehost").is("*/on"):
	case host != "":
		r.field(request, "Host", host, false, true, pass)
	default:
		pass.note(Differs, "members receive the client's Host header")
	}
	if t, d := pass.option("timeout"), s.last("proxytimeout"); t != "" {
		r.set("response_head", duration(t, time.Second), pass)
	} else if d != nil {
		r.set("response_head", duration(d.arg(0), time.Second), d)
	}
	if d := s.last("limitrequestbody"); d != nil {
		r.set("max_body", size(d.arg(0)), d)
	}
	for _, d := range s.all("header requestheader") {
		of, words := response, &directive{args: d.args}
		if d.name == "requestheader" {
			of = request
		}
		if d.is("*/always */onsuccess") {
			words.args = d.from(1)
		}
		value, known := apacheText(strings.TrimPrefix(words.arg(2), "expr="))
		if words.is("/set /add /append /merge") && len(words.args) == 3 || words.is("/unset") && len(words.args) == 2 {
			r.field(of, strings.TrimSuffix(words.arg(1), ":"), value, !words.is("/*set"), known && !strings.Contains(value, "%"), d)
		} else {
			d.note(Lost, noHeaders)
		}
	}
	a.guard(s, r)
}
