package when

import "testing"

func TestSolveWithAnAlias(t *testing.T) {
	alias := &Alias{From: "/en", To: "/site", Host: "b.test"}
	for _, tc := range []struct{ first, second, want string }{
		{`path endsWith ".php"`, `path startsWith "/site/admin/"`, "/en/admin/.php"},
		{`path != "/en/ä"`, `path matches "^/site/[äö]$"`, "/en/%C3%B6"},
		{`host == "a.test"`, `host == "b.test" && path == "/site"`, "/en"},
		{`path contains "a"`, `host == "a.test"`, ""},
		{`path startsWith "/en/a"`, `path startsWith "/site/b"`, ""},
	} {
		first, err1 := Compile(tc.first)
		second, err2 := Compile(tc.second)
		if err1 != nil || err2 != nil {
			t.Fatal(err1, err2)
		}
		r, result := new(Solver).Solve(All(Matches("path", "^/en"), first, alias.Condition(second)), nil)
		if (tc.want == "" && result != Impossible) || (tc.want != "" && (result != Found || r.Path != tc.want)) {
			t.Errorf("%s and %s: got %+v with result %d, want %q", tc.first, tc.second, r, result, tc.want)
		}
	}
}

func TestIgnoresBeginning(t *testing.T) {
	for source, want := range map[string]bool{
		`path endsWith ".sql" || method == "PUT"`: true,
		`path contains "/site/x"`:                 false,
		`path == "/en"`:                           false,
		`path startsWith "/en/"`:                  false,
		`path == header("X")`:                     false,
	} {
		c, err := Compile(source)
		if err != nil {
			t.Fatal(err)
		}
		if got := new(Solver).IgnoresBeginning(c, "/en/", "/site/"); got != want {
			t.Errorf("%s: got %v", source, got)
		}
	}
}
