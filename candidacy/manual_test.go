package candidacy_test

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
)

var update = flag.Bool("update", false, "write what the manual takes from the code")

func TestManualHasTheFunctionsOfTheCode(t *testing.T) {
	const file, head = "../contrib/docs/candidacy-functions.md", "| step | what it does |\n| --- | --- |\n"
	read := func(name string) string {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	table, cell := head, strings.NewReplacer("|", `\|`, "\n", " ")
	for _, s := range candidacy.Builtin().Specs() {
		doc, _, _ := strings.Cut(s.Doc, "\n\n")
		table += fmt.Sprintf("| `%s` | %s |\n", cell.Replace(s.Usage), cell.Replace(doc))
	}
	got, own := read(file), read("own_test.go")
	want := regexp.MustCompile(regexp.QuoteMeta(head)+`(\|.*\n)*`).ReplaceAllLiteralString(got, table)
	want = regexp.MustCompile("(?s)```go\n.*?```").ReplaceAllLiteralString(want, "```go\n"+own[strings.Index(own, "func "):]+"```")
	if *update {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if diff := cmp.Diff(got, want); diff != "" || !strings.Contains(got, table) {
		t.Errorf("go test ./candidacy -run Manual -update writes:\n%s", diff)
	}
}

func TestManualsOwnFunctionWorks(t *testing.T) {
	registry := candidacy.Builtin()
	registry.Add(byWriter())
	candidacytest.Check(t, candidacytest.Step(registry, "byWriter"))
	farm, chain := candidacytest.Cluster("large cpus=8 heard=9\nsmall cpus=2 heard=0"), candidacytest.Chain(registry, "byWriter 8", "auto")
	chain.Prepare(farm, candidacytest.Now())
	for method, want := range map[string]string{"GET": "small", "POST": "large"} {
		req := candidacytest.Request(farm)
		req.Method = method
		if got := chain.Select(req, chain.AppendCandidates(nil, req, nil))[0].Name; got != want {
			t.Errorf("a %s goes to %s, want %s", method, got, want)
		}
	}
}
