package deploy

import (
	"testing"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

// During a deployment, a front tells a draining member that it may proceed only after the
// last request to that member has ended. An announce-only member cannot count requests itself.
func TestFinishingIsAcknowledgedAfterTheLastRequest(t *testing.T) {
	now := time.Now()
	nodes := []*node.Node{{
		ID: node.NewID(), State: node.Draining, AnnounceOnly: true, Heard: now, Interval: time.Second,
		Services:   []node.Service{{Farm: "web"}},
		Deployment: rollout.NewBeat([]rollout.Deployment{{Step: rollout.Finishing, Token: 7}}, false).Encode(),
	}}
	s := node.NewSnapshot(node.Parts{Taken: now, Nodes: nodes, Live: node.NewLiveSet()})
	live := s.Farm("web").Members[0].Live
	live.Start()
	judge := func(_ *node.Node, b rollout.Beat) rollout.Report { return rollout.Report{Token: b.Token} }
	during := replyToTokens(s, nodes, judge, now)[0]
	live.End()
	if after := replyToTokens(s, nodes, judge, now)[0]; during.Acked || !after.Acked || after.Token != 7 {
		t.Errorf("acknowledged %v during the request and %v after it", during, after)
	}
}
