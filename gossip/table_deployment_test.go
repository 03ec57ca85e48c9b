package gossip

import (
	"net/netip"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

func TestDeploymentChangesOnlyWithACompleteBeat(t *testing.T) {
	table, id, now := NewTable(node.NewID(), 1), node.NewID(), time.Unix(1, 0)
	for _, step := range []struct {
		sequence   uint64
		part       uint8
		sent, want string
	}{
		{1, 1, "a", ""},
		{1, 2, "", "a"},
		{2, 2, "b", "a"}, // the other part is lost
		{3, 1, "", "a"},
		{3, 2, "c", "c"},
		{4, 1, "", "c"},
		{4, 2, "", ""},
	} {
		n := node.Node{ID: id, Boot: 1, Sequence: step.sequence, State: node.Up, Deploys: true, Deployment: []byte(step.sent)}
		table.Observe(&wire.Beat{Node: n, Part: step.part, Parts: 2}, netip.MustParseAddr("10.0.0.1"), now)
		if got := table.Find(id, now); string(got.Deployment) != step.want || !got.Deploys {
			t.Errorf("after %+v: got %q, and Deploys is %v", step, got.Deployment, got.Deploys)
		}
	}
}
