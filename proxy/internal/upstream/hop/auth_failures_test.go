package hop

import (
	"fmt"
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestAuthFailuresAreBounded(t *testing.T) {
	var d AuthFailures
	now := time.Now()
	add := func(i int, at time.Time) bool {
		return d.Record(&node.Node{ID: idOf(fmt.Sprint("node", i)), Interval: time.Second}, at)
	}
	for i := range 10 * maxTrackedNodes {
		add(i, now)
	}
	if len(d.firstFailure) != maxTrackedNodes {
		t.Errorf("%d nodes are remembered, want %d", len(d.firstFailure), maxTrackedNodes)
	}
	d.Clear(idOf(fmt.Sprint("node", 10*maxTrackedNodes-1)))
	if n := int(d.n.Load()); n != maxTrackedNodes-1 || add(10*maxTrackedNodes-1, now.Add(time.Hour)) {
		t.Errorf("got %d tracked nodes after one accepted a hop, want %d", n, maxTrackedNodes-1)
	}
}

func idOf(name string) node.ID {
	var id node.ID
	copy(id[:], name)
	return id
}
