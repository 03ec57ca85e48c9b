package wire

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

func withLabels(n *node.Node, labels ...node.Label) *node.Node {
	n.Labels = labels
	return n
}

// labelsOf returns n labels, sorted by key. The other two arguments are the lengths in bytes of
// each label's key and value. The key length must be at least 2.
func labelsOf(n, key, value int) []node.Label {
	var out []node.Label
	for i := range n {
		name := fmt.Sprintf("%02d", i)
		out = append(out, node.Label{Key: name + strings.Repeat("k", key-len(name)), Value: strings.Repeat("v", value)})
	}
	return out
}

// maxLabels returns the largest label list that a node can have.
func maxLabels() []node.Label { return labelsOf(node.MaxLabels, 15, 15) }

func TestLabelsAreInTheFirstPartOnly(t *testing.T) {
	n := withLabels(largestNode(), maxLabels()...)
	parts := mustAppend(t, n)
	p := NewParser(webCluster)
	for i, b := range parts {
		var beat Beat
		if err := p.Parse(b, nil, &beat); err != nil {
			t.Fatal(err)
		}
		want := n.Labels
		if i > 0 {
			want = nil
		}
		if diff := cmp.Diff(want, beat.Node.Labels, byValue); diff != "" {
			t.Errorf("part %d of %d: -want +got\n%s", i+1, len(parts), diff)
		}
		if len(beat.Node.Services) == 0 {
			t.Errorf("part %d of %d has no farm", i+1, len(parts))
		}
	}
}

func TestParseResetsLabels(t *testing.T) {
	p, beat := NewParser(webCluster), Beat{}
	for _, labels := range [][]node.Label{labelsOf(3, 4, 4), labelsOf(1, 5, 5), nil, labelsOf(2, 6, 6)} {
		if err := p.Parse(mustAppend(t, withLabels(sampleNode("web"), labels...))[0], nil, &beat); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(beat.Node.Labels, labels) {
			t.Errorf("%v, want %v", beat.Node.Labels, labels)
		}
	}
}

// Invalid labels are skipped. The other labels and the beat are still parsed.
func TestLabelsOutOfBoundsAreLeftOut(t *testing.T) {
	// Build the extensions directly, because Append would reject most of these invalid labels.
	extension := func(labels ...node.Label) []byte { return appendLabels(nil, labels) }
	one := sampleNode("web")
	two := append(slices.Clone(largestNode().Services[:3]), largestNode().Services[60:63]...)
	later := largestNode()
	later.Services = two
	a, b := node.Label{Key: "a", Value: "1"}, node.Label{Key: "b"}
	long := strings.Repeat("x", 33)
	rest := func(n int) []byte { return []byte{extLabels, 0, byte(n)} }
	for name, tc := range map[string]struct {
		part []byte
		more []byte
		want []node.Label
	}{
		"valid":                          {mustAppend(t, one)[0], extension(a, b), []node.Label{a, b}},
		"an empty list":                  {mustAppend(t, one)[0], rest(0), nil},
		"in a later part":                {mustAppend(t, later)[1], extension(a), nil},
		"empty list in a later part":     {mustAppend(t, later)[1], rest(0), nil},
		"two lists":                      {mustAppend(t, one)[0], append(extension(a), extension(b)...), []node.Label{a}},
		"empty list followed by another": {mustAppend(t, one)[0], append(rest(0), extension(b)...), nil},
		"duplicate key":                  {mustAppend(t, one)[0], extension(a, a), []node.Label{a}},
		"keys out of order":              {mustAppend(t, one)[0], extension(b, a), []node.Label{b}},
		"no key":                         {mustAppend(t, one)[0], extension(node.Label{Value: "1"}), nil},
		"17 labels":                      {mustAppend(t, one)[0], extension(labelsOf(17, 2, 2)...), labelsOf(17, 2, 2)[:16]},
		"100 labels":                     {mustAppend(t, one)[0], extension(labelsOf(100, 2, 0)...), labelsOf(100, 2, 0)[:16]},
		"512 bytes":                      {mustAppend(t, one)[0], extension(labelsOf(16, 16, 16)...), labelsOf(16, 16, 16)[:15]},
		"key of 33 bytes": {
			mustAppend(t, one)[0], append(rest(35), append(append([]byte{33}, long...), 0)...), nil,
		},
		"value of 33 bytes": {
			mustAppend(t, one)[0], append(rest(36), append([]byte{1, 'a', 33}, long...)...), nil,
		},
		"key without a value":   {mustAppend(t, one)[0], append(rest(2), 1, 'a'), nil},
		"truncated key":         {mustAppend(t, one)[0], append(rest(2), 9, 'a'), nil},
		"truncated value":       {mustAppend(t, one)[0], append(rest(4), 1, 'a', 2, '1'), nil},
		"list longer than beat": {mustAppend(t, one)[0], append(rest(5), 1, 'a', 1, '1'), nil},
		"trailing byte":         {mustAppend(t, one)[0], append(extension(a), 0), []node.Label{a}},
	} {
		t.Run(name, func(t *testing.T) {
			var beat Beat
			if err := NewParser(webCluster).Parse(append(slices.Clone(tc.part), tc.more...), nil, &beat); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(beat.Node.Labels, tc.want) || len(beat.Node.Services) == 0 {
				t.Errorf("got %d farms and labels %v, want farms and labels %v", len(beat.Node.Services), beat.Node.Labels, tc.want)
			}
		})
	}
}
