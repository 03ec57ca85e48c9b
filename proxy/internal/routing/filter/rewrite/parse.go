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

	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter/template"
	"backhand/proxy/internal/routing/when"
)

// Patterns are the regular expressions of a route. Either may be nil.
type Patterns struct{ Path, Host *regexp.Regexp }

// Target is a parsed template. It is safe for concurrent use.
type Target struct {
	patterns                      Patterns
	seesDecodedPath               bool
	origin, path, query, fragment template.Template // the last two include their delimiter
	fixedText                     string            // with which every path begins
	fixedArguments                [][2]string       // the names and values of query arguments without placeholders
	keepsQuery                    bool
	keepsRest                     bool // the path after the route's prefix is appended
}

// placeholders are those that a target may contain. In its parts, Text is always as written.
var placeholders = []template.Placeholder{
	template.Scheme, template.Host, template.HostPort, template.Port, template.Path, template.URI,
	template.Query, template.PathGroup, template.HostGroup,
}

// ParsePath parses the path and optional query that a member receives.
func ParsePath(source string, patterns Patterns) (*Target, error) {
	if !strings.HasPrefix(source, "/") || strings.Contains(source, "#") {
		return nil, errors.New("the path must begin with / and contain no #")
	}
	return parse(source, patterns, false)
}

// ParseRedirect parses the URL or path of a redirect.
func ParseRedirect(source string, patterns Patterns) (*Target, error) {
	return parse(source, patterns, true)
}

var (
	foreignCapture = regexp.MustCompile(`\$(\d)|\\(\d)`)
	foreignName    = regexp.MustCompile(`\$\w+|%\{\w+\}|%\[\w+\]`)
	invalidEscape  = regexp.MustCompile(`%[[:xdigit:]]?([^[:xdigit:]]|$)`)
	token          = regexp.MustCompile(`\{[^{}]*\}|[/?#]|[^{/?#]+|\{`)
	schemePrefix   = regexp.MustCompile(`^(?i:https?|\{scheme\})://`)
)

func parse(source string, patterns Patterns, isRedirect bool) (*Target, error) {
	switch m := foreignCapture.FindStringSubmatch(source); {
	case m != nil:
		return nil, fmt.Errorf("use {path.%s} instead of %s", m[1]+m[2], m[0])
	case foreignName.MatchString(source):
		return nil, fmt.Errorf("%s is not a placeholder: use a name in braces, such as {path.1} or {host}",
			foreignName.FindString(source))
	case !headers.IsVisible(source) || strings.Contains(source, `\`) || invalidEscape.MatchString(source):
		return nil, errors.New("percent-encode spaces, backslashes, percent signs and non-ASCII " +
			"characters, such as %20")
	}
	t := &Target{patterns: patterns, seesDecodedPath: patterns.Path != nil && when.SeesDecodedPath(patterns.Path.String())}
	section, prefix := &t.path, schemePrefix.FindString(source)
	if prefix != "" {
		section = &t.origin
	}
	for _, word := range token.FindAllString(source[len(prefix):], -1) {
		p, err := parsePart(word, patterns)
		switch {
		case err != nil:
			return nil, err
		case word == "#":
			section = &t.fragment
		case word == "?" && t.fragment == nil:
			section = &t.query
		case section == &t.origin && (word == "/" || (template.Template{p}).Has(template.PathGroup, template.Path, template.URI)):
			section = &t.path
		}
		*section = append(*section, p)
	}
	if err := t.checkOrigin(prefix); err != nil {
		return nil, err
	}
	if strings.HasPrefix(prefix, "{") {
		t.origin = slices.Insert(t.origin, 0, template.Part{Placeholder: template.Scheme}, template.Part{Text: "://"})
	} else if prefix != "" {
		t.origin = slices.Insert(t.origin, 0, template.Part{Text: prefix})
	}
	if err := t.checkPath(); err != nil {
		return nil, err
	}
	t.findFixedParts()
	isComplete := t.query != nil || t.fragment != nil
	t.keepsQuery = t.path.Has(template.URI) || (!isComplete && !(isRedirect && t.path.Has(template.Path)))
	t.keepsRest = patterns.Path == nil && !isComplete && !t.path.Has(template.Path, template.URI)
	if t.path.Has(template.URI) { // it ends the path, and keepsQuery supplies its query
		t.path[len(t.path)-1].Placeholder = template.Path
	}
	return t, nil
}

func parsePart(word string, patterns Patterns) (template.Part, error) {
	if !strings.ContainsAny(word, "{}") {
		return template.Part{Text: word}, nil
	}
	p, known := template.Lookup(strings.TrimSuffix(word[1:], "}"))
	name := "path"
	group := p.Text
	re := patterns.Path
	p.Text = word
	switch {
	case word[0] != '{' || !known || !slices.Contains(placeholders, p.Placeholder):
		return p, fmt.Errorf("unknown placeholder %s: use a capture such as {path.1} or {host.NAME}, "+
			"or one of {scheme}, {host}, {hostport}, {port}, {path}, {query} and {uri}", word)
	case p.Placeholder == template.HostGroup:
		name, re = "host", patterns.Host
	case p.Placeholder != template.PathGroup:
		return p, nil
	}
	if re == nil {
		return p, fmt.Errorf("%s needs a regular expression: set %s_regex", word, name)
	}
	var err error
	p.Group, err = strconv.Atoi(group)
	if err != nil {
		p.Group = re.SubexpIndex(group)
	}
	if p.Group < 0 || p.Group > re.NumSubexp() {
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
	name := slices.DeleteFunc(slices.Clone(t.origin), func(p template.Part) bool { return p.Placeholder == template.Port })
	if n := len(name); n > 0 {
		name[n-1].Text = portSuffix.ReplaceAllString(name[n-1].Text, "")
		if name[n-1].Text == "" {
			name = name[:n-1]
		}
	}
	hasUser := func(p template.Part) bool { return strings.Contains(p.Text, "@") }
	if len(name) == 0 || name.Has(template.Query, template.Scheme) || slices.ContainsFunc(name, hasUser) ||
		(strings.TrimRight(name[len(name)-1].Text, ".-") != name[len(name)-1].Text && t.path[:min(1, len(t.path))].Has(template.PathGroup)) {
		return errors.New("the host may contain only a name, {host}, {hostport}, {port} and captures of host_regex")
	}
	switch last := name[len(name)-1]; {
	case !name.Has(template.HostGroup), last.Placeholder == template.Text && strings.Count(strings.TrimRight(last.Text, "."), ".") >= 2:
	case last.Placeholder == template.HostGroup && !name[:len(name)-1].Has(template.HostGroup) && endsWithGroup(t.patterns.Host, last.Group):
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
	return anchored || ((inner.Op == syntax.OpStar || inner.Op == syntax.OpPlus) &&
		inner.Flags&syntax.NonGreedy == 0 && inner.Sub[0].Op == syntax.OpAnyCharNotNL)
}

func (t *Target) checkPath() error {
	sample := ""
	for i, p := range t.path {
		switch {
		case p.Placeholder == template.Query:
			return errors.New("{query} belongs after a ?")
		case p.Placeholder == template.URI && (i < len(t.path)-1 || t.query != nil):
			return errors.New("{uri} includes the query, so it must end the target: use {path}")
		}
		sample += p.Text
	}
	switch {
	case t.origin == nil && (strings.HasPrefix(sample, "//") ||
		(!strings.HasPrefix(sample, "/") && !t.path[:min(1, len(t.path))].Has(template.PathGroup, template.Path, template.URI))):
		return errors.New(`use a URL such as "https://example.com/{path.1}" or a path such as "/new/{path.1}"`)
	case urlpath.HasDotSegment("/" + sample):
		return errors.New("remove the . and .. segments from the path")
	}
	return nil
}
