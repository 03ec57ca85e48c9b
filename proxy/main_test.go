package proxy

import (
	"testing"

	"backhand/proxy/internal/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

func skipUnlessFullSuite(t *testing.T) {
	t.Helper()
	if !proxytest.IsFullSuite() {
		t.Skip("slow test: set BACKHAND_TEST=all")
	}
}
