package wire

import (
	"slices"
	"strings"
	"testing"

	"backhand/gossip/node"
)

func TestGroupsUseSpaceLeftByName(t *testing.T) {
	groups, reason := []uint32{1, 1 << 31}, strings.Repeat("x", node.MaxWhy)
	const size = 1 + 2*4
	for _, c := range []struct {
		name   int
		reason string
		fit    bool
	}{
		{4, "", true},
		{node.MaxName - size, "", true},
		{node.MaxName - size + 1, "", false},
		{maxNameWithStateReason - size, reason, true},
		{maxNameWithStateReason - size + 1, reason, false},
	} {
		n := largestNode()
		n.Name, n.By, n.Why, n.Groups = strings.Repeat("n", c.name), c.reason, c.reason, groups
		for i, b := range mustAppend(t, n) {
			var beat Beat
			err := NewParser(webCluster).Parse(b, nil, &beat)
			if err != nil || slices.Equal(beat.Node.Groups, groups) != c.fit || beat.Node.Why != c.reason {
				t.Fatalf("%+v: part %d has the groups %v and the reason %q, %v", c, i+1, beat.Node.Groups, beat.Node.Why, err)
			}
		}
	}
}
