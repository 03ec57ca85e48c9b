package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// customFunctionHeader has the imports that the manual's blocks for a custom function leave out.
const customFunctionHeader = `package custom

import (
	"slices"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)
`

// The Go blocks on these pages are the whole Go API that backhand promises. They must compile
// outside the source tree, where internal packages are out of reach.
func TestManualGoAPICompiles(t *testing.T) {
	goBlock := regexp.MustCompile("(?s)\n```go\n(.*?)```")
	for _, page := range []struct{ name, header string }{
		{"install.md", ""},
		{"reference/candidacy-functions.md", customFunctionHeader},
	} {
		t.Run(page.name, func(t *testing.T) {
			text, err := os.ReadFile("../../contrib/docs/" + page.name)
			if err != nil {
				t.Fatal(err)
			}
			blocks := goBlock.FindAllSubmatch(text, -1)
			if len(blocks) == 0 {
				t.Fatal("the page has no Go block")
			}
			source := []byte(page.header)
			for _, block := range blocks {
				source = append(source, block[1]...)
			}
			file := filepath.Join(t.TempDir(), "manual.go")
			err = os.WriteFile(file, source, 0o600)
			if err != nil {
				t.Fatal(err)
			}
			// With -export, go list compiles the file but does not link it.
			compile := exec.CommandContext(t.Context(), "go", "list", "-export", file)
			compile.Env = append(os.Environ(), "GOPROXY=off")
			out, err := compile.CombinedOutput()
			if err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}
