package candidacy_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
)

func TestByLogWindowKeepsTheLogarithm(t *testing.T) {
	for n, want := range map[int]int{
		0: 0, 1: 1, 2: 1, 3: 1, 4: 2, 7: 2, 8: 3, 10: 3, 15: 3, 16: 4, 64: 6, 100: 6,
	} {
		t.Run(fmt.Sprintf("%d of %d", want, n), func(t *testing.T) {
			f := candidacytest.Cluster(numberedNodes(n))
			got := selectFrom(candidacytest.Request(f), "byLogWindow")
			if !slices.Equal(got, f.Candidates[:want]) {
				t.Errorf("got %q of %q, want the first %d", candidacytest.Names(got), candidacytest.Names(f.Candidates), want)
			}
		})
	}
}

func TestByLogWindowKeepsTwoForLoadSorters(t *testing.T) {
	for steps, minKept := range map[string]int{
		"byLogWindow,byLoad": 2, "byLogWindow,byCPU": 2, "byLogWindow,byBusyChildren": 2, "byLogWindow,byCost": 2,
		"byLogWindow,byAge,addPrediction,byload 1": 2, "byLogWindow,byLoad,byTraffic": 2,
		"byLogWindow,byStat load1": 1, "byLogWindow,byExpr load1": 1, "byLogWindow,byTraffic": 1,
		"byLoad,byLogWindow": 1,
	} {
		c := candidacytest.Chain(candidacy.Builtin(), strings.Split("byAge,byRandom,"+steps, ",")...)
		for n, want := range map[int]int{1: 1, 2: minKept, 3: minKept, 4: 2, 8: 3} {
			req := candidacytest.Request(candidacytest.Cluster(numberedNodes(n)))
			for _, mode := range []string{"plain", "precomputed"} {
				if got := len(c.Select(req, c.AppendCandidates(nil, req, nil))); got != want {
					t.Errorf("%s, %s: kept %d of %d, want %d", steps, mode, got, n, want)
				}
				c.Prepare(req.Farm, req.Now)
			}
		}
	}
}

func Example_byLogWindow() {
	explain("www1\nwww2\nwww3\nwww4\nwww5", "byLogWindow")
	// Output:
	// byLogWindow
	//   www1
	//   www2
	//   dropped www3 (not among the first log2(n))
	//   dropped www4 (not among the first log2(n))
	//   dropped www5 (not among the first log2(n))
}
