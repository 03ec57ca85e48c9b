package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"backhand/proxy"
)

func TestSitemapThatIsTooLongForTheSample(t *testing.T) {
	text := "<urlset>" + strings.Repeat("<url><loc>/a</loc></url><url><loc>/b?c=$</loc></url>", 1<<20/50) +
		"<url><loc>/late</loc></url></urlset>"
	got := proxy.SamplePages(func(*url.URL) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(text))}, nil
	})
	if fmt.Sprint(got) != "[[/a]]" {
		t.Errorf("got %q", got)
	}
}

func TestPickReplacesAPageByOneOfItsKind(t *testing.T) {
	sample := proxy.PageSample{{"/second/", "/third/"}, {"/", "/about/", "/contact/"}, {"/tag/a/", "/tag/b/"}}
	for _, tc := range []struct{ kept, dead, want string }{
		{"", "", "[/second/ /about/ /tag/a/]"},
		{"/ /about/ /tag/a/", "/hello-world/", "[/second/]"},
		{"/", "/tag/a/", "[/tag/b/ /second/ /about/]"},
		{"/third/ /contact/ /tag/b/", "/cart", "[]"},
	} {
		if got := fmt.Sprint(sample.Pick(strings.Fields(tc.kept), strings.Fields(tc.dead))); got != tc.want {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
}
