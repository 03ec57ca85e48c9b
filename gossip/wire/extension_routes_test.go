package wire

import (
	"bytes"
	"testing"

	"backhand/gossip/node"
)

func TestRouteDigestsFitIntoAnyBeat(t *testing.T) {
	for name, n := range map[string]*node.Node{"ordinary": sampleNode("web"), "full": largestNode()} {
		n.RouteDigests = bytes.Repeat([]byte{7}, maxRouteDigestsSize)
		keys := mustKeyring(t, "web", Enforce, keyOf(1))
		var got []byte
		var beat Beat
		for _, b := range mustSeal(t, n, keys) {
			if err := NewParser(webCluster).Parse(b, keys, &beat); err != nil || len(b) > MaxDatagram {
				t.Fatalf("%s: a part of %d bytes: %v", name, len(b), err)
			}
			got = append(got, beat.Node.RouteDigests...)
		}
		if !bytes.Equal(got, n.RouteDigests) {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
