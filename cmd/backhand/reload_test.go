package main

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReloadPrintsTheWarningsOfCheck(t *testing.T) {
	_, file := startEngine(t, "[[farm]]\nname = 'jobs'\nmember = [{ name = 'app01', url = 'http://127.0.0.1:1' }]\n")
	if code, out, errs := runs(t, "reload", "--config", file); code != exitOK || out != "reloaded\n" || errs != "" {
		t.Fatalf("without warnings: %d %q %q", code, out, errs)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	text = append(text, `
[log]
access = "`+t.TempDir()+`/%Y.log"
[[listen]]
address = "127.0.0.1:`+freePort(t)+`"
[[route]]
path = "/admin"
farm = "jobs"
[route.response_headers]
allow = ["127.0.0.1"]
`...)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	code, out, errs := runs(t, "reload", "--config", file)
	if code != exitOK || out != "reloaded\n" {
		t.Fatalf("with warnings: %d %q %q", code, out, errs)
	}
	for _, want := range []string{"log.access", "allow"} { // a warning and an access finding
		if strings.Count(errs, "warning: ") != 2 || !strings.Contains(errs, want) {
			t.Errorf("want two warnings, one about %s:\n%s", want, errs)
		}
	}
	_, checked, _ := runs(t, "check", file)
	for line := range strings.Lines(errs) {
		if !strings.Contains(checked, line) {
			t.Errorf("check does not print %q:\n%s", line, checked)
		}
	}
}

func TestReloadSucceedsIfWarningsCannotBeFetched(t *testing.T) {
	dir := t.TempDir()
	ln, err := net.Listen("unix", filepath.Join(dir, "control.sock"))
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/reload" {
			http.Error(w, "broken", http.StatusInternalServerError)
		}
	})}
	go func() { _ = server.Serve(ln) }()
	defer server.Close()
	if code, out, errs := runs(t, "reload", "--state-dir", dir); code != exitOK || out != "reloaded\n" || errs != "" {
		t.Errorf("%d %q %q", code, out, errs)
	}
}
