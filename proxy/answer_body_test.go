package proxy

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"backhand/proxy/route"
)

const matrixServer = `{"m.server": "{host}:443"}` + "\n"

func siteWithBodies(l *lab) *Settings {
	responses := errorPageRules(l.t, "site", "4xx")
	responses.Compress, responses.CompressMinSize = []string{"gzip"}, 1
	return &Settings{Responses: responses, Routes: l.routes(
		route.Route{Farm: "web", Chain: l.chain()},
		route.Route{
			Path: "/matrix", Answer: 200,
			Body: matrixServer, ContentType: "application/json",
			ResponseFields: []route.Field{{Name: "Access-Control-Allow-Origin", Value: "*"}},
		},
		route.Route{
			Path: "/retyped", Answer: 200,
			Body: "a", ResponseFields: []route.Field{{Name: "Content-Type", Value: "text/css"}},
		},
		route.Route{Path: "/gone", Answer: 410, Body: "gone"},
		route.Route{Path: "/empty", Answer: 404, ContentType: "text/plain"},
		route.Route{Path: "/private", Answer: 200, Body: "secret", Allow: []netip.Prefix{}},
		route.Route{Path: "/closed", Answer: 403, Body: "closed"},
		route.Route{Path: "/closed/inner", Answer: 200, Body: "secret"},
	)}
}

func TestAnswerBody(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serveAgent("front", frontAddr, siteWithBodies(l))
		const plain = "text/plain; charset=utf-8"
		for _, tc := range []struct {
			request                   string
			status                    int
			body, contentType, header string
		}{
			{rawRequest("GET", "/matrix"), 200, matrixServer, "application/json", "Access-Control-Allow-Origin: *"},
			{rawRequest("HEAD", "/matrix"), 200, "", "application/json", fmt.Sprint("Content-Length: ", len(matrixServer))},
			{rawRequest("GET", "/matrix", "Accept-Encoding: gzip"), 200, matrixServer, "application/json", "Content-Encoding: "},
			{rawRequest("GET", "/matrix", "Range: bytes=0-1"), 200, matrixServer, "application/json", "Cache-Control: "},
			{rawRequest("GET", "/retyped"), 200, "a", "text/css", ""},
			{rawRequest("GET", "/gone"), 410, "gone", plain, ""},
			{rawRequest("GET", "/empty"), 404, "", "text/plain", "Content-Length: 0"},
			{rawRequest("GET", "/private"), 403, "site 4xx", "text/html; charset=utf-8", ""},
			{rawRequest("GET", "/closed/inner"), 403, "closed", plain, ""},
		} {
			r := l.send(tc.request)
			name, value, _ := strings.Cut(tc.header, ": ")
			if r.StatusCode != tc.status || r.body != tc.body || r.Header.Get(name) != value ||
				strings.Join(r.Header["Content-Type"], ",") != tc.contentType {
				t.Errorf("%q: got %d %q with %v", tc.request, r.StatusCode, r.body, r.Header)
			}
			if o := l.outcome(); o.Bytes != int64(len(r.body)) {
				t.Errorf("%q: logged with %d bytes", tc.request, o.Bytes)
			}
		}
		res, err := (&http.Client{Transport: l.h2cClient()}).Get("http://example.com/matrix")
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if body, err := io.ReadAll(res.Body); string(body) != matrixServer || err != nil ||
			res.Header.Get("Content-Type") != "application/json" {
			t.Errorf("over HTTP/2: got %q with %v, %v", body, res.Header, err)
		}
	})
}

func TestExplainShowsAnswerBody(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		h := l.serveAgent("front", frontAddr, siteWithBodies(l))
		for target, want := range map[string]string{
			"/matrix":       "{body 27 bytes of application/json route /matrix}",
			"/closed/inner": "{body 6 bytes of text/plain; charset=utf-8 route /closed}",
		} {
			got := fmt.Sprint(h.Explain(Question{Host: "a", Target: target}).Rules)
			if !strings.Contains(got, want) || strings.Count(got, "{body") != 1 {
				t.Errorf("%s: got %s, want only %s", target, got, want)
			}
		}
	})
}

func TestInvalidAnswerBodyIsRejected(t *testing.T) {
	for _, r := range []route.Route{
		{Body: "a"},
		{Answer: 204, Body: "a"},
		{Answer: 304, Body: "a"},
		{Answer: 302, Redirect: "/b", Body: "a"},
		{Answer: 200, ContentType: "a/b\r\nC: d"},
	} {
		if _, err := NewRoutes([]route.Route{r}); err == nil {
			t.Errorf("%+v is accepted", r)
		}
	}
}

// Adding a response body to an answer rule must not change the digest of the access rules. Older
// agents lack the body setting, and their digests must still match those of this version.
func TestAnswerBodyKeepsAccessDigest(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		digest := func(body string) uint16 {
			return (&Settings{Listeners: []Listener{{}}, Routes: l.routes(
				route.Route{Farm: "web", Chain: l.chain()}, route.Route{Path: "/a", Answer: 403, Body: body},
			)}).AccessDigests()["web"]
		}
		if with, without := digest("no"), digest(""); with != without || with == 0 {
			t.Errorf("the digest is %d with a body and %d without", with, without)
		}
	})
}
