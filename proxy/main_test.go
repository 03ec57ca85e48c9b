//go:build !race

package proxy

import (
	"runtime/debug"
	"testing"
)

// TestMain collects garbage less often. The live heap is small and each test allocates its own
// agents, so the collector would take a sixth of the time.
func TestMain(m *testing.M) {
	if !isFullSuite() {
		debug.SetGCPercent(400)
	}
	m.Run()
}
