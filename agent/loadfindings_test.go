package agent

import (
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestLoadFindingsNameTheMembers(t *testing.T) {
	now := time.Now()
	member := func(name string, demoted time.Time, queued int) *node.Member {
		s := &node.Service{LoadDetail: node.LoadDetail{Detailed: true, Queued: queued}}
		s.Mix.Rejected = 0.5
		return &node.Member{Name: name, Node: &node.Node{}, Service: s, Demoted: demoted}
	}
	found := loadFindings(&node.Snapshot{Taken: now, Farms: []*node.Farm{{Candidates: []*node.Member{
		member("healthy", time.Time{}, 0), member("recent", now, 0),
		member("broken", now.Add(-time.Minute), 0), member("busy", time.Time{}, 5),
	}}}})
	if len(found) != 2 || !strings.HasPrefix(found[0].Text, "demoted broken for") ||
		!strings.Contains(found[1].Text, "queued at busy because") {
		t.Errorf("got %+v", found)
	}
}
