package main

import (
	"os"
	"slices"
	"testing"
)

func TestVariablesAndTimesAsTheyAreTyped(t *testing.T) {
	t.Setenv(configVariable, "\"/etc/b.toml\"\r")
	if tidyVariables(); os.Getenv(configVariable) != "/etc/b.toml" {
		t.Errorf("the file is %q", os.Getenv(configVariable))
	}
	if got, err := spellOut([]string{"demo", "--for", "1 day"}); err != nil || !slices.Contains(got, "--for=24h0m0s") {
		t.Errorf("%q, %v", got, err)
	}
}
