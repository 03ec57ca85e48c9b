// Package rewrite builds the target of a rewrite or redirect from a template with regular
// expression captures, such as "/v2/posts/{path.2}?user={path.1}".
//
// Captures are client input. Each is escaped for the part of the URL in which it appears, so it
// cannot start another part. A path capture never appears in a host, and a path with a dot segment
// is rejected.
package rewrite

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"

	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/urlpath"
	"backhand/proxy/internal/when"
)

// Patterns are the regular expressions of a route. Either may be nil.
type Patterns struct{ Path, Host *regexp.Regexp }

// Target is a parsed template. It is safe for concurrent use.
type Target struct {
	patterns                      Patterns
	seesDecodedPath               bool
	origin, path, query, fragment []part // the last two include their delimiter
	keepsQuery                    bool
}

type kind uint8

const (
	text kind = iota
	scheme
	host
	hostPort
	port
	hostGroup
	pathGroup
	wholePath
	uri
	query
	restOfPath // follows the route's prefix; it has no placeholder
)

var kindsByName = map[string]kind{
	"scheme": scheme, "host": host, "hostport": hostPort, "port": port, "path": wholePath, "uri": uri, "query": query,
}

// part is literal text or a placeholder.
type part struct {
	kind  kind
	text  string // as written
	group int
}

func hasKind(parts []part, kinds ...kind) bool {
	return slices.ContainsFunc(parts, func(p part) bool { return slices.Contains(kinds, p.kind) })
}

// ParsePath parses the path and optional query that a member receives.
func ParsePath(template string, patterns Patterns) (*Target, error) {
	if !strings.HasPrefix(template, "/") || strings.Contains(template, "#") {
		return nil, errors.New("the path must begin with / and contain no #")
	}
	return parse(template, patterns, false)
}

// ParseRedirect parses the URL or path of a redirect.
func ParseRedirect(template string, patterns Patterns) (*Target, error) {
	return parse(template, patterns, true)
}

var (
	foreignCapture = regexp.MustCompile(`\$(\d)|\\(\d)`)
	foreignName    = regexp.MustCompile(`\$\w+|%\{\w+\}|%\[\w+\]`)
	invalidEscape  = regexp.MustCompile(`%[[:xdigit:]]?([^[:xdigit:]]|$)`)
	token          = regexp.MustCompile(`\{[^{}]*\}|[/?#]|[^{/?#]+|\{`)
	schemePrefix   = regexp.MustCompile(`^(?i:https?|\{scheme\})://`)
)

func parse(template string, patterns Patterns, isRedirect bool) (*Target, error) {
	switch m := foreignCapture.FindStringSubmatch(template); {
	case m != nil:
		return nil, fmt.Errorf("use {path.%s} instead of %s", m[1]+m[2], m[0])
	case foreignName.MatchString(template):
		return nil, fmt.Errorf("%s is not a placeholder: use a name in braces, such as {path.1} or {host}",
			foreignName.FindString(template))
	case !headers.IsVisible(template) || strings.Contains(template, `\`) || invalidEscape.MatchString(template):
		return nil, errors.New("percent-encode spaces, backslashes, percent signs and non-ASCII " +
			"characters, such as %20")
	}
	t := &Target{patterns: patterns, seesDecodedPath: patterns.Path != nil && when.SeesDecodedPath(patterns.Path.String())}
	section, prefix := &t.path, schemePrefix.FindString(template)
	if prefix != "" {
		section = &t.origin
	}
	for _, word := range token.FindAllString(template[len(prefix):], -1) {
		p, err := parsePart(word, patterns)
		switch {
		case err != nil:
			return nil, err
		case word == "#":
			section = &t.fragment
		case word == "?" && t.fragment == nil:
			section = &t.query
		case section == &t.origin && (word == "/" || hasKind([]part{p}, pathGroup, wholePath, uri)):
			section = &t.path
		}
		*section = append(*section, p)
	}
	if err := t.checkOrigin(prefix); err != nil {
		return nil, err
	}
	if strings.HasPrefix(prefix, "{") {
		t.origin = slices.Insert(t.origin, 0, part{kind: scheme}, part{text: "://"})
	} else if prefix != "" {
		t.origin = slices.Insert(t.origin, 0, part{text: prefix})
	}
	if err := t.checkPath(); err != nil {
		return nil, err
	}
	isComplete := t.query != nil || t.fragment != nil
	t.keepsQuery = hasKind(t.path, uri) || !isComplete && !(isRedirect && hasKind(t.path, wholePath))
	if patterns.Path == nil && !isComplete && !hasKind(t.path, wholePath, uri) {
		t.path = append(t.path, part{kind: restOfPath})
	}
	return t, nil
}

func parsePart(word string, patterns Patterns) (part, error) {
	if !strings.ContainsAny(word, "{}") {
		return part{text: word}, nil
	}
	name, group, isGroup := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(word, "{"), "}"), ".")
	p, re := part{kind: pathGroup, text: word}, patterns.Path
	switch {
	case word[0] == '{' && !isGroup && kindsByName[name] != text:
		return part{kind: kindsByName[name], text: word}, nil
	case word[0] != '{' || !isGroup || name != "path" && name != "host":
		return p, fmt.Errorf("unknown placeholder %s: use a capture such as {path.1} or {host.NAME}, "+
			"or one of {scheme}, {host}, {hostport}, {port}, {path}, {query} and {uri}", word)
	case name == "host":
		p.kind, re = hostGroup, patterns.Host
	}
	if re == nil {
		return p, fmt.Errorf("%s needs a regular expression: set %s_regex", word, name)
	}
	var err error
	if p.group, err = strconv.Atoi(group); err != nil {
		p.group = re.SubexpIndex(group)
	}
	if p.group < 0 || p.group > re.NumSubexp() {
		return p, fmt.Errorf("%s_regex has no group for %s: put that part in parentheses", name, word)
	}
	return p, nil
}

var portSuffix = regexp.MustCompile(`:\d*$`)

// checkOrigin requires that a client cannot choose the domain of a redirect.
func (t *Target) checkOrigin(prefix string) error {
	if prefix == "" {
		return nil
	}
	name := slices.DeleteFunc(slices.Clone(t.origin), func(p part) bool { return p.kind == port })
	if n := len(name); n > 0 {
		if name[n-1].text = portSuffix.ReplaceAllString(name[n-1].text, ""); name[n-1].text == "" {
			name = name[:n-1]
		}
	}
	hasUser := func(p part) bool { return strings.Contains(p.text, "@") }
	if len(name) == 0 || hasKind(name, query, scheme) || slices.ContainsFunc(name, hasUser) ||
		strings.TrimRight(name[len(name)-1].text, ".-") != name[len(name)-1].text && hasKind(t.path[:min(1, len(t.path))], pathGroup) {
		return errors.New("the host may contain only a name, {host}, {hostport}, {port} and captures of host_regex")
	}
	switch last := name[len(name)-1]; {
	case !hasKind(name, hostGroup), last.kind == text && strings.Count(strings.TrimRight(last.text, "."), ".") >= 2:
	case last.kind == hostGroup && !hasKind(name[:len(name)-1], hostGroup) && endsWithGroup(t.patterns.Host, last.group):
	default:
		return errors.New("a client could choose the domain: follow the capture with a fixed domain, as " +
			"in {host.1}.example.com, or capture the end of the host, as in ^www\\.(.+)$")
	}
	return nil
}

// endsWithGroup reports whether every match of re ends with the group, at the end of the text.
func endsWithGroup(re *regexp.Regexp, group int) bool {
	tree, err := syntax.Parse(re.String(), syntax.Perl)
	if err != nil || tree.Op != syntax.OpConcat {
		return false
	}
	last, anchored := tree.Sub[len(tree.Sub)-1], false
	if last.Op == syntax.OpEndText {
		last, anchored = tree.Sub[len(tree.Sub)-2], true
	}
	if last.Op != syntax.OpCapture || last.Cap != group {
		return false
	}
	inner := last.Sub[0] // a greedy .* or .+ needs no anchor
	return anchored || (inner.Op == syntax.OpStar || inner.Op == syntax.OpPlus) &&
		inner.Flags&syntax.NonGreedy == 0 && inner.Sub[0].Op == syntax.OpAnyCharNotNL
}

func (t *Target) checkPath() error {
	sample := ""
	for i, p := range t.path {
		switch {
		case p.kind == query:
			return errors.New("{query} belongs after a ?")
		case p.kind == uri && (i < len(t.path)-1 || t.query != nil):
			return errors.New("{uri} includes the query, so it must end the target: use {path}")
		}
		sample += p.text
	}
	switch {
	case t.origin == nil && (strings.HasPrefix(sample, "//") ||
		!strings.HasPrefix(sample, "/") && !hasKind(t.path[:min(1, len(t.path))], pathGroup, wholePath, uri)):
		return errors.New(`use a URL such as "https://example.com/{path.1}" or a path such as "/new/{path.1}"`)
	case urlpath.HasDotSegment("/" + sample):
		return errors.New("remove the . and .. segments from the path")
	}
	return nil
}

// Dir returns the directory that contains every path of the target, without a trailing slash.
func (t *Target) Dir() string {
	fixed := ""
	for _, p := range t.path {
		if p.kind != text {
			break
		}
		fixed += p.text
	}
	return fixed[:max(0, strings.LastIndexByte(fixed, '/'))]
}
