package main

import (
	"slices"
	"strings"
	"testing"
)

func TestDeployUsageErrors(t *testing.T) {
	for args, want := range map[string]string{
		"deploy":                              "missing argument",
		"deploy --version= -- true":           "--version is empty",
		"deploy --version -- true":            "--version is empty",
		"deploy --farm a --farm b -- true":    "one farm",
		"deploy --verdict-timeout 0s -- true": "--no-verdict",
		"deploy --max-out 0 -- true":          "want at least 1",
		"deploy --grace -1s -- true":          "want at least 0s",
		"deploy -- ./missing-program":         "missing-program",
		"undrain --timeout 1s":                "undrain: --timeout requires --wait",
	} {
		var out strings.Builder
		words := append([]string{"backhand"}, strings.Fields(args)...)
		words = slices.Insert(words, 2, "--state-dir", t.TempDir())
		if code := run(t.Context(), words, &out, &out); code != exitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d and %q, want %q", args, code, &out, want)
		}
	}
}
