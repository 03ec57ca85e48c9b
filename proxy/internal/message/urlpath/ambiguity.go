package urlpath

import (
	"math/bits"
	"unsafe"
)

// To bound the work, a long path with implausibly many quirks counts as ambiguous unchecked.
const (
	maxQuirksInLongPath = 4
	longPathLen         = 1024 // bytes
)

// FindAmbiguity calls differs for each alternative interpretation, and returns the quirks of the
// first for which it reports true, or 0. The path passed to differs is valid only during the call.
func (p *Path) FindAmbiguity(differs func(path string, w Quirks) bool) Quirks {
	if p.quirks == 0 {
		return 0
	}
	if other := p.quirks.findCombination(p.Raw, differs); other != 0 {
		return other
	}
	// Tomcat strips parameters up to the next literal slash before it decodes other slashes. And a
	// server may receive the path from another one that has already removed dot segments.
	for _, before := range [...]string{WithoutParameters(p.Raw), p.Normalized} {
		if before == p.Raw {
			continue
		}
		if other := applicableQuirks(before).findCombination(before, differs); other != 0 {
			return other
		}
	}
	return 0
}

func (w Quirks) findCombination(path string, differs func(path string, w Quirks) bool) Quirks {
	if len(path) > longPathLen && bits.OnesCount8(uint8(w)) > maxQuirksInLongPath {
		return w
	}
	b := make([]byte, 0, len(path)+8)
	for other := Quirks(1); other <= w; other++ {
		if other&^w != 0 || other.isRedundant() {
			continue
		}
		b = appendWithQuirks(b[:0], path, other)
		if differs(unsafe.String(unsafe.SliceData(b), len(b)), other) {
			return other
		}
	}
	return 0
}

// isRedundant reports whether a subset of these quirks gives the same interpretation. For example,
// if dot segments are kept, the rules for removing them do not matter.
func (w Quirks) isRedundant() bool {
	return (w&keepDotSegments != 0 && w&(keepEmptySegments|decodeAfterDots) != 0) || (w&decodeAfterDots != 0 && w&(decodeSlashes|backslashIsSlash) == 0)
}

// maxExcerptLen limits how many bytes of a path an error message quotes.
const maxExcerptLen = 80

// AmbiguousPart returns the encoded part of path that the first of these quirks makes ambiguous.
func (w Quirks) AmbiguousPart(path string) string {
	w &= -w
	before := 0 // start of the previous named segment
	for i := 0; i < len(path); {
		segment, end := Quirks(0).nextSegment(path, i)
		i = end - len(segment)
		switch k := segmentKind(segment, false); {
		case k == dotDotSegment && w&(keepDotSegments|keepEmptySegments) != 0:
			return excerpt(path[before:end])
		case k == namedSegment && w == stripParameters && segmentKind(segment, true) != namedSegment, w&(decodeSlashes|backslashIsSlash)&applicableQuirks(segment) != 0:
			return excerpt(segment)
		case k == namedSegment:
			before = i
		}
		i = end
	}
	return ""
}

// excerpt encodes and truncates part of a path for use in an error response.
func excerpt(part string) string {
	b := appendNormalized(nil, part)
	if len(b) > maxExcerptLen {
		return string(b[:maxExcerptLen]) + "..."
	}
	return string(b)
}

// PartEscapingRoot returns the part of a path that escapes its root.
func PartEscapingRoot(path string) string {
	if part := keepDotSegments.AmbiguousPart(path); part != "" {
		return part
	}
	return applicableQuirks(path).AmbiguousPart(path)
}
