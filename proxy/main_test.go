//go:build !race

package proxy

import (
	"runtime/debug"
	"testing"

	hosts "backhand/gossip/gossiptest/lab"
)

// TestMain collects garbage less often. The live heap is small and each test allocates its own
// agents, so the collector would take a sixth of the time. Most parallel tests wait for a timeout.
func TestMain(m *testing.M) {
	if isFullSuite() {
		m.Run()
		return
	}
	debug.SetGCPercent(400)
	hosts.MostlyWaiting(m)
}
