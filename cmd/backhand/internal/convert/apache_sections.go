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

// apacheSection is a <Directory>, <Files>, <Proxy> or <Location> and the requests it applies to.
type apacheSection struct {
	match
	*directive
	mergeRank int // Apache's merge order: directories by length, files, proxies, locations
}

const (
	rankFiles = 1<<30 + iota
	rankProxy
	rankLocation
)

// maxCombinations limits the rules generated for overlapping pattern sections under one path.
const maxCombinations = 200

// pathRules returns a rule for each path named by a section, ProxyPass or Redirect, longest path
// first. Each is preceded by the rules for the pattern sections that can match under that path.
func (a *apacheConverter) pathRules() (rules []*rule) {
	points := []string{"/"}
	a.redirectsAt = map[string][]*directive{}
	for _, s := range a.indexedSections() {
		points = append(points, s.path)
	}
	for _, d := range a.server.findAll("proxypass " + redirectDirectives) {
		if _, old, _ := parseRedirect(d); strings.HasPrefix(old, "/") {
			points = append(points, old)
			if d.name != "proxypass" {
				a.redirectsAt[old] = append(a.redirectsAt[old], d)
			}
			d.setDefaultNote(NotNeeded, "an earlier rule matches all its requests")
		}
	}
	defer a.markUnusedProxySections()
	for _, p := range longestFirst(points) {
		rules = append(rules, a.rulesAt(match{path: p}, a.proxyTargetFor(p))...)
	}
	return rules
}

// indexedSections returns a.sections. The first call reads them and fills in a.sectionsAt.
func (a *apacheConverter) indexedSections() []apacheSection {
	if a.sectionsAt == nil {
		a.readSections()
		a.sectionsAt = map[string][]int{}
		for i, s := range a.sections {
			a.sectionsAt[s.path] = append(a.sectionsAt[s.path], i)
		}
	}
	return a.sections
}

// longestFirst sorts paths and removes duplicates.
func longestFirst(paths []string) []string {
	slices.SortFunc(paths, func(p, q string) int { return cmp.Or(len(q)-len(p), strings.Compare(p, q)) })
	return slices.Compact(paths)
}

// rulesAt returns the rules for the requests of m that no section with a longer path covers.
func (a *apacheConverter) rulesAt(m match, t proxyTarget) []*rule {
	sections := slices.DeleteFunc(a.sectionsCovering(m.path), func(s apacheSection) bool {
		return t.farm != nil && s.mergeRank != rankLocation
	})
	if t.farm != nil {
		sections = append(a.proxySections(t), sections...)
	}
	a.combinationsLeft = maxCombinations
	return a.combineSections(m, t, sections, len(sections))
}

// coveringPrefixes returns the paths that cover path; see coversPath.
func coveringPrefixes(path string) (all []string) {
	for n := 1; n <= len(path); n++ {
		if coversPath(path[:n], path) {
			all = append(all, path[:n])
		}
	}
	return all
}

// sectionsCovering returns the sections whose path covers path, in their merge order.
func (a *apacheConverter) sectionsCovering(path string) (found []apacheSection) {
	var positions []int
	for _, prefix := range coveringPrefixes(path) {
		positions = append(positions, a.sectionsAt[prefix]...)
	}
	slices.Sort(positions)
	for _, i := range positions {
		found = append(found, a.sections[i])
	}
	return found
}

// markUnusedProxySections marks the <Proxy> sections that match no converted ProxyPass, so that
// their access rules do not fail closed.
func (a *apacheConverter) markUnusedProxySections() {
	for _, d := range a.server.findAll("<proxy") {
		if !d.isContainer && d.notes == nil {
			d.defaultNote = conversionNote{NotNeeded, "no converted ProxyPass leads to its URL"}
			for _, e := range d.findAll("require <require* order allow deny *header") {
				e.setDefaultNote(d.defaultNote.kind, d.defaultNote.reason)
			}
		}
	}
}

// combineSections returns the rules for the requests of m. sections[decided:] apply to all of them.
// Each earlier section with a pattern may or may not apply, so it gets its own rules unless later
// sections override it.
func (a *apacheConverter) combineSections(m match, t proxyTarget, sections []apacheSection, decided int) (rules []*rule) {
	var certain []apacheSection
	for i, s := range sections {
		if s.condition == "" || i >= decided {
			certain = append(certain, s)
		}
	}
	base := a.buildRule(m, t, certain)
	for i := decided - 1; i >= 0; i-- {
		s := sections[i]
		if s.condition == "" {
			continue
		}
		if s.overlaps(m) && !isOverridden(s, sections[i+1:], t.farm != nil) {
			a.combinationsLeft--
			if a.combinationsLeft < 0 {
				s.requireFailClosed("too many patterns can match the same request: merge some of them")
			} else {
				rules = append(rules, a.combineSections(m.and(s.condition), t, sections, i)...)
			}
		}
		sections = slices.Delete(slices.Clone(sections), i, i+1)
	}
	for len(rules) > 0 && base.sameAs(rules[len(rules)-1]) {
		rules = rules[:len(rules)-1]
	}
	return append(rules, base)
}

// sameAs reports whether r and o have the same effect, both now and after failClosedScopes.
func (r *rule) sameAs(o *rule) bool {
	pending := func(block *directive) bool {
		return !slices.Contains(r.scope, block) && slices.ContainsFunc(block.children, func(d *directive) bool {
			return d.defaultNote == conversionNote{} && !d.matches(apacheIgnoredDirectives+" *header")
		})
	}
	return !slices.ContainsFunc(o.scope, pending) && slices.EqualFunc(r.entries, o.entries,
		func(a, b *tableEntry) bool { return a.key == b.key && a.value == b.value })
}

// isOverridden reports whether s has no effect on requests that also match the later sections.
func isOverridden(s apacheSection, later []apacheSection, proxied bool) bool {
	var after scope
	for _, l := range later {
		after = append(after, l.directive)
	}
	require := after.findEffective("require <require*")
	if require.matches("require/all") && !grantsAll(require) && len(require.parent.findAll("require <require*")) == 1 {
		return true
	}
	return !slices.ContainsFunc(s.children, func(d *directive) bool {
		switch {
		case d.matches("require <require*"):
			return require == nil
		case d.matches("order allow deny"):
			return after.findAll("order allow deny") == nil
		case d.matches("*header limitrequestbody"):
			return proxied
		}
		return !d.matches(apacheIgnoredDirectives + " " + apacheLocalDirectives)
	})
}

func (a *apacheConverter) readSections() {
	for _, d := range a.server.findAll("proxypassmatch") {
		d.appliesTo = matchRegexpSuperset(d.arg(0), false)
	}
	for _, d := range a.server.findAll("<directory* <files* <location*") {
		d.isContainer = true
		if !d.matches("<location*") {
			for _, e := range d.findAll("*") {
				if !e.contains("backhand* " + apacheIgnoredDirectives) {
					e.setDefaultNote(LeftToWebServer, "")
				}
			}
		}
		switch {
		case d.contains("sethandler/backhand-handler"):
		case d.matches("<directory/proxy:*"): // Apache 1.3's <Proxy>
			d.requireFailClosed("write it as <Proxy> and convert again")
		case !d.matches("<location*") && !d.contains("backhand* *header limitrequestbody auth* require allow deny order ssl*"):
		case d.matches("<directory*"):
			for _, at := range a.directoryURLPaths(d) {
				a.sections = append(a.sections, newSection(match{path: at}, d, len(path.Clean(d.arg(0)))))
				for _, files := range d.findAll("<files*") {
					a.addPatternSection(files, at, rankFiles)
				}
			}
		case d.matches("<files*"):
			a.addPatternSection(d, "/", rankFiles)
		case strings.Contains(d.text, "${") && variableReference.MatchString(d.arg(len(d.args)-1)):
			d.addNote(NotConverted, reasonUndefinedVariable)
		case d.name == "<location" && strings.HasPrefix(d.arg(0), "/") && !strings.ContainsAny(d.arg(0), "*?["):
			a.sections = append(a.sections, newSection(match{path: d.arg(0)}, d, rankLocation))
		default:
			a.addPatternSection(d, "/", rankLocation)
		}
	}
	slices.SortStableFunc(a.sections, func(a, b apacheSection) int { return a.mergeRank - b.mergeRank })
}

// newSection returns the section for d, which applies to the requests of m. Its access rules have
// no effect unless convertAccessControl later converts them or makes them fail closed.
func newSection(m match, d *directive, rank int) apacheSection {
	d.isContainer, d.appliesTo = true, matchAll.and(m.condition)
	if m.condition == "" && m.path != "/" {
		d.appliesTo = matchRegexpSuperset("^"+regexp.QuoteMeta(m.path), false)
	}
	for _, e := range d.findAll("require <require* order allow deny sslverifyclient") {
		if e.defaultNote.kind != LeftToWebServer {
			e.setDefaultNote(NotNeeded, "it has no effect: another section or a redirect overrides it")
		}
	}
	for _, limit := range d.findAll("<limit <limitexcept") {
		methods := limit.args
		if slices.Contains(methods, "GET") || slices.Contains(methods, "HEAD") {
			methods = append([]string{"GET", "HEAD"}, methods...)
		}
		limit.appliesTo.condition = "method in " + formatList(methods, strconv.Quote)
		if limit.name != "<limit" {
			limit.appliesTo.condition = not(limit.appliesTo.condition)
		}
	}
	return apacheSection{m, d, rank}
}

// directoryURLPaths returns the URL paths under which the files of a <Directory> are served.
func (a *apacheConverter) directoryURLPaths(d *directive) (out []string) {
	if d.name != "<directory" || strings.ContainsAny(d.arg(0), "~*?[") {
		return nil
	}
	root := a.server.findEffective("documentroot")
	for _, other := range a.server.findAll("<directory") {
		if root == nil && other.contains("backhand*") {
			root = other
			other.addNote(Approximated, "there is no DocumentRoot, so this directory is used as the root")
		}
	}
	var places [][2]string
	if root != nil {
		places = append(places, [2]string{"/", root.arg(0)})
	}
	for _, alias := range a.server.findAll("alias scriptalias") {
		places = append(places, [2]string{alias.arg(0), alias.arg(1)})
	}
	for _, p := range places {
		if dir, base := a.absPath(d.arg(0)), a.absPath(p[1]); isWithinPath(base, dir) {
			out = append(out, path.Join("/", p[0]))
		} else if isWithinPath(dir, base) {
			out = append(out, path.Join("/", p[0], dir[len(base):]))
		}
	}
	return out
}

// addPatternSection adds a section whose argument is a glob or a regular expression.
func (a *apacheConverter) addPatternSection(d *directive, at string, rank int) {
	pattern := d.arg(len(d.args) - 1)
	switch glob := strings.NewReplacer(`\*`, "[^/]*", `\?`, "[^/]", `\[!`, "[^", `\[`, "[", `\]`, "]", `\|`, "|").Replace(regexp.QuoteMeta(pattern)); {
	case d.matches("*match */~"):
	case strings.Contains(pattern, "|"): // mod_backhand's guides write <Files .php|.asp>
		pattern = "(" + glob + ")$"
	default:
		pattern = "^" + glob + "$"
	}
	if rank == rankFiles { // a script name can be any segment of the path
		pattern = strings.NewReplacer("[^", "[^", `\^`, `\^`, `\$`, `\$`, "^", "/", "$", "(/|$)").Replace(pattern)
	}
	m := matchRegexpSuperset(pattern, false)
	if _, ok := pathRegexpCondition(pattern, false); ok {
		m.path = at
		a.sections = append(a.sections, newSection(m, d, rank))
	} else {
		d.appliesTo = m
		if rank == rankLocation {
			d.addNote(NotConverted, reasonNeedsPCRE)
		}
	}
}

// proxyTarget describes the ProxyPass that applies to a path.
type proxyTarget struct {
	proxyPass   *directive
	prefix, url string
	farm        *farm // nil if the request is not proxied
	host, path  string
}

func (a *apacheConverter) proxyTargetFor(p string) (t proxyTarget) {
	server := a.server
	if server.findEffective("proxypassinherit").matches("*/off") {
		server = server[len(server)-1:]
	}
	for _, in := range slices.Backward(server) { // the first match wins
		var first *directive
		for _, prefix := range coveringPrefixes(p) {
			if all := (scope{in}).findNamed("proxypass", prefix); all != nil && (first == nil || all[0].order < first.order) {
				first = all[0]
				t = proxyTarget{proxyPass: first, prefix: prefix, url: first.arg(1)}
			}
		}
	}
	for _, s := range a.sectionsCovering(p) {
		if pass := s.findAll("proxypass"); pass != nil && s.mergeRank == rankLocation && s.condition == "" {
			pass[0].setDefaultNote(NotNeeded, reasonOverridden)
			t = proxyTarget{proxyPass: pass[0], prefix: s.path, url: pass[0].arg(0)}
		}
	}
	if t.proxyPass != nil && t.url != "!" {
		t.farm, t.host, t.path = a.farmForURL(t.url, t.proxyPass)
		if t.farm == nil {
			t.proxyPass.addNote(LeftToWebServer, "the agent connects to members only by HTTP")
		}
	}
	return t
}

// buildRule returns the rule for the requests to which exactly these sections apply.
func (a *apacheConverter) buildRule(m match, t proxyTarget, sections []apacheSection) *rule {
	r := newRule(m)
	r.scope = a.server
	for _, s := range sections {
		r.scope = r.scope.with(s.directive)
		if s.condition != "" || (s.path == m.path && s.mergeRank != rankProxy) {
			r.sources = append(r.sources, s.directive)
		}
	}
	if t.farm != nil {
		to := t.path
		if to == "" && strings.HasSuffix(t.prefix, "/") {
			to = "/"
			t.proxyPass.addNote(Approximated, "a slash is added to its URL")
		}
		if rest := strings.TrimPrefix(m.path, t.prefix); strings.HasSuffix(to, "/") && strings.HasPrefix(rest, "/") {
			to += rest[1:]
		} else {
			to += rest
		}
		r.replacePath(to, t.proxyPass, func(r *rule, to string) { r.forwardTo(t.farm, to, t.proxyPass) })
		if !r.deniesAll {
			a.convertProxySettings(r, r.scope, t.proxyPass, t.host)
		}
		return r
	}
	r.sources = append(r.sources, t.proxyPass)
	if a.applyRedirect(r) {
		return r
	}
	a.convertAccessControl(r.scope, r)
	if !r.deniesAll {
		a.convertBackhandChain(r, r.scope)
		noteBufferLimit(r.scope.findEffective("limitrequestbody"))
	}
	for _, d := range r.scope.findAll("*header limitrequestbody") {
		d.setDefaultNote(LeftToWebServer, "")
	}
	return r
}

// proxySections returns the <Proxy> sections that match the target URL of a ProxyPass.
func (a *apacheConverter) proxySections(t proxyTarget) (sections []apacheSection) {
	for _, d := range a.server.findAll("<proxy <proxymatch") {
		prefix := strings.TrimSuffix(d.arg(0), "*")
		rest, narrower := strings.CutPrefix(prefix, t.url)
		switch {
		case d.matches("*match */~") || strings.ContainsAny(prefix, "*?[$") || (prefix != "" && strings.Contains(t.url, "|")):
			d.addNote(NotConverted, "routes match the path that the client requests: use <Location>")
			d.setDefaultNote("", "") // another site may have marked it as unused
		case strings.HasPrefix(t.url, prefix):
			sections = append(sections, newSection(matchAll, d, rankProxy))
		case narrower:
			m := match{path: "/", condition: "path startsWith " + strconv.Quote(t.prefix+rest), requiredPrefix: t.prefix + rest}
			sections = append(sections, newSection(m, d, rankProxy))
		}
	}
	return sections
}

// convertBackhandChain forwards r to the cluster with mod_backhand's chain, or to the local server.
func (a *apacheConverter) convertBackhandChain(r *rule, s scope) {
	steps := s.findInnermost("backhand backhandfromso")
	if steps == nil && a.findTable("[gossip]") == nil {
		r.forwardTo(a.localFarm(), "")
		r.viaLocalServer = true
		return
	}
	f, serves := &farm{name: "web"}, true
	for _, d := range steps {
		words := d.args
		if d.name == "backhandfromso" {
			words = d.argsFrom(1)
		}
		step := strings.TrimPrefix(strings.Join(words, " "), "backhand_")
		serves = strings.EqualFold(step, "addSelf") || (serves && !strings.EqualFold(step, "removeSelf"))
		f.addChainSteps(d, step)
	}
	if steps == nil {
		f.addChainSteps(nil, "off")
	}
	r.forwardTo(f, "")
	if serves {
		r.viaLocalServer = true
		a.getOrAddTable("[[serve]]").set("farm", `"web"`)
		a.getOrAddTable("[[serve]]").set("origin", tomlString(a.Origin))
	}
}

// convertProxySettings converts the headers, limits and access rules of proxied requests.
func (a *apacheConverter) convertProxySettings(r *rule, s scope, pass *directive, host string) {
	if pass.name == "proxypass" {
		reportUnknownOptions(pass, "timeout retry keepalive upgrade lbmethod stickysession")
	}
	switch {
	case s.findEffective("proxypreservehost").matches("*/on"):
	case host != "":
		r.editHeader(requestHeadersKey, "Host", host, false, true, pass)
	default:
		pass.addNote(Approximated, "members receive the client's Host header")
	}
	if t, d := pass.optionValue("timeout"), s.findEffective("proxytimeout"); t != "" {
		r.set("response_head", tomlDuration(t, time.Second), pass)
		a.raiseTimeouts(pass, parseDuration(t, time.Second), "response_idle", "tunnel_idle")
	} else if d != nil {
		r.set("response_head", tomlDuration(d.arg(0), time.Second), d)
		a.raiseTimeouts(d, parseDuration(d.arg(0), time.Second), "response_idle", "tunnel_idle")
	}
	if d := s.findEffective("limitrequestbody"); d != nil {
		r.set("max_body", tomlSize(d.arg(0)), d)
	}
	setApacheBuffering(s, r, pass)
	for _, d := range s.findAll("header requestheader") {
		convertApacheHeader(r, d, false)
	}
	for _, block := range s.findAll("<if <else*") {
		block.containsFunc(func(d *directive) bool {
			if d.name == "requestheader" {
				convertApacheHeader(r, d, true)
			}
			return false
		})
	}
	a.convertAccessControl(s, r)
}
