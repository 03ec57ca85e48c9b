//go:build long

package workloads

import (
	"testing"

	"backhand/proxy/internal/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }
