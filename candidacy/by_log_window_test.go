package candidacy_test

import (
	"fmt"
	"slices"
	"testing"

	"backhand/candidacy/candidacytest"
)

func TestByLogWindowKeepsTheLogarithm(t *testing.T) {
	for n, want := range map[int]int{
		0: 0, 1: 1, 2: 1, 3: 1, 4: 2, 7: 2, 8: 3, 10: 3, 15: 3, 16: 4, 64: 6, 100: 6,
	} {
		t.Run(fmt.Sprintf("%d of %d", want, n), func(t *testing.T) {
			f := candidacytest.Cluster(nodes(n))
			got := selectFrom(candidacytest.Request(f), "byLogWindow")
			if !slices.Equal(got, f.Candidates[:want]) {
				t.Errorf("got %q of %q, want the first %d", candidacytest.Names(got), candidacytest.Names(f.Candidates), want)
			}
		})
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
