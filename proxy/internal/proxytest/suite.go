// Package proxytest has what the tests of package proxy share with its workloads. It must not import
// proxy, because the tests inside that package use it.
package proxytest

import (
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

// Main runs tests that use a [Network] and a simulated clock. Call it from TestMain.
func Main(m *testing.M) {
	switch {
	case hasRaceDetector():
		// The detector crashes if two timers of a synctest bubble fire at the same moment
		// (https://go.dev/issue/78156). It finds races by the order of events, so it does not need
		// parallelism.
		runtime.GOMAXPROCS(1)
		m.Run()
	case IsFullSuite():
		m.Run()
	default:
		// The live heap is small and each test allocates its own agents, so the collector would take
		// a sixth of the time. Most parallel tests wait for a timeout.
		debug.SetGCPercent(400)
		lab.MostlyWaiting(m)
	}
}

// IsFullSuite reports whether BACKHAND_TEST is "all".
func IsFullSuite() bool { return os.Getenv("BACKHAND_TEST") == "all" }

// IsLongSuite reports whether the full suite is running without the race detector. With the race
// detector, the comparisons of balancing policies would take minutes.
func IsLongSuite() bool { return IsFullSuite() && !hasRaceDetector() }

func hasRaceDetector() bool {
	info, _ := debug.ReadBuildInfo()
	return slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
