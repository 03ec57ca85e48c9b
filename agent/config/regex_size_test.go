package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestLargeRegularExpressionsAreRefused(t *testing.T) {
	half := func(letter string) string { return "(" + strings.Repeat(letter, 30) + "){1000}" }
	large := half("a") + half("b")
	for _, setting := range []string{
		"path_regex = '" + large + "'",
		"host_regex = '" + large + "'",
		"path_regex = '" + half("a") + "', host_regex = '" + half("b") + "'",
		"when = 'path matches `" + half("a") + "` || query matches `" + half("b") + "`'",
		"response_headers = { Location = { regex = '" + large + "', replace = 'x' } }",
		"chain = ['byHostname " + large + "']",
		"chain = ['byExpr name matches `" + half("a") + "` || name matches `" + half("b") + "`']",
	} {
		_, err := parseWithRoutes(t, "farm = 'web', "+setting, "", nil)
		if text := fmt.Sprint(err); !strings.HasPrefix(text, "f:3: ") || !strings.Contains(text, "too large") || strings.Contains(text, "RE2") {
			t.Errorf("%s: got %v", setting, err)
		}
	}
}
