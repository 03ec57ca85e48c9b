package candidacy_test

import (
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
)

func TestAddPrediction(t *testing.T) {
	const three = "www1\nwww2 load=0.5 inflight=1 idle=90%\nwww3 load=3 inflight=3 idle=10%"
	for _, sort := range []string{"byLoad", "byBusyChildren", "byCPU"} {
		f := candidacytest.Cluster(three)
		c := candidacytest.Chain(candidacy.Builtin(), sort, "addPrediction")
		got := ""
		for range 4 {
			req := candidacytest.Request(f)
			m := c.Select(req, c.AppendCandidates(nil, req, nil))[0]
			if !req.Predict {
				t.Fatal("req.Predict = false, want true")
			}
			m.Live.Predict(m.Node.Sequence) // as the proxy does when it redirects the request
			got += m.Name + " "
		}
		// The expected choices depend on the function that sorts the members. With byCPU, a host
		// with one CPU appears fully busy as soon as addPrediction has counted one request for it.
		want := map[string]string{
			"byLoad": "www1 www2 www1 www2 ", "byBusyChildren": "www1 www1 www2 www1 ", "byCPU": "www1 www2 www3 www1 ",
		}[sort]
		if got != want {
			t.Errorf("%s: got order %s, want %s", sort, got, want)
		}
		for _, m := range f.Members {
			m.Node.Sequence++ // simulate the next beat
		}
		if got := explainOrder(t, f, 1, sort); got != "www1 www2 www3" {
			t.Errorf("%s: got order %s after the next beat, want www1 www2 www3", sort, got)
		}
	}
}

func TestAddPredictionWorksAtAnyPosition(t *testing.T) {
	checkChainCases(t, []chainCase{
		{"does not change the order", "www2\nwww1", []string{"addPrediction"}, "www1 www2"},
		{"first in the chain", "www1 load=1\nwww2", []string{"addPrediction", "byLoad"}, "www2 www1"},
		{"in the middle of the chain", "www1 load=1\nwww2", []string{"byLoad", "addPrediction", "byLogWindow"}, "www2"},
	})
	for _, chain := range [][]string{{"addPrediction", "byLoad"}, {"byLoad", "addPrediction"}} {
		req := candidacytest.Request(candidacytest.Cluster("www1"))
		selectFrom(req, chain...)
		if !req.Predict {
			t.Errorf("%q: req.Predict = false, want true", chain)
		}
	}
	req := candidacytest.Request(candidacytest.Cluster("www1"))
	selectFrom(req, "byLoad")
	if req.Predict {
		t.Error("byLoad alone: req.Predict = true, want false")
	}
	checkErrors(t, map[string]string{"addPrediction 1": `addPrediction: unexpected argument "1" (usage: addPrediction)`})
}

func Example_addPrediction() {
	explain("www1 load=0.2 predicted=3\nwww2 load=0.31 idle=80% cpus=4", "byLoad", "addPrediction")
	// Output:
	// byLoad
	//   www2 (load 0.31 + 0 active)
	//   www1 (load 0.20 + 0 active + 3 predicted)
	// addPrediction
	//   www2
	//   www1 (3 since its last beat)
}
