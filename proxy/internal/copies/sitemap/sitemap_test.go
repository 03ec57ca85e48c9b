package sitemap

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

var base = &url.URL{Host: "a.test", Path: "/maps/all.xml"}

func describe(r io.Reader) (string, error) {
	var all []string
	err := Read(base, r, func(e Entry) {
		all = append(all, strings.TrimSpace(fmt.Sprint(map[bool]string{true: "+"}[e.IsSitemap], e.URL.RequestURI(), " ", e.Modified)))
	})
	return strings.Join(all, ", "), err
}

func compress(text string) io.Reader {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, _ = io.WriteString(z, text)
	z.Close()
	return &b
}

var examples = []struct{ text, want, err string }{
	{text: "\ufeff\n<?xml version='1.0' encoding='ISO-8859-1'?><urlset><url><loc>\n http://a.test/?a=1&amp;b=2&c </loc></url></urlset>", want: "/?a=1&b=2&c"},
	{text: "<s:urlset><s:url><s:lastmod>2020</s:lastmod><s:loc><![CDATA[http://a.test/ü]]></s:loc></s:url></s:urlset><!-- cached -->", want: "/%C3%BC 2020"},
	{text: "<urlset><url><image:image><image:loc>http://a.test/1.png</image:loc></image:image><loc>http://a.test/a</loc></url></urlset>", want: "/a"},
	{text: "<urlset><url><loc>/a</loc></url><url><loc>b</loc></url><url><loc>file://a/b</loc></url><url/></urlset>", want: "/a, /maps/b"},
	{text: "<sitemapindex><sitemap><loc>https://a.test/1.xml</loc></sitemap></sitemapindex>", want: "+/1.xml"},
	{text: "<rss><channel><link>http://a.test/</link><item><link>http://a.test/a</link></item></channel></rss>", want: "/a"},
	{text: "<feed><entry><link rel='edit' href='http://a.test/edit'/><link href='http://a.test/a'/></entry></feed>", want: "/a"},
	{text: "http://a.test/a\r\n\r\nThe end:\n/b", want: "/a, /b"},
	{text: "<urlset><url><loc>http://a.test/a</loc></url><url><loc>http://a.test/cu", want: "/a", err: "EOF"},
	{text: "<!DOCTYPE html><html>", err: "not a sitemap"},
	{text: "", err: "not a sitemap"},
}

func TestFormats(t *testing.T) {
	for _, e := range examples {
		for _, r := range []io.Reader{strings.NewReader(e.text), compress(e.text)} {
			if got, err := describe(r); got != e.want || !strings.Contains(fmt.Sprint(err), cmp.Or(e.err, "<nil>")) {
				t.Errorf("%q: got %q and %v, want %q and %q", e.text, got, err, e.want, e.err)
			}
		}
	}
}

func TestRobotsNamesSitemaps(t *testing.T) {
	const text = "\ufeffSitemap: http://a.test/a.xml # news\rUser-agent: *\r\n# Sitemap: /old.xml\nSitemap:\nSITEMAP : /b.xml"
	var got []string
	err := Read(base.JoinPath("/../../robots.txt"), strings.NewReader(text), func(e Entry) { got = append(got, fmt.Sprint(e.IsSitemap, e.URL.Path)) })
	if want := []string{"true/a.xml", "true/b.xml"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}

func TestLimits(t *testing.T) {
	for _, tc := range []struct {
		text string
		want error
	}{
		{strings.Repeat("http://a.test/\n", maxEntries), nil},
		{strings.Repeat("http://a.test/\n", maxEntries+1), errTooMany},
		{"<urlset><url><loc>" + strings.Repeat("a", 2*maxToken), errTooLarge},
		{"<urlset>" + strings.Repeat("<a>", maxDepth), errFormat},
		{"http://a.test/" + strings.Repeat(strings.Repeat(" ", 1<<15)+"\n", 1700), errTooLarge},
	} {
		if err := Read(base, strings.NewReader(tc.text), func(Entry) {}); !errors.Is(err, tc.want) {
			t.Errorf("%.30q: got %v, want %v", tc.text, err, tc.want)
		}
	}
}

func TestOnlyImplausibleCompressionIsRefused(t *testing.T) {
	var site strings.Builder
	for i := range maxEntries {
		fmt.Fprintf(&site, "<url><loc>https://a.test/products/%d</loc><lastmod>2024-01-01</lastmod></url>", i)
	}
	for text, want := range map[string]error{site.String(): nil, strings.Repeat("<a/>", 1<<20): errExpands} {
		if err := Read(base, compress("<urlset>"+text+"</urlset>"), func(Entry) {}); !errors.Is(err, want) {
			t.Errorf("%.30q: got %v, want %v", text, err, want)
		}
	}
}

// A line that a broken connection has cut off is another URL.
func TestCutLineIsNoEntry(t *testing.T) {
	got, err := describe(io.MultiReader(strings.NewReader("http://a.test/a\nhttp://a.test/cu"), iotest.ErrReader(io.ErrClosedPipe)))
	if got != "/a" || !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %q and %v", got, err)
	}
}

func FuzzRead(f *testing.F) {
	for _, e := range examples {
		f.Add(e.text)
	}
	f.Add("User-agent: *\nSitemap: /a.xml # news")
	f.Fuzz(func(t *testing.T, text string) {
		for _, file := range []*url.URL{base, base.JoinPath("../robots.txt")} {
			_ = Read(file, strings.NewReader(text), func(e Entry) {
				if e.URL.Host == "" || len(e.Modified) > maxModified || strings.ContainsAny(e.URL.Host+e.URL.RequestURI(), "\r\n\x00") {
					t.Errorf("got %q", e.URL)
				}
			})
		}
	})
}

// The files are the output of WordPress 6.1 and Django 3.2.
func TestFilesOfApplications(t *testing.T) {
	for _, name := range []string{"wordpress-index", "wordpress-pages", "django-index", "django-pages"} {
		text, err := os.ReadFile("testdata/" + name + ".xml")
		if err != nil {
			t.Fatal(err)
		}
		var got, want []string
		for _, m := range regexp.MustCompile(`<(\w+)><loc>(.*?)</loc>(?:<lastmod>(.*?)<)?`).FindAllStringSubmatch(string(text), -1) {
			want = append(want, fmt.Sprint(m[1] == "sitemap", m[2], m[3]))
		}
		err = Read(base, bytes.NewReader(text), func(e Entry) { got = append(got, fmt.Sprint(e.IsSitemap, e.URL.String(), e.Modified)) })
		if err != nil || len(got) == 0 || !slices.Equal(got, want) {
			t.Errorf("%s: got %q and %v, want %q", name, got, err, want)
		}
	}
}
