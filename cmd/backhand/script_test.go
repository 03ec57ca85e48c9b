package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"backhand/gossip/gossiptest/lab"
)

func TestMain(m *testing.M) {
	// The race detector would delay each command's exit by a second, during which its results go
	// stale.
	os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	testscript.Main(parallelMain{m}, map[string]func(){
		"backhand": func() { os.Exit(run(context.Background(), os.Args, os.Stdout, os.Stderr)) },
	})
}

var allTests = os.Getenv("BACKHAND_TEST") == "all"

type parallelMain struct{ *testing.M }

func (w parallelMain) Run() int {
	if allTests { // the tests with real components keep the CPUs busy
		return w.M.Run()
	}
	return lab.MostlyWaiting(w.M)
}

// TestScripts runs the commands as a user would and checks their output. Each file in
// testdata/script is one scenario.
func TestScripts(t *testing.T) {
	t.Attr("rerun", "once") // uses real processes; see contrib/tools/rerun
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		RequireExplicitExec: true,
		Cmds:                map[string]func(ts *testscript.TestScript, neg bool, args []string){"expand": expand},
		Condition: func(name string) (bool, error) {
			if name != "all" {
				return false, fmt.Errorf("no condition is named %q", name)
			}
			return allTests, nil
		},
		Setup: func(e *testscript.Env) error {
			e.Setenv("PORT", freePort(t))                        // for the script's own agent
			server := httptest.NewServer(http.NotFoundHandler()) // for a member that must stay up
			e.Defer(server.Close)
			e.Setenv("SERVER", server.Listener.Addr().String())
			e.Setenv("GORACE", os.Getenv("GORACE"))
			return nil
		},
	})
}

func freePort(t *testing.T) string { return strconv.Itoa(int(lab.Port(t))) }

// expand is a script command that replaces each $NAME in the given files with the value of that
// environment variable.
func expand(ts *testscript.TestScript, neg bool, args []string) {
	if neg {
		ts.Fatalf("expand cannot be expected to fail")
	}
	for _, name := range args {
		text := os.Expand(ts.ReadFile(name), ts.Getenv)
		ts.Check(os.WriteFile(ts.MkAbs(name), []byte(text), 0o600))
	}
}
