package convert

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/text/regex"
)

// convertResponseRules adds error pages and compression to the rules whose requests no longer pass
// through the web server.
func (c *converter) convertResponseRules(top *directive) {
	if !top.contains("error_page errordocument errorfile proxy_intercept_errors proxyerroroverride " +
		"http-response/return gzip compression *outputfilter*") {
		return
	}
	files := map[pageURL]string{}
	for _, r := range c.allRules() {
		if r.viaLocalServer || r.deniesAll {
			continue
		}
		proxied := r.get("farm")+r.get("to") != ""
		switch c.Format {
		case "nginx":
			convertNginxErrorPages(r, proxied, files)
		case "apache":
			c.convertApacheErrorPages(r, proxied)
		case "haproxy":
			c.convertHAProxyErrorPages(r, top)
			if proxied {
				c.convertHAProxyInterception(r)
			}
		}
		if proxied {
			c.extendOutagePage(r)
			c.convertCompression(r)
		}
	}
}

const (
	reasonPageNotAFile = "an error page must be a static file: set error_pages, or forward_down and " +
		"forward_status for a URL"
	reasonPageStatus = "error pages keep the status, which must be from 400 to 599"
)

// dynamicPageExtensions mark files that a web server executes. Sending one would reveal its source.
var dynamicPageExtensions = regexp.MustCompile(`(?i)\.(php\d*|phtml|shtml|var|cgi|pl|py|aspx?|jsp)$`)

// setErrorPage sets the rule's page for a status, replacing an earlier one. file is "" if the page
// is not a file.
func (r *rule) setErrorPage(status, file string, d *directive) {
	r.removeErrorPage(status)
	switch n, err := strconv.ParseUint(status, 10, 16); {
	case err != nil || n < 400 || n > 599:
		d.addNote(NotConverted, reasonPageStatus)
	case file == "" || strings.ContainsAny(file, "$?") || dynamicPageExtensions.MatchString(file):
		d.addNote(NotConverted, reasonPageNotAFile)
	default:
		r.set("error_pages."+status, tomlString(file), d)
		d.setDefaultNote(NotNeeded, reasonOverridden)
	}
}

func (r *rule) removeErrorPage(status string) {
	r.entries = slices.DeleteFunc(slices.Clone(r.entries), func(e *tableEntry) bool {
		return e.key == "error_pages."+status
	})
}

// interceptErrors makes the rule's pages apply to members' responses too. If only is not empty, it
// selects the statuses.
func (r *rule) interceptErrors(d *directive, only []string) {
	d.setDefaultNote(NotNeeded, "no error page is converted for it")
	var statuses []string
	for _, e := range r.entries {
		status, isPage := strings.CutPrefix(e.key, "error_pages.")
		if isPage && (len(only) == 0 || slices.Contains(only, status)) {
			statuses = append(statuses, status)
		}
	}
	slices.Sort(statuses)
	switch {
	case statuses == nil:
	case len(only) == 0 && statuses[0] >= "500":
		r.set("intercept_errors", "true", d)
	default:
		r.set("intercept_errors", formatList(statuses, tomlNumber), d)
	}
}

// extendOutagePage makes the source's page for unreachable servers cover the agent's statuses for
// them: 502 if they refuse connections, 504 if connecting times out, and 503 if none is eligible.
func (c *converter) extendOutagePage(r *rule) {
	if c.Format == "nginx" { // it responds with 502 if no server is eligible
		if page := r.errorPage("502"); page != nil && r.errorPage("503") == nil && r.get("intercept_errors") == "" {
			r.set("error_pages.503", page.value, page.sources...)
		}
		return
	}
	page := r.errorPage("503") // Apache's and HAProxy's status in all three cases
	if page == nil {
		return
	}
	if old := r.errorPage("502"); old != nil && old.value != page.value {
		old.sources[0].addNote(Approximated, "proxied requests get the page for 503 instead, because "+
			"the agent responds with 502 while a server is stopped")
		r.removeErrorPage("502")
	}
	r.set("error_pages.502", page.value, page.sources...)
	if r.errorPage("504") == nil {
		r.set("error_pages.504", page.value, page.sources...)
	}
	page.sources[0].addNote(Approximated, "if no server accepts the connection, the page has status 502 or 504")
}

// errorPage returns the rule's page for a status, or nil.
func (r *rule) errorPage(status string) *tableEntry { return r.find("error_pages." + status) }

// pageURL is a URL path in an nginx server block. Its file is looked up once for all locations.
type pageURL struct {
	server *directive
	path   string
}

func convertNginxErrorPages(r *rule, proxied bool, files map[pageURL]string) {
	if (!proxied && !r.returnsErrorStatus()) || len(r.scope) < 2 {
		return
	}
	// The first directive for a status wins.
	for _, d := range slices.Backward(r.scope.findInnermost("error_page")) {
		if d.arg(0) == "401" && r.get(authLoginKey) != "" {
			continue // see convertLoginPage
		}
		last := len(d.args) - 1
		if last < 1 || strings.HasPrefix(d.arg(last-1), "=") {
			d.addNote(NotConverted, "an error page cannot change the status")
			continue
		}
		url := pageURL{r.scope[1], d.arg(last)}
		file, known := files[url]
		if !known {
			file = nginxFileFor(r.scope[:2], url.path)
			files[url] = file
		}
		for _, status := range d.args[:last] {
			if proxied || status == r.get("answer") {
				r.setErrorPage(status, file, d)
			}
		}
	}
	if d := r.scope.findEffective("proxy_intercept_errors"); proxied && d.matches("*/on") {
		r.interceptErrors(d, nil)
	} else if d.matches("*/off") {
		d.setDefaultNote(NotNeeded, "")
	}
}

// nginxFileFor returns the file that a server block sends for a URL path, or "".
func nginxFileFor(server scope, uri string) string {
	if !strings.HasPrefix(uri, "/") {
		return ""
	}
	in, prefix := server, ""
	if location := nginxLocationFor(server[1], uri); location != nil {
		if location.findAll("*_pass return rewrite try_files location if") != nil {
			return ""
		}
		in = server.with(location)
		_, prefix = parseLocation(location)
	}
	d := in.findEffective("root alias")
	switch rest, isBelow := strings.CutPrefix(uri, prefix); {
	case !path.IsAbs(d.arg(0)): // relative to a directory that was compiled into nginx
		return ""
	case d.name == "root":
		return path.Join(d.arg(0), uri)
	case isBelow:
		return path.Clean(d.arg(0) + rest)
	}
	return ""
}

// nginxLocationFor returns the server's location for a URL path, or nil.
func nginxLocationFor(server *directive, uri string) *directive {
	var longest, firstRegexp *directive
	longestKind, longestPath := "", ""
	for _, d := range server.findAll("location") {
		switch kind, text := parseLocation(d); {
		case kind == "=" && text == uri:
			return d
		case (kind == "" || kind == "^~") && strings.HasPrefix(uri, text) && len(text) > len(longestPath):
			longest = d
			longestKind = kind
			longestPath = text
		case strings.HasPrefix(kind, "~") && firstRegexp == nil:
			if kind == "~*" {
				text = "(?i)" + text
			}
			if re, err := regex.Compile(text); err == nil && re.MatchString(uri) {
				firstRegexp = d
			}
		}
	}
	if firstRegexp != nil && longestKind != "^~" {
		return firstRegexp
	}
	return longest
}

func (c *converter) convertApacheErrorPages(r *rule, proxied bool) {
	for _, d := range r.scope.findAll("errordocument") {
		if !proxied && d.arg(0) != r.get("answer") {
			continue
		}
		r.entries = slices.DeleteFunc(slices.Clone(r.entries), func(e *tableEntry) bool {
			return e.key == "body" || e.key == "content_type" // of an earlier ErrorDocument
		})
		switch {
		case strings.EqualFold(d.arg(1), "default"):
			r.removeErrorPage(d.arg(0))
			d.setDefaultNote(NotNeeded, "")
		case !proxied && r.convertErrorText(d):
		default:
			r.setErrorPage(d.arg(0), c.apacheFileFor(r.scope, d.arg(1)), d)
		}
	}
	if d := r.scope.findEffective("proxyerroroverride"); proxied && d.matches("*/on") {
		r.interceptErrors(d, d.argsFrom(1))
	} else if d.matches("*/off") {
		d.setDefaultNote(NotNeeded, "")
	}
}

// apacheFileFor returns the file that Apache sends for a URL path, or "".
func (c *converter) apacheFileFor(s scope, uri string) string {
	if !strings.HasPrefix(uri, "/") {
		return ""
	}
	covers := func(d *directive) bool { return len(d.args) > 1 && strings.HasPrefix(uri, d.arg(0)) }
	handlers := s.findAll("proxypass scriptalias")
	if i := slices.IndexFunc(handlers, covers); i >= 0 && handlers[i].arg(1) != "!" {
		return ""
	}
	for _, block := range slices.Backward(s) {
		for _, d := range block.findAll("alias") {
			if covers(d) {
				return c.absPath(d.arg(1) + strings.TrimPrefix(uri, d.arg(0)))
			}
		}
	}
	if roots := s.findAll("documentroot"); roots != nil {
		return path.Join(c.absPath(roots[len(roots)-1].arg(0)), uri)
	}
	return ""
}

func (c *converter) convertHAProxyErrorPages(r *rule, top *directive) {
	if r.get("redirect") != "" {
		return
	}
	// The scope has the defaults twice, which must not override the frontend.
	var sections scope
	for _, section := range r.scope {
		if !slices.Contains(sections, section) {
			sections = append(sections, section)
		}
	}
	for _, d := range sections.findAll("errorfile errorfiles") {
		if d.name == "errorfile" {
			c.convertErrorFile(r, d)
			continue
		}
		for _, section := range top.findAll("http-errors") {
			for _, e := range section.findAll("errorfile") {
				if section.arg(0) == d.arg(0) && (len(d.args) == 1 || slices.Contains(d.argsFrom(1), e.arg(0))) {
					section.isContainer, d.isContainer = true, true
					c.convertErrorFile(r, e)
				}
			}
		}
	}
}

func (c *converter) convertErrorFile(r *rule, d *directive) {
	r.setErrorPage(d.arg(0), c.absPath(d.arg(1)), d)
	if d.notes == nil {
		d.addNote(Approximated, "only the file's body and Content-Type are used")
	}
}

// haproxyInterception matches the arguments of a rule that replaces the responses with one status.
var haproxyInterception = regexp.MustCompile(
	`^return status ([45]\d\d) (?:errorfile (\S+)|default-errorfiles) if \{ status (?:eq )?(\d+) \}$`)

// convertHAProxyInterception converts each http-response return that keeps the member's status.
func (c *converter) convertHAProxyInterception(r *rule) {
	for _, d := range r.scope.findAll("http-response/return") {
		m := haproxyInterception.FindStringSubmatch(strings.Join(d.args, " "))
		if m == nil || m[1] != m[3] {
			continue
		}
		if m[2] != "" {
			r.setErrorPage(m[1], c.absPath(m[2]), d)
		}
		if r.errorPage(m[1]) == nil {
			d.requireFailClosed(reasonPageNotAFile)
			continue
		}
		r.addToList("intercept_errors", m[1], d)
		d.addNote(Approximated, "only the file's body and Content-Type are used, also for the agent's own "+m[1])
	}
}
