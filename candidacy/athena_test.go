package candidacy_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// physicalStates returns every combination of the three states that mod_athena keeps for a static
// server (a "physical"): on or off, up or down, and in or out.
func physicalStates() []string {
	var all []string
	for i := range 8 {
		words := []string{}
		for bit, word := range []string{"off", "down=fire", "out"} {
			if i&(1<<bit) != 0 {
				words = append(words, word)
			}
		}
		all = append(all, strings.Join(words, " "))
	}
	return all
}

// athenaFarm returns the description of a farm with one static server in each possible state, and
// the names of the servers that must not be chosen. Only the first server is eligible. All servers
// are idle, fast and labelled, so that only their state can exclude them.
func athenaFarm() (text string, ineligible map[string]bool) {
	var b strings.Builder
	ineligible = map[string]bool{}
	for i, s := range physicalStates() {
		name := fmt.Sprintf("app%d", i+1)
		ineligible[name] = s != ""
		fmt.Fprintf(&b, "physical %s url=http://10.0.9.%d capacity=9 label=disk=ssd stat.queue=0 latency=1ms %s\n", name, i+1, s)
	}
	return b.String(), ineligible
}

// athenaChains returns a chain for each built-in function, plus chains that pin a request to a
// member.
func athenaChains() [][]string {
	chains := [][]string{
		{candidacy.Auto},
		{"byStat stat.queue asc"},
		{"byExpr stat(\"queue\") < 1", "byRandom"},
		{"bySession", "addSession"},
		{"off", "addSelf"},
		{"byHash cookie:PHPSESSID"},
		classicChain(),
	}
	for _, s := range candidacy.Builtin().Specs() {
		chains = append(chains, []string{s.Example})
	}
	return chains
}

// A static server in the state off, down or out is never chosen, whatever the chain or the client's
// session. mod_athena behaves the same way.
func TestAthena09IneligiblePhysicalIsNeverChosen(t *testing.T) {
	physicals, ineligible := athenaFarm()
	for _, farm := range []struct {
		name, text      string
		farmUnavailable bool // the farm itself is off or down
	}{
		{"only physicals", physicals, false},
		{"physicals and nodes", "self www1 load=3\nwww2 stat.queue=5 state=draining\n" + physicals, false},
		{"in a farm that is off", "self www1\n" + physicals + "farm web off", true},
		{"in a farm that is down", "self www1\n" + physicals + "farm web down=flood", true},
	} {
		t.Run(farm.name, func(t *testing.T) {
			chosen := map[string]int{}
			for _, steps := range athenaChains() {
				for _, m := range chosenMembers(t, farm.text, steps) {
					chosen[m.Name]++
					if ineligible[m.Name] || farm.farmUnavailable {
						t.Errorf("%q selected the ineligible member %s", steps, m.Name)
					}
				}
			}
			if (chosen["app1"] > 0) == farm.farmUnavailable {
				t.Errorf("app1 (on, up and in) was selected %d times, want 0 if and only if the farm is unavailable", chosen["app1"])
			}
		})
	}
}

// chosenMembers runs a chain for many requests and returns every member that it selects. The
// requests include retries and requests with a session. The chain runs with and without
// precomputation.
func chosenMembers(t *testing.T, text string, steps []string) []*node.Member {
	t.Helper()
	var all []*node.Member
	for _, ahead := range []bool{false, true} {
		f := candidacytest.Cluster(text)
		c := candidacytest.Chain(candidacy.Builtin(), steps...)
		if ahead {
			c.Prepare(f, candidacytest.Now())
		}
		for seed, m := range f.Members {
			req := candidacytest.Request(f)
			req.Rand = candidacytest.Rand(uint64(seed))
			req.Fields = sessionCookies(req, m)
			for _, tried := range [][]*node.Member{nil, f.Candidates[:min(1, len(f.Candidates))]} {
				all = append(all, c.Select(req, c.AppendCandidates(nil, req, tried))...)
			}
		}
	}
	return all
}

// sessionCookies returns the cookies of a client whose session is on member m. The cookies identify
// m in both supported ways: by its address, and by the value that addSession sets.
func sessionCookies(req *candidacy.Request, m *node.Member) candidacytest.Fields {
	addr, _ := m.Addr()
	plain := fmt.Sprintf("%x", addr.AsSlice())
	asked := candidacytest.Request(req.Farm)
	candidacytest.Step(candidacy.Builtin(), "addSession PHPSESSID").Run(asked, nil)
	marked, _, _ := strings.Cut(cookieBeside(asked, m, "", false), ";")
	return candidacytest.Fields{Cookie: []string{"PHPSESSID=" + plain, marked}}
}

// mixedFarm describes a farm with both kinds of member: nodes, which run an agent and announce
// their own metrics, and static servers ("physicals"), which run no agent.
const mixedFarm = `
	self www1 load=1 stat.queue=4
	www2 load=3 age=1s stat.queue=1 stat.a.b=7
	www3 load=2
	www4 state=draining stat.queue=0
	physical app1 stat.queue=3 stat.load1=0 label=gpu latency=5ms
	physical app2 stat.queue=0 outstanding=2 capacity=8 weight=2
	physical app3 unreachable=true errors=3
	physical app4 off=disks stat.queue=0
	physical app5 drain=update stat.queue=0
`

// Every chain must handle a farm that has both nodes and static servers. The chain returns only
// members of the farm, each at most once, and Explain works for both kinds of member.
func TestAthenaAllFunctionsAcceptMixedFarms(t *testing.T) {
	for _, steps := range athenaChains() {
		for _, ahead := range []bool{false, true} {
			f := candidacytest.Cluster(mixedFarm)
			c := candidacytest.Chain(candidacy.Builtin(), steps...)
			if ahead {
				c.Prepare(f, candidacytest.Now())
			}
			for seed, insisted := range f.Members {
				req := candidacytest.Request(f)
				req.Rand, req.Fields = candidacytest.Rand(uint64(seed)), sessionCookies(req, insisted)
				left := c.Select(req, c.AppendCandidates(nil, req, nil))
				seen := map[*node.Member]bool{}
				for _, m := range left {
					if seen[m] || !slices.Contains(f.Members, m) {
						t.Errorf("%q selected %s, where %s is a duplicate or not a member", steps, candidacytest.Names(left), m.Name)
					}
					seen[m] = true
				}
				if told := c.Explain(req, candidacy.AppendCandidates(nil, req, nil)); len(told) < len(steps) {
					t.Errorf("%q: Explain returned %d steps, want at least one per function", steps, len(told))
				}
			}
		}
	}
}

// When a chain sorts by a statistic that was pushed through the API, static servers and nodes must
// be ranked together in one list.
func TestAthenaPushedStatsSortPhysicals(t *testing.T) {
	checkChainCases(t, []chainCase{
		{
			"byStat sorts both kinds, members without the statistic last", mixedFarm,
			[]string{"byStat stat.queue"},
			"app2 www2 app1 www1 www3 app3",
		},
		{"descending order also puts members without the statistic last", mixedFarm, []string{"byStat stat.queue desc"}, "www1 app1 www2 app2 www3 app3"},
		{"a bound drops members of both kinds with a higher or unknown value", mixedFarm, []string{"byStat stat.queue <=3 asc"}, "app2 www2 app1"},
		{
			"byExpr adds outstanding requests to the statistic", mixedFarm,
			[]string{`byExpr stat("queue") + outstanding`},
			"www2 app2 app1 www1 www3 app3",
		},
		{
			"byExpr divides by slots, of which app2 has sixteen", mixedFarm,
			[]string{`byExpr (stat("queue") + outstanding) / slots`},
			"app2 www2 app1 www1 www3 app3",
		},
		{
			"byLoad ignores a pushed stat.load1", mixedFarm,
			[]string{"byLoad"},
			"www1 www3 www2 app1 app2 app3",
		},
		{"byStat sorts by a pushed stat.load1", mixedFarm, []string{"byStat stat.load1"}, "app1 www1 www2 www3 app2 app3"},
	})
}
