//go:build long && linux

package e2e

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// Bans must work although each of three fronts loses 20% of its datagrams. A ban must be in
// force as soon as the command succeeds, and must reach a host that starts later. A host that
// missed an unban must not bring the ban back.
func TestBansWithPacketLoss(t *testing.T) {
	lab.Need(t, "root", "ip", "nft")
	fronts, client := newLossyFronts(t)
	program, files := agenttest.BuildAgent(t), writeLossyConfigs(t, fronts, `send = ["239.255.221.20:4445,1"]`)
	start := func(i int) *lab.Process { return fronts[i].Start(t, program, "run", "--config", files[i]) }
	httpClient := client.HTTPClient(t)
	checkBanned := func(want bool, hosts ...*lab.Host) error {
		for _, h := range hosts {
			res, err := httpClient.Get("http://" + h.Addr.String())
			if err != nil {
				return err
			}
			res.Body.Close()
			if (res.StatusCode == http.StatusForbidden) != want {
				return fmt.Errorf("%s responds with %d, want banned = %v", h.Name, res.StatusCode, want)
			}
		}
		return nil
	}
	waitForBanned := func(want bool, hosts ...*lab.Host) {
		t.Helper()
		lab.Eventually(t, time.Minute, func() error { return checkBanned(want, hosts...) })
	}
	run := func(i int, args ...string) {
		t.Helper()
		args = append(args, "--config", files[i], client.Addr.String())
		lab.Eventually(t, time.Minute, func() error {
			if out, err := fronts[i].Command(t.Context(), program, args...).CombinedOutput(); err != nil {
				return fmt.Errorf("%v: %w: %s", args, err, out)
			}
			return nil
		})
	}

	start(0)
	start(1)
	waitForBanned(false, fronts[:2]...)
	run(0, "ban")
	waitForBanned(true, fronts[:2]...)
	absent := start(2)
	waitForBanned(true, fronts...)

	// Wait until the hosts have discovered each other. From then on the command delivers each
	// change directly, without relying on gossip.
	lab.Eventually(t, time.Minute, func() error {
		run(1, "unban", "--strict")
		if err := checkBanned(false, fronts...); err != nil {
			return err
		}
		run(2, "ban", "--strict", "--for", "forever")
		return checkBanned(true, fronts...)
	})

	absent.Stop(t)
	run(0, "unban")
	waitForBanned(false, fronts[:2]...)
	start(2)
	waitForBanned(false, fronts...)
}
