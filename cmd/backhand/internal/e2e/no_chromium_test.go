//go:build long && linux && !chromium

package e2e

import (
	"testing"

	"backhand/gossip/gossiptest/lab"
)

// The tests that control Chromium have a build tag, because their library takes long to compile.
// The full suite must not omit them unnoticed.
func TestFullSuiteIncludesChromium(t *testing.T) { failWithoutChromium(t) }

func (c *labCluster) testStatusPage(t *testing.T, _ map[string]string) { failWithoutChromium(t) }

func failWithoutChromium(t *testing.T) {
	t.Helper()
	lab.Long(t)
	t.Error("add -tags chromium: the full suite needs the tests that control a browser")
}
