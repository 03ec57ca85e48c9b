package agent

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"backhand/agent/athena"
)

// countChoices sends n queries to the Athena API and returns how often each member was chosen.
func (f *fixture) countChoices(n int, farm string) map[string]int {
	f.t.Helper()
	by := map[string]int{}
	for range n {
		c, err := f.Agent.athenaAPI.Balance(athena.Question{Farm: farm, Members: 1})
		if err != nil || len(c.Members) != 1 {
			f.t.Fatalf("chose %+v, %v", c, err)
		}
		by[c.Members[0].Name]++
	}
	return by
}

func TestAthenaQueryBurstIsSpread(t *testing.T) {
	for _, chain := range []string{"", `chain = ["byStat stat.load1"]`, `chain = ["byBusyChildren"]`, `chain = ["byAge"]`, `chain = ["byCapacity"]`} {
		t.Run(chain, func(t *testing.T) {
			f := startAthenaAgent(t, staticFarmConfig("jobs", chain, "app01", "app02", "app03"))
			f.mustCallAPI("/athena/update/phys?h=app01,load1=2;h=app02,load1=2;h=app03,load1=2")
			f.waitForSnapshot()
			by := f.countChoices(1000, "jobs")
			if len(by) != 3 || by["app01"] < 250 || by["app02"] < 250 || by["app03"] < 250 {
				t.Errorf("chose %v, want equals to get alike", by)
			}
		})
	}
}

// A burst of 1,000 queries must be spread over the members, although no member pushes new
// statistics during the burst. This works only if the agent counts how often it has chosen each
// member since the last push.
func TestAthenaThousandQueriesBetweenTwoPushes(t *testing.T) {
	for _, row := range []struct {
		name, chain string
		least       map[string]int
	}{
		{
			"a chain that adds outstanding assignments spreads the queries", `'byExpr stat("load1") + outstanding'`,
			map[string]int{"app01": 300, "app02": 300, "app03": 300},
		},
		{
			"an overloaded member gets none", `'byExpr stat("load1") < 4', 'byExpr stat("load1") + outstanding'`,
			map[string]int{"app01": 450, "app02": 450},
		},
		{"a chain that ends with a pushed statistic sends all to the idlest member", `"byStat stat.load1"`, map[string]int{"app01": 1000}},
		{"shuffling first makes no difference", `"byRandom", "byStat stat.load1"`, map[string]int{"app01": 1000}},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := startAthenaAgent(t, staticFarmConfig("jobs", "chain = ["+row.chain+"]", "app01", "app02", "app03"))
			f.mustCallAPI("/athena/update/phys?h=app01,load1=1;h=app02,load1=3;h=app03,load1=7")
			f.waitForSnapshot()
			by := f.countChoices(1000, "jobs")
			if len(by) != len(row.least) {
				t.Errorf("chose %v, want at least %v", by, row.least)
			}
			for name, n := range row.least {
				if by[name] < n {
					t.Errorf("chose %v, want at least %v", by, row.least)
				}
			}
		})
	}
}

func TestAthenaQueriesFollowWeights(t *testing.T) {
	t.Parallel()
	f := startAthenaAgent(t, `[[farm]]
name = "jobs"
member = [ { name = "small", url = "http://127.0.0.1:1" }, { name = "large", url = "http://127.0.0.1:2", weight = 3 } ]
`)
	if by := f.countChoices(1000, "jobs"); by["large"] < 700 || by["large"] > 800 {
		t.Errorf("chose %v, want the large one three times as often", by)
	}
}

func TestAthenaReturnsDistinctMembers(t *testing.T) {
	t.Parallel()
	f := startAthenaAgent(t, staticFarmConfig("jobs", "", "app01", "app02", "app03"))
	for n, want := range map[int]int{0: 1, 1: 1, 2: 2, 3: 3, 64: 3} {
		c, err := f.Agent.athenaAPI.Balance(athena.Question{Farm: "jobs", Members: n})
		if err != nil || len(c.Members) != want {
			t.Errorf("a query for %d members returned %v, %v", n, c.Members, err)
		}
		seen := map[string]bool{}
		for _, m := range c.Members {
			if seen[m.Name] || m.URL != "http://127.0.0.1:1" {
				t.Errorf("got %v", c.Members)
			}
			seen[m.Name] = true
		}
	}
}

func TestAthenaDoneEndsAnAssignment(t *testing.T) {
	t.Parallel()
	f := startAthenaAgent(t, staticFarmConfig("jobs", "", "app01"))
	e, live := f.Agent.athenaAPI, f.Snapshot().Farm("jobs").Members[0].Live
	live.Answered(time.Minute) // so that the assignments do not expire before they are counted
	f.countChoices(3, "jobs")
	if n := live.Outstanding(); n != 3 {
		t.Errorf("%d assignments are outstanding, want 3", n)
	}
	for _, want := range []int64{2, 1, 0, 0} {
		if err := e.Done([]athena.Ended{{Farm: "jobs", Member: "app01"}}); err != nil {
			t.Fatal(err)
		}
		if n := live.Outstanding(); n != want {
			t.Errorf("%d assignments are outstanding, want %d", n, want)
		}
	}
}

func TestAthenaAssignmentsExpire(t *testing.T) {
	t.Parallel()
	f := startAthenaAgent(t, staticFarmConfig("jobs", "", "app01"))
	live := f.Snapshot().Farm("jobs").Members[0].Live
	f.countChoices(2, "jobs")
	f.eventually(func() error { // no client reports that it is done
		if n := live.Outstanding(); n != 0 {
			return fmt.Errorf("%d assignments are outstanding, want 0", n)
		}
		return nil
	})
}

func TestAthenaExplainIsADryRun(t *testing.T) {
	t.Parallel()
	f := startAthenaAgent(t, staticFarmConfig("jobs", `chain = ["byStat stat.load1 <4", "byBusyChildren"]`, "app01", "app02"))
	f.mustCallAPI("/athena/update/phys?h=app01,load1=5;h=app02,load1=1")
	f.waitForSnapshot()
	c, err := f.Agent.athenaAPI.Balance(athena.Question{Farm: "jobs", Members: 1, Explain: true})
	text := strings.Join(c.Explain, "\n")
	if err != nil || len(c.Members) != 1 || c.Members[0].Name != "app02" || len(c.Explain) != 3 ||
		!strings.Contains(text, "byStat stat.load1 <4: app02 (") || !strings.Contains(text, "dropped app01 (") {
		t.Errorf("chose %v, %v:\n%s", c.Members, err, text)
	}
	if m := f.Snapshot().Farm("jobs").Members; m[0].Live.Chosen()+m[1].Live.Chosen() != 0 {
		t.Error("the explain request was counted as a query")
	}
}
