package wire

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"net/netip"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"backhand/gossip/node"
)

// sampleNode returns a node with the given farms and a value in every field.
func sampleNode(farms ...string) *node.Node {
	n := &node.Node{
		ID: node.ID{0xa1, 0xb2, 15: 0xff}, Boot: 1_790_000_000_000, Sequence: 42,
		Name: "www1", Zone: "rack-7", Addr: netip.MustParseAddrPort("10.58.4.2:80"),
		State: node.Up, VersionMin: VersionMin, VersionMax: VersionMax, ConfigHash: 0x0102030405060708,
		Interval: time.Second, SampleAge: 12 * time.Millisecond,
		Stats: node.Stats{
			CPUs: 8, Speed: 3.5, Load1: 0.75, CPUIdle: 0.9, Pressure: 0.01, MemTotal: 16 << 30, MemAvailable: 9 << 30,
			SendLate: 350 * time.Microsecond, Dispatched: 12.5,
		},
	}
	for _, f := range farms {
		n.Services = append(n.Services, node.Service{
			Farm: f, Ready: true, Slots: 8, Mu: 25.5, Workers: 150, Busy: 3, InFlight: 2, Average: 1.5,
			Arrivals: 40, Completions: 39.5, Errors: 0.5, Refusals: 0.25, Served: 123456, ServeTime: 40 * time.Millisecond,
		})
	}
	return n
}

func farmNames(n int) []string {
	var names []string
	for i := range n {
		names = append(names, fmt.Sprintf("farm-%02d", i))
	}
	return names
}

func largestNode() *node.Node {
	n := sampleNode(farmNames(node.MaxFarms)...)
	n.Name, n.Zone = strings.Repeat("<script>alert(1)</script>", 11)[:node.MaxName], strings.Repeat("z", node.MaxZone)
	n.Addr = netip.MustParseAddrPort("[2001:db8::2]:443")
	n.TLS, n.AnnounceOnly, n.State = true, true, node.Draining
	for i := range n.Services {
		s := &n.Services[i]
		s.Farm += strings.Repeat("x", node.MaxFarm-len(s.Farm))
		s.Ready, s.Why = false, strings.Repeat("w", node.MaxWhy)
	}
	return n
}

// mustAppend encodes an unencrypted beat as one or more datagrams. It checks that each datagram has
// room for the overhead of encryption.
func mustAppend(t testing.TB, n *node.Node) [][]byte {
	t.Helper()
	parts := mustSeal(t, n, nil)
	for i, b := range parts {
		if len(b) > MaxDatagram-nonceSize-tagSize {
			t.Fatalf("part %d has %d bytes, which leaves no room for nonce and tag", i+1, len(b))
		}
	}
	return parts
}

// mustSeal encodes a beat with the given encryption keys and checks the size of each datagram.
func mustSeal(t testing.TB, n *node.Node, keys *Keyring) [][]byte {
	t.Helper()
	parts, err := Append(nil, n, webCluster, keys)
	if err != nil {
		t.Fatal(err)
	}
	for i, b := range parts {
		if len(b) > MaxDatagram {
			t.Fatalf("part %d has %d bytes, want at most MaxDatagram", i+1, len(b))
		}
	}
	return parts
}

// parseAll parses the datagrams of an unencrypted beat and merges them into one node.
func parseAll(t testing.TB, parts [][]byte) node.Node {
	t.Helper()
	return parseAllWithKeys(t, parts, nil)
}

// parseAllWithKeys parses the datagrams of a beat with the given keys and merges them into one
// node.
func parseAllWithKeys(t testing.TB, parts [][]byte, keys *Keyring) node.Node {
	t.Helper()
	var all node.Node
	p := NewParser(webCluster)
	for i, b := range parts {
		var beat Beat
		if err := p.Parse(b, keys, &beat); err != nil {
			t.Fatalf("part %d of %d: %v", i+1, len(parts), err)
		}
		if int(beat.Part) != i+1 || int(beat.Parts) != len(parts) {
			t.Fatalf("part %d of %d was parsed as %d of %d", i+1, len(parts), beat.Part, beat.Parts)
		}
		services := append(all.Services, beat.Node.Services...)
		traffic := append(all.Traffic, beat.Node.Traffic...)
		labels, held := beat.Node.Labels, beat.Node.Keys
		head := beat.Node
		if i > 0 {
			if labels != nil || held != nil {
				t.Fatalf("part %d has labels or keys: %v, %v", i+1, labels, held)
			}
			labels, held = all.Labels, all.Keys
			all.Services, head.Services, all.Labels, all.Keys = nil, nil, nil, nil
			all.Traffic, head.Traffic = nil, nil
			if diff := cmp.Diff(all, head, byValue); diff != "" {
				t.Fatalf("node block of part %d differs from the first: %s", i+1, diff)
			}
		}
		all = beat.Node
		all.Services, all.Labels, all.Keys, all.Traffic = services, labels, held, traffic
	}
	return all
}

// byValue compares addresses by value, treats nil and empty slices as equal, and ignores the order
// of traffic entries.
var byValue = cmp.Options{
	cmpopts.EquateComparable(netip.AddrPort{}, netip.Addr{}), cmpopts.EquateEmpty(),
	cmpopts.SortSlices(func(a, b node.Traffic) bool { return a.Farm < b.Farm }),
}

func drawNode(rt *rapid.T) *node.Node {
	text := func(label string, low, high int) string {
		return string(rapid.SliceOfN(rapid.Byte(), low, high).Draw(rt, label))
	}
	figure := func(label string, most float64) float64 { return rapid.Float64Range(0, most).Draw(rt, label) + 0 }
	duration := func(label string, unit time.Duration) time.Duration {
		return time.Duration(rapid.Uint32().Draw(rt, label)) * unit
	}
	addr := rapid.OneOf(
		rapid.Map(rapid.SliceOfN(rapid.Byte(), 4, 4), func(b []byte) netip.Addr { return netip.AddrFrom4([4]byte(b)) }),
		rapid.Map(rapid.SliceOfN(rapid.Byte(), 16, 16), func(b []byte) netip.Addr { return netip.AddrFrom16([16]byte(b)) }),
	).Filter(isConnectable).Draw(rt, "address")
	total := rapid.Uint64().Draw(rt, "memory")
	n := &node.Node{
		ID: node.ID(rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(rt, "id")), Boot: rapid.Uint64Max(MaxCounter-1).Draw(rt, "boot"),
		Sequence: rapid.Uint64Max(MaxCounter-1).Draw(rt, "sequence"),
		Name:     text("name", 0, node.MaxName), Zone: text("zone", 0, node.MaxZone),
		Addr: netip.AddrPortFrom(addr, rapid.Uint16Min(1).Draw(rt, "port")),
		TLS:  rapid.Bool().Draw(rt, "tls"), AnnounceOnly: rapid.Bool().Draw(rt, "direct"),
		State:      rapid.SampledFrom([]node.State{node.Up, node.Draining, node.Leaving}).Draw(rt, "state"),
		VersionMin: 1, VersionMax: rapid.Uint8Min(1).Draw(rt, "version"), ConfigHash: rapid.Uint64().Draw(rt, "hash"),
		Interval:  time.Duration(rapid.IntRange(100, 60000).Draw(rt, "interval")) * time.Millisecond,
		SampleAge: duration("age", time.Millisecond),
		Stats: node.Stats{
			CPUs: int(rapid.Uint16Min(1).Draw(rt, "cpus")), Speed: figure("speed", maxMetricValue), Load1: figure("load", maxMetricValue),
			CPUIdle: figure("idle", 1), Pressure: figure("pressure", 1), MemTotal: total,
			MemAvailable: rapid.Uint64Max(total).Draw(rt, "available"), SendLate: duration("late", time.Microsecond),
			Dispatched: figure("dispatched", maxMetricValue),
		},
	}
	n.ID[0] |= 1
	keys := rapid.SliceOfNDistinct(rapid.SliceOfN(rapid.Byte(), 1, node.MaxLabel), 0, node.MaxLabels,
		func(b []byte) string { return string(b) }).Draw(rt, "keys")
	slices.SortFunc(keys, bytes.Compare)
	for size := 0; len(keys) > 0; keys = keys[1:] {
		l := node.Label{Key: string(keys[0]), Value: text("value", 0, node.MaxLabel)}
		size += len(l.Key) + len(l.Value)
		if size > node.MaxLabelsSize {
			break
		}
		n.Labels = append(n.Labels, l)
	}
	for _, id := range slices.Sorted(slices.Values(rapid.SliceOfNDistinct(rapid.Uint8Min(1), 0, node.MaxKeys,
		func(id uint8) uint8 { return id }).Draw(rt, "key numbers"))) {
		n.Keys = append(n.Keys, node.KeyMark{ID: id, Mark: rapid.Uint32().Draw(rt, "mark")})
	}
	for _, f := range rapid.SliceOfNDistinct(rapid.SliceOfN(rapid.Byte(), 1, node.MaxFarm), 0, node.MaxFarms,
		func(b []byte) string { return string(b) }).Draw(rt, "farms") {
		n.Services = append(n.Services, node.Service{
			Farm: string(f), Ready: rapid.Bool().Draw(rt, "ready"), Why: text("why", 0, node.MaxWhy),
			Slots: figure("slots", maxMetricValue), Mu: figure("mu", 1e3), Average: figure("average", 1e6),
			Arrivals: figure("arrivals", 1e6), Completions: figure("completions", 1e6),
			Errors: figure("errors", 1e6), Refusals: figure("refusals", 1e6),
			Workers:  rapid.IntRange(0, maxCount).Draw(rt, "workers"),
			Busy:     rapid.IntRange(0, maxCount).Draw(rt, "busy"),
			InFlight: rapid.IntRange(0, maxCount).Draw(rt, "in flight"),
			Served:   rapid.Uint64().Draw(rt, "served"), ServeTime: duration("serve time", time.Microsecond),
			Pushed: drawStats(rt),
		})
	}
	return n
}

// keyOf returns a fixed key with the given number.
func keyOf(id uint8) Key {
	k := Key{ID: id}
	for i := range k.Secret {
		k.Secret[i] = id + byte(3*i)
	}
	return k
}

func keysOf(ids ...uint8) (keys []Key) {
	for _, id := range ids {
		keys = append(keys, keyOf(id))
	}
	return keys
}

func receiveOnly(k Key) Key {
	k.ReceiveOnly = true
	return k
}

func mustKeyring(t testing.TB, cluster string, mode Mode, keys ...Key) *Keyring {
	t.Helper()
	k, err := NewKeyring(cluster, keys, mode)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// hasRaceDetector reports whether the race detector is on. The detector makes sync.Pool drop items
// at random, which causes extra allocations.
func hasRaceDetector() bool {
	info, _ := debug.ReadBuildInfo()
	return slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// writeGolden writes a golden file with one hex-encoded datagram per line.
func writeGolden(t *testing.T, file string, parts [][]byte) {
	var out strings.Builder
	for _, b := range parts {
		fmt.Fprintf(&out, "%x\n", b)
	}
	if err := os.WriteFile(file, []byte(out.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

func readGolden(t testing.TB, file string) [][]byte {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var parts [][]byte
	for line := range strings.Lines(string(text)) {
		b, err := hex.DecodeString(strings.TrimSpace(line))
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		parts = append(parts, b)
	}
	return parts
}
