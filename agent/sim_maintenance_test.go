//go:build long

package agent

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/finding"
	"backhand/status"
)

func (h *simHost) runMaintenance(cmd control.MaintenanceCommand) control.MaintenanceReport {
	h.cluster.t.Helper()
	cmd.User = "ann"
	report, err := h.client().Maintenance(h.cluster.ctx, cmd)
	h.cluster.must(err)
	return report
}

func TestMaintenanceClosesOneSiteOnAllFronts(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		all := c.addBanPeers(true, "lb1", "lb2", "lb3")
		lb1, lb2, lb3 := all[0], all[1], all[2]
		origin := lb1.addr.String() + ":8080"
		lb1.serveAt(origin, func(http.ResponseWriter, *http.Request) {})
		for _, h := range all {
			h.reload(fmt.Sprintf(`[proxy]
				trusted_proxies = ['%v']
				[[farm]]
				name = 'f'
				member = ['http://%s']
				[[route]]
				host = ['shop.example', '*.shop.example']
				farm = 'f'
				[[route]]
				host = ['blog.example', 'help.shop.example']
				farm = 'f'
				[[route]]
				path = '/'
				farm = 'f'`, h.addr, origin))
		}
		want := func(code int, host, path, client string, fronts ...*simHost) {
			t.Helper()
			for _, h := range fronts {
				if got, body := h.get("http://"+host+path, "X-Forwarded-For: "+client); got != code {
					t.Errorf("%v: %s%s from %s: got %d %q, want %d", h, host, path, client, got, body, code)
				}
			}
		}
		_, err := lb1.client().Maintenance(c.ctx, control.MaintenanceCommand{On: true, Site: "shop.exmaple"})
		c.wantError(err, `did you mean "shop.example"`)

		lb3.stop()
		on := control.MaintenanceCommand{On: true, Site: "SHOP.example.", For: time.Hour}
		on.Allow = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
		if r := lb1.runMaintenance(on); len(r.Closed) != 1 || len(r.Closed[0].Allow) != 1 {
			t.Errorf("got %+v", r)
		}
		lb3.start()
		const visitor = "198.51.100.1"
		want(503, "shop.example", "/", visitor, all...)
		want(503, "A.b.shop.example.:80", "/", visitor, all...)
		want(200, "shop.example", "/", "192.0.2.7", all...)
		want(200, "help.shop.example", "/", visitor, all...)
		want(200, "shop.example", "/.well-known/acme-challenge/token", visitor, all...)
		want(200, "shop.example", "/backhand/ready", visitor, lb1, lb2)
		res, body := lb2.request(lb2.addr.String()+":80", "http://shop.example/", "Accept: "+browserAccept, "Sec-Fetch-Mode: navigate")
		if !strings.Contains(body, "<h1") || !strings.Contains(body, "maintenance") || !strings.HasPrefix(res.Header.Get("Retry-After"), "3") ||
			res.Header.Get("Cache-Control") != "no-store" {
			t.Errorf("got %v and %q", res.Header, body)
		}
		if _, view := lb2.get("/backhand/view.json"); strings.Contains(view, "192.0.2.0") {
			t.Error("the status shows the team's addresses")
		}
		time.Sleep(time.Hour)
		want(200, "shop.example", "/", visitor, all...)
		for site, entries := range map[string]int{"shop.example": 1, "blog.example": 0} {
			history, err := lb1.client().History(c.ctx, status.TimelineQuery{Site: site, Since: time.Now().Add(-2 * time.Hour)})
			c.must(err)
			if got := slices.DeleteFunc(history.Entries, func(e status.Entry) bool { return e.Kind != status.EntryMaintenance }); len(got) != entries {
				t.Errorf("the history of %s has %+v", site, got)
			}
		}

		lb1.runMaintenance(control.MaintenanceCommand{On: true})
		_, err = lb2.client().Maintenance(c.ctx, control.MaintenanceCommand{Off: true, Site: "blog.example"})
		c.wantError(err, "all sites are closed")
		lb3.stop()
		lb2.runMaintenance(control.MaintenanceCommand{Off: true})
		lb3.start()
		want(200, "blog.example", "/", visitor, all...)

		lb2.reloadWithBans("'drain'", "")
		if r := lb1.runMaintenance(control.MaintenanceCommand{On: true}); !strings.Contains(r.Fronts[1].Problem, "node.obey") {
			t.Errorf("got %+v", r)
		}
		want(204, "blog.example", "/", visitor, lb2)
	})
}

//ci:slow
func TestMaintenanceSendsNoAlarmWhileItLasts(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startNotifiedSite(2, false)
		s.startTraffic(s.members[0], "/")
		s.wantMessages(2 * time.Minute)
		s.members[0].runMaintenance(control.MaintenanceCommand{On: true})
		s.wantMessages(2 * time.Minute)
		s.members[1].wantVerdict(finding.LevelLook, "All sites are closed for maintenance")
		s.setOutage(deadRelease) // the operator stops the database, and forgets to start it
		s.wantMessages(5 * time.Minute)
		s.members[1].runMaintenance(control.MaintenanceCommand{Off: true})
		s.wantMessages(2*time.Minute, "sim")
		s.members[0].runMaintenance(control.MaintenanceCommand{On: true}) // that is no recovery
		s.wantMessages(5 * time.Minute)
		s.setOutage(goodRelease)
		s.wantMessages(3*time.Minute, "recovered")
	})
}
