package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

const declarations = `
type Route struct {
	Host string
	Mode Mode
	Rules
	weight int
}
func (Route) Match(path string) bool
func (*Route) Reset()
func (Route) Stats() stats
func (Route) seal()

type Rules struct{ Deny bool }
type stats struct{ Hits int64 }
type Mode int32
type Filter interface{ Apply(*Route) error }
type Sealed interface{ seal() }
type Events chan Route
type list[T any] struct{ Items []T }

const Strict Mode = 1
var Default *Route
func Parse(texts ...string) list[Route]
`

const aliases = `
type (
	Route = moved.Route
	Rules = moved.Rules
	Mode = moved.Mode
	Filter = moved.Filter
	Sealed = moved.Sealed
	Events = moved.Events
)
const Strict = moved.Strict
var Default = moved.Default
var Parse = moved.Parse
`

type sourcePackage struct{ path, text string }

type packageList []*types.Package

func (l packageList) Import(path string) (*types.Package, error) {
	return l[slices.IndexFunc(l, func(p *types.Package) bool { return p.Path() == path })], nil
}

// compileModule returns the API of sources, which are in dependency order.
func compileModule(t *testing.T, sources ...sourcePackage) *types.Package {
	t.Helper()
	var pkgs packageList
	files := token.NewFileSet()
	for _, s := range sources {
		file, err := parser.ParseFile(files, s.path, "package "+path.Base(s.path)+"\n"+s.text, 0)
		if err != nil {
			t.Fatal(err)
		}
		config := types.Config{Importer: pkgs, IgnoreFuncBodies: true}
		pkg, err := config.Check(s.path, files, []*ast.File{file}, nil)
		if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, pkg)
	}
	return mergePackages(pkgs)
}

// compileLayout declares text in the package home. If that is not m/proxy, m/proxy has aliases.
func compileLayout(t *testing.T, home, text string) *types.Package {
	t.Helper()
	sources := []sourcePackage{{home, text}}
	if home != "m/proxy" {
		sources = append(sources, sourcePackage{"m/proxy", `import moved "` + home + `"` + aliases})
	}
	user := sourcePackage{"m/agent", `import "m/proxy"; func Routes() []proxy.Route`}
	return compileModule(t, append(sources, user)...)
}

// expectBreak checks that an incompatible change contains want, or that there is none if it is "".
func expectBreak(t *testing.T, released, current *types.Package, want string) {
	t.Helper()
	got := ""
	for _, change := range compareAPIs(released, current) {
		if !change.Compatible {
			got += change.Message + "\n"
		}
	}
	if !strings.Contains(got, want) || (want == "" && got != "") {
		t.Errorf("incompatible changes: %q, want %q", got, want)
	}
}

func TestChangedDeclarations(t *testing.T) {
	layouts := []struct{ name, from, to string }{
		{"in place", "m/proxy", "m/proxy"},
		{"moved to a public package", "m/proxy", "m/route"},
		{"moved to an internal package", "m/proxy", "m/internal/router"},
		{"already behind an alias", "m/internal/router", "m/internal/router"},
		{"moved again", "m/internal/router", "m/internal/table"},
	}
	changes := []struct{ name, from, to, want string }{
		{"unchanged", "", "", ""},
		{"added field", "weight int", "Port int", ""},
		{"renamed parameter", "path string", "url string", ""},
		{"renamed unexported type", "stats", "counters", ""},
		{"removed field", "Host string", "", "Route.Host: removed"},
		{"changed field", "Host string", "Host int", "Route.Host: changed from string to int"},
		{"other named type", "Mode Mode", "Mode Rules", "Mode: changed"},
		{"removed embedding", "\tRules\n", "\tRules Rules\n", "Route.Deny: removed"},
		{"removed field of unexported type", "Hits int64", "", "stats.Hits: removed"},
		{"changed parameter", "path string", "path []byte", "Match: changed"},
		{"changed result", ") bool", ") error", "Match: changed"},
		{"no longer variadic", "...string", "[]string", "Parse: changed"},
		{"changed type argument", "list[Route]", "list[int]", "Parse: changed"},
		{"removed generic field", "Items []T", "", "Items: removed"},
		{"removed method", "func (*Route) Reset()", "", "Reset: removed"},
		{"pointer receiver", "(Route) Match", "(*Route) Match", "Match: removed"},
		{"added interface method", "error }", "error; Close() }", "Close: added"},
		{"sealed interface", "error }", "error; seal() }", "added unexported method"},
		{"removed interface method", "Apply(*Route) error", "", "Apply: removed"},
		{"lost implementation", "func (Route) seal()", "", "no longer implements"},
		{"changed constant", "Mode = 1", "Mode = 2", "Strict: value changed from 1 to 2"},
		{"changed constant type", "Strict Mode", "Strict int", "Strict: changed"},
		{"changed variable", "Default *Route", "Default Route", "Default: changed"},
		{"lost comparability", "weight int", "weight []int", "old is comparable, new is not"},
		{"narrowed integer", "Mode int32", "Mode int8", "Mode: changed from int32 to int8"},
		{"restricted channel", "chan Route", "<-chan Route", "changed direction"},
	}
	for _, layout := range layouts {
		for _, change := range changes {
			t.Run(layout.name+"/"+change.name, func(t *testing.T) {
				changed := strings.ReplaceAll(declarations, change.from, change.to)
				released := compileLayout(t, layout.from, declarations)
				expectBreak(t, released, compileLayout(t, layout.to, changed), change.want)
			})
		}
	}
}

func TestChangedPackages(t *testing.T) {
	type module = []sourcePackage
	for _, tt := range []struct {
		name              string
		released, current module
		want              string
	}{
		{"removed package", module{{"m/a", ""}}, nil, "package m/a: removed"},
		{"removed internal package", module{{"m/internal", "type T int"}}, nil, ""},
		{"removed function", module{{"m/a", "func F()"}}, module{{"m/a", ""}}, "m/a.F: removed"},
		{
			"changed opaque type",
			module{{"backhand/agent/config", "type Option func(*parser); type parser struct{ A int }"}},
			module{{"backhand/agent/config", "type Option func(*parser); type parser struct{ B int }"}},
			"",
		},
		{
			"moved without an alias",
			module{{"m/a", "type T int"}},
			module{{"m/a", ""}, {"m/b", "type T int"}},
			"m/a.T: removed",
		},
		{
			"alias replaced by a copy",
			module{{"m/a", "type T int"}, {"m/b", `import "m/a"; type T = a.T`}},
			module{{"m/a", "type T int"}, {"m/b", "type T int"}},
			"m/b.T: changed",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			expectBreak(t, compileModule(t, tt.released...), compileModule(t, tt.current...), tt.want)
		})
	}
}
