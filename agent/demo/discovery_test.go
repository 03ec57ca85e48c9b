//go:build linux

package demo

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// TestDemoWithoutMulticast runs the binary on a host whose firewall drops multicast.
func TestDemoWithoutMulticast(t *testing.T) {
	lab.Need(t, "root", "ip", "nft")
	program, host := agenttest.BuildAgent(t), lab.New(t, 1).Host(1)
	nft := host.Command(t.Context(), "nft", "-f", "-")
	nft.Stdin = strings.NewReader(`
		add table ip demo
		add chain ip demo in { type filter hook input priority 0; }
		add rule ip demo in ip daddr 224.0.0.0/4 drop
	`)
	if out, err := nft.CombinedOutput(); err != nil {
		t.Fatalf("nft: %v: %s", err, out)
	}
	demo := host.Start(t, program, "demo")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	if err := demo.WaitFor(ctx, "The cluster keeps running"); err != nil {
		t.Fatal(err)
	}
	if err := demo.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := demo.Wait(ctx); err != nil {
		t.Fatal(err)
	}
	checkOutput(t, demo.Output(),
		"by unicast to gossip.peers", "www3 [load ", "lb1 counts www2 as silent", "served by 4 members")
}
