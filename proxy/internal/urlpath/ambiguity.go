package urlpath

import (
	"math/bits"
	"unsafe"
)

// Not all readings of a path are looked at that is long and mixes more than people do: each takes time.
const (
	maxQuirksInLongPath = 4    // ways
	longPathLen         = 1024 // bytes
)

// Find returns the first way, or several, in which the path leads elsewhere, as leads says of each reading; or 0. A reading
// holds until leads returns.
func (p *Path) Find(differs func(path string, w Ways) bool) Ways {
	if p.quirks == 0 {
		return 0
	}
	if other := p.quirks.findCombination(p.Raw, differs); other != 0 {
		return other
	}
	// Tomcat cuts parameters off first, up to the next slash that is one to all, and only then opens others. And a server may get the
	// path from another one that has removed dot segments already, as it reads them.
	for _, before := range [...]string{WithoutParameters(p.Raw), p.Normal} {
		if before == p.Raw {
			continue
		}
		if other := applicableQuirks(before).findCombination(before, differs); other != 0 {
			return other
		}
	}
	return 0
}

func (w Ways) findCombination(path string, differs func(path string, w Ways) bool) Ways {
	if len(path) > longPathLen && bits.OnesCount8(uint8(w)) > maxQuirksInLongPath {
		return w
	}
	b := make([]byte, 0, len(path)+8)
	for other := Ways(1); other <= w; other++ {
		if other&^w != 0 || other.isRedundant() {
			continue
		}
		if b = appendWithQuirks(b[:0], path, other); differs(unsafe.String(unsafe.SliceData(b), len(b)), other) {
			return other
		}
	}
	return 0
}

// isRedundant reports whether fewer of these ways are the same: where no dot segment is removed it does not matter how.
func (w Ways) isRedundant() bool {
	return w&keepDotSegments != 0 && w&(keepEmptySegments|decodeAfterDots) != 0 || w&decodeAfterDots != 0 && w&(decodeSlashes|backslashIsSlash) == 0
}

// maxExcerptLen is how many bytes of a path are cited.
const maxExcerptLen = 80

// Part returns the part of the path that only some read in the first of these ways, encoded as paths are.
func (w Ways) Part(path string) string {
	w &= -w
	before := 0 // where the name before begins
	for i := 0; i < len(path); {
		segment, end := Ways(0).nextSegment(path, i)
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

// excerpt returns a part of a path as an answer can have it.
func excerpt(part string) string {
	b := appendNormalized(nil, part)
	if len(b) > maxExcerptLen {
		return string(b[:maxExcerptLen]) + "..."
	}
	return string(b)
}

// PartAbove returns the part of a path that leads above where it begins.
func PartAbove(path string) string {
	if part := keepDotSegments.Part(path); part != "" {
		return part
	}
	return applicableQuirks(path).Part(path)
}
