package status

import (
	"cmp"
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

// CompareNatural compares names or versions in natural order, so that www2 sorts before www10, and
// v1.9 before v1.10.
func CompareNatural(a, b string) int {
	digits := func(s string) (n int) {
		for n < len(s) && '0' <= s[n] && s[n] <= '9' {
			n++
		}
		return n
	}
	for a != "" && b != "" {
		i, j := digits(a), digits(b)
		if i == 0 || j == 0 {
			i, j = 1, 1
		}
		if c := cmp.Or(i-j, strings.Compare(a[:i], b[:j])); c != 0 {
			return c
		}
		a, b = a[i:], b[j:]
	}
	return len(a) - len(b)
}
