// Package urlpath reads the path of a request in all the ways in which servers do.
//
// Routes are found by the path as most read it who serve it: Normal. Some read it otherwise, and a route may fence
// something off. So a path that leads elsewhere in another reading is refused (see [Path.Find]). contrib/docs/urls.md tells what
// becomes of which path.
package urlpath

import (
	"bytes"
	"strings"
)

// Ways are those in which some read a path otherwise than Normal. Any of them may come together.
type Ways uint8

const (
	decodeSlashes     Ways = 1 << iota // %2F is a slash: to nginx and Caddy, and to all who decode a path before they part it
	backslashIsSlash                   // \ and %5C are slashes: to IIS
	decodeAfterDots                    // they become so when dot segments were removed, and then that is done again: Apache
	stripParameters                    // "..;x" is "..", and ";x" nothing: to Java servlets
	keepDotSegments                    // ".." is a name: to all who look only at how a path begins
	keepEmptySegments                  // "//" holds a segment, which ".." removes: RFC 3986, section 5.2.4

	// AllWays is all of them together.
	AllWays = 2*keepEmptySegments - 1
)

// Path is the path of a request, and how it reads.
type Path struct {
	Raw    string // as it came, with a slash at its beginning
	Normal string // as Normal has it
	quirks Ways   // in which it may be read besides
}

// Read reads a path as it came. A plain one costs no memory.
func Read(raw string) Path {
	if isPlain(raw) {
		return Path{Raw: raw, Normal: raw}
	}
	return Path{raw, ReadAs(raw, 0), applicableQuirks(raw)}
}

// Normal returns the path without dot segments, with one slash for several, and with decoded what means the same so (RFC
// 3986, section 6.2.2). %2F, %5C and %3B stay: decoded, they would part it.
func Normal(path string) string {
	if isPlain(path) {
		return path
	}
	return ReadAs(path, 0)
}

// isPlain reports whether there is one way only to read the path, and nothing to change; that of nearly every request is so.
func isPlain(path string) bool {
	before := byte(0)
	for i := range len(path) {
		c := path[i]
		if !validPathByte[c] || before == '/' && (c == '/' || c == '.' || c == ';') {
			return false
		}
		before = c
	}
	return true
}

// applicableQuirks returns in which ways the path may be read otherwise than as Normal has it.
func applicableQuirks(path string) (w Ways) {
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

// ReadAs returns the path as it reads to those who differ from Normal in these ways.
func ReadAs(path string, w Ways) string {
	return string(appendWithQuirks(make([]byte, 0, len(path)+8), path, w))
}

// appendWithQuirks is ReadAs, into b, which is empty.
func appendWithQuirks(b []byte, path string, w Ways) []byte {
	if w&decodeAfterDots != 0 {
		separators := w & (decodeSlashes | backslashIsSlash)
		return appendWithQuirks(b, ReadAs(path, w&^(separators|decodeAfterDots)), w&^decodeAfterDots)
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
		return appendWithQuirks(b[:0], string(b), w&keepDotSegments) // they are one where there is no dot segment any more
	}
	return b
}

// nextSegment returns the segment behind the slash with which path[i:] begins, as it came, and where the nextSegment slash is, or the end.
func (w Ways) nextSegment(path string, i int) (segment string, end int) {
	i += w.separatorLen(path, i)
	end = i
	if w&(decodeSlashes|backslashIsSlash) == 0 {
		if n := strings.IndexByte(path[i:], '/'); n >= 0 {
			return path[i : i+n], i + n
		}
		return path[i:], len(path)
	}
	for end < len(path) && (validPathByte[path[end]] && path[end] != '/' || w.separatorLen(path, end) == 0) {
		end++
	}
	return path[i:end], end
}

// separatorLen returns how many bytes a slash takes there; 0: there is none.
func (w Ways) separatorLen(path string, i int) int {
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
		if c == '/' && w&decodeSlashes != 0 || c == '\\' && w&backslashIsSlash != 0 {
			return size
		}
	}
	return 0
}

// What a segment is.
const (
	emptySegment  = iota // empty
	dotSegment           // "."
	dotDotSegment        // ".."
	namedSegment
)

// segmentKind returns what a segment is. cut: its parameters do not count.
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

// Climbs reports whether a path leads above where it begins, for any who reads it.
func Climbs(path string) bool {
	w := applicableQuirks(path)
	if w&keepDotSegments == 0 {
		return false
	}
	last := ""
	if w&decodeAfterDots != 0 {
		last = ReadAs(path, 0)
	}
	stripped := WithoutParameters(path) // see Path.Find
	for slashes := range decodeSlashes | backslashIsSlash + 1 {
		if slashes&^w == 0 && (slashes.escapesRoot(path) || slashes.escapesRoot(last) || slashes.escapesRoot(stripped)) {
			return true
		}
	}
	return false
}

// escapesRoot is that for those to whom these are slashes. They take whatever may be "..", for it.
func (w Ways) escapesRoot(path string) bool {
	depth := 0
	for i := 0; i < len(path); {
		var segment string
		segment, i = w.nextSegment(path, i)
		switch segmentKind(segment, true) {
		case namedSegment:
			depth++
		case dotDotSegment:
			if depth--; depth < 0 {
				return true
			}
		}
	}
	return false
}

// Behind returns what of a path, as it came, stands behind its first names: slashes and single dots before them are not counted.
// The parameters of the last one are behind it.
func Behind(path string, names int) string {
	i := 0
	for names > 0 && i < len(path) {
		segment, end := Ways(0).nextSegment(path, i)
		if i = end; segmentKind(segment, false) != namedSegment {
			continue
		}
		if names--; names == 0 {
			if n := strings.IndexByte(segment, ';'); n >= 0 {
				i -= len(segment) - n
			}
		}
	}
	return path[i:]
}

// FromFirstName returns the path without slashes and single dots before its first name: "//x" reads as a host in many places.
func FromFirstName(path string) string {
	for path != "" {
		segment, end := Ways(0).nextSegment(path, 0)
		if end == len(path) || segmentKind(segment, false) > dotSegment {
			break
		}
		path = path[end:]
	}
	return path
}

// WithoutParameters returns a path without what stands behind a semicolon in its segments: "/a;b=c/d" is "/a/d".
func WithoutParameters(path string) string {
	at := strings.IndexByte(path, ';')
	if at < 0 {
		return path
	}
	b := make([]byte, 0, len(path))
	for at >= 0 {
		b, path = append(b, path[:at]...), path[at:]
		if at = strings.IndexByte(path, '/'); at < 0 {
			return string(b)
		}
		path = path[at:]
		at = strings.IndexByte(path, ';')
	}
	return string(append(b, path...))
}

// IsClean reports whether a path can take the place of a prefix: as it stands in request lines, and without dot segments.
func IsClean(to string) bool {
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
		segment, i = Ways(0).nextSegment(to, i)
		if k := segmentKind(segment, false); k == dotSegment || k == dotDotSegment {
			return false
		}
	}
	return true
}

// Prefix returns a prefix, as Normal has it and without a slash at its end, as they read it to whom more than the slash is a slash.
func (w Ways) Prefix(prefix string) string {
	w &= decodeSlashes | backslashIsSlash
	if w == 0 || strings.IndexByte(prefix, '%') < 0 {
		return prefix
	}
	return strings.TrimRight(ReadAs(prefix, w), "/")
}
