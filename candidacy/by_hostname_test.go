package candidacy_test

import (
	"strings"
	"testing"
)

func TestByHostname(t *testing.T) {
	const mixed = "alpha1\nsun2\nwww3\nphysical wwwapp"
	checkChainCases(t, []chainCase{
		{"matches a substring", mixed, []string{"byHostname ww"}, "www3 wwwapp"},
		{"alternation", mixed, []string{"byHostname (sun|alpha)"}, "alpha1 sun2"},
		{"anchors", mixed, []string{"byHostname ^www[0-9]+$"}, "www3"},
		{"POSIX character classes", mixed, []string{"byHostname [[:alpha:]]2"}, "sun2"},
		{"case-sensitive by default", mixed, []string{"byHostname WWW"}, ""},
		{"case-insensitive with a flag", mixed, []string{"byHostname (?i)WWW"}, "www3 wwwapp"},
		{"no match", mixed, []string{"byHostname none"}, ""},
		{"preserves the order", "www1 load=2\nwww2 load=1\ndb load=0", []string{"byLoad", "byHostname www"}, "www2 www1"},
	})
}

func TestByHostnameRejectsInvalidPatterns(t *testing.T) {
	const usage = " (usage: byHostname REGEXP)"
	checkErrors(t, map[string]string{
		"byHostname":     "byHostname: REGEXP is missing" + usage,
		"byHostname (":   "byHostname: REGEXP is \"(\": error parsing regexp: missing closing ): `(`" + usage,
		"byHostname a b": `byHostname: unexpected argument "b"` + usage,

		"byHostname " + strings.Repeat("a", 257): "byHostname: REGEXP is 257 bytes long, want at most 256" + usage,
	})
}

func Example_byHostname() {
	explain("sun1\nalpha1\nwww1", "byHostname (sun|alpha)")
	// Output:
	// byHostname (sun|alpha)
	//   alpha1
	//   sun1
	//   dropped www1 (does not match)
}
