package convert

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"backhand/gossip/text/regex"
)

// agentManagedHeaders maps request headers that the agent handles to their redundant values.
var agentManagedHeaders = map[string][]string{
	"Host": {"{hostport}"}, "X-Forwarded-For": {"{client}"}, "X-Forwarded-Proto": {"{scheme}"},
	"X-Forwarded-Host": {"{hostport}"}, "X-Forwarded-Port": {"{port}"}, "Proxy": {""},
}

const (
	requestHeadersKey  = "request_headers"
	responseHeadersKey = "response_headers"
)

var clientCertVariable = regexp.MustCompile(`(?i)ssl_client_(\w+_)?cert|ssl_c_der`)

// editHeader sets a header, removes it if value is empty, or appends a value if add is true. known
// reports whether all variables in value were translated.
func (r *rule) editHeader(direction, name, value string, add, known bool, d *directive) {
	canonical := http.CanonicalHeaderKey(name)
	key := direction + "." + tomlString(name)
	switch {
	case direction == requestHeadersKey && (canonical == "Connection" || canonical == "Upgrade" ||
		(known && slices.Contains(agentManagedHeaders[canonical], value) && !r.editsRequestHeader(name))):
		d.addNote(NotNeeded, "the agent handles this header itself")
		return
	case !known && direction == requestHeadersKey && !add && agentManagedHeaders[canonical] == nil:
		d.addNote(NotConverted, "there is no placeholder for that value; the header is removed, so that no "+
			"client can set it")
		if clientCertVariable.MatchString(d.text) {
			d.addNote(NotConverted, "use {client_cert} if the application accepts the form of RFC 9440")
		}
		value = ""
	case !known:
		d.addNote(NotConverted, "there is no placeholder for that value")
		return
	case add:
		r.addToList(direction+"."+tomlString("+"+name), tomlString(value), d)
		return
	}
	r.entries = slices.DeleteFunc(r.entries, func(e *tableEntry) bool {
		same := coversHeader(name, e.editedHeader(direction))
		if same {
			e.sources[0].setDefaultNote(NotNeeded, reasonOverridden)
		}
		return same
	})
	r.set(key, tomlString(value), d)
}

// editedHeader returns the lower-case name or prefix of the header that e changes, or "".
func (e *tableEntry) editedHeader(direction string) string {
	if name, ok := strings.CutPrefix(e.key, direction+"."); ok {
		return strings.ToLower(strings.Trim(name, `"+`))
	}
	return ""
}

// coversHeader reports whether a header name, or a prefix with *, includes another.
func coversHeader(pattern, name string) bool {
	prefix, isPrefix := strings.CutSuffix(strings.ToLower(pattern), "*")
	name = strings.ToLower(name)
	return name != "" && (name == prefix || (isPrefix && strings.HasPrefix(name, prefix)))
}

// editsRequestHeader reports whether r already changes a request header.
func (r *rule) editsRequestHeader(name string) bool {
	return slices.ContainsFunc(r.entries, func(e *tableEntry) bool {
		return coversHeader(e.editedHeader(requestHeadersKey), name)
	})
}

// removeForAllRequests stands in for a rule that sets or removes a request header under a condition
// that is not converted.
func (r *rule) removeForAllRequests(name string, d *directive) {
	if agentManagedHeaders[http.CanonicalHeaderKey(name)] != nil {
		d.addNote(NotConverted, reasonUnsupportedCondition)
		return
	}
	r.editHeader(requestHeadersKey, name, "", false, true, d)
	d.addNote(NotConverted, "its condition has no equivalent; the header is always removed, so that no "+
		"client can set it")
}

// replaceInHeader replaces each match of pattern in a header. known is as in editHeader.
func (r *rule) replaceInHeader(direction, name, pattern, with string, known bool, d *directive) {
	if _, err := regex.Compile(pattern); err != nil || !known {
		d.addNote(NotConverted, "the pattern is not valid RE2 syntax, or the value has no placeholder: "+
			"write regex and replace in "+direction)
		return
	}
	key := direction + "." + tomlString(name)
	for i, e := range r.entries {
		switch {
		case strings.EqualFold(e.key, key): // other rules may share the entry
			key, r.entries[i] = e.key, &tableEntry{e.key, e.value, true, slices.Clip(e.sources)}
		case e.editedHeader(direction) == strings.ToLower(name):
			d.addNote(Approximated, "the values that other rules add are not changed")
		}
	}
	r.addToList(key, fmt.Sprintf("{ regex = %s, replace = %s }", tomlString(patternEscaper.Replace(pattern)), tomlString(with)), d)
}

// matchWholeValue extends the first match of pattern to the whole value.
func matchWholeValue(pattern string) string { return "^.*?(?:" + pattern + ").*$" }

// convertApacheHeader converts Header or RequestHeader. isConditional says that it is inside <If>.
func convertApacheHeader(r *rule, d *directive, isConditional bool) {
	direction, words := responseHeadersKey, &directive{args: d.args}
	if d.name == "requestheader" {
		direction = requestHeadersKey
	}
	if d.matches("*/always */onsuccess") {
		words.args = d.argsFrom(1)
	}
	count := 3
	if words.matches("/unset") {
		count = 2
	} else if words.matches("/edit*") {
		count = 4
	}
	if strings.EqualFold(words.arg(count), "early") {
		words.args = words.args[:count]
	}
	name := strings.TrimSuffix(words.arg(1), ":")
	value, known := translateApacheVariables(strings.TrimPrefix(words.arg(max(count-1, 2)), "expr="))
	known = known && !strings.Contains(value, "%")
	isConditional = isConditional || len(words.args) != count
	switch {
	case isConditional && direction == requestHeadersKey && words.matches("/*set"):
		r.removeForAllRequests(name, d)
	case !isConditional && words.matches("/*set /add /append /merge"):
		r.editHeader(direction, name, value, !words.matches("/*set"), known, d)
	case !isConditional && words.matches("/edit*"):
		pattern, with := words.arg(2), dollarGroup.ReplaceAllString(value, "{value.$1}")
		if words.matches("/edit") && (!strings.HasPrefix(pattern, "^") || hasTopLevelAlternation(pattern)) {
			// Only the first match is replaced, so it has to consume the rest.
			pattern = "(?:" + pattern + ")(?P<rest>.*)"
			with, known = with+"{value.rest}", known && !strings.Contains(with, "{value.0}")
		}
		r.replaceInHeader(direction, name, pattern, with, known, d)
	default:
		d.addNote(NotConverted, reasonHeadersPerRoute)
	}
}

// convertProxyRedirect converts the explicit forms of proxy_redirect, which replace the default.
func (n nginxConverter) convertProxyRedirect(s scope, r *rule) {
	all := s.findInnermost("proxy_redirect")
	hasDefault := slices.ContainsFunc(all, func(d *directive) bool { return d.matches("*/default") })
	for _, d := range all {
		if len(d.args) == 2 {
			with, known := n.translateVariables(d.arg(1))
			pattern, isRegexp := strings.CutPrefix(d.arg(0), "~")
			if isRegexp {
				pattern = matchWholeValue(withIgnoreCase(strings.CutPrefix(pattern, "*")))
			} else {
				pattern, known = "^"+regexp.QuoteMeta(pattern), known && !strings.Contains(pattern, "$")
			}
			r.replaceInHeader(responseHeadersKey, "Location", pattern, dollarGroup.ReplaceAllString(with, "{value.$1}"), known, d)
			if len(all) > 1 {
				d.addNote(Approximated, "each replacement also applies to the result of the previous ones")
			}
		}
		if !hasDefault && d.notConvertedReason() == "" {
			r.set("rewrite_location", "false", d)
		}
	}
}

// convertClearHeaders converts the directives of the headers-more module that remove headers.
func convertClearHeaders(s scope, r *rule) {
	for _, d := range s.findAll("more_clear_input_headers more_clear_headers") {
		direction := responseHeadersKey
		if d.name == "more_clear_input_headers" {
			direction = requestHeadersKey
		}
		for i, name := range d.args {
			if strings.HasPrefix(name, "-") || strings.HasPrefix(d.arg(i-1), "-") {
				d.addNote(Approximated, "the headers are removed for every status and content type")
			} else {
				r.editHeader(direction, strings.TrimRight(name, ": "), "", false, true, d)
			}
		}
	}
}
