package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestSitemapNeedsCopiesAndAName(t *testing.T) {
	const route, copies = "[[route]]\npath = '/'\nfarm = 'web'\nsitemap = '/map.xml'\n", "keep_copies = '1h'\n"
	for text, want := range map[string]string{
		route + copies + "host = ['a.test', '*.a.test']":        "[{[a.test] /map.xml}] []",
		"check = '/'\ncheck_host = 'a.test'\n" + route + copies: "[{[a.test] /map.xml}] []",
		route + copies:            "name is not known",
		route + "host = 'a.test'": "without copies",
	} {
		cfg := parseRoutes(t, text)
		if got := fmt.Sprint(cfg.Sitemaps, cfg.Warnings); !strings.Contains(got, want) {
			t.Errorf("%s\ngot %s, want %q", text, got, want)
		}
	}
}
