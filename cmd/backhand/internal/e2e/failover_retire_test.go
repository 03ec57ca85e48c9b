//go:build long

package e2e

import (
	"os"
	"strings"
	"testing"

	"backhand/agent/agenttest"
)

// testReturnToOneBalancer tries the edits that take an address from its holder, and then follows
// the manual's way to keep the addresses without sharing them.
func testReturnToOneBalancer(t *testing.T) {
	shared := manualBlock(t, "cluster.md#Shared addresses", "toml")
	b := newTwoBalancers(t, shared)
	keys := b.file(0, "keys") // --strict requires them
	b.mustRun(1, agenttest.BuildAgent(t), "keygen", keys)
	for i := 1; i <= 3; i++ {
		b.mustRun(i, "sed", "-i", "s|gossip = {|& keys = '"+keys+"',|", b.file(i, "toml"))
		b.mustRun(i, agenttest.BuildAgent(t), "reload", "--yes", "-c", b.file(i, "toml"))
	}
	b.addrManagers[1] = b.start(1, "addresses")
	b.waitForHolder(1, sharedV4)
	b.waitForHolder(1, sharedV6)
	b.addrManagers[2] = b.start(2, "addresses")
	b.waitForListing(1, sharedV6+": holder: host1; standby: host2")
	reload := func(i int, addresses, flag string, code int, want string) {
		t.Helper()
		text, err := os.ReadFile(b.file(i, "toml"))
		if err != nil {
			t.Fatal(err)
		}
		head, _, _ := strings.Cut(string(text), "[addresses]")
		file := b.write(b.file(i, "toml"), head+addresses)
		cmd := b.Host(i).Command(t.Context(), agenttest.BuildAgent(t), "reload", flag, "-c", file)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
			t.Fatalf("host%d, %q: got %v, %q, want %d, %q", i, addresses, err, out, code, want)
		}
	}
	onlyV4 := "[addresses]\nshared = ['" + sharedV4 + "']\n"
	reload(1, "", "--strict", exitUsage, "breaks its connections")
	reload(2, "", "--strict", exitOK, "reloaded")
	b.waitForListing(1, "make the address permanent")
	reload(1, "", "--strict", exitUsage, "no other node can take it over")
	reload(1, onlyV4, "--strict", exitUsage, sharedV6)
	reload(1, strings.Replace(shared, sharedV4, "10.58.4.101", 1), "--strict", exitUsage, sharedV4)
	reload(1, shared+"interface = 'eht0'\n", "--strict", exitUsage, "eht0")
	reload(1, onlyV4, "--strict=false", exitOK, sharedV6)
	b.waitForListing(1, sharedV4+": holder: host1")
	reload(1, shared+"interface = 'eth0'\n", "--strict", exitOK, "reloaded")
	b.waitForListing(1, sharedV6+": holder: host1")

	b.mustRun(1, "sh", "-ec", manualBlock(t, "cluster.md#Going back to one front", "sh"))
	for _, a := range []string{sharedV4, sharedV6} {
		b.waitForListing(1, a+": the address is already configured on this host")
	}
	reload(1, "", "--strict", exitOK, "reloaded")
	b.addrManagers[1].Stop(t)
	b.waitForHolder(1, sharedV4)
	b.waitForHolder(1, sharedV6)
}
