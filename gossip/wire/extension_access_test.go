package wire

import (
	"slices"
	"testing"

	"backhand/gossip/node"
)

func TestAccessDigestsFitIntoAnyBeat(t *testing.T) {
	for name, n := range map[string]*node.Node{"ordinary": sampleNode("web"), "full": largestNode()} {
		for i := range node.MaxAccessDigests + 1 {
			n.Access = append(n.Access, node.AccessDigest{Farm: uint32(i) << 24, Rules: uint16(i)})
		}
		keys := mustKeyring(t, "web", Enforce, keyOf(1))
		var got []node.AccessDigest
		var beat Beat
		for _, b := range mustSeal(t, n, keys) {
			if err := NewParser(webCluster).Parse(b, keys, &beat); err != nil || len(b) > MaxDatagram {
				t.Fatalf("%s: %d bytes: %v", name, len(b), err)
			}
			got = append(got, beat.Node.Access...)
		}
		if want := n.Access[:node.MaxAccessDigests]; !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}
