package main

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The list of linked packages is committed, so that a new dependency shows in a diff. It omits the
// standard library, which changes with the Go version.
func TestLinkedPackagesAreListed(t *testing.T) {
	t.Parallel()
	const file = "linked_packages.txt"
	list := exec.Command("go", "list", "-deps", "-f", "{{if not .Standard}}{{.ImportPath}}{{end}}", ".")
	list.Env = append(os.Environ(), "GOOS=linux", "GOARCH=amd64", "CGO_ENABLED=0")
	out, err := list.Output()
	if err != nil {
		t.Fatalf("%s: %v", list, err)
	}
	linked := strings.Fields(string(out))
	slices.Sort(linked)
	if *rewrite {
		if err := os.WriteFile(file, []byte(strings.Join(linked, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	listed, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(strings.Fields(string(listed)), linked); diff != "" {
		t.Errorf("%s is out of date; if the change is intended, run this test with -rewrite:\n%s", file, diff)
	}
}
