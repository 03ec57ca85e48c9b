package wire

import (
	"testing"

	"backhand/gossip/node"
)

func withLoadDetail(n *node.Node) *node.Node {
	for i := range n.Services {
		n.Services[i].LoadDetail = node.LoadDetail{
			Detailed: true, Learned: i%2 == 0, Full: i%3 == 0, Outlier: i%5 == 0,
			Working: i, Streams: 100_000 + i, Queued: 2 * i, Mix: node.StatusMix{Failed: 0.2, Rejected: 1},
		}
	}
	return n
}

func TestLoadDetailRoundTrip(t *testing.T) {
	for _, count := range []int{1, 7, 60} { // 60 farms need several datagrams
		sent := withLoadDetail(sampleNode(farmNames(count)...))
		got := parseAll(t, mustAppend(t, sent))
		for i, want := range sent.Services {
			if d := got.Services[i].LoadDetail; d != want.LoadDetail {
				t.Fatalf("farm %d of %d: got %+v, want %+v", i, count, d, want.LoadDetail)
			}
		}
	}
}
