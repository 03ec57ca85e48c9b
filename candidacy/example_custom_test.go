package candidacy_test

import (
	"fmt"
	"slices"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// This example writes a candidacy function, byWriter, registers it and uses it in a chain.
func Example_customFunction() {
	// A program that embeds the agent passes this registry to config.Load and agent.New. The
	// configuration file can then use byWriter like a built-in function.
	registry := candidacy.Builtin()
	registry.Add(byWriter())

	// The rest of this example does what the agent does with a route's chain: it parses the chain
	// and runs it.
	chain, errs := registry.Parse([]string{"byWriter 8", "byLoad"})
	if errs != nil {
		fmt.Println(errs)
		return
	}
	farm := candidacytest.Cluster(`
		small cpus=2  load=0.1
		large cpus=16 load=3`)
	for _, method := range []string{"GET", "POST"} {
		req := candidacytest.Request(farm)
		req.Method = method
		candidates := chain.Select(req, chain.AppendCandidates(nil, req, nil))
		fmt.Println(method, "goes to", candidates[0].Name)
	}

	// Invalid arguments are reported when the chain is parsed.
	_, errs = registry.Parse([]string{"byWriter many"})
	fmt.Println(errs[0])

	// Output:
	// GET goes to small
	// POST goes to large
	// step 1: byWriter: CPUS is "many", want an integer from 1 to 1000000000 (usage: byWriter [CPUS])
}

// byWriter returns the Spec that defines the custom candidacy function. The Spec's Make function
// parses the arguments and returns a Step. The Step's Run function is called concurrently, once per
// balancing decision, and must follow the rules of [candidacy.Func].
func byWriter() candidacy.Spec {
	return candidacy.Spec{
		Name: "byWriter", Usage: "byWriter [CPUS]", Example: "byWriter 8",
		Doc: "Sends write requests to hosts with at least CPUS processors (default 4).",
		Make: func(a *candidacy.Args) candidacy.Step {
			cpus := a.Int("CPUS", 4, 1)
			return candidacy.Step{
				Why: "too few CPUs for writes",
				Run: func(req *candidacy.Request, in []*node.Member) []*node.Member {
					if req.Method == "GET" || req.Method == "HEAD" {
						return in
					}
					return slices.DeleteFunc(in, func(m *node.Member) bool {
						return m.Stats().CPUs < cpus
					})
				},
			}
		},
	}
}
