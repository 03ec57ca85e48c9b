package candidacy_test

import (
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
)

func TestSelfSteps(t *testing.T) {
	const three = "self www1\nwww2\nwww3"
	checkChainCases(t, []chainCase{
		{"off keeps only this host", three, []string{"off"}, "www1"},
		{"off keeps no member on a pure balancer", "www2\nwww3", []string{"off"}, ""},
		{"off keeps no member if self was removed", three, []string{"removeSelf", "off"}, ""},
		{"off keeps no member if this host's origin is down", "self www1 down=refused\nwww2", []string{"off"}, ""},

		{"removeSelf leaves the others in their order", three, []string{"removeSelf"}, "www2 www3"},
		{"removeSelf changes nothing on a pure balancer", "www2\nwww3", []string{"removeSelf"}, "www2 www3"},
		{"removeSelf removes the only member", "self www1", []string{"removeSelf"}, ""},
		{"removeSelf keeps physicals", "self www1\nphysical app1", []string{"removeSelf"}, "app1"},

		{"addSelf puts self at the end", three, []string{"removeSelf", "addSelf"}, "www2 www3 www1"},
		{"addSelf leaves self where it is", three, []string{"addSelf"}, "www1 www2 www3"},
		{"addSelf does not add self twice", three, []string{"removeSelf", "addSelf", "addSelf"}, "www2 www3 www1"},
		{"addSelf adds nothing on a pure balancer", "www2", []string{"addSelf"}, "www2"},
		{"addSelf adds self to an empty list", "self www1\nwww2 age=9s", []string{"removeSelf", "byAge 6", "addSelf"}, "www1"},
		{"addSelf skips self if its origin is down", "self www1 down=refused\nwww2", []string{"addSelf"}, "www2"},
		{"addSelf skips self if it is draining", "self www1 state=draining\nwww2", []string{"addSelf"}, "www2"},
		{"addSelf skips self if the farm is off", "self www1\nwww2\nfarm web off", []string{"addSelf"}, ""},
		{"addSelf skips self if the farm is down", "self www1\nwww2\nfarm web down", []string{"addSelf"}, ""},
		{"addSelf skips self if it serves another farm", "self www1 farm=x\nwww2", []string{"addSelf"}, "www2"},
	})
}

func TestTriedSelfIsNotAddedAgain(t *testing.T) {
	for _, step := range []string{"addSelf", "off"} {
		f := candidacytest.Cluster("self www1\nwww2\nwww3")
		req := candidacytest.Request(f)
		c := candidacytest.Chain(candidacy.Builtin(), step)
		in := candidacy.AppendCandidates(nil, req, f.Candidates[:1])
		for _, m := range c.Select(req, in) {
			if m.Self {
				t.Errorf("%s added self again after it was tried", step)
			}
		}
	}
}

func TestSelfStepsTakeNoArguments(t *testing.T) {
	checkErrors(t, map[string]string{
		"off now":      `off: unexpected argument "now" (usage: off)`,
		"removeSelf 1": `removeSelf: unexpected argument "1" (usage: removeSelf)`,
		"addSelf x y":  `addSelf: unexpected argument "x" (usage: addSelf)`,
	})
}

func Example_off() {
	explain("self www1\nwww2", "off")
	// Output:
	// off
	//   www1
	//   dropped www2 (not this host)
}

func Example_removeSelf() {
	explain("self www1\nwww2\nwww3", "removeSelf")
	// Output:
	// removeSelf
	//   www2
	//   www3
	//   dropped www1 (is this host)
}

func Example_addSelf() {
	explain("self www1\nwww2 load=3\nwww3 load=1", "removeSelf", "byLoad", "addSelf")
	// Output:
	// removeSelf
	//   www2
	//   www3
	//   dropped www1 (is this host)
	// byLoad
	//   www3 (load 1.00 + 0 active)
	//   www2 (load 3.00 + 0 active)
	// addSelf
	//   www3
	//   www2
	//   www1
}
