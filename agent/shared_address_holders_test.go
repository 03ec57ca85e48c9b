//go:build long

package agent

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/internal/failover/sharedip"
	"backhand/status"
	"backhand/status/term"
)

func TestStatusShowsHolderAndMovesOfSharedAddress(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := c.startSite(siteLayout{fronts: 2, members: 1, frontSettings: "[addresses]\nshared = ['10.0.0.100']\n"})
		var holder atomic.Pointer[simHost]
		for _, h := range s.fronts {
			client := h.client()
			c.repeat(sharedip.RoundInterval, func() {
				report := sharedip.Report{Able: []netip.Addr{netip.MustParseAddr("10.0.0.100")}}
				if holder.Load() == h {
					report.Holds = report.Able
				}
				if err := client.Call(c.ctx, http.MethodPost, "/addresses", report, new(sharedip.ClusterView)); err != nil {
					c.errorf("%v: %v", h, err)
				}
			})
		}
		for _, next := range s.fronts {
			holder.Store(next)
			time.Sleep(5 * time.Second)
			for _, h := range c.hosts {
				var table strings.Builder
				c.must(term.WriteTable(h.agent.View(), &table, 100))
				_, page := h.get("/backhand/")
				if want := "10.0.0.100 is held by " + next.name; !strings.Contains(table.String(), want) || !strings.Contains(page, want) {
					t.Errorf("the page or the status of %v lacks %q:\n%s", h, want, &table)
				}
			}
			holder.Store(nil)
			time.Sleep(3 * time.Second)
		}
		moves := slices.DeleteFunc(s.fronts[0].agent.View().Events, func(e status.Event) bool { return e.State != "address" })
		if len(moves) != 1 || moves[0].Member != "lb2" || moves[0].Why != "took over 10.0.0.100 from lb1" {
			t.Errorf("got the events %+v", moves)
		}
	})
}
