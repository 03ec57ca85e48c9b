package wire

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

// fingerprintsOf returns a made-up key fingerprint for each of the given key IDs.
func fingerprintsOf(ids ...uint8) (marks []node.KeyMark) {
	for _, id := range ids {
		marks = append(marks, node.KeyMark{ID: id, Mark: 0x01020300 + uint32(id)})
	}
	return marks
}

func maxFingerprints() []node.KeyMark {
	return fingerprintsOf(1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 255)
}

func withKeys(n *node.Node, marks []node.KeyMark) *node.Node {
	n.Keys = marks
	return n
}

func TestKeysAreInTheFirstPartOnly(t *testing.T) {
	n := withKeys(withLabels(largestNode(), maxLabels()...), maxFingerprints())
	parts := mustAppend(t, n)
	p := NewParser(webCluster)
	for i, b := range parts {
		var beat Beat
		if err := p.Parse(b, nil, &beat); err != nil {
			t.Fatal(err)
		}
		want := n.Keys
		if i > 0 {
			want = nil
			if len(beat.Node.Services) == 0 {
				t.Errorf("part %d of %d has no farm", i+1, len(parts))
			}
		}
		if diff := cmp.Diff(want, beat.Node.Keys, byValue); diff != "" {
			t.Errorf("part %d of %d: -want +got\n%s", i+1, len(parts), diff)
		}
	}
}

func TestParseResetsKeys(t *testing.T) {
	p, beat := NewParser(webCluster), Beat{}
	for _, marks := range [][]node.KeyMark{fingerprintsOf(1, 2, 3), fingerprintsOf(9), nil, fingerprintsOf(4, 5)} {
		if err := p.Parse(mustAppend(t, withKeys(sampleNode("web"), marks))[0], nil, &beat); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(beat.Node.Keys, marks) {
			t.Errorf("%v, want %v", beat.Node.Keys, marks)
		}
	}
}

// The parser must skip invalid entries in a beat's list of keys, and still read the other entries
// and the rest of the beat.
func TestKeysOutOfBoundsAreLeftOut(t *testing.T) {
	// Build the extensions directly, because Append would reject most of these invalid key lists.
	extension := func(ids ...uint8) []byte { return appendKeys(nil, fingerprintsOf(ids...)) }
	rest := func(n int) []byte { return []byte{extKeys, 0, byte(n)} }
	first := mustAppend(t, sampleNode("web"))[0]
	two := largestNode()
	two.Services = two.Services[:4]
	later := mustAppend(t, two)[1]
	upTo := func(n uint8) (ids []uint8) {
		for id := range n {
			ids = append(ids, id+1)
		}
		return ids
	}
	for name, tc := range map[string]struct {
		part, more []byte
		want       []node.KeyMark
	}{
		"valid":                          {first, extension(1, 2, 255), fingerprintsOf(1, 2, 255)},
		"an empty list":                  {first, rest(0), nil},
		"after labels":                   {first, append(appendLabels(nil, labelsOf(1, 4, 4)), extension(1)...), fingerprintsOf(1)},
		"before labels":                  {first, append(extension(1), appendLabels(nil, labelsOf(1, 4, 4))...), fingerprintsOf(1)},
		"in a later part":                {later, extension(1), nil},
		"empty list in a later part":     {later, rest(0), nil},
		"two lists":                      {first, append(extension(1), extension(2)...), fingerprintsOf(1)},
		"empty list followed by another": {first, append(rest(0), extension(2)...), nil},
		"number 0":                       {first, extension(0), nil},
		"duplicate number":               {first, extension(1, 1), fingerprintsOf(1)},
		"numbers out of order":           {first, extension(2, 1), fingerprintsOf(2)},
		"17 keys":                        {first, extension(upTo(17)...), fingerprintsOf(upTo(16)...)},
		"truncated fingerprint":          {first, append(rest(4), 1, 2, 3, 4), nil},
		"number without a fingerprint":   {first, append(rest(6), 1, 2, 3, 4, 5, 2), []node.KeyMark{{ID: 1, Mark: 0x02030405}}},
		"a list longer than the beat":    {first, append(rest(10), 1, 2, 3, 4, 5), nil},
		"trailing byte":                  {first, append(extension(1), 0), fingerprintsOf(1)},
		"150 keys":                       {first, extension(upTo(150)...), fingerprintsOf(upTo(16)...)},
	} {
		t.Run(name, func(t *testing.T) {
			b := append(slices.Clone(tc.part), tc.more...)
			var beat Beat
			if err := NewParser(webCluster).Parse(b, nil, &beat); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(beat.Node.Keys, tc.want) || len(beat.Node.Services) == 0 {
				t.Errorf("got %d farms and keys %v, want farms and keys %v", len(beat.Node.Services), beat.Node.Keys, tc.want)
			}
		})
	}
}

func TestAppendRejectsInvalidKeyList(t *testing.T) {
	for name, marks := range map[string][]node.KeyMark{
		"17 keys":              append(maxFingerprints(), node.KeyMark{ID: 16}),
		"number 0":             fingerprintsOf(0, 1),
		"numbers out of order": fingerprintsOf(2, 1),
		"duplicate number":     fingerprintsOf(1, 1),
	} {
		t.Run(name, func(t *testing.T) {
			if parts, err := Append(nil, withKeys(sampleNode("web"), marks), webCluster, nil); err == nil || parts != nil {
				t.Errorf("got %d parts, error %v; want only an error", len(parts), err)
			}
		})
	}
}

// When a beat is split into several datagrams, the node's labels and key fingerprints must be in
// the first datagram, even if that leaves no room there for a farm.
func TestTheFirstPartHoldsAllExtensions(t *testing.T) {
	n := withKeys(withLabels(largestNode(), maxLabels()...), maxFingerprints())
	for _, keys := range []*Keyring{nil, mustKeyring(t, "web", Enforce, keyOf(1))} {
		parts := mustSeal(t, n, keys)
		if len(parts) > MaxParts {
			t.Errorf("%d parts, want at most %d", len(parts), MaxParts)
		}
		got := parseAllWithKeys(t, parts, keys)
		want := *n
		want.Key = keys.Sealing()
		if diff := cmp.Diff(want, got, byValue); diff != "" {
			t.Errorf("-sent +got\n%s", diff)
		}
	}
}
