package doctor

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

var byValue = cmp.Options{cmpopts.EquateComparable(netip.AddrPort{}, netip.Addr{}), cmpopts.EquateEmpty()}

// beatDatagram returns a node's beat for the cluster, encrypted if keys is not nil.
func beatDatagram(t *testing.T, h Heard, cluster string, keys *wire.Keyring) []byte {
	t.Helper()
	n := node.Node{
		ID: h.ID, Name: h.Name, Addr: h.Addr, Boot: 1, Sequence: 1, State: node.Up, VersionMin: 1, VersionMax: 1, Interval: 1e9,
		Stats: node.Stats{CPUs: 1}, Keys: keys.Held(),
	}
	parts, err := wire.Append(nil, &n, wire.HashCluster(cluster), keys)
	if err != nil {
		t.Fatal(err)
	}
	return parts[0]
}

// noteDatagram returns a datagram that contains a wire.Note from the node with the given ID.
func noteDatagram(t *testing.T, id node.ID, keys *wire.Keyring) []byte {
	t.Helper()
	b, err := wire.AppendNote(nil, &wire.Note{ID: id, Boot: 1, Sequence: 1, Payload: []byte("a note")}, wire.HashCluster("web"), keys)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func keyring(t *testing.T, cluster string, mode wire.Mode, keys ...wire.Key) *wire.Keyring {
	t.Helper()
	k, err := wire.NewKeyring(cluster, keys, mode)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestDatagramCounter(t *testing.T) {
	one, two := wire.NewKey(1), wire.NewKey(2)
	enforce := keyring(t, "web", wire.Enforce, one)
	two2 := samplePeer(2)
	sealed := two2
	sealed.Key, sealed.Keys = 1, enforce.Held()
	own := samplePeer(1)
	other := own
	other.ID = node.ID{77} // this host's agent, whose ID could not be queried
	elsewhere := own
	elsewhere.Addr = addrPort("10.58.4.2:80")
	clone := elsewhere
	clone.From = addr("10.58.4.2")
	at := func(from string, k datagramKind, key uint8, nodes ...Heard) []Source {
		s := beatSource(from, k, 1, nodes...)
		s.KeyID = key
		return []Source{s}
	}
	for _, c := range []struct {
		name    string
		b       []byte
		from    string
		keys    *wire.Keyring
		own     int
		sources []Source
		clones  []Heard
	}{
		{"a beat", beatDatagram(t, two2, "web", nil), "10.58.4.2", nil, 0, at("10.58.4.2", kindAccepted, 0, two2), nil},
		{"IPv4-mapped source", beatDatagram(t, two2, "web", nil), "::ffff:10.58.4.2", nil, 0, at("10.58.4.2", kindAccepted, 0, two2), nil},
		{"encrypted beat", beatDatagram(t, two2, "web", enforce), "10.58.4.2", enforce, 0, at("10.58.4.2", kindAccepted, 0, sealed), nil},
		{"encrypted beat without keys", beatDatagram(t, two2, "web", enforce), "10.58.4.2", nil, 0, at("10.58.4.2", kindUnknownKey, 1), nil},
		{"unknown key", beatDatagram(t, two2, "web", keyring(t, "web", wire.Enforce, two)), "10.58.4.2", enforce, 0, at("10.58.4.2", kindUnknownKey, 2), nil},
		{"different key with the same ID", beatDatagram(t, two2, "web", keyring(t, "web", wire.Enforce, wire.NewKey(1))), "10.58.4.2", enforce, 0, at("10.58.4.2", kindKeyMismatch, 1), nil},
		{"unencrypted beat in enforce mode", beatDatagram(t, two2, "web", nil), "10.58.4.2", enforce, 0, at("10.58.4.2", kindUnencrypted, 0), nil},
		{"unencrypted beat in permissive mode", beatDatagram(t, two2, "web", nil), "10.58.4.2", keyring(t, "web", wire.Permissive, one), 0, at("10.58.4.2", kindAccepted, 0, two2), nil},
		{"another cluster", beatDatagram(t, two2, "wbe", nil), "10.58.4.2", nil, 0, at("10.58.4.2", kindOtherCluster, 0), nil},
		{"another version", append([]byte("BKHD\x07"), make([]byte, 100)...), "10.58.4.2", nil, 0, at("10.58.4.2", kindOtherVersion, 0), nil},
		{"not a beat", []byte("hello, is this the right port?"), "10.58.4.2", nil, 0, at("10.58.4.2", kindNotBeat, 0), nil},
		{"nothing", nil, "10.58.4.2", nil, 0, at("10.58.4.2", kindNotBeat, 0), nil},
		{"truncated beat", beatDatagram(t, two2, "web", nil)[:60], "10.58.4.2", nil, 0, at("10.58.4.2", kindMalformed, 0), nil},
		{"own beat", beatDatagram(t, own, "web", nil), "10.58.4.1", nil, 1, nil, nil},
		{"local agent with an unknown ID", beatDatagram(t, other, "web", nil), "10.58.4.1", nil, 1, nil, nil},
		{"another agent on this host", beatDatagram(t, two2, "web", nil), "10.58.4.1", nil, 0, at("10.58.4.1", kindAccepted, 0, func() Heard { h := two2; h.From = addr("10.58.4.1"); return h }()), nil},
		{"own agent with different keys", beatDatagram(t, own, "web", enforce), "10.58.4.1", nil, 1, at("10.58.4.1", kindUnknownKey, 1), nil},
		{"a note", noteDatagram(t, node.ID{2}, nil), "10.58.4.2", nil, 0, at("10.58.4.2", kindAccepted, 0), nil},
		{"encrypted note without keys", noteDatagram(t, node.ID{2}, enforce), "10.58.4.2", nil, 0, at("10.58.4.2", kindUnknownKey, 1), nil},
		{"own note", noteDatagram(t, node.ID{1}, nil), "10.58.4.1", nil, 0, nil, nil},
		{"note with our ID from another host", noteDatagram(t, node.ID{1}, nil), "10.58.4.2", nil, 0, at("10.58.4.2", kindAccepted, 0), nil},
		{"truncated note", noteDatagram(t, node.ID{2}, nil)[:50], "10.58.4.2", nil, 0, at("10.58.4.2", kindMalformed, 0), nil},
		{"beat with our ID from another host", beatDatagram(t, elsewhere, "web", nil), "10.58.4.2", nil, 0, nil, []Heard{clone}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := healthyFacts()
			x := &examination{facts: f, doctorID: node.ID{99}, opt: Options{Keys: c.keys}}
			f.Agent = &Agent{ID: node.ID{1}.String()}
			y := x.newDatagramCounter()
			y.record(c.b, addr(c.from))
			if y.ownBeats != c.own {
				t.Errorf("got %d own beats, want %d", y.ownBeats, c.own)
			}
			if diff := cmp.Diff(c.sources, y.sortedSources(), byValue); diff != "" {
				t.Error(diff)
			}
			if diff := cmp.Diff(c.clones, y.clones, byValue); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// The datagram counter must track only a limited number of source addresses and nodes, because
// senders are untrusted. It must record that it has reached the limit.
func TestDatagramCounterIsBounded(t *testing.T) {
	x := &examination{facts: healthyFacts(), doctorID: node.ID{99}}
	y := x.newDatagramCounter()
	a := addr("172.16.0.0")
	for range maxSources + 10 {
		y.record([]byte("garbage, but long enough"), a)
		a = a.Next()
	}
	h := samplePeer(2)
	for i := range byte(maxNodesPerSource + 10) {
		h.ID = node.ID{2, i}
		y.record(beatDatagram(t, h, "web", nil), addr("172.16.0.0"))
	}
	if len(y.sources) != maxSources || !y.overflowed || len(y.sortedSources()[0].Nodes) != maxNodesPerSource {
		t.Errorf("got %d sources (overflowed: %v) and %d nodes, want both at their limits", len(y.sources), y.overflowed, len(y.sortedSources()[0].Nodes))
	}
	l := Link{Crowded: true, Wire: []Arrival{{addr("10.58.4.9"), 1}}}
	if got := l.undeliveredSenders(); got != nil {
		t.Errorf("senders beyond the limit are reported as undelivered: %v", got)
	}
}

// A large beat is split into several datagrams, and only the first lists the node's keys. The later
// datagrams must not erase that list.
func TestLaterBeatPartsPreserveKeyList(t *testing.T) {
	h := samplePeer(2)
	h.Keys = []node.KeyMark{{ID: 1, Mark: 7}}
	var s Source
	s.recordNode(h)
	later := samplePeer(2)
	later.State = node.Draining
	s.recordNode(later)
	if len(s.Nodes) != 1 || !slices.Equal(s.Nodes[0].Keys, h.Keys) || s.Nodes[0].State != node.Draining {
		t.Errorf("got %+v, want one draining node with its keys", s.Nodes)
	}
}
