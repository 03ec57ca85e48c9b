package proxy

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/errorpage"
	"backhand/proxy/route"
)

// errorPageRules returns response rules with an error page for each key. The body of each page
// consists of the given name and the key.
func errorPageRules(t *testing.T, name string, keys ...string) *route.ResponseRules {
	r := &route.ResponseRules{ErrorPages: map[string]*errorpage.Page{}}
	for _, key := range keys {
		page, err := NewErrorPage("/"+name+".html", []byte(name+" "+key))
		if err != nil {
			t.Fatal(err)
		}
		r.ErrorPages[key] = page
	}
	return r
}

func siteWithPages(l *lab) *Settings {
	rules := func(r *route.ResponseRules) route.Rules { return route.Rules{Responses: r} }
	return &Settings{Responses: errorPageRules(l.t, "site", "4xx", "5xx", "504"), Routes: l.routes(
		route.Route{Farm: "web", Chain: l.chain()},
		route.Route{Path: "/empty", Farm: "none", Chain: l.chain()},
		route.Route{
			Path: "/maintenance", Answer: 503,
			Responses: errorPageRules(l.t, "route", "5xx"), ResponseFields: []route.Field{{Name: "Retry-After", Value: "600"}},
		},
		route.Route{Path: "/ping", Answer: 200},
		route.Route{Path: "/denied", Allow: []netip.Prefix{}},
		route.Route{Path: "/login", Users: "/nonexistent"},
		route.Route{Path: "/empty/api", Rules: rules(&route.ResponseRules{ErrorPages: map[string]*errorpage.Page{"5xx": nil}})},
		route.Route{Path: "/intercept", Rules: rules(&route.ResponseRules{InterceptErrors: new(true)})},
		route.Route{Path: "/intercept/not", Rules: rules(&route.ResponseRules{InterceptErrors: new(false)})},
	), Listeners: []Listener{{BehindTLS: true}}, ResponseHead: time.Hour}
}

func failingServer(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/hang" {
		<-r.Context().Done()
		return
	}
	for name, value := range map[string]string{
		"Retry-After": "7", "Set-Cookie": "a=b", "ETag": `"e"`, "Content-Encoding": "br", "Cache-Control": "max-age=60",
	} {
		w.Header().Set(name, value)
	}
	status, _ := strconv.Atoi(r.FormValue("status"))
	w.WriteHeader(status)
	_, _ = io.WriteString(w, "member")
	if r.FormValue("endless") != "" {
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}
}

func TestErrorPages(t *testing.T) {
	forEachTopology(t, siteWithPages, failingServer, func(t *testing.T, l *lab) {
		for _, tc := range []struct {
			request      string
			status       int
			body, header string
		}{
			{rawRequest("GET", "/empty"), 503, "site 5xx", "Retry-After: 1"},
			{rawRequest("GET", "/maintenance"), 503, "route 5xx", "Retry-After: 600"},
			{rawRequest("HEAD", "/maintenance"), 503, "", "Content-Length: 9"},
			{rawRequest("GET", "/denied"), 403, "site 4xx", ""},
			{rawRequest("GET", "/login"), 401, "site 4xx", `Www-Authenticate: Basic realm="Restricted", charset="UTF-8"`},
			{rawRequest("GET", "/", "no header"), 400, "site 4xx", ""},
			{rawRequest("GET", "/ping"), 200, "", ""},
			{rawRequest("GET", "/empty/api"), 503, "No member of farm \"none\" is available.\n", ""},
			{rawRequest("POST", "/empty", "Content-Type: application/grpc"), 503, "No member of farm \"none\" is available.\n", ""},
			{rawRequest("GET", "/?status=500"), 500, "member", ""},
			{rawRequest("GET", "/intercept?status=404"), 404, "member", ""},
			{rawRequest("GET", "/intercept/not?status=503"), 503, "member", ""},
			{rawRequest("GET", "/intercept?status=503"), 503, "site 5xx", "Retry-After: 7"},
			{rawRequest("HEAD", "/intercept?status=500"), 500, "", "Content-Length: 8"},
			{rawRequest("GET", "/intercept?status=501&endless=1"), 501, "site 5xx", "Set-Cookie: a=b"},
			// With two agents, the member's agent times out before the front does, and generates
			// the 504.
			{rawRequest("GET", "/hang"), 504, "site 504", ""},
		} {
			r := l.send(tc.request)
			name, value, _ := strings.Cut(tc.header, ": ")
			if r.StatusCode != tc.status || withoutRequestID(r.body) != tc.body || r.Header.Get(name) != value {
				t.Errorf("%q: got %d %q with %v", tc.request, r.StatusCode, r.body, r.Header)
			}
			got := fmt.Sprint(r.Header["Content-Type"], r.Header["Cache-Control"], r.Header["Etag"], r.Header["Content-Encoding"])
			if isPage := strings.HasPrefix(r.body, "site") || strings.HasPrefix(r.body, "route"); isPage &&
				got != "[text/html; charset=utf-8] [no-store] [] []" {
				t.Errorf("%q: the page has the headers %v", tc.request, r.Header)
			}
			if o := l.outcome(); o.Status != tc.status || o.Bytes != int64(len(r.body)) {
				t.Errorf("%q: logged as %d with %d bytes", tc.request, o.Status, o.Bytes)
			}
		}
	})
}

func TestInterceptedErrorKeepsConnectionsAndCounts(t *testing.T) {
	forEachTopology(t, siteWithPages, failingServer, func(t *testing.T, l *lab) {
		for range 3 {
			res, err := (&http.Client{Transport: l.h2cClient()}).Get("http://example.com/intercept?status=500")
			if err != nil {
				t.Fatal(err)
			}
			if body, err := io.ReadAll(res.Body); string(body) != "site 5xx" || err != nil {
				t.Errorf("got %q, %v", body, err)
			}
			_ = res.Body.Close()
		}
		if n, live := l.net.DialCount(localOriginAddr), l.outcome().Member.Live; n != 1 || live.Outstanding() != 0 {
			t.Errorf("%d connections to the web server, and %d requests in flight", n, live.Outstanding())
		}
	})
}

func TestForwardStatus(t *testing.T) {
	for _, status := range []int{0, 503} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve(localOriginAddr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == "POST" {
					w.WriteHeader(http.StatusMethodNotAllowed)
					return
				}
				if r.ContentLength != 0 {
					t.Errorf("the request for the page has a body of %d bytes", r.ContentLength)
				}
				w.Header().Set("Cache-Control", "max-age=60")
				w.Header().Set("ETag", `"e"`)
				http.ServeContent(w, r, "", time.Time{}, strings.NewReader("sorry"))
			}))
			l.farms = []node.FarmInfo{farmInfo("web", node.Standing{}, "", "http://"+localOriginAddr+"/sorry.html")}
			s := l.webSite()
			s.ForwardStatus, s.Responses = map[string]int{"web": status}, errorPageRules(t, "site", "5xx")
			s.Responses.InterceptErrors = new(true)
			l.serveAgent("front", frontAddr, s)
			for req, unchanged := range map[string]int{
				rawRequest("GET", "/"): 200, rawRequest("GET", "/", `If-None-Match: "e"`): 304,
				rawRequest("GET", "/", "Range: bytes=1-"): 206, rawRequest("POST", "/", "Content-Length: 1") + "a": 405,
				rawRequest("POST", "/", "Transfer-Encoding: chunked") + "1\na\n0\n\n":           405,
				rawRequest("POST", "/", "Content-Length: 100000") + strings.Repeat("a", 100000): 405,
			} {
				r := l.send(req)
				if r.StatusCode != cmp.Or(status, unchanged) || l.outcome().Status != r.StatusCode || (status != 0 &&
					fmt.Sprint(r.Status, r.Header["Cache-Control"], r.Header["Etag"], r.body) != "503 Service Unavailable[no-store] []sorry") {
					t.Errorf("forward_status %d, %q: got %s %q with %v", status, req, r.Status, r.body, r.Header)
				}
			}
		})
	}
}

func TestExplainShowsResponseRules(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s := siteWithPages(l)
		s.Responses.Compress, s.Responses.CompressTypes = []string{"gzip"}, []string{"text/*"}
		s.ForwardStatus = map[string]int{"web": 503}
		h := l.serveAgent("front", frontAddr, s)
		for target, want := range map[string]string{
			"/maintenance": "[{error_pages 4xx: /site.html proxy} {error_pages 5xx: /route.html route /maintenance}]",
			"/intercept": "{error_pages 504: /site.html proxy} {error_pages 5xx: /site.html proxy} " +
				"{intercept_errors true route /intercept} {forward_status 503 farm web} {compress gzip proxy} " +
				"{compress_types text/* proxy} {compress_min_size 1KiB proxy}]",
			"/empty/api": "{error_pages 5xx: (built-in) route /empty/api}",
		} {
			if got := fmt.Sprint(h.Explain(Question{Host: "a", Target: target}).Rules); !strings.Contains(got, strings.TrimPrefix(want, "[")) {
				t.Errorf("%s: got %s, want %s", target, got, want)
			}
		}
	})
}

func TestInterceptedStatuses(t *testing.T) {
	intercept := func(statuses ...string) route.Rules {
		return route.Rules{Responses: &route.ResponseRules{InterceptErrors: new(true), InterceptStatuses: statuses}}
	}
	site := func(l *lab) *Settings {
		return &Settings{Responses: errorPageRules(l.t, "site", "4xx", "5xx"), Routes: l.routes(
			route.Route{Farm: "web", Chain: l.chain(), Rules: intercept("404", "5xx")},
			route.Route{Path: "/all", Rules: intercept("4xx")},
			route.Route{Path: "/api", Rules: intercept()},
			route.Route{Path: "/mixed", When: `!(header("Accept") contains "text/html")`, Rules: intercept()},
		)}
	}
	server := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("WWW-Authenticate", "Bearer")
		w.Header().Set("Allow", "POST")
		w.Header().Set("Content-Range", "bytes */5")
		failingServer(w, r)
	}
	forEachTopology(t, site, server, func(t *testing.T, l *lab) {
		for _, tc := range []struct{ request, body, header string }{
			{rawRequest("GET", "/?status=404"), "site 4xx", "Set-Cookie: a=b"},
			{rawRequest("GET", "/?status=404"), "site 4xx", "Content-Range: "},
			{rawRequest("HEAD", "/?status=404"), "", "Content-Length: 8"},
			{rawRequest("GET", "/?status=403"), "member", `Etag: "e"`},
			{rawRequest("GET", "/?status=500"), "site 5xx", ""},
			{rawRequest("POST", "/?status=404", "Content-Type: application/grpc"), "member", ""},
			{rawRequest("GET", "/all?status=401"), "site 4xx", "Www-Authenticate: Bearer"},
			{rawRequest("GET", "/all?status=405"), "site 4xx", "Allow: POST"},
			{rawRequest("GET", "/all?status=416"), "site 4xx", "Content-Range: bytes */5"},
			{rawRequest("GET", "/all?status=429"), "site 4xx", "Retry-After: 7"},
			{rawRequest("GET", "/all?status=500"), "member", ""},
			{rawRequest("GET", "/api?status=404"), "member", ""},
			{rawRequest("GET", "/mixed?status=404", "Accept: application/json"), "member", ""},
			{rawRequest("GET", "/mixed?status=404", "Accept: text/html"), "site 4xx", ""},
		} {
			r := l.send(tc.request)
			name, value, _ := strings.Cut(tc.header, ": ")
			if !strings.Contains(tc.request, fmt.Sprint("status=", r.StatusCode)) || r.body != tc.body || r.Header.Get(name) != value {
				t.Errorf("%q: got %d %q with %v", tc.request, r.StatusCode, r.body, r.Header)
			}
		}
		got := fmt.Sprint(l.handler["front"].Explain(Question{Host: "a", Target: "/"}).Rules)
		if want := "{intercept_errors 404 5xx route /}"; !strings.Contains(got, want) {
			t.Errorf("explain shows %s, want %s", got, want)
		}
	})
}
