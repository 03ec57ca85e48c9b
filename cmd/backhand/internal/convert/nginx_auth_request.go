package convert

import (
	"net/http"
	"regexp"
	"slices"
	"strings"

	"backhand/gossip/text/regex"
)

const (
	authURLKey   = "forward_auth.url"
	authLoginKey = "forward_auth.login"

	// authNeutralDirectives cannot change the decision of the location that auth_request names.
	authNeutralDirectives = "internal proxy_pass_request_body proxy_http_version proxy_buffer* proxy_busy_* " +
		"proxy_request_buffering proxy_redirect proxy_*_timeout send_timeout client_max_body_size " +
		"client_body_buffer_size proxy_next_upstream access_log auth_request/off auth_basic/off " +
		"proxy_cache/off proxy_cache_* proxy_no_cache proxy_store/off proxy_intercept_errors/off " +
		"proxy_pass_request_headers/on proxy_headers_hash_* resolver* error_log log_* gzip"
)

// convertAuthRequest converts auth_request to forward_auth, or closes its scope.
func (n nginxConverter) convertAuthRequest(s scope, r *rule) {
	d := s.findEffective("auth_request")
	if d == nil || d.arg(0) == "off" || r.deniesAll {
		return
	}
	entries, problem := n.authServiceEntries(s[:2], d)
	if problem != "" {
		d.requireFailClosed(problem + ": set forward_auth in the route")
		return
	}
	for _, e := range entries {
		r.addEntry(e)
	}
	s.findEffective("satisfy/any").addNote(Approximated, "a request must pass all access rules")
	for _, set := range s.findInnermost("auth_request_set") {
		switch name := upstreamHeader(set); name {
		case "":
			set.addNote(NotConverted, "only the service's response headers are available")
		case "Set-Cookie":
			set.setDefaultNote(NotNeeded, reasonAuthCookies)
		default:
			set.setDefaultNote(NotNeeded, "no converted request header uses it")
		}
	}
	for _, page := range s.findInnermost("error_page") {
		if slices.Contains(page.args, "401") { // the first one wins
			n.convertLoginPage(s[1], r, page)
			break
		}
	}
}

const reasonAuthCookies = "the service's cookies always go to the client"

// authServiceEntries returns the settings for the location that d names, or the problem.
func (n nginxConverter) authServiceEntries(server scope, d *directive) (entries []*tableEntry, problem string) {
	uri := d.arg(0)
	location := nginxLocationFor(server[1], uri)
	passes := location.findAll("proxy_pass")
	if len(passes) != 1 || strings.ContainsAny(uri, "$?%") || !isCertainLocation(location) {
		return nil, "its URI needs its own location with proxy_pass"
	}
	for _, e := range location.children {
		if !e.matches("proxy_pass proxy_set_header set "+authNeutralDirectives) || e.matches("set/$args") {
			return nil, "its location has " + e.name
		}
	}
	s, pass := server.with(location), passes[0]
	// Subrequests skip the access phase, but not the server's rewrites.
	if slices.ContainsFunc(server[1].findAll("rewrite if"), func(e *directive) bool { return e.contains("rewrite") }) ||
		s.findEffective("proxy_method proxy_set_body") != nil ||
		s.findEffective("proxy_pass_request_headers").matches("*/off") {
		return nil, "other directives change the request to the service"
	}
	scheme, host, path, ok := splitURL(pass.arg(0))
	_, prefix := parseLocation(location)
	if !ok || (scheme != "http" && scheme != "https") {
		return nil, "the proxy_pass of its location must be a fixed URL"
	}
	if path != "" && pass.hasConstants {
		uri = path // see proxyPassRules
	} else if path != "" {
		uri = path + strings.TrimPrefix(uri, prefix)
	}
	headers := s.findInnermost("proxy_set_header")
	addHeader := func(name, value string, from *directive) {
		key := "forward_auth." + requestHeadersKey + "." + tomlString(name)
		entries = append(entries, &tableEntry{key, tomlString(value), false, []*directive{from}})
	}
	if !slices.ContainsFunc(headers, func(h *directive) bool { return h.matches("*/host") }) {
		addHeader("Host", host, pass)
	}
	for _, h := range headers {
		value, known := n.translateVariables(strings.ReplaceAll(h.arg(1), "$proxy_host", host))
		switch name := http.CanonicalHeaderKey(h.arg(0)); {
		case name == "Content-Length", name == "Connection", name == "Upgrade", h.arg(1) == "$proxy_add_x_forwarded_for":
			h.setDefaultNote(NotNeeded, "the agent handles this header itself")
		case !known || strings.Contains(value, "$") || strings.Contains(h.arg(1), "$uri"): // the subrequest's own
			return nil, "there is no placeholder for the value of " + h.arg(0) + " in its location"
		default:
			addHeader(h.arg(0), value, h)
		}
	}
	for _, e := range location.findAll(authNeutralDirectives) {
		if e.name != "internal" {
			e.setDefaultNote(NotNeeded, "forward_auth sends no body, caches nothing, and has its own timeout")
		}
	}
	if scheme == "https" {
		pass.addNote(Approximated, reasonAlwaysVerified)
	}
	url := "http://" + n.upstreamFarm(scheme, host, "", pass).name + uri
	return slices.Insert(entries, 0, &tableEntry{authURLKey, tomlString(url), false, []*directive{d, pass}}), ""
}

// isCertainLocation reports whether nginx surely chooses the location that nginxLocationFor has
// found. With the wrong location, the application would be asked, and its 200 would admit everyone.
func isCertainLocation(location *directive) bool {
	kind, path := parseLocation(location)
	if kind == "=" {
		return true
	}
	return path != "/" && !strings.HasPrefix(kind, "~") &&
		!slices.ContainsFunc(location.parent.findAll("location"), func(d *directive) bool {
			kind, pattern := parseLocation(d)
			_, err := regex.Compile(pattern)
			return strings.HasPrefix(kind, "~") && err != nil
		})
}

// upstreamHeader returns the response header that an auth_request_set reads, or "".
func upstreamHeader(set *directive) string {
	m := upstreamHeaderVariable.FindStringSubmatch(set.arg(1))
	if m == nil {
		return ""
	}
	return http.CanonicalHeaderKey(strings.ReplaceAll(m[1], "_", "-"))
}

var upstreamHeaderVariable = regexp.MustCompile(`^\$upstream_http_(\w+)$`)

// findAuthHeader returns the header of the service's response that a variable holds, and the
// directive that says so. The name is "" for other variables.
func findAuthHeader(s scope, r *rule, variable string) (name string, set *directive) {
	if r.get(authURLKey) == "" {
		return "", nil
	}
	for _, d := range s.findInnermost("auth_request_set") {
		if d.arg(0) == variable {
			name, set = upstreamHeader(d), d
		}
	}
	return name, set
}

// convertIdentityHeader converts a proxy_set_header whose value comes from the service, and
// reports whether d is one.
func convertIdentityHeader(s scope, r *rule, d *directive) bool {
	name, set := findAuthHeader(s, r, d.arg(1))
	if name == "" || name == "Set-Cookie" {
		return false
	}
	r.addToList("forward_auth.copy_headers", tomlString(name), set, d)
	if !strings.EqualFold(name, d.arg(0)) {
		r.editHeader(requestHeadersKey, d.arg(0), "{header."+name+"}", false, true, d)
	}
	return true
}

// convertLoginPage converts an error_page for 401 that leads to a login.
func (n nginxConverter) convertLoginPage(server *directive, r *rule, page *directive) {
	target, from := page.arg(len(page.args)-1), []*directive{page}
	if len(page.args) > 3 || (len(page.args) == 3 && !strings.HasPrefix(page.arg(1), "=")) || page.arg(0) != "401" {
		return // it is for other statuses too
	}
	switch {
	case strings.HasPrefix(target, "@"):
		named := scope{server}.findNamed("location", target)
		if len(named) != 1 || len(named[0].children) != 1 || !named[0].children[0].matches("return/30[237]") {
			return
		}
		target, from = named[0].children[0].arg(1), append(from, named[0], named[0].children[0])
	case strings.HasSuffix(target, "/oauth2/sign_in"), strings.HasSuffix(target, "/oauth2/start"):
		target += "?rd=$request_uri" // nginx serves oauth2-proxy's page at the original URL
	case !strings.Contains(target, "://"):
		return
	}
	if url, known := n.translateVariables(target); known && !strings.Contains(url, "$") {
		r.set(authLoginKey, tomlString(url), from...)
		page.addNote(Approximated, "browsers are redirected with 302, and scripts get the 401")
	}
}
