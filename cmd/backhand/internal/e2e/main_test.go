//go:build long

package e2e

import (
	"log"
	"os"
	"strconv"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

// repository is the root of the source tree.
const repository = "../../../.."

func TestMain(m *testing.M) {
	if dir := os.Getenv(pebbleDirVariable); dir != "" {
		log.Fatal(runPebble(dir))
	}
	if os.Getenv("BACKHAND_TEST") == "all" { // the tests with real components keep the CPUs busy
		m.Run()
		return
	}
	lab.MostlyWaiting(m)
}

func freePort(t *testing.T) string { return strconv.Itoa(int(lab.Port(t))) }
