package candidacy_test

import "testing"

func TestByCPU(t *testing.T) {
	checkChainCases(t, []chainCase{
		{"the most idle comes first", "www1 idle=10%\nwww2 idle=93%\nwww3 idle=50%", []string{"byCPU"}, "www2 www3 www1"},
		{
			"each predicted request uses one CPU", "www1 idle=90% cpus=4 predicted=1\nwww2 idle=70%\nwww3 idle=100% predicted=1",
			[]string{"byCPU"},
			"www2 www1 www3",
		},
		{"equally idle ones keep their order", "www1 idle=10%\nwww2 idle=50%\nwww3 idle=10%", []string{"byCPU"}, "www2 www1 www3"},
		{"physicals come last, in input order", "physical b\nphysical a\nwww1 idle=0%", []string{"byCPU"}, "www1 b a"},
	})
}

func Example_byCPU() {
	explain("www1 idle=12%\nwww2 idle=93%\nphysical app1", "byCPU")
	// Output:
	// byCPU
	//   www2 (idle 93% - 0 active of 1)
	//   www1 (idle 12% - 0 active of 1)
	//   app1 (CPU idle unknown)
}
