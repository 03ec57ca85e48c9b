package main

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"backhand/agent/control"
)

func TestReloadPrintsTheWarningsOfCheck(t *testing.T) {
	_, file := startAthenaAgent(t, "[[farm]]\nname = 'jobs'\nmember = [{ name = 'app01', url = 'http://127.0.0.1:1' }]\n")
	if code, out, errs := runBackhand(t, "reload", "--config", file); code != exitOK || out != "reloaded\n" || errs != "" {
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
	code, out, errs := runBackhand(t, "reload", "--config", file)
	if code != exitOK || out != "reloaded\n" {
		t.Fatalf("with warnings: %d %q %q", code, out, errs)
	}
	for _, want := range []string{"log.access", "allow"} { // a warning and an access finding
		if strings.Count(errs, "warning: ") != 2 || !strings.Contains(errs, want) {
			t.Errorf("want two warnings, one about %s:\n%s", want, errs)
		}
	}
	_, checked, _ := runBackhand(t, "check", file)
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
	if code, out, errs := runBackhand(t, "reload", "--state-dir", dir); code != exitOK || out != "reloaded\n" || errs != "" {
		t.Errorf("%d %q %q", code, out, errs)
	}
}

func TestReloadWithAMistypedFarm(t *testing.T) {
	_, file := startAthenaAgent(t, `
[[farm]]
name = "jobs"
member = [{ name = "app01", url = "http://127.0.0.1:1" }]
[[farm]]
name = "jbos"
forward_down = "jobs"
[[listen]]
address = "127.0.0.1:`+freePort(t)+`"
[[route]]
path = "/"
farm = "jobs"
`)
	stateDir := filepath.Join(filepath.Dir(file), "state")
	if code, out, errs := runBackhand(t, "reload", "--strict", "--config", file); code != exitOK {
		t.Fatalf("a file without warnings: %d %q %q", code, out, errs)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	mistyped := strings.Replace(string(text), `farm = "jobs"`, `farm = "jbos"`, 1)
	if err := os.WriteFile(file, []byte(mistyped), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		args []string
		code int
		farm string
	}{
		{[]string{"check", file}, exitOK, "jobs"},
		{[]string{"check", "--strict", file}, exitUsage, "jobs"},
		{[]string{"reload", "--strict", "--config", file}, exitUsage, "jobs"},
		{[]string{"reload", "--strict", "--state-dir", stateDir}, exitUsage, "jobs"},
		{[]string{"reload", "--config", file}, exitOK, "jbos"},
	} {
		code, out, errs := runBackhand(t, tt.args...)
		if code != tt.code || strings.Count(out+errs, `did you mean "jobs"?`) != 1 {
			t.Errorf("%q: %d %q %q", tt.args, code, out, errs)
		}
		if view, err := control.NewClient(stateDir).View(t.Context()); err != nil || view.Routes[0].Farm != tt.farm {
			t.Errorf("after %q: routes %+v, %v", tt.args, view.Routes, err)
		}
	}
}
