package agent

import (
	"testing"

	"backhand/gossip/node"
)

func TestTrafficDetector(t *testing.T) {
	live := new(node.Live)
	s := &node.Snapshot{Farms: []*node.Farm{{Members: []*node.Member{{Live: live}}}}}
	var d trafficDetector
	for _, step := range []struct {
		name string
		do   func()
		want bool
	}{
		{"no request yet", func() {}, false},
		{"a request between two snapshots", func() { live.Start(); live.End() }, true},
		{"idle again", func() {}, false},
		{"a long request begins", live.Start, true},
		{"it continues", func() {}, true},
		{"it has ended", live.End, false},
	} {
		step.do()
		if got := d.sawRequests(s); got != step.want {
			t.Errorf("%s: sawRequests = %v, want %v", step.name, got, step.want)
		}
	}
}
