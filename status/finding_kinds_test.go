package status

import (
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var rewriteManual = flag.Bool("rewrite", false, "regenerate the manual's reference pages")

// checkGeneratedPage compares the generated part of a manual page with want.
func checkGeneratedPage(t *testing.T, page, want string) {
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
	for _, k := range findingKinds {
		table += "| `" + k.name + "` | " + k.meaning + " | " + k.fix + " |\n"
	}
	checkGeneratedPage(t, "reference/findings.md", table)
}

// The list of finding kinds must match the source code, where each kind is declared as a constant
// whose name begins with "finding" or "notice".
func TestFindingKindsMatchSource(t *testing.T) {
	constant := regexp.MustCompile(`(?m)^(?:const |\t)(?:[fF]inding|notice)\w* += "(\w+)"`)
	var declared, listed []string
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		for _, m := range constant.FindAllSubmatch(text, -1) {
			declared = append(declared, string(m[1]))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range findingKinds {
		if !k.isOutlook {
			listed = append(listed, k.name)
		}
	}
	slices.Sort(declared)
	if diff := cmp.Diff(slices.Compact(declared), listed); diff != "" {
		t.Errorf("finding kinds (-declared +listed):\n%s", diff)
	}
}
