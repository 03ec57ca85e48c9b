package candidacy_test

import (
	"math"
	"strings"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

func TestByExpr(t *testing.T) {
	const farm = `
		self www1 load=3 cpus=4 zone=a inflight=1
		www2 load=1 cpus=2 zone=b outstanding=4
		www3 load=9 cpus=4 zone=a age=3s outstanding=1
		www4 load=0 cpus=1
		physical app5 outstanding=2`
	const all = "www1 www2 www3 www4 app5"
	for _, row := range []struct{ name, step, want string }{
		{"a condition keeps matching members", `byExpr load1 / cpus < 2 && zone == "a"`, "www1"},
		{"a condition can drop all members", `byExpr load1 > 100`, ""},
		{"a condition can keep all members", `byExpr true`, all},
		{"a number sorts, lowest first", `byExpr load1`, "www4 www2 www1 www3 app5"},
		{"a negated number sorts highest first", `byExpr -load1`, "www3 www1 www2 www4 app5"},
		{"integer result", `byExpr self ? 1 : 0`, "www2 www3 www4 app5 www1"},
		{"a constant keeps the order", `byExpr 7`, all},
		{"integers and floats can be mixed", `byExpr self ? 1 : 0.5`, "www2 www3 www4 app5 www1"},
		{"division by zero sorts last", `byExpr 1 / load1`, "www3 www1 www2 www4 app5"},
		{"NaN sorts last", `byExpr load1 ** -0.5 * 0`, "www1 www2 www3 www4 app5"},
		{"minus infinity comes first", `byExpr -1 / load1`, "www4 www2 www1 www3 app5"},

		{"less-than is false for an unknown metric", `byExpr load1 < 100`, "www1 www2 www3 www4"},
		{"greater-or-equal is false for an unknown metric", `byExpr load1 >= 0`, "www1 www2 www3 www4"},
		{"not-equal is true for an unknown metric", `byExpr load1 != 3`, "www2 www3 www4 app5"},
		{"self-comparison detects an unknown metric", `byExpr load1 != load1 or load1 < 2`, "www2 www4 app5"},

		{"member name", `byExpr name startsWith "www" and not (name endsWith "3")`, "www1 www2 www4"},
		{"regular expression", `byExpr name matches "^(www[24]|app)"`, "www2 www4 app5"},
		{"a physical has no zone", `byExpr zone == ""`, "www4 app5"},
		{"in a list of strings", `byExpr zone in ["b", ""]`, "www2 www4 app5"},
		{"not in a list of strings", `byExpr zone not in ["b", ""]`, "www1 www3"},
		{"in a list of numbers", `byExpr cpus in [1, 2]`, "www2 www4"},
		{"self", `byExpr not self`, "www2 www3 www4 app5"},
		{"age in seconds", `byExpr age > 2.5`, "www3"},
		{"outstanding requests", `byExpr outstanding`, "www1 www4 www3 app5 www2"},
		{"outstanding requests per slot", `byExpr (outstanding + 1) / slots`, "www1 www4 www3 app5 www2"},
		{"announced in-flight requests", `byExpr in_flight == 1`, "www1"},
		{"functions", `byExpr max(round(load1 / 2), 1, abs(-1))`, "www2 www4 www1 www3 app5"},
		{"let variable", `byExpr let x = load1 / cpus; x < 1 && x > 0`, "www1 www2"},
		{"request method", `byExpr method == "GET" ? load1 < 2 : true`, "www2 www4"},
		{"request host", `byExpr host == "www.example.com" and self`, "www1"},
		{"request path", `byExpr path == "/" and self`, "www1"},
		{"client address", `byExpr client startsWith "192.0.2." and self`, "www1"},
		{"quotes and spaces are preserved", `byExpr name == "a  b" || zone == 'b'`, "www2"},
		{"comments", "byExpr self /* this host */ // only", "www1"},
		{"bias for self", `byExpr load1 - (self ? 3 : 0)`, "www1 www4 www2 www3 app5"},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := runStep(candidacytest.Cluster(farm), row.step); got != row.want {
				t.Errorf("%s: got %q, want %q", row.step, got, row.want)
			}
			got := selectFrom(candidacytest.Request(candidacytest.Cluster(farm)), row.step) // uses the step's First function, if any
			if first, _, _ := strings.Cut(row.want, " "); (len(got) > 0 && got[0].Name != first) || (len(got) == 0 && first != "") {
				t.Errorf("%s: Select returned %q, want %q first", row.step, candidacytest.Names(got), first)
			}
		})
	}
}

// runStep calls the step's Run function on the farm's candidates and returns the resulting names in
// order.
func runStep(f *node.Farm, step string) string {
	req := candidacytest.Request(f)
	run := candidacytest.Step(candidacy.Builtin(), step).Run
	return candidacytest.Names(run(req, candidacy.AppendCandidates(nil, req, nil)))
}

func TestByExprReadsLabels(t *testing.T) {
	f := candidacytest.Cluster("www1 labels=gpu,rack=7\nwww2 label=rack=8\nwww3\nphysical app4\nphysical app5 labels=disk=ssd,new")
	for step, want := range map[string]string{
		`byExpr has("gpu")`:                     "www1",
		`byExpr not has("rack")`:                "www3 app4 app5",
		`byExpr has("new")`:                     "app5",
		`byExpr label("disk") == "ssd"`:         "app5",
		`byExpr label("rack") == "8"`:           "www2",
		`byExpr label("rack") == ""`:            "www3 app4 app5",
		`byExpr label("rack") in ["7", "8"]`:    "www1 www2",
		`byExpr label("rack") == "7" ? 2 : 1`:   "www2 www3 app4 app5 www1",
		`byExpr has("gpu") || ("rack" | has())`: "www1 www2",
	} {
		if got := runStep(f, step); got != want {
			t.Errorf("%s: got %q, want %q", step, got, want)
		}
	}
}

func TestByExprReadsPushedStats(t *testing.T) {
	f := candidacytest.Cluster("www1 stat.queue=2 slots=4\nwww2\nphysical app1 stat.queue=3 stat.load1=0.5 weight=6\nphysical app2 stat.queue=1 stat.a-b=2")
	for step, want := range map[string]string{
		`byExpr stat("queue")`:                                            "app2 www1 app1 www2",
		`byExpr -stat("queue")`:                                           "app1 www1 app2 www2",
		`byExpr stat("queue") / slots`:                                    "www1 app1 app2 www2",
		`byExpr stat("queue") / weight`:                                   "app1 app2 www1 www2",
		`byExpr stat("queue") < 3`:                                        "www1 app2",
		`byExpr stat("queue") >= 0`:                                       "www1 app1 app2",
		`byExpr stat("queue") != stat("queue")`:                           "www2",
		`byExpr stat("a-b") == 2`:                                         "app2",
		`byExpr stat("a-b") != 2`:                                         "www1 www2 app1",
		`byExpr stat("Queue") >= 0`:                                       "",
		`byExpr max(stat("queue"), 2.5)`:                                  "www1 app2 app1 www2",
		`byExpr let q = stat("queue"); q > 1 && q < 3`:                    "www1",
		`byExpr stat("queue") == stat("a-b") - 1 ? 0 : 1`:                 "app2 www1 www2 app1",
		`byExpr stat("queue") in [1, 3]`:                                  "app1 app2",
		`byExpr stat("load1") < 1 or ("queue" | stat()) > 2`:              "app1",
		`byExpr has("stat") or label("stat") != "" or stat('queue') == 1`: "app2",
	} {
		if got := runStep(f, step); got != want {
			t.Errorf("%s: got %q, want %q", step, got, want)
		}
	}
	for _, step := range []string{`byExpr stat("queue") < 3`, `byExpr stat("queue") / slots + outstanding`} {
		t.Run(step, func(t *testing.T) { candidacytest.Check(t, candidacytest.Step(candidacy.Builtin(), step)) })
	}
}

func TestByExprRejectsInvalidExpressions(t *testing.T) {
	wants := map[string]string{
		"":                              `EXPRESSION is missing`,
		"lod1 < 2":                      `column 1 of the expression: unknown metric "lod1"; 'backhand functions byStat' lists them`,
		"2 < CPUs":                      `column 5 of the expression: unknown metric "CPUs"; did you mean cpus?`,
		"load1 <\n  LOAD1":              `line 2, column 3 of the expression: unknown metric "LOAD1"; did you mean load1?`,
		"load1 < 2 &&":                  `column 12 of the expression: unexpected token EOF`,
		"load1 == zone":                 `column 7 of the expression: invalid operation: == (mismatched types number and string)`,
		"zone":                          `column 1 of the expression: the expression is a string, want a condition or a number`,
		"nil":                           `column 1 of the expression: nil is not supported`,
		"self ? 1 : zone":               `column 12 of the expression: this is a string, want a number`,
		"load1 ?? 2":                    `column 7 of the expression: ?? is not supported`,
		"$env":                          `column 1 of the expression: $env is not supported`,
		`$env["load1"]`:                 `column 5 of the expression: $env.load1 is not supported`,
		`name + zone == "ab"`:           `column 1 of the expression: this is a string, want a number`,
		`name < zone`:                   `column 1 of the expression: this is a string, want a number`,
		`name matches path`:             `column 14 of the expression: the pattern is path, want a quoted string`,
		`name matches "("`:              "column 6 of the expression: error parsing regexp: missing closing ): `(`",
		`label(zone) == "a"`:            `column 7 of the expression: the key of the label is zone, want a quoted string`,
		`label("a")`:                    `column 1 of the expression: the expression is a string, want a condition or a number`,
		`label()`:                       `column 1 of the expression: not enough arguments to call label`,
		`label == label`:                `column 1 of the expression: label is a function and needs a key, as in label("gpu")`,
		"stat(name) < 1":                `column 6 of the expression: the name of the statistic is name, want a quoted string`,
		`stat("a" + "b")`:               `column 10 of the expression: the name of the statistic is "a" + "b", want a quoted string`,
		"stat < 1":                      `column 6 of the expression: invalid operation: < (mismatched types func(string) number and number)`,
		"stat == stat":                  `column 1 of the expression: stat is a function and needs a name, as in stat("queue")`,
		"stat()":                        `column 1 of the expression: not enough arguments to call stat`,
		`stat("a", "b")`:                `column 1 of the expression: too many arguments to call stat`,
		"stat(1)":                       `column 6 of the expression: cannot use int as argument (type string) to call stat `,
		"stat.queue < 1":                `column 6 of the expression: use stat("queue") to read a pushed statistic`,
		`stat("a b") < 1`:               `column 6 of the expression: invalid statistic name "a b", want 1 to 32 letters, digits, dots, hyphens and underscores, starting with a letter`,
		`stat("") < 1`:                  `column 6 of the expression: invalid statistic name "", want 1 to 32 letters, digits, dots, hyphens and underscores, starting with a letter`,
		"queue < 1":                     `column 1 of the expression: unknown metric "queue"; 'backhand functions byStat' lists them`,
		"len(name)":                     `column 1 of the expression: len is not supported`,
		"now()":                         `column 1 of the expression: now is not supported`,
		"1..1000000":                    `column 2 of the expression: .. is not supported`,
		"cpus in 1..1000000":            `column 10 of the expression: expected a list such as ["a", "b"]`,
		"all(1..9, {# > load1})":        `column 1 of the expression: all is not supported`,
		"map([load1], # + 1)":           `column 1 of the expression: map is not supported`,
		"count([1, 2], # > 1) > 1":      `column 1 of the expression: count is not supported`,
		"[load1]":                       `column 1 of the expression: [load1] is not supported`,
		"min([1, 2])":                   `column 5 of the expression: [1, 2] is not supported`,
		"zone[0:1] == 'a'":              `column 5 of the expression: zone[0:1] is not supported`,
		"load1; cpus":                   `column 1 of the expression: load1; cpus is not supported`,
		`{"a": 1}`:                      `column 1 of the expression: {a: 1} is not supported`,
		"load1 % 2":                     `column 7 of the expression: invalid operation: % (mismatched types number and number)`,
		strings.Repeat("-", 513):        `EXPRESSION is 513 bytes long, want at most 512`,
		"1" + strings.Repeat("+1", 200): `column 258 of the expression: too complex, want at most 256 operands and operators`,
		"\"\xff\" == name":              `EXPRESSION is not valid UTF-8`,
	}
	full := map[string]string{}
	for expression, want := range wants {
		full["byExpr "+expression] = "byExpr: " + want + " (usage: byExpr EXPRESSION)"
	}
	checkErrors(t, full)
}

// A byExpr condition that depends only on the cluster snapshot is evaluated once for all requests.
// Other expressions are evaluated for each request.
func TestByExprIsPrecomputedWhenPossible(t *testing.T) {
	for step, want := range map[string]candidacy.Ahead{
		`byExpr load1 < 2 && zone == "a" && has("gpu")`: candidacy.Once,
		`byExpr true`:            candidacy.Once,
		`byExpr stat("a") < 2`:   candidacy.Once,
		`byExpr stat("a")`:       candidacy.Never,
		`byExpr age < 2`:         candidacy.Never,
		`byExpr outstanding < 2`: candidacy.Never,
		`byExpr path == "/"`:     candidacy.Never,
		`byExpr load1`:           candidacy.Never,
	} {
		if got := candidacytest.Step(candidacy.Builtin(), step).Ahead; got != want {
			t.Errorf("%s: Ahead = %v, want %v", step, got, want)
		}
	}
}

func TestByExprDetectsHerding(t *testing.T) {
	for step, want := range map[string]bool{
		`byExpr load1`:                     true,
		`byExpr load1 + outstanding`:       true,
		`byExpr -cpus`:                     true,
		`byExpr zone == "a" ? 0 : 1`:       true,
		`byExpr has("primary") ? 0 : 1`:    false,
		`byExpr outstanding`:               false,
		`byExpr (outstanding + 1) / slots`: false,
		`byExpr outstanding / weight`:      false,
		`byExpr stat("a")`:                 true,
		`byExpr stat("a") + outstanding`:   true,
		`byExpr load1 < 2`:                 false,
		`byExpr 1`:                         false,
	} {
		if got := candidacytest.Step(candidacy.Builtin(), step).Sorts; got != want {
			t.Errorf("%s: Sorts = %v, want %v", step, got, want)
		}
	}
}

// The test limits the allocations of byExpr per request. The expression library allocates once for
// each number that it loads or computes, so only a precomputed condition allocates nothing.
func TestByExprAllocatesLittle(t *testing.T) {
	for step, limit := range map[string]float64{
		`byExpr load1 / cpus`:                2 * 100,
		`byExpr load1`:                       100,
		`byExpr stat("queue")`:               100,
		`byExpr outstanding < 3 && not self`: 0,
		`byExpr load1 / cpus < 2`:            0,
	} {
		c := candidacytest.Chain(candidacy.Builtin(), step)
		f := hundredMembers()
		c.Prepare(f, candidacytest.Now())
		req := candidacytest.Request(f)
		buf := make([]*node.Member, 0, len(f.Candidates)+1)
		n := testing.AllocsPerRun(20, func() { c.Select(req, c.AppendCandidates(buf, req, nil)) })
		if n > limit && !hasRaceDetector() {
			t.Errorf("%s allocates %v times for a hundred candidates, want at most %v", step, n, limit)
		}
	}
}

// Concurrent evaluations of one expression must each see their own request.
func TestByExprConcurrent(t *testing.T) {
	c := candidacytest.Chain(candidacy.Builtin(), `byExpr name == host ? 0 : 1`)
	f := candidacytest.Cluster(numberedNodes(8))
	var wg sync.WaitGroup
	for _, m := range f.Members {
		wg.Go(func() {
			for range 200 {
				req := candidacytest.Request(f)
				req.Host = m.Name
				if got := c.Select(req, candidacy.AppendCandidates(nil, req, nil)); got[0] != m {
					t.Errorf("request for host %s: got member %s, want the member of that name", m.Name, got[0].Name)
				}
			}
		})
	}
	wg.Wait()
}

// NaN and infinite metrics must not break any operator.
func TestByExprToleratesInvalidMetrics(t *testing.T) {
	steps := []string{
		`byExpr load1 / cpus * 0 + mu ** -load1`, `byExpr min(load1, mu) < max(cpus, -load1)`, `byExpr round(load1) == floor(mu)`,
		`byExpr load1 in [1, 2.5] || abs(load1) > 1`,
	}
	rapid.Check(t, func(t *rapid.T) {
		any := rapid.OneOf(rapid.Float64(), rapid.SampledFrom([]float64{math.NaN(), math.Inf(1), math.Inf(-1), 0}))
		f := candidacytest.Cluster("www1\nwww2\nphysical app3")
		for _, m := range f.Members[:2] {
			m.Node.Stats.Load1, m.Service.Mu = any.Draw(t, "load"), any.Draw(t, "mu")
		}
		for _, s := range steps {
			if got := selectFrom(candidacytest.Request(f), s); len(got) > 3 {
				t.Fatalf("%s: got %s, want at most 3 members", s, candidacytest.Names(got))
			}
		}
	})
}

func FuzzByExpr(f *testing.F) {
	for _, s := range []string{
		`load1 / cpus < 2 && zone == "a"`, `self ? 1 : 2.5`, `let x = load1; x ** 2`, `name matches "^www"`, `label("gpu") in ["a"]`,
		`stat("queue") / weight`, `stat("a.b") < 1 || has("x")`, `stat("")`, `stat.queue`, `stat(name)`,
		`-age + outstanding`, `min(1, load1) | max(2)`, `"\u00e9" == name`, `0x10 / 1e3`, `not has('a') or path != client`, `if self {1} else {2}`,
		`{"a": 1}`, `1..2`, `map([1], #)`, `$env`, `a.b?.c`, `name[1:]`, `((((1))))`, "`a` == zone", `load1 /* */ < 1 // x`,
	} {
		f.Add(s)
	}
	farm := candidacytest.Cluster("self www1 load=1\nwww2 zone=a load=3 outstanding=1\nphysical app3 stat.queue=2 label=gpu")
	f.Fuzz(func(t *testing.T, text string) {
		step, err := candidacy.Builtin().Step("byExpr " + text)
		if err != nil {
			if strings.ContainsAny(err.Error(), "\r") || len(err.Error()) > 8<<10 {
				t.Errorf("%q: error is too long or has a carriage return: %q", text, err)
			}
			return
		}
		req := candidacytest.Request(farm)
		in := candidacy.AppendCandidates(nil, req, nil)
		for _, m := range in {
			step.Note(req, m)
		}
		out := step.Run(req, in)
		if step.First != nil && len(out) != len(farm.Candidates) {
			t.Errorf("numeric expression %q dropped members: got %s", text, candidacytest.Names(out))
		}
	})
}

func BenchmarkByExpr(b *testing.B) {
	for _, text := range []string{
		`load1 / cpus < 2 && zone == "a"`, `load1 / cpus`, `load1`, `outstanding < 3`, `name matches "^www0[0-4]"`, `stat("queue")`,
	} {
		b.Run(text, func(b *testing.B) {
			f := hundredMembers()
			c := candidacytest.Chain(candidacy.Builtin(), "byExpr "+text)
			req := candidacytest.Request(f)
			buf := make([]*node.Member, 0, len(f.Candidates)+1)
			b.ReportAllocs()
			for b.Loop() {
				c.Select(req, candidacy.AppendCandidates(buf, req, nil))
			}
		})
	}
}

func Example_byExpr() {
	explain("www1 load=0.3 cpus=4 zone=a\nwww2 load=9 cpus=4 zone=a\nwww3 load=0.1 cpus=4 zone=b", `byExpr load1 / cpus < 2 && zone == "a"`, "byExpr load1 / cpus")
	// Output:
	// byExpr load1 / cpus < 2 && zone == "a"
	//   www1 (load1 0.3, cpus 4, zone "a")
	//   dropped www2 (condition is false: load1 9, cpus 4, zone "a")
	//   dropped www3 (condition is false: load1 0.1, cpus 4, zone "b")
	// byExpr load1 / cpus
	//   www1 (0.075: load1 0.3, cpus 4)
}

func Example_byExpr_pushed() {
	explain("physical app1 stat.queue=3 weight=2\nphysical app2 stat.queue=2\nphysical app3", `byExpr stat("queue") / weight`)
	// Output:
	// byExpr stat("queue") / weight
	//   app1 (1.5: stat("queue") 3, weight 2)
	//   app2 (2: stat("queue") 2, weight 1)
	//   app3 (unknown: stat("queue") unknown, weight 1)
}
