package wire

import (
	"bytes"
	"strings"
	"testing"

	"backhand/gossip/node"
)

func TestStateReasonUsesSpaceLeftByName(t *testing.T) {
	long := strings.Repeat("x", node.MaxWhy)
	for _, c := range []struct {
		name       int
		sent, read string
	}{{4, "kernel", "kernel"}, {maxNameWithStateReason, long + "more", long}, {maxNameWithStateReason + 1, "kernel", ""}} {
		n := largestNode()
		n.Name, n.By, n.Why, n.ACME = strings.Repeat("n", c.name), c.sent, c.sent, true
		if got := parseAll(t, mustAppend(t, n)); got.By != c.read || got.Why != c.read || !got.ACME {
			t.Errorf("name of %d bytes: got By %q, Why %q, ACME %v; want %q", c.name, got.By, got.Why, got.ACME, c.read)
		}
	}
}

func TestChannelKeyIsDistinctAndNeedsEnforce(t *testing.T) {
	ring := mustKeyring(t, "web", Enforce, keyOf(1))
	key := ring.ChannelKey(1)
	if other, _ := ring.MemberlistKeys(); len(key) != 32 || bytes.Equal(key, other) || bytes.Equal(key, mustKeyring(t, "shop", Enforce, keyOf(1)).ChannelKey(1)) {
		t.Errorf("got key %x, want 32 bytes that differ from the memberlist key and by cluster", key)
	}
	for _, none := range []*Keyring{nil, mustKeyring(t, "web", Permissive, keyOf(1)), mustKeyring(t, "web", Enforce, keyOf(2))} {
		if none.ChannelKey(1) != nil {
			t.Errorf("%v: got a channel key, want nil", none)
		}
	}
}
