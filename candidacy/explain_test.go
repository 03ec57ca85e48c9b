package candidacy_test

import (
	"fmt"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
)

// describeIneligible returns one line for each ineligible member, with the reason.
func describeIneligible(cluster string) string {
	var b strings.Builder
	for _, m := range candidacy.Unfit(candidacytest.Request(candidacytest.Cluster(cluster))) {
		fmt.Fprintf(&b, "%s: %s\n", m.Member.Name, m.Note)
	}
	return b.String()
}

func TestUnfitReportsReasons(t *testing.T) {
	for _, row := range []struct{ name, cluster, want string }{
		{"eligible members are not listed", "www1\nphysical app1\nwww2 age=1h\nphysical app2 unreachable=true", ""},
		{"off", "physical app1 off", "app1: off\n"},
		{"off with a reason", "physical app1 off=disks", "app1: off, \"disks\"\n"},
		{"off with a duration", "physical app1 off=disks standing=3m", "app1: off, \"disks\", for 3m0s\n"},
		{"draining", "physical app1 drain=update standing=3m", "app1: drain, \"update\", for 3m0s\n"},
		{"draining, down and out", "physical app1 drain=update down out", "app1: drain and down; out: no statistics yet\n"},
		{"down", "physical app1 down=fire standing=1500ms", "app1: down, \"fire\", for 2s\n"},
		{"out, with the age of the statistics", "physical app1 out updated=12s", "app1: out: no statistics for 12s\n"},
		{"out without statistics", "physical app1 out", "app1: out: no statistics yet\n"},
		{"off, down and out", "physical app1 off down=fire out updated=12s", "app1: off and down, \"fire\"; out: no statistics for 12s\n"},
		{"control characters in the reason are escaped", "physical app1 off=\x1b[2J\u202e", "app1: off, \"\\x1b[2J\\u202e\"\n"},
		{"nodes", "www1 state=draining\nwww2 down=refused\nwww3 state=leaving", "www1: draining\nwww2: origin down: refused\nwww3: leaving\n"},
		{
			"farm state is given for otherwise eligible members", "www1\nphysical app1 off\nphysical app2\nfarm web down=flood standing=1m",
			"www1: the farm is down, \"flood\", for 1m0s\napp1: off\napp2: the farm is down, \"flood\", for 1m0s\n",
		},
		{"state of another farm is ignored", "www1\nfarm reports off", ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := describeIneligible(row.cluster); got != row.want {
				t.Errorf("got\n%swant\n%s", got, row.want)
			}
		})
	}
	req := candidacytest.Request(nil)
	if got := candidacy.Unfit(req); got != nil {
		t.Errorf("nil farm: got %v, want nil", got)
	}
}
