//go:build long

package e2e

import (
	"os/exec"
	"testing"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

func TestWireGuardRecipe(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "curl", "haproxy", "wg-quick", "wireguard-go")
	lab.Lock(t)
	runInNamespaces(t, exec.CommandContext(t.Context(), "bash", "testdata/nat.sh", t.TempDir()),
		"BACKHAND="+agenttest.BuildAgent(t),
		"CREATE_KEY="+manualBlock(t, "cluster.md#Hosts behind NAT", "sh"), "WG_CONF="+manualBlock(t, "cluster.md#Hosts behind NAT", "ini"))
}
