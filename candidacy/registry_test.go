package candidacy_test

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// keepAll is a step that does nothing.
func keepAll(*candidacy.Args) candidacy.Step {
	return candidacy.Step{Run: func(_ *candidacy.Request, in []*node.Member) []*node.Member { return in }}
}

func TestUnknownNamesGetAHint(t *testing.T) {
	checkErrors(t, map[string]string{
		"backhand_off":        `unknown function "backhand_off"; use "off"`,
		"LOAD 1":              `unknown function "LOAD"; did you mean byLoad?`,
		"http_redirect_to_ip": `unknown function "http_redirect_to_ip"; did you mean HTTPRedirectToIP?`,
		"Backhand byAge 6":    `unknown function "Backhand"; remove this word: a step starts with the function name`,
		"byMagic":             `unknown function "byMagic"; 'backhand functions' lists them`,
		" \t ":                `empty step, want a function name`,
	})
}

func TestBuiltinHasModBackhandFunctions(t *testing.T) {
	var got []string
	for _, s := range candidacy.Builtin().Specs() {
		got = append(got, s.Name)
	}
	want := []string{
		"addSelf", "byAge", "byBusyChildren", "byCPU", "byHostname", "byLoad", "byLogWindow", "byRandom", "bySession",
		"HTTPRedirectToIP", "HTTPRedirectToName", "off", "removeSelf",
	}
	for _, name := range want {
		if !slices.Contains(got, name) {
			t.Errorf("%s is missing from %q", name, got)
		}
	}
}

func TestDefaultChainParses(t *testing.T) {
	if _, errs := candidacy.Builtin().Parse(candidacy.DefaultChain()); errs != nil {
		t.Error(errs)
	}
}

func TestEachFunctionIsDescribed(t *testing.T) {
	for _, s := range candidacy.Builtin().Specs() {
		if !strings.HasPrefix(s.Usage, s.Name) || !strings.HasSuffix(s.Doc, ".") || s.Source == "" {
			t.Errorf("%s: usage %q, doc %q, source %q", s.Name, s.Usage, s.Doc, s.Source)
		}
		if summary, _, _ := strings.Cut(s.Doc, ". "); strings.Contains(summary, "\n") {
			t.Errorf("%s: the summary %q is not one line", s.Name, summary)
		}
		if !strings.HasPrefix(s.Example, s.Name) {
			t.Errorf("%s: example %q", s.Name, s.Example)
		}
	}
}

// Every built-in function must follow the rules of candidacy.Func when it is called with the
// arguments of its documented example.
//
//ci:slow
func TestEachFunctionMeetsFuncContract(t *testing.T) {
	may := map[string]candidacytest.Option{
		"addSelf":   candidacytest.MayAddSelf(),
		"bySession": candidacytest.MayAddDraining(),
	}
	r := candidacy.Builtin()
	for _, s := range r.Specs() {
		t.Run(s.Name, func(t *testing.T) {
			step, err := r.Step(s.Example)
			if err != nil {
				t.Fatalf("the example %q: %v", s.Example, err)
			}
			// candidacytest.Check repeats a call and expects the same result. These functions
			// remember turns between calls, so create a new step for each call.
			if s.Name == "byRoundRobin" || s.Name == "byTraffic" {
				newStep := func() candidacy.Step {
					step, _ := r.Step(s.Example) // checked above
					return step
				}
				step.Run = func(req *candidacy.Request, in []*node.Member) []*node.Member {
					return newStep().Run(req, in)
				}
				if step.First != nil {
					step.First = func(req *candidacy.Request, in []*node.Member) []*node.Member {
						return newStep().First(req, in)
					}
				}
			}
			var opts []candidacytest.Option
			if o := may[s.Name]; o != nil {
				opts = append(opts, o)
			}
			candidacytest.Check(t, step, opts...)
		})
	}
}

func TestCustomFunctionsCombineWithBuiltins(t *testing.T) {
	r := candidacy.Builtin()
	r.Add(candidacy.Spec{Name: "first", Usage: "first [N]", Make: func(a *candidacy.Args) candidacy.Step {
		n := a.Int("N", 1, 1)
		return candidacy.Step{Run: func(_ *candidacy.Request, in []*node.Member) []*node.Member { return in[:min(n, len(in))] }}
	}})
	req := candidacytest.Request(candidacytest.Cluster(numberedNodes(3)))
	c := candidacytest.Chain(r, "first 2", "byLoad")
	if got := candidacytest.Names(c.Select(req, candidacy.AppendCandidates(nil, req, nil))); got != "www1 www2" {
		t.Errorf("got %q, want www1 www2", got)
	}
	if _, err := candidacy.Builtin().Step("first"); err == nil {
		t.Error("the custom function leaked into another registry")
	}
}

func TestAddPanics(t *testing.T) {
	for _, row := range []struct {
		name, want string
		spec       candidacy.Spec
	}{
		{"duplicate name", "duplicate function name byLoad", candidacy.Spec{Name: "byLoad", Make: keepAll}},
		{"without a name", "needs a one-word Name", candidacy.Spec{Make: keepAll}},
		{"name of two words", "needs a one-word Name", candidacy.Spec{Name: "by Load", Make: keepAll}},
		{"without Make", "a Make", candidacy.Spec{Name: "mine"}},
	} {
		t.Run(row.name, func(t *testing.T) {
			defer func() {
				if got, _ := recover().(string); !strings.Contains(got, row.want) {
					t.Errorf("panic %q, want one with %q", got, row.want)
				}
			}()
			candidacy.Builtin().Add(row.spec)
		})
	}
}

func TestMakeMustSetRun(t *testing.T) {
	r := candidacy.NewRegistry(candidacy.Spec{Name: "mine", Make: func(*candidacy.Args) candidacy.Step { return candidacy.Step{} }})
	if _, err := r.Step("mine"); err == nil || err.Error() != "mine: Make returned a Step without a Run function" {
		t.Errorf("got %v, want an error about the missing Run function", err)
	}
}

func TestArgsAreReadOneByOne(t *testing.T) {
	type read struct {
		need, word string
		float      float64
		whole      int
		age        candidacy.Age
	}
	var got read
	r := candidacy.NewRegistry(candidacy.Spec{
		Name: "f", Usage: "f NEED [WORD] [FLOAT] [INT] [AGE]",
		Make: func(a *candidacy.Args) candidacy.Step {
			got = read{
				need: a.Need("NEED"), word: a.Word("w"), float: a.Float("FLOAT", 0.5, -1), whole: a.Int("INT", 7, -2),
				age: a.Age("AGE", candidacy.Age{Time: time.Minute}),
			}
			return keepAll(a)
		},
	})
	for _, row := range []struct {
		step string
		want read
		err  string
	}{
		{"f n", read{"n", "w", 0.5, 7, candidacy.Age{Time: time.Minute}}, ""},
		{"f n x -1 -2 6", read{"n", "x", -1, -2, candidacy.Age{Time: 6 * time.Second}}, ""},
		{"f n x 1e3 3 6s", read{"n", "x", 1000, 3, candidacy.Age{Time: 6 * time.Second}}, ""},
		{"f n x 0 0 1.5b", read{"n", "x", 0, 0, candidacy.Age{Beats: 1.5}}, ""},
		{"f n x 0 0 0.1", read{"n", "x", 0, 0, candidacy.Age{Time: 100 * time.Millisecond}}, ""},
		{"f n x 0 0 1m30s", read{"n", "x", 0, 0, candidacy.Age{Time: 90 * time.Second}}, ""},
		{"f n x 0 0 24h", read{"n", "x", 0, 0, candidacy.Age{Time: 24 * time.Hour}}, ""},
		{"f", read{}, "f: NEED is missing"},
		{"f n x -1.1", read{}, `f: FLOAT is "-1.1", want a number from -1 to 1e9`},
		{"f n x 2e9", read{}, `f: FLOAT is "2e9", want a number from -1 to 1e9`},
		{"f n x 0 -3", read{}, `f: INT is "-3", want an integer from -2 to 1000000000`},
		{"f n x 0 99999999999999999999", read{}, `f: INT is "99999999999999999999", want an integer from -2 to 1000000000`},
		{"f n x y z", read{}, `f: FLOAT is "y", want a number from -1 to 1e9`}, // only the first error is reported
		{"f n x 0 0 6 more", read{}, `f: unexpected argument "more"`},
	} {
		t.Run(row.step, func(t *testing.T) {
			_, err := r.Step(row.step)
			switch {
			case row.err == "" && err != nil:
				t.Errorf("error %v", err)
			case row.err == "" && got != row.want:
				t.Errorf("read %+v, want %+v", got, row.want)
			case row.err != "" && (err == nil || err.Error() != row.err+" (usage: f NEED [WORD] [FLOAT] [INT] [AGE])"):
				t.Errorf("error %v, want %s", err, row.err)
			}
		})
	}
}

func TestFailKeepsTheCause(t *testing.T) {
	r := candidacy.NewRegistry(candidacy.Spec{Name: "f", Usage: "f", Make: func(a *candidacy.Args) candidacy.Step {
		a.Fail("reading a list: %w", fs.ErrNotExist)
		a.Fail("second")
		return candidacy.Step{}
	}})
	if _, err := r.Step("f"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want it to wrap fs.ErrNotExist", err)
	}
}

func TestStepSpellingVariations(t *testing.T) {
	reg := candidacy.Builtin()
	for typed, proper := range map[string]string{
		"BYAGE 6 s": "byAge 6", "byage 2min": "byAge 120", "byAge 6 Beats": "byAge 6b", "byAge 6B": "byAge 6b",
		"byError 5 sec": "byError 5", "byHash Cookie:ID": "byHash cookie:ID", "byStat Load1 DESC <2": "byStat load1 desc <2",
		"addsession ID samesite=STRICT": "addSession ID SameSite=Strict",
	} {
		got, err := reg.Step(typed)
		want, _ := reg.Step(proper)
		if err != nil || got.Why != want.Why || got.Sorts != want.Sorts || got.Gives != want.Gives {
			t.Errorf("%q: got error %v and Why %q, want the same step as %q", typed, err, got.Why, proper)
		}
	}
}
