package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// testID identifies a top-level test, or a whole package if name is empty.
type testID struct{ pkg, name string }

func (id testID) String() string { return strings.TrimSpace(id.pkg + " " + id.name) }

// result is the outcome of a package, or of a top-level test with its subtests.
type result struct {
	testID
	finished, failed, crashed bool
	rerun                     string // the attribute's value
}

// crashPattern matches race reports, panics and timeouts. It is not anchored, because tests also
// print the logs of their child processes.
var crashPattern = regexp.MustCompile(
	`DATA RACE|race detected|panic[:=]|panic serving|fatal error:|goroutine \d+ \[running`)

// readResults parses the output of go test -json.
func readResults(events io.Reader) (results []*result, err error) {
	byID := map[testID]*result{}
	for d := json.NewDecoder(events); ; {
		var e struct{ Action, Package, Test, Output, Key, Value string }
		if err := d.Decode(&e); err == io.EOF {
			return results, nil
		} else if err != nil {
			return nil, fmt.Errorf("read the output of go test -json: %w", err)
		}
		if e.Package == "" {
			continue // compiler output; the package fails in its own event
		}
		name, _, isSubtest := strings.Cut(e.Test, "/")
		id := testID{e.Package, name}
		r := byID[id]
		if r == nil {
			r = &result{testID: id}
			byID[id], results = r, append(results, r)
		}
		switch e.Action {
		case "attr":
			if e.Key == "rerun" && r.rerun != "never" {
				r.rerun = e.Value
			}
		case "output":
			r.crashed = r.crashed || crashPattern.MatchString(e.Output)
		case "pass", "skip", "fail":
			r.finished = r.finished || !isSubtest
			r.failed = r.failed || e.Action == "fail"
		}
	}
}

// selectReruns returns the failed tests, or an error if any failure must not be repeated.
func selectReruns(results []*result) (tests []testID, err error) {
	for _, r := range results {
		isFailedTest := func(t *result) bool { return t.pkg == r.pkg && t.name != "" && t.failed }
		switch {
		case !r.finished:
			return nil, fmt.Errorf("%v did not finish", r)
		case !r.failed:
		case r.crashed:
			return nil, fmt.Errorf("%v reported a race or a panic", r)
		case r.name == "":
			if !slices.ContainsFunc(results, isFailedTest) {
				return nil, fmt.Errorf("%v did not build, or exited early", r)
			}
		case r.rerun != "once":
			return nil, fmt.Errorf("%v must pass the first time", r)
		default:
			tests = append(tests, r.testID)
		}
	}
	if len(tests) == 0 {
		return nil, errors.New("go test reported no failed test")
	}
	return tests, nil
}
