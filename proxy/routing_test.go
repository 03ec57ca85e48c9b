package proxy

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/proxy/route"
)

func emptyChain(t testing.TB) *candidacy.Chain {
	c, errs := candidacy.NewRegistry().Parse(nil)
	if errs != nil {
		t.Fatal(errs)
	}
	return c
}

// pathFragments holds path fragments from which the tests build attempts to bypass access rules.
var pathFragments = []string{
	"/app", "/app", "/intern", "/none", "/backhand", "/x", "/a.php", "/", "/", "/.", "/..", "/..", "/%2e%2E", "/..;", "/;a", "/app;a=b",
	"%2F", "%2f..", `\`, "%5c", "/%61pp", "/a%70p%2F", "/~joe", "/%7Ejoe", "/caf%c3%a9", "|", `"`, "[", "%25", "%3b", "%", "#", "\xe9",
}

// randomPath returns a random path built from a few elements of parts.
func randomPath(r *rand.Rand) string {
	s := "/"
	if r.IntN(4) > 0 {
		s = ""
	}
	for range 1 + r.IntN(5) {
		s += pathFragments[r.IntN(len(pathFragments))]
	}
	return s
}

// For any request, Explain reports the same route, farm, member and rejection as a real request
// gets.
func TestExplainAgreesWithRequests(t *testing.T) {
	skipUnlessFullSuite(t)
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		for farm, port := range map[string]string{"web": "1", "intern": "2", "files": "3", "joe": "4"} {
			l.addPhysical(farm, farm, "http://127.0.0.1:808"+port+map[string]string{"files": "/below"}[farm])
			l.serve("127.0.0.1:808"+port, respondWithName(farm))
		}
		h := l.serveAgent("front", frontAddr, &Settings{
			Routes: l.routes(
				route.Route{Path: "/app", Farm: "web", Chain: l.chain()},
				route.Route{Path: "/app/x", To: "/", Farm: "web", Chain: l.chain()},
				route.Route{Path: "/intern", Farm: "intern", Chain: l.chain()},
				route.Route{Path: "/x", Files: []string{"*.php"}, Farm: "files", Chain: l.chain()},
				route.Route{Path: "/~joe", To: "/home/joe", Farm: "joe", Chain: l.chain()},
				route.Route{Path: "/caf\u00e9", Farm: "joe", Chain: l.chain("redirect other.example")},
				route.Route{Path: "/none", Farm: "nobody", Chain: l.chain()},
				route.Route{Host: []string{"two.example"}, Path: "/", Farm: "files", Chain: l.chain()},
			),
			StatusPath: "/backhand/", Status: respondWithName("status"), MaxBody: 10,
		})
		r := rand.New(rand.NewPCG(6, 3986))
		for range 3000 {
			method := []string{"GET", "GET", "GET", "POST", "OPTIONS", "CONNECT", "BREW"}[r.IntN(7)]
			host := []string{"example.com", "TWO.example.:8080", "[::1]"}[r.IntN(3)]
			target := randomPath(r)
			switch r.IntN(12) {
			case 0:
				target = "http://two.example" + target
			case 1:
				target = []string{"*", "two.example:443", "http://two.example", "ftp://x/", "x"}[r.IntN(5)]
			case 2:
				target += "?a=/../b"
			}
			got := l.send(fmt.Sprintf("%s %s HTTP/1.1\nHost: %s\n\n", method, target, host))
			o, e := l.outcome(), h.Explain(Question{Method: method, Host: host, Target: target})
			what := fmt.Sprintf("%s %q of %s", method, target, host)
			if e.Route != o.Route || e.Farm != o.Farm {
				t.Errorf("%s goes to route %q, farm %q; explained as %q, %q", what, o.Route, o.Farm, e.Route, e.Farm)
			}
			member := ""
			if o.Member != nil {
				member = o.Member.Name
			}
			if (e.Chosen != nil && e.Chosen.Name != member) || (e.Chosen == nil && member != "") {
				t.Errorf("%s goes to member %q; explained as %+v", what, member, e.Chosen)
			}
			answered := o.Reason != ""
			if answered != (e.Status != 0) || (answered && e.Status != got.StatusCode) {
				t.Errorf("%s got %d (%s); explained as %d", what, got.StatusCode, o.Reason, e.Status)
			}
			if got.StatusCode >= 400 && strings.TrimSpace(withoutRequestID(got.body)) != e.Answer {
				t.Errorf("%s got %q; explained as %q", what, got.body, e.Answer)
			}
			if to := got.Header.Get("Location"); to != e.Redirect {
				t.Errorf("%s is sent to %q; explained as %q", what, to, e.Redirect)
			}
		}
	})
}

// The manual has a table of examples of URL normalization. Each path in it must be routed as the
// table says.
func TestSpellingsInTheManual(t *testing.T) {
	text, err := os.ReadFile("../contrib/docs/reference/routes.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## URL normalization\n")
	section, _, _ = strings.Cut(section, "\n## ")
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		for farm, addr := range map[string]string{"web": "127.0.0.1:8081", "app": "127.0.0.1:8082", "homes": "127.0.0.1:8083"} {
			l.addPhysical(farm, farm, "http://"+addr)
			l.serve(addr, http.HandlerFunc(echo))
		}
		l.serveAgent("front", frontAddr, &Settings{
			Routes: l.routes(
				route.Route{Path: "/", Farm: "web", Chain: l.chain()},
				route.Route{Path: "/app", Farm: "app", Chain: l.chain()},
				route.Route{Path: "/~joe", To: "/joe", Farm: "homes", Chain: l.chain()},
				route.Route{Path: "/old", To: "/", Farm: "web", Chain: l.chain()},
			),
			StatusPath: "/backhand/", Status: respondWithName("status"),
		})
		code := regexp.MustCompile("`([^`]+)`")
		rows := regexp.MustCompile("(?m)^\\| (`.*`) \\| (.*?) \\| (.*?) ?\\| .* \\|$").FindAllStringSubmatch(section, -1)
		if len(rows) < 15 {
			t.Fatalf("the table has %d rows", len(rows))
		}
		for _, row := range rows {
			for _, path := range code.FindAllStringSubmatch(row[1], -1) {
				got, want := l.get(path[1]), strings.Trim(row[3], "`")
				if want == "unchanged" {
					want = path[1]
				}
				o, ok := l.outcome(), false
				switch row[2] {
				case "rejected":
					ok = got.StatusCode == 400 && o.Reason == "readings"
				case "status page":
					ok = got.body == "status"
				default:
					ok = o.Route == strings.Trim(row[2], "`") && strings.HasPrefix(got.body, "GET "+want+"\n")
				}
				if !ok {
					t.Errorf("%s: %d, route %q, %.50q; want %s, %s", path[1], got.StatusCode, o.Route, got.body, row[2], want)
				}
			}
		}
	})
}

// The status page handler sees its path prefix as configured, however the client encoded it.
func TestStatusPageSeesItsOwnPath(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.URL.Path+" "+r.URL.RawQuery) })
		h := l.serveAgent("front", frontAddr, &Settings{Status: page, StatusPath: "/backhand/"})
		for asked, want := range map[string]string{
			"/backhand/": "/backhand/", "//backhand/": "/backhand/", "/backhand//": "/backhand/", "/backhand": "/backhand",
			"//%62ackhand": "/backhand", "/./backhand//view%2Ejson": "/backhand/view.json", "/backhand;a/live;b": "/backhand/live",
			"/backhand/%61%2520": "/backhand/a%20", "http://example.com//backhand/": "/backhand/",
		} {
			if got := l.get(asked + "?a=//b").body; got != want+" a=//b" {
				t.Errorf("for %s the page is asked for %q, want %s", asked, got, want)
			}
		}
		h.SetSite(&Settings{Status: page, StatusPath: "/%c3%bcber/"})
		if got := l.get("/%C3%BCber/x").body; got != "/%c3%bcber/x " {
			t.Errorf("the page is asked for %q", got)
		}
	})
}
