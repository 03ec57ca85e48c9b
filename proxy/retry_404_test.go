package proxy

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/proxy/route"
)

// versionFarm is a front with retry_404 and its members m0, m1 and so on, which it tries in order.
type versionFarm struct {
	mu        sync.Mutex
	requested []string
	origins   []*Origin
}

var memberKinds = []string{"static", "agent", "announce"}

// newVersionFarm starts a member for each word in spec. A word has the form
// VERSION:RESPONSE[:draining]. VERSION is the member's version label, or "-" for none. RESPONSE is
// a status code, "refuses", "closes", "html" for a page, or "big" for a 404 with a 2 MiB body.
func newVersionFarm(l *lab, kind, spec string) *versionFarm {
	f, order := new(versionFarm), "order"
	for i, word := range strings.Fields(spec) {
		parts, name := strings.Split(word, ":"), fmt.Sprint("m", i)
		order += " " + name
		var labels []node.Label
		if parts[0] != "-" {
			labels = []node.Label{{Key: "version", Value: parts[0]}}
		}
		addr := fmt.Sprintf("10.0.0.%d:8000", 100+i)
		if parts[1] != "refuses" {
			l.serve(addr, f.handler(name, parts[1]))
		}
		f.origins = append(f.origins, newTestOrigin("web", addr))
		if kind == "static" {
			l.addPhysical("web", name, "http://"+addr)
			l.staticServers[i].Labels, l.staticServers[i].Standing.Drain = labels, len(parts) > 2
			continue
		}
		if kind == "agent" {
			addr = strings.TrimSuffix(addr, "00")
		}
		n := l.addNode(name, addr, "web")
		n.Labels, n.AnnounceOnly = labels, kind == "announce"
		if len(parts) > 2 {
			n.State = node.Draining
		}
	}
	l.addNode("front", frontAddr)
	for i, o := range f.origins {
		if kind == "agent" {
			l.serveAgent(fmt.Sprint("m", i), fmt.Sprintf("10.0.0.%d:80", 100+i), &Settings{Origins: []*Origin{o}})
		}
	}
	r := route.Route{
		Farm: "web", Chain: l.chain(order),
		Retry404: new(true),
	}
	withPage := route.Route{Path: "/page", Responses: errorPageRules(l.t, "page", "404")}
	withPage.Responses.InterceptErrors, withPage.Responses.InterceptStatuses = new(true), []string{"404"}
	l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(r, withPage)})
	return f
}

func (f *versionFarm) handler(name, response string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		f.mu.Lock()
		f.requested = append(f.requested, name)
		f.mu.Unlock()
		status, body := http.StatusNotFound, name
		switch response {
		case "closes":
			panic(http.ErrAbortHandler)
		case "html":
			status, body = http.StatusOK, "<html>"+name
		case "big":
			w.Header().Set("Content-Encoding", "gzip")
			body = strings.Repeat("x", 2<<20)
		default:
			_, _ = fmt.Sscan(response, &status)
		}
		w.Header().Set("Set-Cookie", "app="+name)
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func TestRetry404PrecedesErrorPage(t *testing.T) {
	for spec, want := range map[string]string{
		"1:404 2:200": "200 m1", "1:404 2:404": "404 page 404", "1:big 2:404": "404 page 404", "1:404 1:200": "404 page 404",
	} {
		for _, kind := range memberKinds {
			inLab(t, func(t *testing.T, l *lab) {
				newVersionFarm(l, kind, spec)
				if res := l.send(rawRequest("GET", "/page")); fmt.Sprint(res.StatusCode, " ", res.body) != want {
					t.Errorf("%s, %s: got %d %.20q, want %s", spec, kind, res.StatusCode, res.body, want)
				}
			})
		}
	}
}

func TestRetry404(t *testing.T) {
	for _, tt := range []struct{ name, method, spec, want, asked, result string }{
		{"other version", "GET", "1:404 1:200 2:200", "200 m2", "m0 m2", "found"},
		{"HEAD", "HEAD", "1:404 2:200", "200 ", "m0 m1", "found"},
		{"HEAD of a missing file", "HEAD", "1:404 2:404", "404 ", "m0 m1", "missing"},
		{"DELETE", "DELETE", "1:404 2:200", "404 m0", "m0", ""},
		{"one version", "GET", "1:404 1:200", "404 m0", "m0", ""},
		{"no labels", "GET", "-:404 -:200", "404 m0", "m0", ""},
		{"from no label", "GET", "-:404 -:200 2:200", "200 m2", "m0 m2", "found"},
		{"to no label", "GET", "2:404 -:200", "200 m1", "m0 m1", "found"},
		{"once per version", "GET", "1:404 2:404 2:200 3:404 4:404", "404 m0", "m0 m1 m3 m4", "missing"},
		{"more versions than tries", "GET", "1:404 2:404 3:404 4:404 5:200", "200 m4", "m0 m1 m2 m3 m4", "found"},
		{"draining is last", "GET", "1:404 2:200:draining 3:404", "200 m1", "m0 m2 m1", "found"},
		{"draining is not needed", "GET", "1:404 2:200:draining 2:200", "200 m2", "m0 m2", "found"},
		{"refused", "GET", "1:404 2:refuses", "404 m0", "m0", "missing"},
		{"refused by one of a version", "GET", "1:404 2:refuses 2:200", "200 m2", "m0 m2", "found"},
		{"closed", "GET", "1:404 2:closes", "404 m0", "m0 m1", "missing"},
		{"server error", "GET", "1:404 2:500", "404 m0", "m0 m1", "missing"},
		{"long page", "GET", "1:big 2:200", "200 m1", "m0 m1", "found"},
		{"long page is lost", "GET", "1:big 2:404", "404 ", "m0 m1", "missing"},
		{
			"limit", "GET", "0:404 1:404 2:404 3:404 4:404 5:404 6:404 7:404 8:404 9:200", "404 m0",
			"m0 m1 m2 m3 m4 m5 m6 m7 m8", "missing",
		},
	} {
		for _, kind := range memberKinds {
			inLab(t, func(t *testing.T, l *lab) {
				f := newVersionFarm(l, kind, tt.spec)
				res, o := l.send(rawRequest(tt.method, "/app.js")), l.outcome()
				got, asked := fmt.Sprint(res.StatusCode, " ", res.body), strings.Join(f.requested, " ")
				if got != tt.want || asked != tt.asked || o.Retry404 != tt.result || o.Err != nil {
					t.Errorf("%s, %s: %.20q from %q, result %q, error %v; want %q from %q, result %q",
						tt.name, kind, got, asked, o.Retry404, o.Err, tt.want, tt.asked, tt.result)
				}
				if cookie := res.Header.Get("Set-Cookie"); cookie != "app="+o.Member.Name {
					t.Errorf("%s, %s: cookie %q from %s", tt.name, kind, cookie, o.Member.Name)
				}
				if encoding := res.Header.Get("Content-Encoding"); encoding != "" {
					t.Errorf("%s, %s: Content-Encoding %q outlasts its body", tt.name, kind, encoding)
				}
				for i := range f.origins {
					if n := l.liveOf("web", fmt.Sprint("m", i)).Outstanding(); n != 0 {
						t.Errorf("%s, %s: m%d has %d requests in flight", tt.name, kind, i, n)
					}
				}
				if n := l.handler["front"].memory.Replies.Used(); n != 0 {
					t.Errorf("%s, %s: %d bytes are still reserved", tt.name, kind, n)
				}
			})
		}
	}
}

func TestRetry404CountsOnlyWithOneVersion(t *testing.T) {
	for spec, counts := range map[string]bool{"1:404 2:404": false, "1:404 2:200": false, "1:404 1:200": true} {
		for _, kind := range []string{"static", "agent"} {
			inLab(t, func(t *testing.T, l *lab) {
				f := newVersionFarm(l, kind, spec)
				for range 5 {
					l.get("/app.js")
				}
				l.outcome()
				for i, m := range l.snapshot("front").Farm("web").Members {
					var own node.Service
					f.origins[i].Meter.Read(&own, time.Now())
					want := counts && i == 0
					if m.StatusMix().Rejected > 0 != want || (kind == "agent" && own.Mix.Rejected > 0 != want) {
						t.Errorf("%s, %s, %s: the front has %+v and the member %+v", spec, kind, m.Name, m.StatusMix(), own.Mix)
					}
				}
			})
		}
	}
}

func TestRetry404KeepsStickySession(t *testing.T) {
	for spec, want := range map[string]string{"200": "200 m1 []", "302": "404 m0 [app=m0]", "404": "404 m0 [app=m0]"} {
		inLab(t, func(t *testing.T, l *lab) {
			newVersionFarm(l, "agent", "1:404 2:"+spec)
			chain, errs := candidacy.Builtin().Parse([]string{"bySession", "byHostname m0", "addSession"})
			sticky, _ := candidacy.Builtin().Parse([]string{"bySession", "byRandom", "addSession"})
			if errs != nil {
				t.Fatal(errs)
			}
			l.handler["front"].SetSite(&Settings{Routes: l.routes(route.Route{Farm: "web", Chain: chain})})
			cookies := l.get("/").Cookies()
			session := cookies[len(cookies)-1]
			l.handler["front"].SetSite(&Settings{Routes: l.routes(route.Route{Farm: "web", Chain: sticky, Retry404: new(true)})})
			res := l.get("/app.js", "Cookie: "+session.Name+"="+session.Value)
			if got := fmt.Sprint(res.StatusCode, " ", res.body, " ", res.Header["Set-Cookie"]); got != want {
				t.Errorf("repeat with status %s: got %q, want %q", spec, got, want)
			}
		})
	}
}

func TestRetry404LimitsFutileRepeats(t *testing.T) {
	for spec, want := range map[string]string{"1:404 2:404": "limited", "1:404 2:200": "found"} {
		inLab(t, func(t *testing.T, l *lab) {
			newVersionFarm(l, "static", spec)
			h := l.handler["front"]
			h.dispatchers.ClientRepeats = h.rates.NewLimiter("test", time.Hour, 2)
			for range 3 {
				l.get("/app.js")
			}
			hasFinding := slices.ContainsFunc(h.Findings(), func(f finding.Finding) bool { return f.Kind == "retry_404" })
			if got := l.outcome().Retry404; got != want || hasFinding != (want == "limited") {
				t.Errorf("%s: result %q, finding %v; want %q", spec, got, hasFinding, want)
			}
			l.sendTo(frontAddr, "192.0.2.8", rawRequest("GET", "/app.js"))
			if l.outcome().Retry404 == "limited" {
				t.Errorf("%s: another client is limited too", spec)
			}
			h.dispatchers.AllRepeats = h.rates.NewLimiter("test", time.Hour, 1)
			l.sendTo(frontAddr, "192.0.2.8", rawRequest("GET", "/app.js"))
			l.outcome()
			if res := l.sendTo(frontAddr, "192.0.2.9", rawRequest("GET", "/app.js")); res.StatusCode != 404 || l.outcome().Retry404 != "limited" {
				t.Errorf("%s: status %d, result %q at the overall limit", spec, res.StatusCode, l.outcome().Retry404)
			}
		})
	}
}

func TestAssetsAreRetriedByDefault(t *testing.T) {
	const navigation = "Accept: text/html,application/xhtml+xml"
	for _, tc := range []struct {
		spec, request string
		want          string
	}{
		{"1:404 2:200", rawRequest("GET", "/app.js?v=1"), "200 m1"},
		{"1:404 -:200", rawRequest("GET", "/logo.PNG"), "200 m1"},
		{"1:404 2:200:draining", rawRequest("GET", "/font.woff2"), "200 m1"},
		{"1:404 2:200", rawRequest("GET", "/thumbnail/7", "Sec-Fetch-Dest: image"), "200 m1"},
		{"1:html 2:200", rawRequest("GET", "/app.css"), "200 m1"},
		{"1:404 2:html 3:200", rawRequest("GET", "/app.mjs"), "200 m2"},
		{"1:html 2:html", rawRequest("GET", "/app.js"), "200 <html>m0"},
		{"1:html 2:404", rawRequest("GET", "/app.js"), "200 <html>m0"},
		{"1:404 2:200", rawRequest("GET", "/rewritten/app.js"), "200 m1"},

		{"1:404 1:200", rawRequest("GET", "/app.js"), "404 m0"},
		{"1:404 2:200", rawRequest("GET", "/off/app.js"), "404 m0"},
		{"1:404 2:200", rawRequest("GET", "/orders/7"), "404 m0"},
		{"1:404 2:200", rawRequest("DELETE", "/logo.png"), "404 m0"},
		{"1:html 2:200", rawRequest("GET", "/logo.png"), "200 <html>m0"},
		{"1:html 2:200", rawRequest("GET", "/blob/main/app.js", navigation), "200 <html>m0"},
		{"1:html 2:200", rawRequest("GET", "/counter.php", "Sec-Fetch-Dest: script"), "200 <html>m0"},
	} {
		for _, kind := range memberKinds {
			inLab(t, func(t *testing.T, l *lab) {
				newVersionFarm(l, kind, tc.spec)
				chain := l.chain("order m0 m1 m2")
				l.handler["front"].SetSite(&Settings{Routes: l.routes(route.Route{Farm: "web", Chain: chain},
					route.Route{Path: "/rewritten/", To: "/", Farm: "web", Chain: chain},
					route.Route{Path: "/off/", Retry404: new(false)})})
				if res := l.send(tc.request); fmt.Sprint(res.StatusCode, " ", res.body) != tc.want {
					t.Errorf("%s, %s, %.24q: got %d %q, want %s", tc.spec, kind, tc.request, res.StatusCode, res.body, tc.want)
				}
			})
		}
	}
}
