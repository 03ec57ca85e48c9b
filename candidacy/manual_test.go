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

// manualIndex groups the candidacy functions by purpose, for the index in the manual.
var manualIndex = []struct{ purpose, names string }{
	{"Filter", "byAge byExpr byHostname byLabel byStat byZone"},
	{"Sort by load", "byTraffic byBusyChildren byCost byCPU byLoad addPrediction"},
	{"Shuffle or rotate", "byCapacity byRandom byRoundRobin byWater"},
	{"Keep a subset", "byLogWindow bySubset"},
	{"Session affinity", "addSession byHash bySession"},
	{"Protect members", "byError bySlowStart orElse"},
	{"Include or exclude this host", "addSelf off removeSelf"},
	{"Redirect", "HTTPRedirectToIP HTTPRedirectToName"},
}

// manualExamples holds the manual's example chain for each function.
var manualExamples = map[string][]string{
	"addPrediction":      {"byAge", "byRandom", "byLogWindow", "byLoad", "addPrediction", "HTTPRedirectToIP"},
	"addSelf":            {"removeSelf", "byAge", "byRandom", "byLogWindow", "addSelf", "byLoad 0.5"},
	"addSession":         {"bySession srv", "auto", "addSession srv Max-Age=86400"},
	"byAge":              {"byAge 10s", "byTraffic"},
	"byBusyChildren":     {"byAge", "byRandom", "byLogWindow", "byBusyChildren"},
	"byCapacity":         {"byAge 6b", "byCapacity"},
	"byCost":             {"byAge", "byRandom", "byLogWindow", "byCost"},
	"byCPU":              {"byAge", "byRandom", "byLogWindow", "byCPU"},
	"byError":            {"byAge 6b", "byError 30s", "byTraffic"},
	"byExpr":             {"byExpr load1 / cpus < 2", "auto"},
	"byHash":             {"byAge 6b", "byHash path"},
	"byHostname":         {"byHostname ^www[0-9]+$", "auto"},
	"byLabel":            {"byLabel disk=ssd", "auto"},
	"byLoad":             {"byAge", "byRandom", "byLogWindow", "byLoad 0.5"},
	"byLogWindow":        {"byAge", "byRandom", "byLogWindow", "byTraffic"},
	"byRandom":           {"byAge 6b", "byRandom"},
	"byRoundRobin":       {"byAge 6b", "byRoundRobin"},
	"bySession":          {"bySession PHPSESSID", "auto"},
	"bySlowStart":        {"bySlowStart 2m", "auto"},
	"byStat":             {"byStat mem_used <0.9", "auto"},
	"bySubset":           {"byAge 6b", "bySubset 16", "byTraffic"},
	"byTraffic":          {"byAge 6b", "byError", "byTraffic"},
	"byWater":            {"byAge 6b", "byWater 2"},
	"byZone":             {"byZone", "auto"},
	"HTTPRedirectToIP":   {"byAge 6b", "byCapacity", "HTTPRedirectToIP"},
	"HTTPRedirectToName": {"byAge 6b", "byCapacity", "HTTPRedirectToName %S.example.com"},
	"off":                {"off"},
	"orElse":             {"byAge 6b", "byTraffic", "orElse 1"},
	"removeSelf":         {"removeSelf", "auto"},
}

const manualPage = "../contrib/docs/reference/candidacy-functions.md"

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
	index.WriteString("\n| Purpose | Functions |\n| --- | --- |\n")
	for _, group := range manualIndex {
		var links []string
		for name := range strings.FieldsSeq(group.names) {
			links = append(links, fmt.Sprintf("[`%s`](#%s)", name, strings.ToLower(name)))
		}
		fmt.Fprintf(&index, "| %s | %s |\n", group.purpose, strings.Join(links, ", "))
	}
	for _, s := range candidacy.Builtin().Specs() {
		fmt.Fprintf(&sections, "### %s\n\n", s.Name)
		if s.Usage != s.Name {
			fmt.Fprintf(&sections, "Syntax: `%s`\n\n", s.Usage)
		}
		for line := range strings.SplitSeq(s.Doc, "\n") {
			if strings.HasPrefix(line, "Metrics: ") { // the page has a table instead
				line = "See [load metrics](#load-metrics) for the names."
			}
			sections.WriteString(wrapMarkdown(markCode(s, line)))
		}
		example := strings.Join(manualExamples[s.Name], `", "`)
		fmt.Fprintf(&sections, "\nExample: `[\"%s\"]`\n\n", example)
	}
	return index.String() + "\n" + sections.String()
}

// markCode formats a line of a candidacy function's help text as Markdown. It puts backticks around
// argument names and function names.
func markCode(s candidacy.Spec, line string) string {
	names := regexp.MustCompile(`\b[A-Z]+\b`).FindAllString(s.Usage, -1)
	for _, other := range candidacy.Builtin().Specs() {
		if other.Name != "off" { // "off" is also an ordinary English word
			names = append(names, other.Name)
		}
	}
	// The word "A" can be an argument name or the English article. Treat it as an argument only if
	// a parenthesis follows, as in "A (0 to 1)".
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

func TestManualIndexListsEveryFunction(t *testing.T) {
	var got, want []string
	for _, group := range manualIndex {
		got = append(got, strings.Fields(group.names)...)
	}
	for _, s := range candidacy.Builtin().Specs() {
		want = append(want, s.Name)
	}
	slices.Sort(got)
	slices.Sort(want)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("manualIndex (-want +got):\n%s", diff)
	}
}

// The manual must have an example for each candidacy function. The example must use the function
// and compile without a warning.
func TestManualExamplesCompile(t *testing.T) {
	registry := candidacy.Builtin()
	for _, s := range registry.Specs() {
		steps := manualExamples[s.Name]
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

// Chains and expressions that appear inline in the manual's text and tables must compile.
func TestManualInlineChainsCompile(t *testing.T) {
	inline := regexp.MustCompile("`(?:chain = )?(\\[\"[^`]*\\])`|`(byExpr [^`A-Z][^`]*)`")
	for _, page := range []string{"reference/candidacy-functions.md", "reference/balancing.md", "load-balancing.md"} {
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
