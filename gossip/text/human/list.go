package human

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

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

// ListClauses sorts all, joins the first maxListedItems, and appends the number of others.
func ListClauses(all []string) string {
	slices.SortFunc(all, CompareNatural)
	text := strings.Join(all[:min(len(all), maxListedItems)], "; ")
	if more := len(all) - maxListedItems; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return text
}

const maxListedItems = 8 // per log line or finding

// List joins at most limit names, and counts the rest: "a, b and 3 more".
func List(names []string, limit int) string {
	return strings.Join(names[:min(len(names), limit)], ", ") + AndMore(len(names)-limit)
}

// AndMore returns the end of a list that leaves out n items: " and 3 more", or "" if n is below 1.
func AndMore(n int) string {
	if n < 1 {
		return ""
	}
	return fmt.Sprintf(" and %d more", n)
}
