package router

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/when"
	"backhand/proxy/route"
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
func measureRewrites(t *testing.T, n int, target, guard string) (w rewriteWork) {
	chain, office := emptyChain(t), networks("10.0.0.0/8")
	list := []route.Route{
		{Farm: "web", Chain: chain},
		{When: `header("Count") == "1"`, Answer: 503}, // each route lookup reads this header, which counts the lookups
		{Path: "/any", PathRegex: `^/any/(.*)$`, Farm: "web", Chain: chain, To: "/{path.1}"},
	}
	switch guard {
	case "site":
		list[0].Deny = office
	case "files":
		list = append(list, route.Route{Files: []string{"*.sql"}, Answer: 403})
	case "header":
		list = append(list, route.Route{When: `header("User-Agent") == "bot"`, Answer: 403})
	}
	for i := range n {
		r := route.Route{Path: fmt.Sprint("/p", i), Farm: "web", Chain: chain, To: strings.ReplaceAll(target, "N", strconv.Itoa(i))}
		if strings.Contains(target, "{") {
			r.PathRegex = "^" + r.Path + "/(.*)$"
		}
		switch guard {
		case "equal":
			r.Allow = office
		case "distinct":
			r.Allow = networks(fmt.Sprintf("10.0.%d.0/24", i))
		case "rate":
			r.Rate = route.Rate{Requests: 1, Per: time.Second}
		case "below":
			list = append(list, route.Route{Path: r.Path + "/admin", Allow: office})
		}
		list = append(list, r)
	}
	audit := newAccessAudit(tableWith(t, list...))
	s, values := audit.table, &countingValues{}
	paths := []string{"/p7/a"}
	if guard != "distinct" && guard != "rate" { // otherwise all n rules apply to the directory
		paths = append(paths, "/any/app/7-a")
	}
	for _, path := range paths {
		a := Arrival{table: s, search: routeSearch{host: "example.com", req: &when.Request{Fields: values}}}
		a.routing, a.access = s.Routes.find(nil, a.search, path, 0).Split()
		if !s.ChecksDestination(a.routing.Terminal(), "example.com") {
			continue
		}
		d, _ := a.routing.Terminal().destinationOf("example.com", path, "")
		a.target, a.query = urlpath.Parse(d.path), d.query
		values.reads = 0
		w.allocations += int(testing.AllocsPerRun(1, func() {
			if _, err := a.AppendRules(AppendRules(nil, nil, a.access, len(a.routing))); err != nil {
				t.Error(err)
			}
		}))
		w.lookups += values.reads
	}
	for _, p := range s.Routes.all {
		for _, forwarder := range s.Routes.servingRoutes(p) {
			if kinds := guardKindsOf(p); kinds != nil {
				w.entrances += len(audit.findEntrances(p, forwarder, kinds))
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
			a, b := measureRewrites(t, few, target, guard), measureRewrites(t, many, target, guard)
			if hasRaceDetector() {
				b.allocations = 0 // sync.Pool then drops items at random
			}
			if b.lookups > a.lookups || b.allocations >= a.allocations+many-few || b.entrances > a.entrances+1 {
				t.Errorf("to %s, guard %s: %d routes cost %+v, and %d cost %+v", target, guard, few, a, many, b)
			}
		}
	}
}

// Two routes lead to the same destination and have equal access rules. The audit must not report
// either route as a bypass of the other.
func TestEqualRulesOfOneDestinationGiveNoWarning(t *testing.T) {
	chain, guarded := emptyChain(t), route.Rules{Allow: networks("10.0.0.0/8")}
	s := tableWith(t,
		route.Route{Path: "/a", Farm: "web", Chain: chain, To: "/admin", Rules: guarded},
		route.Route{Path: "/b", Farm: "web", Chain: chain, To: "/admin", Rules: guarded},
		route.Route{Host: []string{"*.test"}, Path: "/c", Farm: "web", Chain: chain, To: "/"})
	if got := s.Bypasses(); len(got) > 0 {
		t.Errorf("got %+v", got)
	}
}

func TestRulesOfADestinationAllocateNothing(t *testing.T) {
	chain := emptyChain(t)
	s := tableWith(t,
		route.Route{Farm: "web", Chain: chain, Deny: networks("192.0.2.1/32")},
		route.Route{Path: "/admin", Farm: "web", Chain: chain, To: "/backoffice", Allow: networks("10.0.0.0/8")},
		route.Route{Path: "/en", Farm: "web", Chain: chain, To: "/"})
	a := Arrival{table: s, search: routeSearch{host: "example.com"}, target: urlpath.Parse("/a/b")}
	a.routing, a.access = s.Routes.find(nil, a.search, "/en/a/b", 0).Split()
	if n := testing.AllocsPerRun(100, func() { _, _ = a.AppendRules(nil) }); n != 0 {
		t.Errorf("a request allocates %v times", n)
	}
}
