package proxy

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

func echoTarget(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.RequestURI) }

func TestOnlyRealAmbiguityIsRejected(t *testing.T) {
	const oneSegment, rejected = `^/p/([^/]+)/x$`, ""
	root, slow, open := route.Route{Farm: "web"}, route.Rules{ResponseHead: time.Hour}, route.Rules{NoInherit: true}
	client, office := route.Rules{Allow: networks(clientAddr + "/32")}, route.Rules{Allow: networks("203.0.113.0/28")}
	rate, header := route.Rules{Rate: route.Rate{Requests: 9, Per: time.Hour}}, []route.Field{{Name: "X-Role", Value: "a"}}
	rewrite := route.Route{PathRegex: oneSegment, Farm: "web", To: "/v2/{path.1}"}
	for name, tc := range map[string]struct {
		routes     []route.Route
		path, want string // want is the path that the member receives
	}{
		"a timeout":                       {[]route.Route{root, {PathRegex: oneSegment, Rules: slow}}, "/p/a%2Fb/x", "/p/a%2Fb/x"},
		"the same farm":                   {[]route.Route{root, {PathRegex: oneSegment, Farm: "web"}}, "/p/a%5Cb/x", "/p/a%5Cb/x"},
		"dot segments":                    {[]route.Route{root, {Path: "/p", Farm: "web"}}, "/q/../p/a", "/q/../p/a"},
		"another farm":                    {[]route.Route{root, {PathRegex: oneSegment, Farm: "other"}}, "/p/a%2Fb/x", rejected},
		"no route":                        {[]route.Route{{PathRegex: oneSegment, Farm: "web"}}, "/p/a%2Fb/x", rejected},
		"a hidden path":                   {[]route.Route{root, {Path: "/p", Answer: 404}}, "/p%2Fa", rejected},
		"a common rule":                   {[]route.Route{{Farm: "web", Rules: client}, {PathRegex: oneSegment, Farm: "web"}}, "/p/a%2Fb/x", "/p/a%2Fb/x"},
		"equal rules":                     {[]route.Route{{Farm: "web", Rules: client}, {Path: "/p", Farm: "web", Rules: client}}, "/p%2Fa", "/p%2Fa"},
		"another list":                    {[]route.Route{{Farm: "web", Rules: client}, {Path: "/p", Rules: office}}, "/p%2Fa", rejected},
		"bypasses a rule":                 {[]route.Route{{Farm: "web", Rules: office}, {PathRegex: oneSegment, Farm: "web", Rules: open}}, "/p/a%2Fb/x", rejected},
		"two equal rates":                 {[]route.Route{{Farm: "web", Rules: rate}, {Path: "/p", Rules: rate}}, "/p%2Fa", rejected},
		"a redirect to TLS":               {[]route.Route{root, {Path: "/p", Redirect: route.RedirectHTTPS}}, "/p%2Fa", rejected},
		"one more header":                 {[]route.Route{root, {PathRegex: oneSegment, RequestFields: header, ResponseFields: header}}, "/p/a%2Fb/x", "/p/a%2Fb/x"},
		"bypasses a request header rule":  {[]route.Route{root, {Path: "/p", RequestFields: header}}, "/p%2Fa", rejected},
		"bypasses a response header rule": {[]route.Route{root, {Path: "/p", ResponseFields: header}}, "/p%2Fa", rejected},
		"a header is moved":               {[]route.Route{root, {Path: "/p", RequestFields: header}}, "/p/..%2Fa", rejected},
		"bypasses a rewrite":              {[]route.Route{root, {Path: "/p", Farm: "web", To: "/v2"}}, "/p%2Fa", rejected},
		"a displaced prefix":              {[]route.Route{root, {Path: "/p/q", Farm: "web", To: "/v2"}}, "/a/../p/q/x", rejected},
		"under a rewrite":                 {[]route.Route{{Path: "/p", Farm: "web", To: "/v2"}, {PathRegex: oneSegment, Path: "/p", Rules: slow}}, "/p/a%2Fb/x", "/v2/a%2Fb/x"},
		"equal rewrites":                  {[]route.Route{rewrite, {PathRegex: `^/p/(.*)/x$`, Farm: "web", To: "/v2/{path.1}"}}, "/p/a%2Fb/x", "/v2/a%2Fb"},
		"a public target":                 {[]route.Route{root, rewrite}, "/p/a%2Fb/x", "/v2/a%2Fb"},
		"a private target":                {[]route.Route{rewrite, {Farm: "web", To: "/public"}}, "/p/a%2Fb/x", rejected},
		"a guarded target":                {[]route.Route{root, rewrite, {Path: "/v2/a/b", Rules: office}}, "/p/a%2Fb/x", rejected},
		"a target with a timeout": {
			[]route.Route{root, {PathRegex: `^/p/(.*)`, Farm: "web", To: "/{path.1}"}, {Path: "/a/b", Rules: slow}, {Path: "/admin", Rules: office}},
			"/p/a%2Fb", "/a%2Fb",
		},
		"an open destination": {
			[]route.Route{root, {Path: "/p", Farm: "web"}, {Path: "/staff", Farm: "web", To: "/p/admin", Rules: office}},
			"/p%2Fa", "/p%2Fa",
		},
		"a guarded destination": {
			[]route.Route{{Farm: "web", Rules: open}, {Path: "/p", Farm: "web"}, {Path: "/staff", Farm: "web", To: "/p/admin", Rules: office}},
			"/p%2Fadmin", rejected,
		},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.startHopWithSite(l.siteWithRoutes(slices.Clone(tc.routes)...), echoTarget)
			if got := l.get(tc.path); (tc.want == rejected && got.StatusCode != 400) || (tc.want != rejected && got.body != tc.want) {
				t.Errorf("%s: got %d %q, want %q", name, got.StatusCode, got.body, tc.want)
			}
		})
	}
}

func TestAmbiguousPathCannotAvoidTheRedirectOfAListener(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s := l.siteWithRoutes(route.Route{Farm: "web"}, route.Route{Path: "/health", Listen: []uint16{80}, Farm: "web"})
		s.Listeners[0].ToHTTPS = true
		l.startHopWithSite(s, echoTarget)
		if plain, secure := l.get("/health/..%2Fa").StatusCode, l.getAsHTTPS(clientAddr, "/health/..%2Fa").StatusCode; plain != 400 || secure != 200 {
			t.Errorf("got %d over HTTP and %d over HTTPS, want 400 and 200", plain, secure)
		}
	})
}

func TestAmbiguousPathCannotReachAProtectedFallback(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.farms = []node.FarmInfo{{Name: "shop", Forwards: node.Forwards{Down: node.Forward{Farm: "web"}}}}
		l.startHopWithSite(l.siteWithRoutes(
			route.Route{Farm: "shop"},
			route.Route{Path: "/p", Farm: "shop"},
			route.Route{Path: "/staff", Farm: "web", To: "/p/admin", Allow: networks("203.0.113.0/28")},
		), echoTarget)
		for target, want := range map[string]int{"/p/a": 200, "/p%2Fa": 200, "/p/admin": 503, "/p%2Fadmin": 503} {
			if got := l.get(target).StatusCode; got != want {
				t.Errorf("%s: got %d, want %d", target, got, want)
			}
		}
	})
}

func TestAmbiguousPathMeetsForwardAuth(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addAuthService()
		lenient := l.forwardAuth()
		lenient.AllowAmbiguousPaths = true
		l.startHopWithSite(l.siteWithRoutes(
			route.Route{Farm: "web", ForwardAuth: lenient},
			route.Route{PathRegex: `^/p/[^/]+/x$`, ResponseHead: time.Hour},
			route.Route{Path: "/strict", ForwardAuth: l.forwardAuth()},
			route.Route{Path: "/open", NoInherit: true},
		), echoTarget)
		for target, want := range map[string][2]int{
			"/p/a%2Fb/x": {401, 200}, "/strict%2Fa": {400, 400}, "/strict/a%2Fb": {400, 400}, "/open/..%2Fa": {400, 400},
		} {
			if got := [2]int{l.get(target).StatusCode, l.get(target, annsSession).StatusCode}; got != want {
				t.Errorf("%s: got %d without and with a session, want %d", target, got, want)
			}
		}
	})
}

// Some members decode %2F to a slash. A client must not be able to use that to reach a protected
// path on the member.
func TestEncodedSlashesOpenNoDestination(t *testing.T) {
	skipUnlessFullSuite(t)
	t.Parallel()
	chain := emptyChain(t)
	paths := []string{""}
	for i := range 1 + 2 + 4 + 8 + 16 {
		paths = append(paths, paths[i]+"/a", paths[i]+"/b")
	}
	rapid.Check(t, func(t *rapid.T) {
		oneOf := func(values ...string) string { return rapid.SampledFrom(values).Draw(t, "value") }
		list := []route.Route{{Farm: "web", Chain: chain}}[:rapid.IntRange(0, 1).Draw(t, "root")]
		for range 4 {
			r := route.Route{
				Path: oneOf("/", "/a", "/b", "/a/b"), Farm: oneOf("web", "web", "web", "api", ""), Chain: chain,
				NoInherit: rapid.IntRange(0, 2).Draw(t, "inherit") == 2,
				To:        oneOf("", "", "/", "/b"),
			}
			if oneOf("", "pattern") != "" {
				r.PathRegex, r.To = oneOf(`^/[ab]/([^/]+)$`, `^/[ab]/(.+)$`), oneOf("", "/{path.1}", "/b/{path.1}")
			}
			if oneOf("", "", "guard") != "" {
				r.Allow = networks("10.0.0.0/8")
			}
			if _, err := NewRoutes(append(slices.Clip(list), r)); err == nil {
				list = append(list, r)
			}
		}
		explain := explainerOf(siteWith(t, false, list...))
		destinationOf := func(path string) string {
			e := explain(Question{Host: "x.test", Target: path, RouteOnly: true})
			if e.Status != 0 || slices.ContainsFunc(e.Rules, func(m AppliedRule) bool { return m.Key == "allow" }) {
				return ""
			}
			if e.To != "" {
				path = e.To
			}
			return e.Farm + strings.ReplaceAll(path, "%2F", "/")
		}
		open := map[string]bool{"": true}
		for _, path := range paths[1:] {
			open[destinationOf(path)] = true
		}
		for _, path := range paths[3:15] {
			for i := 2; i < len(path); i += 2 {
				if encoded := path[:i] + "%2F" + path[i+1:]; !open[destinationOf(encoded)] {
					t.Fatalf("only %s reaches %s under %+v", encoded, destinationOf(encoded), list)
				}
			}
		}
	})
}
