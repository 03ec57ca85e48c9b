//go:build long

package agent

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// A member replies to the beats of fronts that it does not list as peers. The simulated
// network does not model those replies.
func TestUnlistedFrontBecomesReady(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	const gossip = "[gossip]\naccept = ['127.0.0.0/8']\ninterval = '400ms'\nlisten = %q\npeers = [%q]\n"
	member := freePort(t)
	startAgent(t, "{head}"+serveWeb(startOrigin(t, "web").URL)+fmt.Sprintf(gossip, member, "localhost:"+portOfAddr(member)), Options{})
	for range 2 {
		f := startAgent(t, "{head}"+routeToWeb+fmt.Sprintf(gossip, freePort(t), member), Options{})
		f.waitForReadiness(200)
		if code, body := f.get("/"); code != 200 {
			t.Fatalf("the first request after readiness: %d %s", code, body)
		}
	}
}

func TestFrontStaysReadyUntilItsDelayedShutdown(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		member := c.addWebAgent("www", "")
		fronts := c.addAgents(routeToWeb+"[proxy]\nshutdown_delay = '5s'\n", "lb1", "lb2")
		for _, h := range fronts {
			h.wantStatus("/backhand/ready", 200)
		}
		fronts[0].stopAgent()
		synctest.Wait()
		for stopped := time.Now(); time.Since(stopped) < 5*time.Second; time.Sleep(300 * time.Millisecond) {
			ready, _ := fronts[0].get("/backhand/ready")
			if code, body := fronts[0].get("/"); code != 200 || ready != 503 {
				c.t.Fatalf("%v after the signal: readiness %d, request %d %s", time.Since(stopped), ready, code, body)
			}
		}
		member.stop()
		c.waitFor(10*time.Second, "an empty farm", func() bool { return !fronts[1].agent.readiness.canServe() })
		if code, body := fronts[1].get("/backhand/ready"); code != 200 {
			c.errorf("readiness after the farm has gone: %d %s", code, body)
		}
	})
}
