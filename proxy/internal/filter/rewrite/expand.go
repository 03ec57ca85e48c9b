package rewrite

import (
	"errors"
	"strings"

	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/urlpath"
	"backhand/proxy/internal/when"
)

// Request is a request that matches the patterns of a Target.
type Request struct {
	Scheme, Port string
	Host         string // as received
	Path         *urlpath.Path
	Rest         string // the part of the raw path after the route's prefix
	Query        string // with its question mark, or ""
}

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
	*Request
	host, path capturedText
	err        error
}

// capturedText is the input and the result of regexp.FindStringSubmatchIndex.
type capturedText struct {
	text   string
	bounds []int
}

// Expand returns the target for a request. The path begins with exactly one slash.
func (t *Target) Expand(req *Request) (URL, error) {
	e := expansion{Request: req}
	if re := t.patterns.Host; re != nil {
		name := headers.HostName(req.Host)
		e.host = capturedText{name, re.FindStringSubmatchIndex(name)}
	}
	if t.patterns.Path != nil {
		e.path = t.matchPath(req.Path.Normalized)
	}
	u := URL{
		Origin: e.join(t.origin, inOrigin), Path: "/" + strings.TrimLeft(e.join(t.path, inPath), "/"),
		Query: e.join(t.query, inQuery), Fragment: e.join(t.fragment, inQuery),
	}
	if t.keepsQuery {
		u.Query = req.Query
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
		if c.text = encoded; t.seesDecodedPath {
			c.text = when.DecodePath(encoded)
		}
		if c.bounds = t.patterns.Path.FindStringSubmatchIndex(c.text); c.bounds == nil && c.text != encoded {
			c = capturedText{encoded, t.patterns.Path.FindStringSubmatchIndex(encoded)}
		}
		if c.bounds != nil {
			break
		}
	}
	return c
}

// The characters, besides the unreserved ones, that a value may contain in each part of a URL.
const (
	inOrigin = ":[]"
	inPath   = "%/!$&'()*+,;=:@"
	inQuery  = "%/!$'()*,:@"
	// nestedURL is for a URL in a query argument, which must survive being decoded once.
	nestedURL = "/!$'()*,:@"
)

func (e *expansion) join(parts []part, allowed string) string {
	var b []byte
	for i, p := range parts {
		switch p.kind {
		case text:
			if e.Query == "" || e.Query == "?" { // drop the separator of an empty {query}
				if i+1 < len(parts) && parts[i+1].kind == query {
					p.text = strings.TrimSuffix(p.text, "&")
				} else if i > 0 && parts[i-1].kind == query && string(b) == "?" {
					p.text = strings.TrimPrefix(p.text, "&")
				}
			}
			b = append(b, p.text...)
		case query:
			b = append(b, strings.TrimPrefix(e.Query, "?")...)
		case wholePath, uri:
			if allowed == inPath {
				b = appendEscaped(b, e.Path.Raw, inPath)
			} else if b = appendEscaped(b, e.Path.Raw, nestedURL); p.kind == uri {
				b = appendEscaped(b, e.Query, nestedURL)
			}
		case restOfPath:
			if strings.HasPrefix(e.Rest, "/") {
				b = []byte(strings.TrimSuffix(string(b), "/"))
			}
			b = appendEscaped(b, e.Rest, inPath)
		default:
			b = appendEscaped(b, e.value(p), allowed)
		}
	}
	return string(b)
}

func (e *expansion) value(p part) string {
	var name string
	switch p.kind {
	case scheme:
		return e.Scheme
	case port:
		return e.Port
	case pathGroup:
		return e.capture(e.path, p.group)
	case hostGroup:
		name = e.capture(e.host, p.group)
	case host:
		name = headers.StripPort(e.Host)
	case hostPort:
		name = e.Host
	}
	isOdd := func(c rune) bool {
		return c > '~' || !urlpath.IsUnreserved(byte(c)) && (p.kind == hostGroup || !strings.ContainsRune(inOrigin, c))
	}
	if e.Host == "" || strings.ContainsFunc(name, isOdd) {
		e.err = ErrHost
	}
	return name
}

// capture returns a group, or "" if it did not take part in the match.
func (e *expansion) capture(c capturedText, group int) string {
	if c.bounds == nil || c.bounds[2*group] < 0 {
		return ""
	}
	from, to := c.bounds[2*group], c.bounds[2*group+1]
	for _, at := range [...]int{from, to} {
		if strings.Contains(c.text[max(0, at-2):at], "%") {
			e.err = ErrSplitEscape
		}
	}
	return c.text[from:to]
}

func appendEscaped(b []byte, s, allowed string) []byte {
	const hex = "0123456789ABCDEF"
	for i := range len(s) {
		if c := s[i]; urlpath.IsUnreserved(c) || strings.IndexByte(allowed, c) >= 0 {
			b = append(b, c)
		} else {
			b = append(b, '%', hex[c>>4], hex[c&15])
		}
	}
	return b
}
