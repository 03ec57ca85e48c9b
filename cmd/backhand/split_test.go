package main

import (
	"strings"
	"testing"

	"backhand/agent/control"
)

func TestPrintSplitReports(t *testing.T) {
	shares, file := map[string]int{"web": 0, "canary": 100}, map[string]int{"web": 95, "canary": 5}
	var out strings.Builder
	err := printSplitReports(&out, []control.SplitReport{{
		Route: "shop", Override: shares, By: "ann@www1",
		Nodes: []control.SplitNode{{Name: "lb1", Shares: shares, File: file}, {Name: "lb2", Problem: "silent"}},
		Sides: []control.SplitSideLoad{{Farm: "canary", Rate: 12, ErrorRate: 0.25, P50: 0.004, P99: 0.12}, {Farm: "web"}},
	}}, true)
	const want = `route shop: canary=100 web=0, set by ann@www1
  lb1  applied canary=100 web=0 (file: canary=5 web=95)
  lb2  not applied: silent

FARM    REQUESTS/S  ERRORS  P50     P99
canary  12.0        25.0%   4.0 ms  120.0 ms
web     0           -       -       -
`
	if err != nil || out.String() != want {
		t.Errorf("error %v, output:\n%s", err, &out)
	}
}

// A script with an unset variable must not be told that its shares were applied.
func TestSplitRejectsEmptyShares(t *testing.T) {
	var out strings.Builder
	args := []string{"backhand", "split", "--state-dir", t.TempDir(), "shop", ""}
	if code := run(t.Context(), args, &out, &out); code != exitUsage || !strings.Contains(out.String(), "empty") {
		t.Errorf("exit code %d: %s", code, &out)
	}
}
