package candidacy_test

import (
	"slices"
	"testing"

	"backhand/candidacy/candidacytest"
)

func TestByBusyChildren(t *testing.T) {
	checkChainCases(t, []chainCase{
		{"the fewest busy come first", "www1 inflight=3\nwww2 inflight=1\nwww3 inflight=2", []string{"byBusyChildren"}, "www2 www3 www1"},
		{
			"workers count where they are reported", "www1 inflight=1 workers=9 busy=4\nwww2 inflight=3",
			[]string{"byBusyChildren"},
			"www2 www1",
		},
		{"busy count reported without a worker count", "www1 busy=3\nwww2 busy=1 inflight=2\nwww3 busy=1", []string{"byBusyChildren"}, "www3 www2 www1"},
		{"equally busy ones keep their order", "www1 inflight=3\nwww2\nwww3 inflight=3\nwww4", []string{"byBusyChildren"}, "www2 www4 www1 www3"},
		{"a bias favours self", "self www1 inflight=3\nwww2 inflight=2", []string{"byBusyChildren 2"}, "www1 www2"},
		{"a bias does not favour others", "www1 inflight=3\nwww2 inflight=2", []string{"byBusyChildren 2"}, "www2 www1"},
		{
			"a physical is ranked by outstanding requests", "www1 inflight=2\nphysical app1 outstanding=3\nphysical app2 outstanding=1",
			[]string{"byBusyChildren"},
			"app2 www1 app1",
		},
		{
			"errors of a physical count after byError", "physical app1 errors=2\nphysical app2 outstanding=1",
			[]string{"byError 5s", "byBusyChildren"},
			"app2 app1",
		},
		{"errors do not count without byError", "physical app1 errors=2\nphysical app2 outstanding=1", []string{"byBusyChildren"}, "app1 app2"},
		{"predicted requests count", "www1 predicted=2\nwww2 inflight=1\nwww3 workers=9 predicted=3", []string{"byBusyChildren"}, "www2 www1 www3"},
		{"outstanding requests to a node count", "www1 inflight=1 outstanding=9\nwww2 inflight=2", []string{"byBusyChildren"}, "www2 www1"},
	})
}

// The sort must not lose or duplicate a member if new requests change the members' metrics while it
// runs.
func TestByBusyChildrenToleratesChangingMetrics(t *testing.T) {
	f := candidacytest.Cluster("physical app1\nphysical app2\nphysical app3\nphysical app4")
	done, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for i := 0; ; i++ {
			select {
			case <-done:
				return
			default:
				f.Members[i%4].Live.Start()
			}
		}
	}()
	req := candidacytest.Request(f)
	for range 200 {
		if got := sortedNames(selectFrom(req, "byBusyChildren")); !slices.Equal(got, []string{"app1", "app2", "app3", "app4"}) {
			t.Errorf("got %q, want all four members", got)
		}
	}
	close(done)
	<-stopped
}

func Example_byBusyChildren() {
	explain("www1 workers=150 busy=3\nwww2 inflight=1\nphysical app1 outstanding=2", "byBusyChildren")
	// Output:
	// byBusyChildren
	//   www2 (1 busy + 0 active)
	//   app1 (0 busy + 2 active)
	//   www1 (3 busy + 0 active)
}
