//go:build long

package agent

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/sampler"
)

// Disks implements [sampler.DiskSampler].
func (s *simSampler) Disks(context.Context) ([]sampler.Disk, error) {
	if disks := s.disks.Load(); disks != nil {
		return (*disks)(), nil
	}
	return nil, nil
}

func (h *simHost) setDisks(disks func() []sampler.Disk) { h.sampler.disks.Store(&disks) }

func simDisk(path string, sizeGiB, freeGiB float64) sampler.Disk {
	return sampler.Disk{Path: path, Bytes: sampler.Space{Size: uint64(sizeGiB * (1 << 30)), Free: uint64(max(freeGiB, 0) * (1 << 30))}}
}

func TestSimulatedDeniedDiskIsNamed(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		h := c.startSite(siteLayout{identical: true, members: 1}).members[0]
		h.setDisks(func() []sampler.Disk { return []sampler.Disk{{Path: "/home/a/uploads", IsDenied: true}} })
		time.Sleep(time.Minute)
		if got := fmt.Sprint(h.agent.View().Warnings); !strings.Contains(got, "/home/a/uploads") {
			c.errorf("the warnings are %s", got)
		}
		h.wantVerdict(finding.LevelWell, "")
	})
}

//ci:slow
func TestSimulatedFillingDisksAreNotifiedOnce(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startNotifiedSite(2, false)
		www1, www2 := s.members[0], s.members[1]
		archive, start := simDisk("/srv", 8000, 720), time.Now()
		www2.setDisks(func() []sampler.Disk {
			return []sampler.Disk{archive, simDisk("/var", 100, 60-2*time.Since(start).Minutes())}
		})
		s.wantMessages(18 * time.Minute)
		if got := www1.agent.Snapshot().Node(www2.agent.state.ID()).Stats.Disk; got.Path != "/srv" || got.Used != .91 {
			c.t.Errorf("the fullest disk is %+v", got)
		}
		s.wantMessages(6*time.Minute, "the disk /var of www2 is 8")
		www1.wantFinding("disk", "GiB free, and will be full in about 6 minutes")
		www2.stop() // the new agent has not seen the growth
		www2.start()
		s.wantMessages(8 * time.Minute)

		www1.setDisks(func() []sampler.Disk { return []sampler.Disk{simDisk("/var", 100, 3)} })
		s.wantMessages(3*time.Minute, "the disk /var of www1 is 97% full, with 3.0 GiB free")
		for _, h := range s.members {
			h.setDisks(func() []sampler.Disk { return []sampler.Disk{simDisk("/var", 100, 50)} })
		}
		s.wantMessages(4*time.Minute, "sim has recovered")
		www1.wantVerdict(finding.LevelWell, "Healthy")
	})
}
