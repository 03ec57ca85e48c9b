package status

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// commonAffixLengths returns the byte lengths of the prefix (up to a separator) and the suffix
// (from a dot) that long names share. It reduces shop-web-01.example.org and
// shop-web-02.example.org to 01 and 02.
func commonAffixLengths(names []string) (prefixLen, suffixLen int) {
	if len(names) < 2 || !slices.ContainsFunc(names, func(name string) bool { return utf8.RuneCountInString(name) > 10 }) {
		return 0, 0
	}
	all := func(has func(name string) bool) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return !has(name) })
	}
	first := names[0]
	if i := strings.IndexByte(first, '.'); i > 0 && all(func(name string) bool { return strings.HasSuffix(name, first[i:]) }) {
		suffixLen = len(first) - i
	}
	for i, c := range first {
		if strings.ContainsRune("-_.", c) && all(func(name string) bool { return len(name) > i+1+suffixLen && strings.HasPrefix(name, first[:i+1]) }) {
			prefixLen = i + 1
		}
	}
	return prefixLen, suffixLen
}
