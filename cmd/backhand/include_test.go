package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"backhand/agent/control"
)

func TestReloadAndExplainWithIncludedFiles(t *testing.T) {
	_, file := startAthenaAgent(t, "[[farm]]\nname = 'jobs'\nmember = [{ name = 'a', url = 'http://127.0.0.1:1' }]\n")
	dir := filepath.Join(filepath.Dir(file), "conf.d")
	text, err := os.ReadFile(file)
	if err := errors.Join(err, os.Mkdir(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(wantCode int, want string, args ...string) {
		t.Helper()
		code, out, errs := runBackhand(t, append([]string{args[0], "--config", file}, args[1:]...)...)
		got := strings.Join(strings.Fields(strings.ReplaceAll(out+errs, dir+"/", "")), " ")
		if code != wantCode || !strings.Contains(got, want) {
			t.Fatalf("%q exits with %d, want %d and %q:\n%s", args, code, wantCode, want, out+errs)
		}
	}
	// Commands must find the agent's state directory in an included file.
	write("../backhand.toml", "cluster = 'web'\ninclude = ['conf.d/*.toml']")
	write("host.toml", strings.TrimPrefix(string(text), `cluster = "web"`)+"[[listen]]\naddress = '127.0.0.1:"+freePort(t)+"'")
	write("a.toml", "[[route]]\npath = '/'\nfarm = 'jobs'\nallow = ['10.0.0.0/8']")
	write("b.toml", "\n[[route]]\npath = '/b'\nfarm = 'jobs'")
	expect(exitOK, "reloaded", "reload")
	const sources = "defined in b.toml:2 defined in a.toml:1 (from route /)"
	expect(exitOK, sources, "explain", "/b")
	expect(exitOK, sources, "explain", "--file", file, "/b")

	// If one included file is invalid, the reload must not apply the changes in the other files
	// either.
	write("b.toml", "[[route]]\npath = '/b'\nfarm = 'jobs'\n[[route]]\nhost = 'b.test'\npath = '/b'\nrate = '1/s'")
	write("c.toml", "\n\n[[route]\n")
	expect(exitUsage, "c.toml:3: invalid TOML", "reload")
	expect(exitOK, sources, "explain", "/b")
	view, err := control.NewClient(filepath.Join(dir, "../state")).View(t.Context())
	if err != nil || !strings.Contains(fmt.Sprint(view.Findings), "c.toml:3: invalid TOML") {
		t.Errorf("findings: %v, %v", view.Findings, err)
	}

	if err := os.Remove(filepath.Join(dir, "c.toml")); err != nil {
		t.Fatal(err)
	}
	expect(exitOK, "b.toml:7: route.rate does not apply", "reload")
	expect(exitOK, "because the route in a.toml:1 serves the same farm", "check")
}
