package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

func TestRerunFailures(t *testing.T) {
	for _, tt := range []struct{ args, want string }{
		{"-run=Flaky", `^flaky: \S+ TestFlaky\nok .*\nerror: <nil>`},
		{"-run=Flaky|Twice", `error: failed twice: \S+ TestTwice`},
		{"-run=Skipped", `error: failed twice: \S+ TestSkipped`},
		{"-run=Flaky|Unit", `^error: not repeated: \S+ TestUnit must pass`},
		{"-run=Race", `^error: not repeated: .* a race`},
		{"-run=Panic", `^error: not repeated: .* a panic`},
		{"-run=Soak", `^error: not repeated: \S+ TestSoak must pass`},
		{"./testdata/broken -run=Flaky", `^error: not repeated: \S+broken did not build`},
		{"-run=Flaky|Timeout -timeout=1s", `^error: not repeated: .*(did not finish|a panic|exited)`},
		{"-run=Flaky|Exit", `^error: not repeated: \S+ TestExit did not finish`},
		{"-count=invalid", `^error: not repeated: .* no failed test`},
	} {
		t.Run(tt.args, func(t *testing.T) {
			cmd := exec.Command("go", strings.Fields("test -json -vet=off ./testdata/failing "+tt.args)...)
			cmd.Env = append(os.Environ(), "FIRST_RUN=1")
			events, err := cmd.Output()
			if err == nil {
				t.Fatal("the first run passed")
			}
			var out strings.Builder
			err = rerunFailures(bytes.NewReader(events), &out, []string{"-vet=off"})
			got := fmt.Sprintf("%serror: %v", &out, err)
			if !regexp.MustCompile(tt.want).MatchString(got) {
				t.Errorf("got %q, want a match for %q", got, tt.want)
			}
		})
	}
}

func FuzzSelectReruns(f *testing.F) {
	f.Add(`{"Action":"attr","Package":"p","Test":"T/s","Key":"rerun","Value":"once"}
		{"Action":"fail","Package":"p","Test":"T"} {"Action":"fail","Package":"p"}`)
	f.Fuzz(func(t *testing.T, events string) {
		results, _ := readResults(strings.NewReader(events))
		if tests, err := selectReruns(results); err == nil && len(tests) == 0 {
			t.Error("a failed run would pass without repeating a test")
		}
	})
}
