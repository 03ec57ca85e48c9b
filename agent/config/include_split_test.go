package config

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
)

// randomTables returns the texts of random top-level TOML tables. If mistakes is true, some tables
// have errors or conflict with each other.
func randomTables(r *rand.Rand, mistakes bool) []string {
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	mistake := func(list ...string) string {
		if mistakes && r.IntN(4) == 0 {
			return pick(list...)
		}
		return ""
	}
	tables := []string{
		"[[listen]]\naddress = ':80'\n", "[node]\naddress = '10.58.4.1:80'\n" + mistake("nmae = 'a'\n"),
		"[proxy]\ntrusted_proxies = [\n  '10.0.0.0/8',\n" + pick("", "  '0.0.0.0/0',\n") + mistake("  'x',\n") + "]\n",
		mistake("[[listen]]\naddress = ':80'\n", "[unknown]\n", "[log]\nlevel = info\n"),
	}
	for i := range 3 {
		tables = append(tables, fmt.Sprintf("[[farm]]\nname = 'f%d'\n%s[[farm.member]]\nname = 'm'\nurl = 'http://10.58.4.2%[1]d'\n",
			i, mistake("check = 3\n")), mistake("[[farm]]\nname = 'f0'\nforward_down = 'f1'\n"))
	}
	for i, path := range []string{"/", "/a", "/a/b", "/a/b/c", "/d", "/d/e"} {
		if mistakes && r.IntN(6) == 0 {
			path = "/a"
		}
		tables = append(tables, fmt.Sprintf("[[route]]\npath = '%s'\nfarm = 'f%d'\n", path, i%3)+
			pick("", "", "host = 'www.example.com'\n", "when = '''\nmethod == \"GET\"\n'''\n")+
			pick("", "allow = ['10.0.0.0/8']\n", "max_body = 10\n", "inherit = true\n")+
			mistake("name = 'x'\n", "chain = [\n  'auto',\n  'byLaod',\n]\n", "hold = '${UNSET}'\n")+
			pick("", "", "[route.response_headers]\nA = '${TOKEN}'\n", "[route.response_headers]\ndeny = 'x'\n"))
	}
	r.Shuffle(len(tables), func(i, j int) { tables[i], tables[j] = tables[j], tables[i] })
	return tables
}

// splitAtRandom distributes the tables randomly over main.toml and included files. wholeLine maps
// each "file:line" position to the line number that it would have if everything were in one file.
func splitAtRandom(r *rand.Rand, tables []string) (all files, wholeLine map[string]int) {
	all, wholeLine = files{}, map[string]int{}
	name, n := "main.toml", 0
	for i, table := range append([]string{includingFile}, tables...) {
		if i > 0 && r.IntN(3) == 0 {
			name = fmt.Sprintf("conf.d/%02d.toml", i)
		}
		all[name] += strings.Repeat("# [[route]]\n", 1+r.IntN(3))
		for line := range strings.Lines(table) {
			all[name] += line
			n++
			wholeLine[fmt.Sprint(name, ":", strings.Count(all[name], "\n"))] = n
		}
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch r.IntN(3) {
		case 0:
			all[name] = strings.TrimSuffix(all[name], "\n")
		case 1:
			all[name] = "\ufeff" + strings.ReplaceAll(all[name], "\n", "\r\n")
		}
	}
	return all, wholeLine
}

var positionInMessage = regexp.MustCompile(`(?:main|conf\.d/\d+)\.toml:\d+|line \d+`)

// toSingleFilePositions replaces each "file:line" position in an error message by the position that
// it would have if the configuration were a single file.
func toSingleFilePositions(message string, wholeLine map[string]int) string {
	file, _, _ := strings.Cut(message, ":")
	message, _, _ = strings.Cut(message, "; the other is in ")
	prefix := "main.toml:"
	return positionInMessage.ReplaceAllStringFunc(message, func(at string) string {
		at = prefix + strconv.Itoa(wholeLine[strings.Replace(at, "line ", file+":", 1)])
		prefix = "line "
		return at
	})
}

func chainSteps(c *candidacy.Chain) []string {
	if c == nil {
		return nil
	}
	return c.Text()
}

func TestSplitConfigurationBehavesAsTheWhole(t *testing.T) {
	var valid, references int
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 0))
		tables := randomTables(r, seed%2 == 1)
		whole := files{"main.toml": includingFile + strings.Join(tables, "")}
		split, wholeLine := splitAtRandom(r, tables)
		messages := split.messages()
		for i, m := range messages {
			references += min(1, strings.Count(m, ".toml:")-1)
			messages[i] = toSingleFilePositions(m, wholeLine)
		}
		if diff := cmp.Diff(whole.messages(), messages); diff != "" {
			t.Fatalf("seed %d: messages (-whole +split):\n%s\nfiles: %q", seed, diff, split)
		}
		want, err := whole.parse()
		if err != nil {
			continue
		}
		valid++
		got, _ := split.parse()
		lines := strings.Split(whole["main.toml"], "\n")
		last := 0
		for i := range got.Route {
			at := got.Route[i].Source
			if len(split) > 1 {
				if wholeLine[at] <= last || lines[wholeLine[at]-1] != "[[route]]" {
					t.Fatalf("seed %d: route %d is not at %s", seed, i, at)
				}
				last = wholeLine[at]
			}
			got.Route[i].Source = ""
		}
		for i := range got.Access.Warnings {
			w := &got.Access.Warnings[i]
			w.Text = toSingleFilePositions(w.Text, wholeLine)
			w.Remedy = w.Text[strings.LastIndex(w.Text, ": ")+2:]
		}
		if got.Hides() != want.Hides() {
			t.Fatalf("seed %d: only one configuration hides secrets", seed)
		}
		got.Hash, got.Warnings, got.redact, want.redact = want.Hash, want.Warnings, nil, nil
		if diff := cmp.Diff(want, got, cmp.Exporter(func(reflect.Type) bool { return true }),
			cmp.Transformer("steps", chainSteps)); diff != "" {
			t.Fatalf("seed %d: (-whole +split):\n%s", seed, diff)
		}
	}
	if valid < 25 || references < 20 {
		t.Errorf("only %d valid configurations and %d references to other files", valid, references)
	}
}
