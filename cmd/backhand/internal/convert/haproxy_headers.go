package convert

import (
	"regexp"
	"slices"
	"strings"
)

// maxHeaderVariants limits the routes into which conditional header rules split one route.
const maxHeaderVariants = 16

const haproxyClientCert = "%[ssl_c_der,base64]"

// joinScopes returns the sections of a and b, each only once.
func joinScopes(a, b scope) scope {
	return a.with(slices.DeleteFunc(slices.Clone(b), func(d *directive) bool { return slices.Contains(a, d) })...)
}

// convertHAProxyHeaders applies the header rules of a frontend and a backend to r. It returns a
// variant of r for each combination of their conditions, the first match of which wins.
func convertHAProxyHeaders(front, back scope, r *rule) []*rule {
	both, variants := joinScopes(front, back), []*rule{r}
	var conditions []string // variant i meets condition j unless bit j of i is set
	var optional []*directive
	for _, d := range slices.Concat(
		both.findAll("reqdel reqidel http-request/*-header http-request/replace-value"),
		joinScopes(back, front).findAll("http-*response/*-header http-*response/replace-value"),
	) {
		own, seen := back, both
		if slices.Contains(front, d.parent) {
			own, seen = front, front
		}
		words, when, acls, ok := splitHAProxyRule(own, d)
		action := newHeaderAction(d, words)
		isNew := when != "" && !slices.Contains(conditions, when)
		apply := action.apply
		switch {
		case ok && when == "":
		case action.matches("/set-header /add-header") && strings.EqualFold(action.arg(1), "X-Forwarded-Proto"):
			when, apply = "", func(r *rule) { r.editHeader(action.direction, action.arg(1), "{scheme}", false, true, d) }
		case !ok || action.direction != requestHeadersKey || testsChangedHeader(seen, d, when) ||
			(isNew && len(variants) == maxHeaderVariants):
			when, apply = "", action.applyWithoutCondition
		default:
			noteACLDifferences(d, acls)
			if isNew {
				conditions, variants = append(conditions, when), splitVariants(variants, when, acls)
			}
			if action.matches("/del-header") && len(words) == 2 {
				optional = append(optional, d)
			}
		}
		j := slices.Index(conditions, when)
		for i, v := range variants {
			if j < 0 || i>>j&1 == 0 {
				apply(v)
			}
		}
	}
	for _, v := range variants {
		convertForwardFor(both, v)
		for _, d := range optional { // tells backhand check that the client's value is intended
			if name := d.arg(1); !v.editsRequestHeader(name) && !agentFilteredHeader.MatchString(name) {
				v.editHeader(requestHeadersKey, name, "{header."+name+"}", false, true, d)
			}
		}
	}
	return variants
}

// agentFilteredHeader matches the headers whose value from a client must not be restored.
var agentFilteredHeader = regexp.MustCompile(`(?i)forwarded|(real|client)-ip|^(proxy|host$|via$|cookie$)`)

// splitVariants returns copies of the rules that also require a condition, followed by the rules.
func splitVariants(rules []*rule, when string, acls []*directive) (split []*rule) {
	for _, r := range rules {
		c := r.clone(r.and(when))
		c.sources = slices.Concat(c.sources, acls)
		split = append(split, c)
	}
	return append(split, rules...)
}

// convertForwardFor converts option forwardfor, which adds its header after all rules have run.
func convertForwardFor(s scope, r *rule) {
	for _, d := range s.findAll("option/forwardfor") {
		if name := d.argAfter("header"); name != "" {
			r.editHeader(requestHeadersKey, name, "{client}", false, true, d)
		} else if r.editsRequestHeader("X-Forwarded-For") {
			r.editHeader(requestHeadersKey, "X-Forwarded-For", "{client}", true, true, d)
		}
		if slices.Contains(d.args, "if-none") || d.argAfter("except") != "" {
			d.addNote(Approximated, "the client's address is always sent: see proxy.trusted_proxies")
		}
	}
}

// headerAction is an HAProxy header rule without its condition.
type headerAction struct {
	*directive // the words of the action
	source     *directive
	direction  string
}

func newHeaderAction(d *directive, words []string) headerAction {
	a := headerAction{&directive{args: words}, d, requestHeadersKey}
	if d.matches("http-*response") {
		a.direction = responseHeadersKey
	} else if d.matches("req*del") { // its pattern is for the whole line
		a.args = []string{"del-header", anyHeaderValue.ReplaceAllString(a.arg(0), "$$"), "-m", "reg"}
	}
	return a
}

var (
	anyHeaderValue    = regexp.MustCompile(`: ?(\.\*\$?)?$`)
	literalNameRegexp = regexp.MustCompile(`^\^([\w-]+)(\$|\.\*\$?)?$`)
	headerPlaceholder = regexp.MustCompile(`\{header\.([\w.-]+)\}`)
)

// deletedHeaders returns the name, or the prefix with *, that del-header removes with -m method.
func deletedHeaders(name, method string) (pattern string, ok bool) {
	switch m := literalNameRegexp.FindStringSubmatch(name); {
	case variableReference.MatchString(name):
	case method == "" || method == "str":
		return name, true
	case method == "beg":
		return name + "*", true
	case method == "reg" && m != nil && m[2] == "$":
		return m[1], true
	case method == "reg" && m != nil:
		return m[1] + "*", true
	}
	return "", false
}

func (a headerAction) apply(r *rule) {
	d := a.source
	name := a.arg(1)
	text := a.arg(len(a.args) - 1)
	value, known := translateHAProxyVariables(text)
	for _, m := range headerPlaceholder.FindAllStringSubmatch(value, -1) {
		known = known && !r.editsRequestHeader(m[1]) // the placeholder has the client's value
	}
	switch isSingleURL := slices.Contains([]string{"host", "location", "destination", "origin"}, strings.ToLower(name)); {
	case a.matches("/del-header"):
		if pattern, ok := deletedHeaders(name, a.argAfter("-m")); ok {
			r.editHeader(a.direction, pattern, "", false, true, d)
		} else {
			reason := "headers are removed only by name or prefix: list them"
			if a.direction == requestHeadersKey {
				d.requireFailClosed(reason)
			} else {
				d.addNote(NotConverted, reason)
			}
		}
	case a.matches("/set-header") && text == haproxyClientCert:
		r.editHeader(a.direction, name, "{client_cert}", false, true, d)
		r.replaceInHeader(a.direction, name, ":", "", true, d)
	case a.matches("/set-header /add-header"):
		r.editHeader(a.direction, name, value, a.matches("/add-header"), known && len(a.args) == 3, d)
	case len(a.args) == 4 && (a.matches("/replace-header") || (a.matches("/replace-value") && isSingleURL)):
		r.replaceInHeader(a.direction, name, matchWholeValue(a.arg(2)), backslashGroup.ReplaceAllString(value, "{value.$1}"), known, d)
	default:
		d.addNote(NotConverted, reasonHeadersPerRoute)
	}
}

// applyWithoutCondition handles a rule whose condition is not converted.
func (a headerAction) applyWithoutCondition(r *rule) {
	switch pattern, ok := deletedHeaders(a.arg(1), a.argAfter("-m")); {
	case a.direction != requestHeadersKey || !a.matches("/set-header /del-header"):
		a.source.addNote(NotConverted, "headers are changed for a whole route: add a route with this condition")
	case ok:
		r.removeForAllRequests(pattern, a.source)
	default:
		a.source.requireFailClosed(reasonUnsupportedCondition)
	}
}
