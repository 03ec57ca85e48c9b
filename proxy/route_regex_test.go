package proxy

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/proxy/route"
)

func TestRegexRewriteAppliesOnceThroughTwoAgents(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startHopWithSite(l.siteWithRoutes(
			route.Route{PathRegex: `^/a/(.*)$`, Farm: "web", To: "/a/x/{path.1}?v={path.1}&{query}"},
			route.Route{PathRegex: `^/any/(.*)$`, Farm: "web", To: "/{path.1}"},
			route.Route{PathRegex: `^/$`, Farm: "web", To: "/index.html"},
			route.Route{PathRegex: `^/old/(\d+)$`, Redirect: "/new/{path.1}", Answer: 301},
			route.Route{Path: "/a/chain", Chain: l.chain()},
		), func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", "/a/x/y")
			_, _ = io.WriteString(w, r.RequestURI)
		})
		for target, want := range map[string]string{
			"/a/b&c%20d?q=1": "/a/x/b&c%20d?v=b%26c%20d&q=1", "/?q": "/index.html?q", "/a/chain": "/a/x/chain?v=chain",
		} {
			if got := l.get(target); got.body != want || got.Header.Get("Location") != "/a/x/y" {
				t.Errorf("%s: the member got %q and redirects to %q, want %q", target, got.body, got.Header.Get("Location"), want)
			}
		}
		if got := l.get("/old/7?q"); got.StatusCode != 301 || got.Header.Get("Location") != "/new/7?q" {
			t.Errorf("got %d to %q", got.StatusCode, got.Header.Get("Location"))
		}
		for target, want := range map[string]int{"/old/x": 404, "/any/backhand/": 403, "/any/a%2F..%2Fb": 400} {
			if got := l.get(target).StatusCode; got != want {
				t.Errorf("%s: got %d, want %d", target, got, want)
			}
		}
	})
}

func TestRegexRewriteKeepsAccessRulesOfItsTarget(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		office := route.Rules{Allow: networks("203.0.113.0/28")}
		front := l.startHopWithSite(l.siteWithRoutes(
			route.Route{Farm: "web"},
			route.Route{PathRegex: `^/x/(.*)`, Farm: "web", To: "/{path.1}"},
			route.Route{PathRegex: `^/do/(.*)`, Farm: "web", To: "/?do={path.1}"},
			route.Route{PathRegex: `^/open/(.*)`, Farm: "web", To: "/{path.1}", NoInherit: true},
			route.Route{Path: "/admin", Rules: office},
			route.Route{Path: "/admin/old", Redirect: "/"},
			route.Route{Path: "/admin/logo", Farm: "web", To: "/logo"},
			route.Route{Path: "/other", Farm: "other", Rules: office},
			route.Route{Path: "/staff", Farm: "web", To: "/internal", Rules: office},
			route.Route{PathRegex: `^/r/(.*)`, Farm: "web", To: "/reports/{path.1}", Rules: office},
			route.Route{Files: []string{"*.sql"}, Answer: 403},
			route.Route{When: `query("do") == "delete"`, Answer: 403},
			route.Route{Path: "/once", Rate: route.Rate{Requests: 1, Per: time.Hour}},
			route.Route{Path: "/once", PathRegex: `^/once/(.*)`, Farm: "web", To: "/once/x/{path.1}", Rate: route.Rate{Requests: 1, Per: time.Hour}},
		), respondWithName("web"))
		for target, want := range map[string]int{
			"/x/a": 200, "/x/other": 200, "/open/admin": 200, "/do/view": 200, "/once/a": 200,
			"/x/admin/a": 403, "/x/%61dmin;v": 403, "/x/internal/a": 403, "/x/internal%2Fa": 403,
			"/x/admin/old": 403, "/x/admin/logo": 403, "/x/logo": 403,
			"/x/reports/a": 403, "/x/a.sql": 403, "/do/delete": 403, "/x/admin%2Fa": 400,
		} {
			if got := l.get(target).StatusCode; got != want {
				t.Errorf("%s: got %d, want %d", target, got, want)
			}
		}
		if got := l.getAsHTTPS("203.0.113.1", "/x/admin").StatusCode; got != 200 {
			t.Errorf("the office got %d", got)
		}
		e := front.Explain(Question{Host: "a", Target: "/x/admin?q"})
		if e.To != "/admin?q" || !slices.Contains(e.Rules, AppliedRule{"path_regex", `^/x/(.*)`, "route /"}) ||
			!slices.ContainsFunc(e.Rules, func(m AppliedRule) bool { return m.Key == "allow" && strings.Contains(m.From, "/admin") }) {
			t.Errorf("explained as %s with %v", e.To, e.Rules)
		}
	})
}

// Access to /secret/ is denied, but other routes make exceptions for some paths below it. A rewrite
// from /x/ may reach such a path only if the exception's route forwards the path unchanged to the
// member. A route that redirects or rewrites grants no such access.
func TestRegexRewriteKeepsDenyRuleDespiteException(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startHopWithSite(l.siteWithRoutes(
			route.Route{Farm: "web"},
			route.Route{PathRegex: `^/x/(.*)`, Farm: "web", To: "/{path.1}"},
			route.Route{PathRegex: `^/secret/old`, Redirect: "/", NoInherit: true},
			route.Route{PathRegex: `^/secret/logo`, Farm: "web", To: "/logo", NoInherit: true},
			route.Route{PathRegex: `^/secret/public`, Farm: "web", NoInherit: true},
			route.Route{PathRegex: `^/secret/a`, Farm: "web"},
			route.Route{PathRegex: `^/secret/`, Answer: 403},
		), respondWithName("web"))
		for target, want := range map[string]int{
			"/secret/old": 308, "/secret/logo": 200, "/secret/public": 200, "/secret/a": 403,
			"/x/secret/old": 403, "/x/secret/logo": 403, "/x/secret/public": 200, "/x/secret/a": 403,
		} {
			if got := l.get(target).StatusCode; got != want {
				t.Errorf("%s: got %d, want %d", target, got, want)
			}
		}
	})
}

// /staff/r inherits an allow rule from /staff and rewrites to /reports. That rule must also protect
// /reports if a request reaches it through another rewrite.
func TestRegexRewriteKeepsRulesAroundAnotherRewrite(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startHopWithSite(l.siteWithRoutes(
			route.Route{Farm: "web"},
			route.Route{PathRegex: `^/x/(.*)`, Farm: "web", To: "/{path.1}"},
			route.Route{Path: "/staff", Allow: networks("203.0.113.0/28")},
			route.Route{Path: "/staff/r", PathRegex: `^/staff/r/(.*)`, Farm: "web", To: "/reports/{path.1}"},
		), respondWithName("web"))
		for target, want := range map[string]int{"/staff/r/a": 403, "/x/reports/a": 403, "/x/a": 200} {
			if got := l.get(target).StatusCode; got != want {
				t.Errorf("%s: got %d, want %d", target, got, want)
			}
		}
		if got := l.getAsHTTPS("203.0.113.1", "/x/reports/a").StatusCode; got != 200 {
			t.Errorf("the office got %d", got)
		}
	})
}
