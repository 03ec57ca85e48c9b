package wire

import (
	"slices"
	"testing"

	"backhand/gossip/node"
)

func TestCheckedPagesFitIntoAnyBeat(t *testing.T) {
	for name, n := range map[string]*node.Node{"ordinary": sampleNode("web"), "full": largestNode()} {
		for i := range node.MaxCheckedPages + 1 {
			n.CheckedPages = append(n.CheckedPages, uint64(i)<<56+1)
		}
		keys := mustKeyring(t, "web", Enforce, keyOf(1))
		var got []uint64
		var beat Beat
		for _, b := range mustSeal(t, n, keys) {
			if err := NewParser(webCluster).Parse(b, keys, &beat); err != nil || len(b) > MaxDatagram {
				t.Fatalf("%s: %d bytes: %v", name, len(b), err)
			}
			got = append(got, beat.Node.CheckedPages...)
		}
		if want := n.CheckedPages[:node.MaxCheckedPages]; !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}
