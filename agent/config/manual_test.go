package config

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/gossip/node"
)

// pages are the README and the manual.
func pages(t *testing.T) map[string]string {
	t.Helper()
	files, err := filepath.Glob("../../contrib/docs/*.md")
	if err != nil || len(files) < 5 {
		t.Fatalf("the manual has the pages %q, %v", files, err)
	}
	all := map[string]string{}
	for _, f := range append(files, "../../README.md") {
		text, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		all[f] = string(text)
	}
	return all
}

func page(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../contrib/docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Every file in the manual must be one that an agent takes, without a mistake. One that shows only some tables stands in for
// those of a file that has the rest.
func TestFilesInTheManualLoad(t *testing.T) {
	for name, text := range pages(t) {
		for i, f := range strings.Split(text, "```toml\n")[1:] {
			f, _, _ := strings.Cut(f, "```")
			if !strings.Contains(f, "cluster = ") {
				f = "cluster = \"web\"\n" + f
			}
			if !strings.Contains(f, "[[listen]]") {
				f += "\n[[listen]]\naddress = \":80\"\n"
			}
			if !strings.Contains(f, "[node]") {
				f += "\n[node]\naddress = \"10.58.4.1:80\"\n"
			}
			addresses := []string{"10.58.4.1/24"}
			if strings.Contains(f, `"10.58.4.2:`) {
				addresses[0] = "10.58.4.2/24"
			}
			env := withAnyFile(t, host(addresses...))
			if c, err := Parse(name, []byte(f), env, candidacy.Builtin(), ForRun()); err != nil {
				t.Errorf("%s, file %d:\n%v", name, i+1, err)
			} else if c.Access.Warnings != nil {
				t.Errorf("%s, file %d: %q", name, i+1, c.Access.Warnings)
			}
		}
	}
}

func TestLinksInTheManualLeadSomewhere(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)#:]+)\)`)
	for name, text := range pages(t) {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat(filepath.Join(filepath.Dir(name), m[1])); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		if base := filepath.Base(name); base != "README.md" && !strings.Contains(pages(t)["../../README.md"], "(contrib/docs/"+base+")") {
			t.Errorf("the README's table of pages lacks %s", base)
		}
	}
}

// The manual names the test that shows what it says of a mishap.
func TestTestsThatTheManualNamesExist(t *testing.T) {
	known := map[string]bool{}
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		for _, m := range regexp.MustCompile(`(?m)^func (Test\w+)\(`).FindAllSubmatch(text, -1) {
			known[string(m[1])] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range pages(t) {
		for _, m := range regexp.MustCompile("`(Test\\w+)`").FindAllStringSubmatch(text, -1) {
			if !known[m[1]] {
				t.Errorf("%s names %s, which is no test", name, m[1])
			}
		}
	}
}

func TestManualNamesEveryFigure(t *testing.T) {
	_, table, _ := strings.Cut(page(t, "candidacy-functions.md"), "| figures | of |")
	table, _, _ = strings.Cut(table, "\n\n")
	for _, f := range node.Figures() {
		if !strings.Contains(table, "`"+f.Name+"`") {
			t.Errorf("the manual does not name %s", f.Name)
		}
	}
}

func TestManualNamesEveryFunction(t *testing.T) {
	table := page(t, "candidacy-functions.md")
	for _, s := range candidacy.Builtin().Specs() {
		if !strings.Contains(table, "`"+s.Name) {
			t.Errorf("the manual does not name %s", s.Name)
		}
	}
}
