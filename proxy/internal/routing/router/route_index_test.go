package router

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/when"
	"backhand/proxy/route"
)

// findLinear is a reference implementation of Routes.find that tests every route instead of using
// the index.
func findLinear(rs *Routes, s routeSearch, path string, w urlpath.Quirks) (ls Matches) {
	s.path, s.pathNoParams, s.pathVariant = path, urlpath.WithoutParameters(path), w
	hosts := []string{s.host}
	for domain := s.host; domain != ""; {
		_, domain, _ = strings.Cut(domain, ".")
		hosts = append(hosts, "*."+domain)
	}
	inheriting := false
	for _, byPort := range []bool{true, false} {
		for _, host := range append(hosts, "") {
			list := slices.DeleteFunc(slices.SortedStableFunc(slices.Values(rs.all), compareSpecificity), func(r *Route) bool {
				return byPort != (len(r.Listen) > 0) || !r.listensOn(s.port) || !slices.Contains(r.hosts(), host) || !r.matches(&s)
			})
			exception := Matches(list).first(func(r *Route) bool { return r.isTerminal && !r.isDenyRule })
			for _, r := range list {
				if slices.Contains(ls, r) || (exception != nil && exception.NoInherit && mayOverrideDenyRule(exception, r) && !(inheriting && exception.Farm == "")) {
					continue
				}
				ls = append(ls, r)
				if r.isTerminal {
					inheriting = (r.inherits() && (rs.hasGuards || rs.hasBuffer)) || (inheriting && r.Farm == "")
					if !inheriting {
						return ls
					}
				}
			}
		}
	}
	return ls
}

func drawOddPath(t *rapid.T) string {
	segments := rapid.SampledFrom([]string{
		"a", "a", "a", "b", "b", "c", "login.php", "a;v=1", ";x", "", "..", "..;x", "a%2Fb", "a%5cb", "a%2F..", "%C3%A4%20b",
	})
	return "/" + strings.Join(rapid.SliceOfN(segments, 0, 3).Draw(t, "segments"), "/")
}

// drawOddRoutes returns a random route table with unusual path prefixes and long lists of hosts.
func drawOddRoutes(t *rapid.T, list []route.Route) *Routes {
	for i := range list {
		before := list[i]
		if rapid.Bool().Draw(t, "odd path") {
			list[i].Path = drawOddPath(t)
		}
		if len(list[i].Host) > 0 && rapid.Bool().Draw(t, "many hosts") {
			list[i].Host = append(strings.Fields("1.t 2.t 3.t 4.t 5.t 6.t 7.t 8.t"), list[i].Host...)
		}
		if _, err := Compile(list, nil); err != nil {
			list[i] = before
		}
	}
	return tableWith(t, list...).Routes
}

// withManyConditions returns the routes of rs, and enough copies with unmet conditions for an index.
func withManyConditions(rs *Routes) (list []route.Route) {
	for i, r := range rs.all {
		for j := range minIndexedRoutes {
			other := r.Route
			other.Name, other.When = fmt.Sprint(i, "-", j), fmt.Sprintf(`path contains "unmet%d-%d"`, i, j)
			list = append(list, other)
		}
		list = append(list, r.Route)
	}
	return list
}

func TestRouteIndexMatchesLinearSearch(t *testing.T) {
	t.Parallel()
	chain := emptyChain(t)
	rapid.Check(t, func(t *rapid.T) {
		rs := drawOddRoutes(t, drawRoutes(t, chain))
		if rapid.Bool().Draw(t, "indexed conditions") {
			rs = tableWith(t, withManyConditions(rs)...).Routes
		}
		for range 30 {
			s := routeSearch{
				port: rapid.SampledFrom([]uint16{80, 443}).Draw(t, "port"),
				host: rapid.SampledFrom([]string{"x.test", "y.test", "a.x.test", "1.t", "other"}).Draw(t, "host"),
			}
			s.req = &when.Request{Method: rapid.SampledFrom([]string{"GET", "POST"}).Draw(t, "method"), Host: s.host, Fields: noValues{}}
			compare := func(path string, w urlpath.Quirks) bool {
				if got, want := rs.find(nil, s, path, w), findLinear(rs, s, path, w); !slices.Equal(got, want) {
					t.Fatalf("%s%s with quirks %b: got routes %v, want %v", s.host, path, w, indexesOf(got), indexesOf(want))
				}
				return false
			}
			path := urlpath.Parse(drawOddPath(t))
			compare(path.Normalized, 0)
			path.FindAmbiguity(compare)
		}
	})
}

type noValues struct{}

func (noValues) AppendHeader(dst []string, _ string) []string  { return dst }
func (noValues) AppendCookies(dst []string, _ string) []string { return dst }
func (noValues) AppendQuery(dst []string, _ string) []string   { return dst }

func indexesOf(routes []*Route) (indexes []int) {
	for _, r := range routes {
		indexes = append(indexes, r.index)
	}
	return indexes
}

func TestScopeIndexMatchesPairwiseComparison(t *testing.T) {
	t.Parallel()
	chain := emptyChain(t)
	rapid.Check(t, func(t *rapid.T) {
		rs := drawOddRoutes(t, drawRoutes(t, chain))
		var got [][]int
		for _, r := range rs.all {
			got = append(got, indexesOf(rs.scopes().overlapping(r)))
		}
		for _, r := range rs.all {
			r.hostSet = nil
		}
		for i, r := range rs.all {
			want := indexesOf(slices.DeleteFunc(slices.Clone(rs.all), func(o *Route) bool {
				return o == r || (o.isTerminal && o.Farm == "") || !overlapOnAnyPort(r, o)
			}))
			if !slices.Equal(got[i], want) {
				t.Fatalf("route %d overlaps %v, want %v", i, got[i], want)
			}
		}
	})
}

// manyRoutes returns n routes that differ in one way, and a search for the last one.
func manyRoutes(tb testing.TB, n int, way string) (*Routes, routeSearch) {
	list, chain := make([]route.Route, n), emptyChain(tb)
	s := routeSearch{host: "example.com", pathNoParams: fmt.Sprintf("/app/%04d/index.html", n-1), req: new(when.Request)}
	for i := range list {
		list[i] = route.Route{Farm: "web", Chain: chain}
		switch way {
		case "paths":
			list[i].Path = fmt.Sprintf("/app/%04d", i)
		case "hosts":
			s.host = fmt.Sprintf("%04d.example.com", i)
			list[i].Host = []string{s.host}
		case "patterns":
			list[i].PathRegex = fmt.Sprintf(`^/app/%04d/\w+\.html$`, i)
		}
	}
	rs, err := Compile(list, nil)
	if err != nil {
		tb.Fatal(err)
	}
	return rs, s
}

func TestLookupTestsOnlyRoutesOnThePath(t *testing.T) {
	for _, way := range []string{"paths", "patterns"} {
		rs, s := manyRoutes(t, 5000, way)
		tested := 0
		rs.anyPort.anyHost.visit(&s, func(*Route) bool { tested++; return true })
		if tested != 1 {
			t.Errorf("%s: %d routes were tested, want 1", way, tested)
		}
		buf := make(Matches, 4)
		// The race detector makes regexp allocate when it runs, so no route matches here.
		if n := testing.AllocsPerRun(10, func() { rs.find(buf, s, "/app/0001", 0) }); n != 0 {
			t.Errorf("%s: a lookup allocates %v times", way, n)
		}
	}
}

func BenchmarkFindRoute(b *testing.B) {
	for _, kind := range []string{"paths", "hosts", "patterns"} {
		for _, n := range []int{5, 50, 500, 5000} {
			b.Run(fmt.Sprint(kind, "/", n), func(b *testing.B) {
				rs, s := manyRoutes(b, n, kind)
				buf := make(Matches, 4)
				b.ReportAllocs()
				for b.Loop() {
					if rs.find(buf, s, s.pathNoParams, 0).Terminal() == nil {
						b.Fatal("no route")
					}
				}
			})
		}
	}
}
