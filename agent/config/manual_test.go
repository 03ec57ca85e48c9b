package config

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/gossip/node"
)

// manualPages returns the README and the manual, by file name.
func manualPages(t *testing.T) map[string]string {
	t.Helper()
	guide, _ := filepath.Glob("../../contrib/docs/*.md") // the patterns are valid
	others, _ := filepath.Glob("../../contrib/docs/*/*.md")
	if len(guide) < 5 || len(others) < 5 {
		t.Fatalf("got the manual pages %q and %q, want at least 5 of each", guide, others)
	}
	all := map[string]string{}
	for _, f := range slices.Concat(guide, others, []string{"../../README.md"}) {
		text, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		all[f] = string(text)
	}
	return all
}

func readManualPage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../contrib/docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Every configuration in the manual must be valid. An example that shows only some tables is
// completed with the missing ones.
func TestFilesInTheManualLoad(t *testing.T) {
	for name, text := range manualPages(t) {
		for i, f := range strings.Split(text, "```toml\n")[1:] {
			f, _, _ := strings.Cut(f, "```")
			if !strings.Contains(f, "cluster = ") {
				f = "cluster = \"web\"\n" + f
			}
			if !strings.Contains(f, "[[listen]]") {
				f += "\n[[listen]]\naddress = \":80\"\n[[listen]]\naddress = \":443\"\n"
			}
			if !strings.Contains(f, "[node]") {
				f += "\n[node]\naddress = \"10.58.4.1:80\"\n"
			}
			addresses := []string{"10.58.4.1/24"}
			if strings.Contains(f, `"10.58.4.2:`) {
				addresses[0] = "10.58.4.2/24"
			}
			env := withAnyFile(t, hostEnv(addresses...))
			env.ReadDir = func(string) ([]os.DirEntry, error) { return nil, nil }
			if c, err := Parse(name, []byte(f), env, candidacy.Builtin(), ForRun()); err != nil {
				t.Errorf("%s, file %d:\n%v", name, i+1, err)
			} else if c.Access.Warnings != nil {
				t.Errorf("%s, file %d: %q", name, i+1, c.Access.Warnings)
			}
		}
	}
}

// Parse warns about each route that comes before the maintenance route.
func TestMaintenanceRouteCoversSitesWithHost(t *testing.T) {
	const file = `cluster = "web"
[[route]]
name   = "maintenance"
listen = [80, 443]
when   = 'not (client in ["192.0.2.0/24"])'
answer = 503
[[listen]]
address = ":80"
[[listen]]
address = ":443"
[[route]]
host = "www.example.org"
to   = "http://10.58.4.21:8080/"
[[route]]
host = "*.example.org"
path = "/api/v1"
to   = "http://10.58.4.22:8080/"
`
	env := withAnyFile(t, hostEnv("10.58.4.1/24"))
	c, err := Parse("routing.md", []byte(file), env, candidacy.Builtin(), ForRun())
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Warnings) > 0 {
		t.Errorf("got the warnings %v, want none", c.Warnings)
	}
	if got := c.Route[0].Listen; !slices.Contains(got, 80) || !slices.Contains(got, 443) {
		t.Errorf("the recipe closes the ports %v, want 80 and 443", got)
	}
}

var codeBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```")

// anchors returns the link targets that GitHub derives from the headings of a page.
func anchors(text string) (list []string) {
	heading, punctuation := regexp.MustCompile(`(?m)^#+ (.*)`), regexp.MustCompile(`[^\w -]`)
	for _, m := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		list = append(list, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return list
}

func TestManualLinksResolve(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]+))?\)`)
	all, index := manualPages(t), readManualPage(t, "README.md")
	for name, text := range all {
		for _, m := range link.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
			target := name
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(name), m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %v", name, err)
			} else if page, ok := all[target]; ok && m[2] != "" && !slices.Contains(anchors(page), m[2]) {
				t.Errorf("%s: %s has no heading #%s", name, target, m[2])
			}
		}
		page := strings.TrimPrefix(name, "../../contrib/docs/")
		if filepath.Base(page) != "README.md" && !strings.Contains(index, "("+page+") |") {
			t.Errorf("the index in contrib/docs/README.md lacks %s", page)
		}
	}
}

// Messages, comments and examples name pages by their path in the manual.
func TestPagesNamedInTheSourceExist(t *testing.T) {
	pageName := regexp.MustCompile(`(?:\b(?i:see|in|as|to) |contrib/docs/)((?:\w+/)?[a-z][a-z0-9-]+\.md)\b`)
	source, found := os.DirFS("../.."), 0
	err := fs.WalkDir(source, ".", func(file string, _ fs.DirEntry, err error) error {
		isSource := slices.Contains([]string{".go", ".toml", ".yaml", ".conf"}, filepath.Ext(file))
		if err != nil || !isSource || strings.HasSuffix(file, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(source, file)
		for _, m := range pageName.FindAllStringSubmatch(string(text), -1) {
			found++
			_, manualErr := fs.Stat(source, "contrib/docs/"+m[1])
			_, siblingErr := fs.Stat(source, filepath.Join(filepath.Dir(file), m[1]))
			if manualErr != nil && siblingErr != nil {
				t.Errorf("%s names the page %s, which does not exist", file, m[1])
			}
		}
		return err
	})
	if err != nil || found < 30 {
		t.Errorf("found %d page names and the error %v, want at least 30", found, err)
	}
}

func TestManualNamesEveryFigure(t *testing.T) {
	_, table, _ := strings.Cut(readManualPage(t, "reference/candidacy-functions.md"), "| Metric | Meaning")
	table, _, _ = strings.Cut(table, "\n\n")
	for _, f := range node.Figures() {
		if !strings.Contains(table, "`"+f.Name+"`") {
			t.Errorf("the manual does not name %s", f.Name)
		}
	}
}

func TestManualNamesEveryFunction(t *testing.T) {
	table := readManualPage(t, "reference/candidacy-functions.md")
	for _, s := range candidacy.Builtin().Specs() {
		if !strings.Contains(table, "`"+s.Name) {
			t.Errorf("the manual does not name %s", s.Name)
		}
	}
}
