package status

import (
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"backhand/gossip/finding"

	"github.com/google/go-cmp/cmp"
)

var rewriteManual = flag.Bool("rewrite", false, "regenerate the manual's reference pages")

// CheckGeneratedPage compares the generated part of a manual page with want.
func CheckGeneratedPage(t *testing.T, page, want string) {
	t.Helper()
	marker := "<!-- The rest is generated: go test ./status -run " + t.Name() + " -rewrite -->\n"
	file := "../contrib/docs/" + page
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	intro, _, _ := strings.Cut(string(text), marker)
	want = intro + marker + want
	if *rewriteManual {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if diff := cmp.Diff(string(text), want); diff != "" {
		t.Errorf("%s is out of date; run this test with -rewrite:\n%s", page, diff)
	}
}

func TestFindingsPage(t *testing.T) {
	table := "\n| Kind | Meaning | Fix |\n| --- | --- | --- |\n"
	for k := range finding.All() {
		table += "| `" + k.Name + "` | " + k.Meaning + " | " + k.Fix + " |\n"
	}
	CheckGeneratedPage(t, "reference/findings.md", table)
}

// Each declared kind must be reported somewhere, and the exported constants must be declared.
func TestFindingKindsAreInUse(t *testing.T) {
	var source strings.Builder
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		source.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(\w+) = declare\(Kind`).FindAllStringSubmatch(source.String(), -1) {
		if !strings.Contains(source.String(), "finding."+m[1]) {
			t.Errorf("no code reports finding.%s", m[1])
		}
	}
	for _, m := range regexp.MustCompile(`\bFinding\w+ += "(\w+)"`).FindAllStringSubmatch(source.String(), -1) {
		if finding.ByName(m[1]).Meaning == "" {
			t.Errorf("%s is not declared", m[0])
		}
	}
}
