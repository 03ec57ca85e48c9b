package proxy

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/proxy/internal/urlpath"
	"backhand/proxy/internal/when"
)

// countingValues counts how often a condition reads a header.
type countingValues struct {
	noValues
	reads int
}

func (v *countingValues) AppendHeader(dst []string, _ string) []string {
	v.reads++
	return dst
}

// rewriteWork holds the measured costs of a site in which many routes rewrite to the same path
// prefix.
type rewriteWork struct {
	lookups     int // route lookups per request
	allocations int // per request
	entrances   int // routes to a farm that the audit examines, per route
}

// measureRewrites builds a site with n routes that rewrite to target, and measures its cost. The
// letter N in target is replaced by each route's number. The parameter guard selects the access
// rules.
func measureRewrites(t *testing.T, n int, target, guard string, inherit Inheritance) (w rewriteWork) {
	chain, office := anyChain(t), networks("10.0.0.0/8")
	list := []Route{
		{Farm: "web", Chain: chain},
		{When: `header("Count") == "1"`, Answer: 503}, // each route lookup reads this header, which counts the lookups
		{Path: "/any", PathRegex: `^/any/(.*)$`, Farm: "web", Chain: chain, To: "/{path.1}", Rules: Rules{Inherit: inherit}},
	}
	switch guard {
	case "site":
		list[0].Deny = office
	case "files":
		list = append(list, Route{Files: []string{"*.sql"}, Answer: 403})
	case "header":
		list = append(list, Route{When: `header("User-Agent") == "bot"`, Answer: 403})
	}
	for i := range n {
		r := Route{Path: fmt.Sprint("/p", i), Farm: "web", Chain: chain, To: strings.ReplaceAll(target, "N", strconv.Itoa(i))}
		if r.Inherit = inherit; strings.Contains(target, "{") {
			r.PathRegex = "^" + r.Path + "/(.*)$"
		}
		switch guard {
		case "equal":
			r.Allow = office
		case "distinct":
			r.Allow = networks(fmt.Sprintf("10.0.%d.0/24", i))
		case "rate":
			r.Rate = Rate{Requests: 1, Per: time.Second}
		case "below":
			list = append(list, Route{Path: r.Path + "/admin", Rules: Rules{Allow: office}})
		}
		list = append(list, r)
	}
	config := siteWith(t, false, list...)
	audit := newAccessAudit(config.newTable(true))
	s, values := audit.table, &countingValues{}
	paths := []string{"/p7/a"}
	if guard != "distinct" && guard != "rate" { // otherwise all n rules apply to the directory
		paths = append(paths, "/any/app/7-a")
	}
	for _, path := range paths {
		a := arrival{table: s, search: routeSearch{host: "example.com", req: &when.Request{Fields: values}}}
		a.routing, a.access = s.Routes.find(nil, a.search, path, 0).split()
		if !a.routing.terminal().checksDestination() {
			continue
		}
		d, _ := a.routing.terminal().destinationOf("example.com", path, "")
		a.target, a.query = urlpath.Parse(d.path), d.query
		values.reads = 0
		w.allocations += int(testing.AllocsPerRun(1, func() {
			if _, err := a.appendRules(appendRules(nil, nil, a.access, len(a.routing))); err != nil {
				t.Error(err)
			}
		}))
		w.lookups += values.reads
	}
	for _, p := range s.Routes.all {
		for _, via := range s.Routes.servingRoutes(p) {
			if kinds := guardKindsOf(p); kinds != nil {
				w.entrances += len(audit.findEntrances(p, via, kinds))
			}
		}
	}
	w.entrances /= n
	return w
}

func TestWorkDoesNotGrowWithRewritesToOneDirectory(t *testing.T) {
	const few, many = 10, 24
	for _, target := range []string{"/app/N-{path.1}", "/app/{path.1}-N", "/app/index.php?site=N&p={path.1}", "/app/{path.1}", "/app"} {
		for _, guard := range []string{"none", "site", "header", "files", "equal", "distinct", "rate", "below"} {
			for _, inherit := range []Inheritance{InheritDefault, InheritAccess} {
				a, b := measureRewrites(t, few, target, guard, inherit), measureRewrites(t, many, target, guard, inherit)
				if guard == "below" && inherit == InheritDefault && !strings.Contains(target, "N") {
					b.entrances = 0 // growth is expected: every route reaches paths that the others protect
				}
				if hasRaceDetector() {
					b.allocations = 0 // sync.Pool then drops items at random
				}
				if b.lookups > a.lookups || b.allocations >= a.allocations+many-few || b.entrances > a.entrances+1 {
					t.Errorf("to %s, guard %s, inherit %d: %d routes cost %+v, and %d cost %+v", target, guard, inherit, few, a, many, b)
				}
			}
		}
	}
}

// If only one of many rewriting routes protects a destination, the index must find that route and
// its rules must apply.
func TestRulesOfOneRewriteAmongManyApply(t *testing.T) {
	for target, request := range map[string]string{
		"/app/N-{path.1}":                  "/app/N-a",
		"/app/{path.1}.N":                  "/app/a.N",
		"/app/index.php?site=N&p={path.1}": "/app/index.php?p=a&%73ite=N",
		"/app/N":                           "/app/N/a",
	} {
		list := []Route{{Farm: "web", Chain: anyChain(t), Rules: Rules{Inherit: InheritAccess}}}
		for _, n := range []string{"1", "2", "12", "21"} {
			r := Route{Path: "/p" + n, Farm: "web", Chain: anyChain(t), To: strings.ReplaceAll(target, "N", n)}
			if r.Allow = networks("10.0.0." + n + "/32"); strings.Contains(target, "{") {
				r.PathRegex = "^" + r.Path + "/(.*)$"
			}
			list = append(list, r)
		}
		explain := explainerOf(siteWith(t, false, list...))
		for n, want := range map[string]string{"1": "10.0.0.1/32", "12": "10.0.0.12/32", "3": ""} {
			got := ""
			for _, m := range explain(Question{Host: "x.test", Target: strings.ReplaceAll(request, "N", n), RouteOnly: true}).Rules {
				if m.Key == "allow" {
					got += m.Value
				}
			}
			if strings.TrimSuffix(got, "/32") != strings.TrimSuffix(want, "/32") {
				t.Errorf("%s for %s: got allow %q, want %q", request, n, got, want)
			}
		}
	}
}

// Two routes lead to the same destination and have equal access rules. The audit must not report
// either route as a bypass of the other.
func TestEqualRulesOfOneDestinationGiveNoWarning(t *testing.T) {
	chain, guarded := anyChain(t), Rules{Inherit: InheritAccess, Allow: networks("10.0.0.0/8")}
	s := siteWith(t, false,
		Route{Path: "/a", Farm: "web", Chain: chain, To: "/admin", Rules: guarded},
		Route{Path: "/b", Farm: "web", Chain: chain, To: "/admin", Rules: guarded},
		Route{Host: []string{"*.test"}, Path: "/c", Farm: "web", Chain: chain, To: "/", Rules: Rules{Inherit: InheritAccess}})
	if got := s.Bypasses(); len(got) > 0 {
		t.Errorf("got %+v", got)
	}
}
