package health

import (
	"context"
	"net"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/agent/internal/process/dnscache"
	"backhand/agent/internal/process/upgrade"
)

// The first checks of the new process outlast its wait for them.
func TestUpgradeKeepsAReadyOriginInService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := new(config.Config)
		for _, farm := range []string{"ready", "down"} {
			cfg.Serve = append(cfg.Serve, config.Serve{
				Farm: farm, Capacity: 1, Origin: &url.URL{Scheme: "http", Host: "127.0.0.1:8080"}, CheckTimeout: 10 * time.Second,
			})
		}
		hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		start := func(state *upgrade.Handover) *Origins {
			o := &Origins{DNSCache: noDNS, WrapDial: func(dnscache.NetDial) dnscache.NetDial { return hang }, OnChange: func() {}}
			o.TakeOver(state)
			componenttest.Run(t, cfg, o)
			return o
		}
		old, state := start(nil), upgrade.NewHandover()
		old.Find("ready").Health.AssumeReady()
		old.HandOver(state)
		for _, s := range start(state).List() {
			if ready, reason := s.Health.Ready(); ready != (s.Config.Farm == "ready") {
				t.Errorf("farm %s: got %t, %q", s.Config.Farm, ready, reason)
			}
		}
	})
}
