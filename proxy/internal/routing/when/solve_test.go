package when

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestSolveResults(t *testing.T) {
	for source, want := range map[string]Result{
		`path matches "^/a+/[0-9]{3}$" && path endsWith "7" && !(path contains "a/")`: Impossible,
		`path matches "^/a+/[0-9]{3}$" && path endsWith "7" && path contains "aaa"`:   Found,
		`path == "/login" && path startsWith "/static"`:                               Impossible,
		`lower(path) == "/gehälter" && path contains "Ä"`:                             Found,
		`path matches "old files" && path contains "%20x"`:                            Found,
		`method == "GET" && method in ["POST", "PUT"]`:                                Impossible,
		`cookie("a") == "1" && cookie("a") == "2"`:                                    Found,
		`client in ["10.0.0.0/8"] && client not in ["10.0.0.0/9", "10.128.0.0/10"]`:   Found,
		`client in ["10.0.0.0/8"] && client not in ["10.0.0.0/9", "10.128.0.0/9"]`:    Impossible,
		`header("Origin") == host && host == "a"`:                                     Unknown,
		`path matches "^.*a.{24}$" && path not matches "a.{24}$"`:                     Unknown,
	} {
		c, err := Compile(source)
		if err != nil {
			t.Fatal(err)
		}
		if r, got := new(Solver).Solve(c, nil); got != want || (got == Found && !c.Holds(r)) {
			t.Errorf("%s: result %d with %+v, want %d", source, got, r, want)
		}
	}
}

// If some request satisfies a set of conditions, the solver must not report that they are
// impossible to satisfy.
func TestSolveFindsARequestIfThereIsOne(t *testing.T) {
	sources := slices.Sorted(maps.Keys(conditions))
	rapid.Check(t, func(t *rapid.T) {
		var goals []*Condition
		for range rapid.IntRange(1, 5).Draw(t, "goals") {
			parts := rapid.SliceOfN(rapid.SampledFrom(sources), 1, 2).Draw(t, "parts")
			c, err := Compile("(" + strings.Join(parts, rapid.SampledFrom([]string{") && (", ") || !("}).Draw(t, "op")) + ")")
			if err != nil {
				t.Fatal(err)
			}
			if !c.Holds(request()) {
				c = Not(c)
			}
			goals = append(goals, c)
		}
		if _, result := new(Solver).Solve(All(goals...), nil); result == Impossible {
			t.Fatal("impossible")
		}
	})
}

func FuzzSolve(f *testing.F) {
	for source := range conditions {
		f.Add(source)
	}
	f.Fuzz(func(t *testing.T, source string) {
		c, err := Compile(source)
		if err != nil {
			return
		}
		if !c.Holds(request()) {
			c = Not(c)
		}
		if _, result := new(Solver).Solve(c, nil); result == Impossible {
			t.Errorf("%s is called impossible", source)
		}
	})
}
