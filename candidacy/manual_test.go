package candidacy_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
)

var update = flag.Bool("update", false, "regenerate the generated parts of the manual")

// manualExamples holds the manual's example for each function.
var manualExamples = map[string]struct {
	comment string
	chain   []string
}{
	"addPrediction": {
		"Choose by load average, counting the requests sent since the last beat.",
		[]string{"byAge", "byRandom", "byLogWindow", "byLoad", "addPrediction", "orElse"},
	},
	"addSelf": {
		"Compare this host with a few random other members.",
		[]string{"removeSelf", "byAge", "byRandom", "byLogWindow", "addSelf", "byLoad 0.5"},
	},
	"addSession": {
		"Sticky sessions with a cookie that lasts one day.",
		[]string{"bySession srv", "auto", "addSession srv Max-Age=86400"},
	},
	"byAge": {
		"Skip members that have been silent for 10 seconds.",
		[]string{"byAge 10s", "byTraffic"},
	},
	"byBusyChildren": {
		"Choose the member with the fewest busy workers among a few random ones.",
		[]string{"byAge", "byRandom", "byLogWindow", "byBusyChildren"},
	},
	"byCapacity": {
		"Weighted random balancing.",
		[]string{"byAge 6b", "byCapacity"},
	},
	"byCost": {
		"Choose the cheapest of a few random members.",
		[]string{"byAge", "byRandom", "byLogWindow", "byCost"},
	},
	"byCPU": {
		"Choose the most idle of a few random members.",
		[]string{"byAge", "byRandom", "byLogWindow", "byCPU"},
	},
	"byError": {
		"Count each error for up to 30 seconds.",
		[]string{"byAge 6b", "byError 30s", "byTraffic"},
	},
	"byExpr": {
		"Skip members whose load average is 2 per CPU or more.",
		[]string{"byExpr load1 / cpus < 2", "auto"},
	},
	"byHash": {
		"Send each path to the same cache server.",
		[]string{"byAge 6b", "byHash path"},
	},
	"byHostname": {
		"Use only the members www1, www2 and so on.",
		[]string{"byHostname ^www[0-9]+$", "auto"},
	},
	"byLabel": {
		"Use only members with SSDs.",
		[]string{"byLabel disk=ssd", "auto"},
	},
	"byLoad": {
		"Choose the least loaded of a few random members, with a preference for this host.",
		[]string{"byAge", "byRandom", "byLogWindow", "byLoad 0.5"},
	},
	"byLogWindow": {
		"Choose the fastest of a few random members.",
		[]string{"byAge", "byRandom", "byLogWindow", "byTraffic"},
	},
	"byRandom": {
		"Random balancing.",
		[]string{"byAge 6b", "byRandom"},
	},
	"byRoundRobin": {
		"Weighted round robin.",
		[]string{"byAge 6b", "byRoundRobin"},
	},
	"bySession": {
		"The application starts its session IDs with the address of its host.",
		[]string{"bySession PHPSESSID", "auto"},
	},
	"bySlowStart": {
		"Warm up new members for two minutes.",
		[]string{"bySlowStart 2m", "auto"},
	},
	"byStat": {
		"Skip members that use 90% of their memory or more.",
		[]string{"byStat mem_used <0.9", "auto"},
	},
	"bySubset": {
		"Use a subset of at least 16 members on each load balancer.",
		[]string{"byAge 6b", "bySubset 16", "byTraffic"},
	},
	"byTraffic": {
		"Choose by expected response time, without refusals.",
		[]string{"byAge 6b", "byError", "byTraffic"},
	},
	"byWater": {
		"Fill all members evenly, looking two beats ahead.",
		[]string{"byAge 6b", "byWater 2"},
	},
	"byZone": {
		"Stay in this host's zone while it has a live member.",
		[]string{"byZone", "auto"},
	},
	"HTTPRedirectToIP": {
		"Let clients download directly from a member.",
		[]string{"byAge 6b", "byCapacity", "HTTPRedirectToIP"},
	},
	"HTTPRedirectToName": {
		"Redirect to www1.example.com if www1 is chosen.",
		[]string{"byAge 6b", "byCapacity", "HTTPRedirectToName %S.example.com"},
	},
	"off": {
		"Always serve this route locally.",
		[]string{"off"},
	},
	"orElse": {
		"Allow one refusal per request.",
		[]string{"byAge 6b", "byTraffic", "orElse 1"},
	},
	"removeSelf": {
		"Send requests only to other hosts.",
		[]string{"removeSelf", "auto"},
	},
}

const manualPage = "../contrib/docs/candidacy-functions.md"

func readText(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestManualIsUpToDate(t *testing.T) {
	got, own := readText(t, manualPage), readText(t, "example_custom_test.go")
	want := got
	for _, part := range []struct{ start, end, text string }{
		{"<!-- begin generated functions -->\n", "<!-- end generated functions -->", functionsMarkdown()},
		{"```go\n", "```", own[strings.Index(own, "func byWriter"):]},
	} {
		before, rest, _ := strings.Cut(want, part.start)
		_, after, found := strings.Cut(rest, part.end)
		if !found {
			t.Fatalf("the page has no section from %q to %q", part.start, part.end)
		}
		want = before + part.start + part.text + part.end + after
	}
	if *update {
		if err := os.WriteFile(manualPage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if diff := cmp.Diff(got, want); diff != "" {
		t.Errorf("the manual is out of date; run go test ./candidacy -run Manual -update:\n%s", diff)
	}
}

// functionsMarkdown returns an index of the functions, followed by a section for each.
func functionsMarkdown() string {
	var index, sections strings.Builder
	index.WriteString("\n| Function | Summary |\n| --- | --- |\n")
	for _, s := range candidacy.Builtin().Specs() {
		summary, _, _ := strings.Cut(s.Doc, ". ")
		fmt.Fprintf(&index, "| [`%s`](#%s) | %s |\n",
			s.Name, strings.ToLower(s.Name), strings.TrimSuffix(summary, "."))
		fmt.Fprintf(&sections, "### %s\n\nSyntax: `%s`\n\n", s.Name, s.Usage)
		for line := range strings.SplitSeq(s.Doc, "\n") {
			if strings.HasPrefix(line, "Metrics: ") { // the page has a table instead
				line = "See [load metrics](#load-metrics) for the names."
			}
			sections.WriteString(wrapMarkdown(markCode(s, line)))
		}
		example := manualExamples[s.Name]
		fmt.Fprintf(&sections, "\n```\n# %s\nchain = [\"%s\"]\n```\n\n",
			example.comment, strings.Join(example.chain, `", "`))
	}
	return index.String() + "\n" + sections.String()
}

// markCode puts backticks around the function's arguments and the names of functions.
func markCode(s candidacy.Spec, line string) string {
	names := regexp.MustCompile(`\b[A-Z]+\b`).FindAllString(s.Usage, -1)
	for _, other := range candidacy.Builtin().Specs() {
		if other.Name != "off" { // also an ordinary word
			names = append(names, other.Name)
		}
	}
	// "A" is an argument only before its range in parentheses. Elsewhere it is the article.
	return regexp.MustCompile("`[^`]*`|A [^(]|\\w+").ReplaceAllStringFunc(line, func(w string) string {
		if slices.Contains(names, w) {
			return "`" + w + "`"
		}
		return w
	})
}

// wrapMarkdown wraps a paragraph or list item at 100 columns, without splitting code spans.
func wrapMarkdown(text string) string {
	indent := ""
	if strings.HasPrefix(text, "- ") {
		indent = "  "
	}
	var done, line string
	for _, word := range regexp.MustCompile("(`[^`]*`|[^ `])+").FindAllString(text, -1) {
		switch {
		case line == "":
			line = word
		case len(line)+1+len(word) > 100:
			done, line = done+line+"\n", indent+word
		default:
			line += " " + word
		}
	}
	return done + line + "\n"
}

// Each function has an example that uses it, compiles and causes no warning.
func TestManualExamplesCompile(t *testing.T) {
	registry := candidacy.Builtin()
	for _, s := range registry.Specs() {
		steps := manualExamples[s.Name].chain
		if !slices.ContainsFunc(steps, func(step string) bool { return strings.Fields(step)[0] == s.Name }) {
			t.Errorf("%s: manualExamples has no chain that uses it", s.Name)
		}
		chain, errs := registry.Parse(steps)
		if errs != nil {
			t.Errorf("%s: %v", s.Name, errs)
			continue
		}
		for _, a := range candidacy.Advise([]candidacy.Use{{Chain: chain, Interval: time.Second}}) {
			t.Errorf("%s: %s", s.Name, a.Text)
		}
	}
}

// The chains and expressions in the text and tables of these pages compile too.
func TestManualInlineChainsCompile(t *testing.T) {
	inline := regexp.MustCompile("`(?:chain = )?(\\[\"[^`]*\\])`|`(byExpr [^`A-Z][^`]*)`")
	for _, page := range []string{"candidacy-functions.md", "load-balancing.md", "sticky-sessions.md"} {
		matches := inline.FindAllStringSubmatch(readText(t, "../contrib/docs/"+page), -1)
		if len(matches) == 0 {
			t.Errorf("%s has no inline chains", page)
		}
		for _, m := range matches {
			steps := []string{m[2]}
			if m[1] != "" {
				if err := json.Unmarshal([]byte(m[1]), &steps); err != nil {
					t.Fatalf("%s: %s: %v", page, m[0], err)
				}
			}
			if _, errs := candidacy.Builtin().Parse(steps); errs != nil {
				t.Errorf("%s: %s: %v", page, m[0], errs)
			}
		}
	}
}

func TestManualCustomFunctionWorks(t *testing.T) {
	registry := candidacy.Builtin()
	registry.Add(byWriter())
	candidacytest.Check(t, candidacytest.Step(registry, "byWriter"))
	farm, chain := candidacytest.Cluster("large cpus=8 heard=9\nsmall cpus=2 heard=0"), candidacytest.Chain(registry, "byWriter 8", "auto")
	chain.Prepare(farm, candidacytest.Now())
	for method, want := range map[string]string{"GET": "small", "POST": "large"} {
		req := candidacytest.Request(farm)
		req.Method = method
		if got := chain.Select(req, chain.AppendCandidates(nil, req, nil))[0].Name; got != want {
			t.Errorf("%s request: got member %s, want %s", method, got, want)
		}
	}
}
