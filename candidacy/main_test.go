package candidacy_test

import (
	"flag"
	"os"
	"testing"
)

// TestMain runs a quarter of the usual cases per property unless BACKHAND_TEST is "all". An
// explicit -rapid.checks flag takes precedence.
func TestMain(m *testing.M) {
	if os.Getenv("BACKHAND_TEST") != "all" {
		_ = flag.Set("rapid.checks", "25")
	}
	m.Run()
}
