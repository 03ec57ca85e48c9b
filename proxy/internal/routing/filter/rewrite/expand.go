package rewrite

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/template"
	"backhand/proxy/internal/routing/when"
)

// URL is an expanded Target. Query and Fragment include their delimiter unless they are empty.
type URL struct{ Origin, Path, Query, Fragment string }

// String joins the parts.
func (u URL) String() string { return u.Origin + u.Path + u.Query + u.Fragment }

// Errors of [Target.Expand].
var (
	ErrHost        = errors.New("the host is missing or has characters that cannot be captured")
	ErrDotSegment  = errors.New("the rewritten path would have a dot segment")
	ErrSplitEscape = errors.New("a capture would split a percent-encoded character")
)

// expansion is the state of one call of Expand.
type expansion struct {
	req        *filter.Request
	host, path capturedText
	err        error
}

// capturedText is the input and the result of regexp.FindStringSubmatchIndex.
type capturedText struct {
	text   string
	bounds []int
}

// Expand returns the target for a request that matches its patterns and the route's path prefix.
// The path begins with exactly one slash.
func (t *Target) Expand(req *filter.Request, prefix string) (URL, error) {
	e := expansion{req: req}
	if re := t.patterns.Host; re != nil {
		name := headers.HostName(req.Host)
		e.host = capturedText{name, re.FindStringSubmatchIndex(name)}
	}
	if t.patterns.Path != nil {
		e.path = t.matchPath(req.Path.Normalized)
	}
	u := URL{
		Origin: e.join(t.origin, template.InOrigin), Path: e.join(t.path, template.InPath),
		Query: e.join(t.query, template.InQuery), Fragment: e.join(t.fragment, template.InQuery),
	}
	if t.keepsRest {
		rest := urlpath.AfterSegments(req.Path.Raw, strings.Count(prefix, "/"))
		if strings.HasPrefix(rest, "/") {
			u.Path = strings.TrimSuffix(u.Path, "/")
		}
		u.Path += string(template.InPath.Append(nil, rest))
	}
	u.Path = "/" + strings.TrimLeft(u.Path, "/")
	if t.keepsQuery {
		u.Query = headers.UnsafeString(req.Head.Query)
	} else if u.Query == "?" {
		u.Query = ""
	}
	if _, name, _ := strings.Cut(u.Origin, "://"); t.origin != nil && (name == "" || name[0] == '.' || name[0] == ':') {
		return URL{}, ErrHost // browsers would read the host from the path
	}
	if e.err == nil && urlpath.HasDotSegment(u.Path) {
		e.err = ErrDotSegment
	}
	return u, e.err
}

// matchPath matches the forms of the path that a condition sees, after the forms that keep its
// parameters. Decoded forms come first, so that a dot matches a whole character.
func (t *Target) matchPath(normalized string) (c capturedText) {
	for _, encoded := range [...]string{normalized, urlpath.WithoutParameters(normalized)} {
		c.text = encoded
		if t.seesDecodedPath {
			c.text = when.DecodePath(encoded)
		}
		c.bounds = t.patterns.Path.FindStringSubmatchIndex(c.text)
		if c.bounds == nil && c.text != encoded {
			c = capturedText{encoded, t.patterns.Path.FindStringSubmatchIndex(encoded)}
		}
		if c.bounds != nil {
			break
		}
	}
	return c
}

// join expands one part of the URL.
func (e *expansion) join(parts template.Template, escaping template.Escaping) string {
	var b []byte
	for i, p := range parts {
		switch p.Placeholder {
		case template.Text:
			if e.req.Query == "" { // drop the separator of an empty {query}
				if i+1 < len(parts) && parts[i+1].Placeholder == template.Query {
					p.Text = strings.TrimSuffix(p.Text, "&")
				} else if i > 0 && parts[i-1].Placeholder == template.Query && string(b) == "?" {
					p.Text = strings.TrimPrefix(p.Text, "&")
				}
			}
		case template.Host, template.HostPort, template.HostGroup:
			e.checkHost(p)
		}
		b = template.Template{p}.Append(b, e.req, template.Options{Capture: e.capture, Escaping: escaping})
	}
	return string(b)
}

// checkHost requires that a value from the host needs no escaping.
func (e *expansion) checkHost(p template.Part) {
	name := template.Template{p}.Append(nil, e.req, template.Options{Capture: e.capture})
	isOdd := func(c byte) bool {
		return !urlpath.IsUnreserved(c) && (p.Placeholder == template.HostGroup || strings.IndexByte(string(template.InOrigin), c) < 0)
	}
	if e.req.Host == "" || slices.ContainsFunc(name, isOdd) {
		e.err = ErrHost
	}
}

// capture returns a group, or "" if it did not take part in the match.
func (e *expansion) capture(p template.Part) string {
	c, group := e.path, p.Group
	if p.Placeholder == template.HostGroup {
		c = e.host
	}
	if c.bounds == nil || c.bounds[2*group] < 0 {
		return ""
	}
	from, to := c.bounds[2*group], c.bounds[2*group+1]
	for _, at := range [...]int{from, to} {
		if strings.Contains(c.text[max(0, at-2):at], "%") {
			e.err = cmp.Or(e.err, ErrSplitEscape)
		}
	}
	return c.text[from:to]
}
