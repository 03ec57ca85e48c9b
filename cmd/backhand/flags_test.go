package main

import (
	"os"
	"slices"
	"testing"
)

func TestEnvVarAndDurationNormalization(t *testing.T) {
	t.Setenv(configEnvVar, "\"/etc/b.toml\"\r")
	trimEnvVars()
	if os.Getenv(configEnvVar) != "/etc/b.toml" {
		t.Errorf("got %q, want /etc/b.toml", os.Getenv(configEnvVar))
	}
	if got, err := normalizeArgs([]string{"demo", "--for", "1 day"}); err != nil || !slices.Contains(got, "--for=24h0m0s") {
		t.Errorf("%q, %v", got, err)
	}
}
