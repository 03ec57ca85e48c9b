//go:build long

package e2e

import (
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"backhand/agent/agenttest"
)

// releaseBuildMu keeps parallel tests from compiling the same release.
var releaseBuildMu sync.Mutex

// buildRelease returns the path of the binary of a release, such as "1.3". The binary is built once
// and kept in the user's cache directory, so tests must not modify it.
func buildRelease(t *testing.T, version string) string {
	t.Helper()
	releaseBuildMu.Lock()
	defer releaseBuildMu.Unlock()
	if version == "1.0" {
		return agenttest.BuildReleased(t) // has its own cache
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = t.TempDir()
	}
	path := filepath.Join(cache, "backhand-test", version+"-"+runtime.Version(), "backhand")
	if _, err := os.Stat(path); err != nil {
		// The build has the settings of BuildAgent, so that it reuses the compiled dependencies. A
		// default.pgo would prevent that. The rename hides a partial file from other processes.
		shellIn(t, agenttest.ExtractRelease(t, version), `
			CGO_ENABLED=${CGO_ENABLED:-0} go build -buildvcs=false -ldflags=-w -pgo=off -o "$BINARY.$$" ./cmd/backhand
			mv "$BINARY.$$" "$BINARY"`, "BINARY="+path)
	}
	return path
}
