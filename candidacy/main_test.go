package candidacy_test

import (
	"flag"
	"os"
	"testing"
)

// TestMain reduces the number of cases in each property test to a quarter, unless BACKHAND_TEST is
// "all" or the -rapid.checks flag is set.
func TestMain(m *testing.M) {
	if os.Getenv("BACKHAND_TEST") != "all" {
		_ = flag.Set("rapid.checks", "25")
	}
	m.Run()
}
