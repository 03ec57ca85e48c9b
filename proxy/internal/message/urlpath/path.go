// Package urlpath normalizes request paths and detects paths that servers interpret differently.
//
// Routes match the most common interpretation, which [Normalize] returns. Some servers have parsing
// quirks that could bypass a route's access rules, so the proxy rejects a path that another
// interpretation would give another farm or other access rules (see [Path.FindAmbiguity]).
// contrib/docs/reference/routes.md has examples.
package urlpath

import (
	"bytes"
	"strings"
)

// Quirks is a set of quirks by which a server's path parsing differs from [Normalize].
type Quirks uint8

const (
	decodeSlashes     Quirks = 1 << iota // %2F is a slash: nginx, Caddy, all that decode first
	backslashIsSlash                     // \ and %5C are slashes: IIS
	decodeAfterDots                      // remove dot segments, decode, then repeat: Apache
	stripParameters                      // "..;x" is ".." and ";x" is empty: Java servlets
	keepDotSegments                      // ".." is an ordinary name: prefix-matching servers
	keepEmptySegments                    // "//" holds a segment: RFC 3986, section 5.2.4

	// AllQuirks is the set of all quirks.
	AllQuirks = 2*keepEmptySegments - 1
)

// Path is a request path in raw and normalized form.
type Path struct {
	Raw        string // as received; starts with a slash
	Normalized string // see Normalize
	quirks     Quirks // the quirks that may change its interpretation
}

// Parse parses a raw request path. It does not allocate if the path is already normalized.
func Parse(raw string) Path {
	if isPlain(raw) {
		return Path{Raw: raw, Normalized: raw}
	}
	return Path{raw, NormalizeWith(raw, 0), applicableQuirks(raw)}
}

// IsAmbiguous reports whether the path may have several interpretations.
func (p *Path) IsAmbiguous() bool { return p.quirks != 0 }

// Normalize removes dot segments, merges slashes and decodes unnecessary escapes (RFC 3986, section
// 6.2.2). %2F, %5C and %3B stay encoded, because decoding them would add delimiters.
func Normalize(path string) string {
	if isPlain(path) {
		return path
	}
	return NormalizeWith(path, 0)
}

// isPlain reports whether the path is normalized and unambiguous, as nearly all paths are.
func isPlain(path string) bool {
	before := byte(0)
	for i := range len(path) {
		c := path[i]
		if !validPathByte[c] || (before == '/' && (c == '/' || c == '.' || c == ';')) {
			return false
		}
		before = c
	}
	return true
}

// applicableQuirks returns the quirks that may change the interpretation of path.
func applicableQuirks(path string) (w Quirks) {
	for i := range len(path) {
		switch c, size := decodeByteAt(path, i); {
		case c == '/' && size > 1:
			w |= decodeSlashes
		case c == '\\':
			w |= backslashIsSlash
		}
	}
	separators := w
	for i := 0; i < len(path); {
		var segment string
		segment, i = separators.nextSegment(path, i)
		k := segmentKind(segment, true)
		switch {
		case k == dotDotSegment:
			w |= keepDotSegments
		case k == emptySegment && i < len(path):
			w |= keepEmptySegments
		}
		if k != namedSegment && segmentKind(segment, false) == namedSegment {
			w |= stripParameters
		}
	}
	switch {
	case w&keepDotSegments == 0:
		return w &^ keepEmptySegments
	case separators != 0:
		return w | decodeAfterDots
	}
	return w
}

// NormalizeWith normalizes path as a server with the quirks w would.
func NormalizeWith(path string, w Quirks) string {
	return string(appendWithQuirks(make([]byte, 0, len(path)+8), path, w))
}

// appendWithQuirks is like [NormalizeWith], but writes to b, which must be empty.
func appendWithQuirks(b []byte, path string, w Quirks) []byte {
	if w&decodeAfterDots != 0 {
		separators := w & (decodeSlashes | backslashIsSlash)
		return appendWithQuirks(b, NormalizeWith(path, w&^(separators|decodeAfterDots)), w&^decodeAfterDots)
	}
	for i := 0; i < len(path); {
		var segment string
		segment, i = w.nextSegment(path, i)
		last := i == len(path)
		switch k := segmentKind(segment, w&stripParameters != 0); {
		case k == emptySegment && w&keepEmptySegments != 0 && !last:
			b = append(b, '/')
			continue
		case k == dotDotSegment && w&keepDotSegments == 0:
			b = b[:max(0, bytes.LastIndexByte(b, '/'))]
		case k == namedSegment, k == dotDotSegment:
			b = appendNormalized(append(b, '/'), segment)
			continue
		}
		if last {
			b = append(b, '/')
		}
	}
	if w&keepEmptySegments != 0 {
		// Merge slashes now that the dot segments are resolved.
		return appendWithQuirks(b[:0], string(b), w&keepDotSegments)
	}
	return b
}

// nextSegment returns the raw segment after the separator at path[i], and the offset of its end.
func (w Quirks) nextSegment(path string, i int) (segment string, end int) {
	i += w.separatorLen(path, i)
	end = i
	if w&(decodeSlashes|backslashIsSlash) == 0 {
		if n := strings.IndexByte(path[i:], '/'); n >= 0 {
			return path[i : i+n], i + n
		}
		return path[i:], len(path)
	}
	for end < len(path) && ((validPathByte[path[end]] && path[end] != '/') || w.separatorLen(path, end) == 0) {
		end++
	}
	return path[i:end], end
}

// separatorLen returns the length of the segment separator at path[i], or 0 if there is none.
func (w Quirks) separatorLen(path string, i int) int {
	switch path[i] {
	case '/':
		return 1
	case '\\':
		return int(w & backslashIsSlash / backslashIsSlash)
	case '%':
		if w&(decodeSlashes|backslashIsSlash) == 0 {
			return 0
		}
		c, size := decodeByteAt(path, i)
		if (c == '/' && w&decodeSlashes != 0) || (c == '\\' && w&backslashIsSlash != 0) {
			return size
		}
	}
	return 0
}

// Segment kinds. The first three equal the segment's number of dots.
const (
	emptySegment = iota
	dotSegment
	dotDotSegment
	namedSegment
)

// segmentKind classifies a segment. With stripParams it ignores everything from the first ";".
func segmentKind(segment string, stripParams bool) int {
	dots := 0
	for i := 0; i < len(segment); {
		c, size := decodeByteAt(segment, i)
		if c == ';' && stripParams {
			break
		}
		if c != '.' || dots == dotDotSegment {
			return namedSegment
		}
		dots++
		i += size
	}
	return dots
}

// EscapesRoot reports whether ".." segments escape the path's root under any interpretation.
func EscapesRoot(path string) bool {
	w := applicableQuirks(path)
	if w&keepDotSegments == 0 {
		return false
	}
	last := ""
	if w&decodeAfterDots != 0 {
		last = NormalizeWith(path, 0)
	}
	stripped := WithoutParameters(path) // see Path.FindAmbiguity
	for slashes := range decodeSlashes | backslashIsSlash + 1 {
		if slashes&^w == 0 && (slashes.escapesRoot(path) || slashes.escapesRoot(last) || slashes.escapesRoot(stripped)) {
			return true
		}
	}
	return false
}

// escapesRoot is like [EscapesRoot] for the separators in w. It treats "..;x" as "..".
func (w Quirks) escapesRoot(path string) bool {
	depth := 0
	for i := 0; i < len(path); {
		var segment string
		segment, i = w.nextSegment(path, i)
		switch segmentKind(segment, true) {
		case namedSegment:
			depth++
		case dotDotSegment:
			depth--
			if depth < 0 {
				return true
			}
		}
	}
	return false
}

// HasDotSegment reports whether a path has a "." or ".." segment under any interpretation.
func HasDotSegment(path string) bool {
	for i := 0; i < len(path); {
		var segment string
		segment, i = (decodeSlashes | backslashIsSlash).nextSegment(path, i)
		if k := segmentKind(segment, true); k == dotSegment || k == dotDotSegment {
			return true
		}
	}
	return false
}

// NormalizeWithSeparators is like [Normalize], but treats %2F and backslashes as slashes.
func NormalizeWithSeparators(path string) string {
	return NormalizeWith(path, decodeSlashes|backslashIsSlash)
}

// AfterSegments returns the rest of a raw path after the given number of named segments. Empty and
// "." segments are not counted. The parameters of the last skipped segment are part of the result.
func AfterSegments(path string, names int) string {
	i := 0
	for names > 0 && i < len(path) {
		segment, end := Quirks(0).nextSegment(path, i)
		i = end
		if segmentKind(segment, false) != namedSegment {
			continue
		}
		names--
		if names == 0 {
			if n := strings.IndexByte(segment, ';'); n >= 0 {
				i -= len(segment) - n
			}
		}
	}
	return path[i:]
}

// TrimLeadingEmptySegments drops leading empty and "." segments: "//x" often parses as a host.
func TrimLeadingEmptySegments(path string) string {
	for path != "" {
		segment, end := Quirks(0).nextSegment(path, 0)
		if end == len(path) || segmentKind(segment, false) > dotSegment {
			break
		}
		path = path[end:]
	}
	return path
}

// WithoutParameters removes the semicolon parameters of each segment: "/a;b=c/d" becomes "/a/d".
func WithoutParameters(path string) string {
	at := strings.IndexByte(path, ';')
	if at < 0 {
		return path
	}
	b := make([]byte, 0, len(path))
	for at >= 0 {
		b, path = append(b, path[:at]...), path[at:]
		at = strings.IndexByte(path, '/')
		if at < 0 {
			return string(b)
		}
		path = path[at:]
		at = strings.IndexByte(path, ';')
	}
	return string(append(b, path...))
}

// IsCleanPrefix reports whether to is absolute, encoded and has no dot segments.
func IsCleanPrefix(to string) bool {
	if !strings.HasPrefix(to, "/") {
		return false
	}
	for i := range len(to) {
		if _, size := decodeByteAt(to, i); !validPathByte[to[i]] && size == 1 {
			return false
		}
	}
	for i := 0; i < len(to); {
		var segment string
		segment, i = Quirks(0).nextSegment(to, i)
		if k := segmentKind(segment, false); k == dotSegment || k == dotDotSegment {
			return false
		}
	}
	return true
}

// NormalizePrefix reinterprets a normalized prefix (no trailing slash) with the separators in w.
func (w Quirks) NormalizePrefix(prefix string) string {
	w &= decodeSlashes | backslashIsSlash
	if w == 0 || strings.IndexByte(prefix, '%') < 0 {
		return prefix
	}
	return strings.TrimRight(NormalizeWith(prefix, w), "/")
}

// ACMEChallenge is the prefix of ACME http-01 challenges (RFC 8555, section 8.3).
const ACMEChallenge = "/.well-known/acme-challenge/"
