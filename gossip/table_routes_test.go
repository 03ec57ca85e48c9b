package gossip

import (
	"testing"

	"backhand/gossip/wire"
)

func TestRouteDigestsLastUntilAWholeBeatHasNone(t *testing.T) {
	table := NewTable(selfID, selfBoot)
	for i, tt := range []struct {
		beat       *wire.Beat
		sent, want string
	}{
		{beatPart(1, 1, 1, 2), "a", "a"},
		{beatPart(1, 1, 2, 2), "", "a"},
		{beatPart(1, 2, 2, 2), "", "a"}, // the part with the digests is lost
		{beat(1, 3), "b", "b"},
		{beat(1, 4), "", ""},
	} {
		tt.beat.Node.RouteDigests = []byte(tt.sent)
		table.Observe(tt.beat, senderAddr, start)
		clear(tt.beat.Node.RouteDigests) // the parser would reuse this memory
		if got := table.AppendNodes(nil)[0].RouteDigests; string(got) != tt.want {
			t.Errorf("after datagram %d: %q, want %q", i, got, tt.want)
		}
	}
}
