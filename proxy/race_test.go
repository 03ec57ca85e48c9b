//go:build race

package proxy

import (
	"runtime"
	"testing"
)

// TestMain uses one processor, because the race detector crashes if two timers of a synctest bubble
// fire at the same moment (https://go.dev/issue/78156), as they do in the workloads. The detector
// finds races by the order of events, so it does not need parallelism.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	m.Run()
}
