// Rerun repeats the failed tests of a run of go test, if all of them may be flaky.
//
// Usage:
//
//	rerun [GO TEST FLAG...] <OUTPUT
//
// OUTPUT is from a run of go test -json that failed. A test is repeated only if it or one of its
// subtests has called t.Attr("rerun", "once"), and none has called t.Attr("rerun", "never"). Race
// reports, panics, timeouts and build failures are never repeated.
//
// Each test is repeated once, alone. Rerun lists those that then pass as flaky, and succeeds only
// if all do.
package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
)

func main() {
	if err := rerunFailures(os.Stdin, os.Stdout, os.Args[1:]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func rerunFailures(events io.Reader, out io.Writer, flags []string) error {
	results, err := readResults(events)
	if err != nil {
		return err
	}
	tests, err := selectReruns(results)
	if err != nil {
		return fmt.Errorf("not repeated: %w", err)
	}
	for _, t := range tests {
		args := []string{"test", t.pkg, "-v", "-count=1", "-run=^" + t.name + "$"}
		output, err := exec.Command("go", slices.Concat(args, flags)...).CombinedOutput()
		if err != nil || !bytes.Contains(output, []byte("--- PASS: "+t.name+" ")) {
			out.Write(output)
			return fmt.Errorf("failed twice: %v", t)
		}
		summary := output[bytes.LastIndex(output, []byte("\nok "))+1:]
		fmt.Fprintf(out, "flaky: %v\n%s", t, summary)
	}
	return nil
}
