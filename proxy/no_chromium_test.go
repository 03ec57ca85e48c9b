//go:build !chromium

package proxy

import "testing"

func openInBrowser(t *testing.T, _ string) string {
	t.Helper()
	t.Fatal("add -tags chromium: this test controls a browser")
	return ""
}
