package probes

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/candidacy/candidacytest"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/status"
)

func TestFilteredNodeIsFoundByAFewProbesAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		for i := range 150 {
			fmt.Fprintf(&text, "www%03d\n", i)
		}
		farm := candidacytest.Cluster(text.String())
		var probes atomic.Int32
		var open atomic.Bool
		p := &Prober{
			Members: func() []*node.Member { return farm.Members }, Interval: func() time.Duration { return time.Second },
			Probe: func(ctx context.Context, m *node.Member) error {
				if probes.Add(1) == 1 || (m.Name == "www002" && !open.Load()) { // the first fails by chance, once
					<-ctx.Done()
				}
				return ctx.Err()
			},
		}
		go p.Run(t.Context())
		after := func(d time.Duration) []finding.Finding {
			time.Sleep(d)
			var info status.Info
			p.AddStatus(&info, time.Now())
			return info.Findings
		}
		if got := after(25 * time.Second); len(got) != 0 {
			t.Errorf("after one lost probe: %v", got)
		}
		if got := after(5 * time.Minute); len(got) != 1 || !strings.Contains(got[0].Text, "beats from www002 arrive") || !strings.Contains(got[0].Text, "firewall") {
			t.Errorf("found %v", got)
		}
		if n := probes.Load(); n > 35 {
			t.Errorf("%d probes in five and a half minutes, want at most 35", n)
		}
		open.Store(true)
		if got := after(30 * time.Second); len(got) != 0 {
			t.Errorf("after the firewall was opened: %v", got)
		}
	})
}

func TestProbeTargets(t *testing.T) {
	s := candidacytest.Snapshot("self me\nplain farm=web,api\nforged\nsealed\nsilent age=9s\nother farm=mail\nphysical p")
	for _, name := range []string{"forged", "sealed"} {
		candidacytest.Member(s.Farm("web"), name).Node.From = netip.MustParseAddr("10.9.9.9")
	}
	candidacytest.Member(s.Farm("web"), "sealed").Node.Key = 1
	if got := candidacytest.Names(Nodes(s, candidacytest.Now(), func(farm string) bool { return farm != "mail" })); got != "plain sealed" {
		t.Errorf("%s, want plain sealed", got)
	}
}
