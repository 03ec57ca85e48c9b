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

// standings are all that a physical may be, of the three states that mod_athena keeps apart.
func standings() []string {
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

// athenaFarm returns a farm with a physical of each standing, the only fit one first, and the names of the others. All of them
// look as good as can be: idle, quick, labelled.
func athenaFarm() (text string, unfit map[string]bool) {
	var b strings.Builder
	unfit = map[string]bool{}
	for i, s := range standings() {
		name := fmt.Sprintf("app%d", i+1)
		unfit[name] = s != ""
		fmt.Fprintf(&b, "physical %s url=http://10.0.9.%d capacity=9 label=disk=ssd stat.queue=0 latency=1ms %s\n", name, i+1, s)
	}
	return b.String(), unfit
}

// athenaChains are each function that there is, alone, and some that insist on a member.
func athenaChains() [][]string {
	chains := [][]string{
		{candidacy.Auto},
		{"byStat stat.queue asc"},
		{"byExpr stat(\"queue\") < 1", "byRandom"},
		{"bySession", "addSession"},
		{"off", "addSelf"},
		{"byHash cookie:PHPSESSID"},
		seedChain(),
	}
	for _, s := range candidacy.Builtin().Specs() {
		chains = append(chains, []string{s.Example})
	}
	return chains
}

// mod_athena: each negative state alone makes a physical unavailable, whatever the algorithm and the client want.
func TestAthena09IneligiblePhysicalIsNeverChosen(t *testing.T) {
	physicals, unfit := athenaFarm()
	for _, farm := range []struct {
		name, text string
		nobody     bool // the farm itself is off or down
	}{
		{"physicals alone", physicals, false},
		{"beside nodes", "self www1 load=3\nwww2 stat.queue=5 state=draining\n" + physicals, false},
		{"in a farm that is off", "self www1\n" + physicals + "farm web off", true},
		{"in a farm that is down", "self www1\n" + physicals + "farm web down=flood", true},
	} {
		t.Run(farm.name, func(t *testing.T) {
			chosen := map[string]int{}
			for _, steps := range athenaChains() {
				for _, m := range chosenBy(t, farm.text, steps) {
					chosen[m.Name]++
					if unfit[m.Name] || farm.nobody {
						t.Errorf("%q leaves %s", steps, m.Name)
					}
				}
			}
			if (chosen["app1"] > 0) == farm.nobody {
				t.Errorf("app1, which is on, up and in, was left %d times", chosen["app1"])
			}
		})
	}
}

// chosenBy returns all whom a chain leaves of a farm in any of many requests, those included that insist on a member, and those
// that ask once more when a member has failed; once ahead of the requests and once not.
func chosenBy(t *testing.T, text string, steps []string) []*node.Member {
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
			req.Fields = insistingOn(req, m)
			for _, tried := range [][]*node.Member{nil, f.Candidates[:min(1, len(f.Candidates))]} {
				all = append(all, c.Select(req, c.AppendCandidates(nil, req, tried))...)
			}
		}
	}
	return all
}

// insistingOn returns what a client sends whose session belongs to the member, by its address and by its mark.
func insistingOn(req *candidacy.Request, m *node.Member) candidacytest.Fields {
	addr, _ := m.Addr()
	plain := fmt.Sprintf("%x", addr.AsSlice())
	asked := candidacytest.Request(req.Farm)
	candidacytest.Step(candidacy.Builtin(), "addSession PHPSESSID").Run(asked, nil)
	marked, _, _ := strings.Cut(asked.Session.Line(asked, m), ";")
	return candidacytest.Fields{Cookie: []string{"PHPSESSID=" + plain, marked}}
}

// mixedFarm has nodes, which beats tell of, beside physicals, of which is known what is pushed, and what this agent sees itself.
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

// Whatever a chain is made of, it takes nodes and physicals together: whom it leaves are members of the farm, the very ones, and
// nobody twice. What a step says of each, for people, is said of both kinds.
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
				req.Rand, req.Fields = candidacytest.Rand(uint64(seed)), insistingOn(req, insisted)
				left := c.Select(req, c.AppendCandidates(nil, req, nil))
				seen := map[*node.Member]bool{}
				for _, m := range left {
					if seen[m] || !slices.Contains(f.Members, m) {
						t.Errorf("%q leaves %s, with %s twice, or one that is no member", steps, candidacytest.Names(left), m.Name)
					}
					seen[m] = true
				}
				if told := c.Explain(req, candidacy.AppendCandidates(nil, req, nil)); len(told) < len(steps) {
					t.Errorf("%q is explained by %d lines", steps, len(told))
				}
			}
		}
	}
}

// What is pushed of physicals orders them, and among nodes of which the same is pushed.
func TestAthenaPushedStatsSortPhysicals(t *testing.T) {
	checkRows(t, []row{
		{
			"byStat sorts both kinds by it, those last of which it is not pushed", mixedFarm,
			[]string{"byStat stat.queue"},
			"app2 www2 app1 www1 www3 app3",
		},
		{"or the highest first, those last all the same", mixedFarm, []string{"byStat stat.queue desc"}, "www1 app1 www2 app2 www3 app3"},
		{"a bound drops those that are above it, or unknown, of both kinds", mixedFarm, []string{"byStat stat.queue <=3 asc"}, "app2 www2 app1"},
		{
			"byExpr reckons with it, and with what was given to each since", mixedFarm,
			[]string{`byExpr stat("queue") + outstanding`},
			"www2 app2 app1 www1 www3 app3",
		},
		{
			"and for each slot, of which app2 has sixteen", mixedFarm,
			[]string{`byExpr (stat("queue") + outstanding) / slots`},
			"app2 www2 app1 www1 www3 app3",
		},
		{
			"a physical of which load1 is pushed has no load average: stat.load1 is another figure", mixedFarm,
			[]string{"byLoad"},
			"www1 www3 www2 app1 app2 app3",
		},
		{"by which one can sort, too", mixedFarm, []string{"byStat stat.load1"}, "app1 www1 www2 www3 app2 app3"},
	})
}
