package gossip

import (
	"testing"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

func TestAccessDigestsLastUntilAWholeBeatHasNone(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	for i, tc := range []struct {
		beat       *wire.Beat
		sent, want uint16
	}{
		{part(1, 1, 1, 2), 7, 7},
		{part(1, 1, 2, 2), 0, 7},
		{part(1, 2, 2, 2), 0, 7}, // the part with the digests is lost
		{beat(1, 3), 8, 8},
		{beat(1, 4), 0, 0},
	} {
		if tc.sent != 0 {
			tc.beat.Node.Access = []node.AccessDigest{{Rules: tc.sent}}
		}
		table.Observe(tc.beat, from, start)
		clear(tc.beat.Node.Access) // the parser reuses it
		var got uint16
		for _, d := range table.AppendNodes(nil)[0].Access {
			got += d.Rules
		}
		if got != tc.want {
			t.Errorf("after datagram %d the digest is %d, want %d", i, got, tc.want)
		}
	}
}
