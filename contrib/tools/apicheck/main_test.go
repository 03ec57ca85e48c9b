package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckCommits(t *testing.T) {
	dir := t.TempDir()
	writeFile := func(name, text string) {
		name = filepath.Join(dir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o644))
		if err != nil {
			t.Fatal(err)
		}
	}
	writeFile("go.mod", "module m\ngo 1.26\n")
	writeFile("a/a.go", "package a; type T struct{ Old int }")
	git := exec.Command("sh", "-c", "git init -q && git add . && git update-ref refs/tags/v1 $(git write-tree)")
	git.Dir = dir
	if out, err := git.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	writeFile("a/a.go", `package a; import "m/internal/b"; type T = b.T`)

	for _, tt := range []struct {
		fields    string
		listAdded bool
		want      string
		wantErr   error
	}{
		{"Old, New int", true, "v1: m/a.T.New: added\n", nil},
		{"New int", false, "v1: incompatible: m/a.T.Old: removed\n", errIncompatible},
	} {
		writeFile("internal/b/b.go", "package b; type T struct{"+tt.fields+"}")
		var out strings.Builder
		err := checkCommits(&out, dir, []string{"v1"}, tt.listAdded)
		if out.String() != tt.want || err != tt.wantErr {
			t.Errorf("%s: got %q, %v; want %q, %v", tt.fields, &out, err, tt.want, tt.wantErr)
		}
	}

	writeFile("a/a.go", "package a; type T undefined")
	if _, err := loadAPI(dir); err == nil {
		t.Error("loadAPI accepted a package that does not compile")
	}
}
