//go:build long

package conformance

import (
	"os"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

func TestMain(m *testing.M) {
	if os.Getenv("BACKHAND_TEST") == "all" { // real clients and servers keep the CPUs busy
		m.Run()
		return
	}
	lab.MostlyWaiting(m)
}
