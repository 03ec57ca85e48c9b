package wire

import (
	"math"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

func TestPagesBeyondOneExtensionAreLeftOut(t *testing.T) {
	largest := node.PageCount{
		Series: math.MaxUint32, IsNew: true,
		Farm: strings.Repeat("f", node.MaxFarm), Name: strings.Repeat("n", node.MaxPageSource), IsMember: true, IsQuick: true,
	}
	for _, n := range largest.Fields() {
		*n = math.MaxUint64
	}
	small := node.PageCount{Farm: "web", Pages: 1}
	sent := node.Node{Pages: []node.PageCount{largest, largest, largest, small}}
	parts := appendPages([][]byte{nil}, 0, &sent, Hash{}, 0)

	var got node.Node
	NewParser(Hash{}).parsePages(&reader{b: parts[0][3:]}, &got)
	if d := cmp.Diff([]node.PageCount{largest, largest, small}, got.Pages); d != "" {
		t.Error(d)
	}
}

func FuzzPages(f *testing.F) {
	f.Add(appendPageCount(nil, &node.PageCount{Farm: "web", Name: "example.org", Series: 1}))
	f.Fuzz(func(t *testing.T, b []byte) {
		var first, second node.Node
		NewParser(Hash{}).parsePages(&reader{b: b}, &first)
		var again []byte
		for i := range first.Pages {
			again = appendPageCount(again, &first.Pages[i])
		}
		NewParser(Hash{}).parsePages(&reader{b: again}, &second)
		if d := cmp.Diff(first.Pages, second.Pages); d != "" {
			t.Error(d)
		}
	})
}
