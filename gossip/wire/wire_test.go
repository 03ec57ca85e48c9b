package wire

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"backhand/gossip/node"
)

var update = flag.Bool("update", false, "rewrite the golden datagrams")

var webCluster = HashCluster("web")

func TestGolden(t *testing.T) {
	left := sampleNode("web")
	left.State, left.Zone, left.ConfigHash, left.Stats = node.Leaving, "", 0, node.Stats{CPUs: 1}
	for name, n := range map[string]*node.Node{
		"one-farm":    sampleNode("web"),
		"pure-front":  sampleNode(),
		"leaving":     left,
		"sixty-four":  largestNode(),
		"three-farms": sampleNode("web", "reports", "\x00\xff"),

		"labels":            withLabels(sampleNode("web"), node.Label{Key: "gpu"}, node.Label{Key: "rack", Value: "r1"}),
		"labels-pure-front": withLabels(sampleNode(), node.Label{Key: "\x00\xff", Value: "<b>\n"}),
		"labels-sixty-four": withLabels(largestNode(), maxLabels()...),

		"keys":            withKeys(sampleNode("web"), fingerprintsOf(1, 2, 255)),
		"keys-sixty-four": withKeys(withLabels(largestNode(), maxLabels()...), maxFingerprints()),
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join("testdata", name+".hex")
			parts := mustAppend(t, n)
			if *update {
				writeGolden(t, file, parts)
			}
			want := readGolden(t, file)
			if diff := cmp.Diff(want, parts); diff != "" {
				t.Errorf("the version 1 encoding changed (if intended, run with -update and explain in the commit):\n%s", diff)
			}
			if diff := cmp.Diff(*n, parseAll(t, want), byValue); diff != "" {
				t.Errorf("read back: -sent +got\n%s", diff)
			}
		})
	}
}

func TestOneFarmAlwaysFits(t *testing.T) {
	n := largestNode()
	parts := mustAppend(t, n)
	for _, b := range parts {
		var beat Beat
		if err := NewParser(webCluster).Parse(b, nil, &beat); err != nil || len(beat.Node.Services) == 0 {
			t.Fatalf("part %d has no farm (%v)", beat.Part, err)
		}
	}
	n.Services = n.Services[:1]
	n.Labels = maxLabels()
	if got := len(mustAppend(t, n)); got != 1 {
		t.Errorf("one farm, 480 bytes of labels and the longest names: got %d parts, want 1", got)
	}
}

func TestAppendReusesBuffers(t *testing.T) {
	n := withLabels(largestNode(), maxLabels()...)
	parts := mustAppend(t, n)
	want := parseAll(t, parts)
	if got := testing.AllocsPerRun(100, func() {
		var err error
		parts, err = Append(parts[:0], n, webCluster, nil)
		if err != nil {
			t.Fatal(err)
		}
	}); got != 0 {
		t.Errorf("got %v allocations per beat, want 0", got)
	}
	if diff := cmp.Diff(want, parseAll(t, parts), byValue); diff != "" {
		t.Error(diff)
	}
}

func TestParseAllocatesNothingForKnownStrings(t *testing.T) {
	a, b := mustAppend(t, sampleNode("web", "reports"))[0], mustAppend(t, withLabels(largestNode(), maxLabels()...))[0]
	p, beat := NewParser(webCluster), Beat{}
	parse := func() {
		for _, datagram := range [][]byte{a, b} {
			if err := p.Parse(datagram, nil, &beat); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got := testing.AllocsPerRun(100, parse); got != 0 {
		t.Errorf("got %v allocations for alternating beats of two nodes, want 0", got)
	}
}

func TestInternedStringsAreBounded(t *testing.T) {
	p := NewParser(webCluster)
	for i := range 3 * maxInternedStrings {
		n := sampleNode()
		n.Name = fmt.Sprintf("made-up-%d", i)
		var beat Beat
		if err := p.Parse(mustAppend(t, n)[0], nil, &beat); err != nil || beat.Node.Name != n.Name {
			t.Fatalf("got name %q, error %v; want %q", beat.Node.Name, err, n.Name)
		}
		if len(p.interned) > maxInternedStrings {
			t.Fatalf("%d names are interned, want at most %d", len(p.interned), maxInternedStrings)
		}
	}
}

func TestParseKeepsNoReference(t *testing.T) {
	n := withLabels(sampleNode("web"), maxLabels()...)
	b := mustAppend(t, n)[0]
	var beat Beat
	if err := NewParser(webCluster).Parse(b, nil, &beat); err != nil {
		t.Fatal(err)
	}
	for i := range b {
		b[i] = 0xee
	}
	if diff := cmp.Diff(*n, beat.Node, byValue); diff != "" {
		t.Errorf("overwriting the datagram changed the parsed beat:\n%s", diff)
	}
}

func TestAppendRejects(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*node.Node)
		want   string
	}{
		"no id":                 {func(n *node.Node) { n.ID = node.ID{} }, "node id"},
		"name of 256 bytes":     {func(n *node.Node) { n.Name = strings.Repeat("n", 256) }, "256 bytes"},
		"zone of 33 bytes":      {func(n *node.Node) { n.Zone = strings.Repeat("z", 33) }, "33 bytes"},
		"no address":            {func(n *node.Node) { n.Addr = netip.AddrPort{} }, "address and port"},
		"unspecified address":   {func(n *node.Node) { n.Addr = netip.MustParseAddrPort("0.0.0.0:80") }, "address and port"},
		"multicast address":     {func(n *node.Node) { n.Addr = netip.MustParseAddrPort("239.1.1.1:80") }, "address and port"},
		"address with zone":     {func(n *node.Node) { n.Addr = netip.MustParseAddrPort("[fe80::1%eth0]:80") }, "address and port"},
		"no port":               {func(n *node.Node) { n.Addr = netip.MustParseAddrPort("10.1.1.1:0") }, "address and port"},
		"no state":              {func(n *node.Node) { n.State = 0 }, "state 0"},
		"no versions":           {func(n *node.Node) { n.VersionMin = 0 }, "version range 0 to 1"},
		"interval of 99 ms":     {func(n *node.Node) { n.Interval = 99 * time.Millisecond }, "99ms"},
		"interval of an hour":   {func(n *node.Node) { n.Interval = time.Hour }, "1h0m0s"},
		"farm without a name":   {func(n *node.Node) { n.Services[0].Farm = "" }, `farm ""`},
		"farm name of 33 bytes": {func(n *node.Node) { n.Services[0].Farm = strings.Repeat("f", 33) }, "1 to 32 bytes"},
		"duplicate farm":        {func(n *node.Node) { n.Services = append(n.Services, n.Services[0]) }, "duplicate farm"},
		"65 farms":              {func(n *node.Node) { n.Services = sampleNode(farmNames(65)...).Services }, "65 farms"},
		"17 labels":             {func(n *node.Node) { n.Labels = labelsOf(17, 2, 0) }, "more than 16 labels"},
		"label without a key":   {func(n *node.Node) { n.Labels = []node.Label{{Value: "r1"}} }, "without a key"},
		"key of 33 bytes":       {func(n *node.Node) { n.Labels = labelsOf(1, 33, 0) }, "more than 32 bytes"},
		"value of 33 bytes":     {func(n *node.Node) { n.Labels = labelsOf(1, 2, 33) }, "more than 32 bytes"},
		"481 bytes of labels": {func(n *node.Node) {
			n.Labels = maxLabels()
			n.Labels[15].Value += "x"
		}, "more than 480 bytes"},
		"duplicate label":     {func(n *node.Node) { n.Labels = []node.Label{{Key: "a"}, {Key: "a"}} }, "duplicate label keys"},
		"labels out of order": {func(n *node.Node) { n.Labels = []node.Label{{Key: "b"}, {Key: "a"}} }, "unsorted"},
	} {
		t.Run(name, func(t *testing.T) {
			n := sampleNode("web")
			tc.change(n)
			parts, err := Append(nil, n, webCluster, nil)
			if err == nil || !strings.Contains(err.Error(), tc.want) || len(parts) != 0 {
				t.Errorf("%d parts, %v; want none and an error about %q", len(parts), err, tc.want)
			}
		})
	}
}

func TestAppendClampsMetrics(t *testing.T) {
	n := sampleNode("web")
	n.Addr = netip.MustParseAddrPort("[::ffff:10.58.4.2]:80")
	n.SampleAge = 100 * 24 * time.Hour
	n.Stats = node.Stats{
		CPUs: -1, Speed: math.NaN(), Load1: math.Inf(1), CPUIdle: 1.5, Pressure: -0.1,
		MemTotal: 10, MemAvailable: 11, SendLate: -time.Second, Dispatched: math.Inf(-1),
	}
	s := &n.Services[0]
	s.Why, s.Workers, s.Busy, s.ServeTime = strings.Repeat("w", 100), -1, math.MaxInt, 1000*time.Hour
	s.Mu = math.Copysign(0, -1)

	want := sampleNode("web")
	want.SampleAge = math.MaxUint32 * time.Millisecond
	want.Stats = node.Stats{CPUs: 1, Load1: maxMetricValue, CPUIdle: 1, MemTotal: 10, MemAvailable: 10}
	s = &want.Services[0]
	s.Why, s.Workers, s.Busy, s.ServeTime = strings.Repeat("w", 64), 0, maxCount, math.MaxUint32*time.Microsecond
	s.Mu = 0
	if diff := cmp.Diff(*want, parseAll(t, mustAppend(t, n)), byValue); diff != "" {
		t.Errorf("-want +got\n%s", diff)
	}
}

// These constants are byte offsets in the encoded beat of sample("web"). They assume an IPv4
// address.
const (
	bodyAt    = headerSize
	nodeAt    = bodyAt + 4
	addrAt    = nodeAt + 115
	nameAt    = addrAt + 4 + 2
	farmsAt   = nameAt + 1 + len("www1") + 1 + len("rack-7")
	farmAt    = farmsAt + 1 + 2
	metricsAt = farmAt + 1 + len("web") + 1 + 1
	countsAt  = metricsAt + 7*8
)

func TestParseRejects(t *testing.T) {
	set := func(at int, bytes ...byte) func([]byte) []byte {
		return func(b []byte) []byte {
			copy(b[at:], bytes)
			return b
		}
	}
	size := func(n int) func([]byte) []byte {
		return func(b []byte) []byte { return append(b, make([]byte, 65507)...)[:n] }
	}
	for name, tc := range map[string]struct {
		change func([]byte) []byte
		want   error
	}{
		"no bytes":                {size(0), ErrSize},
		"1 byte":                  {size(1), ErrSize},
		"15 bytes":                {size(15), ErrSize},
		"1201 bytes":              {size(1201), ErrSize},
		"65507 bytes":             {size(65507), ErrSize},
		"other magic":             {set(0, 'X'), ErrMagic},
		"version 0":               {set(4, 0), ErrVersion},
		"version 2":               {set(4, 2), ErrVersion},
		"version 255":             {set(4, 255), ErrVersion},
		"other cluster":           {set(8, 0), ErrCluster},
		"sealed":                  {set(5, encryptedFlag, 7), ErrSeal},
		"header too short":        {set(7, 15), ErrMalformed},
		"header longer than beat": {func(b []byte) []byte { b[7] = 255; return b[:100] }, ErrMalformed},
		"header only":             {size(16), ErrMalformed},
		"part 0":                  {set(bodyAt, 0), ErrMalformed},
		"part 2 of 1":             {set(bodyAt, 2), ErrMalformed},
		"node block too long":     {set(bodyAt+2, 0xff, 0xff), ErrMalformed},
		"node block too short":    {set(bodyAt+2, 0, 100), ErrMalformed},
		"id of zeros":             {set(nodeAt, make([]byte, 16)...), ErrMalformed},
		"boot too large":          {set(nodeAt+16, 0, 1), ErrMalformed},
		"sequence too large":      {set(nodeAt+24, 0, 1), ErrMalformed},
		"address of 5 bytes":      {set(addrAt-1, 5), ErrMalformed},
		"address 0.0.0.0":         {set(addrAt, 0, 0, 0, 0), ErrMalformed},
		"multicast address":       {set(addrAt, 239, 1, 1, 1), ErrMalformed},
		"broadcast address":       {set(addrAt, 255, 255, 255, 255), ErrMalformed},
		"port 0":                  {set(addrAt+4, 0, 0), ErrMalformed},
		"name too long for block": {set(nameAt, 200), ErrMalformed},
		"more farms than blocks":  {set(farmsAt, 2), ErrMalformed},
		"255 farms":               {set(farmsAt, 255), ErrMalformed},
		"farm block too long":     {set(farmsAt+1, 0xff, 0xff), ErrMalformed},
	} {
		t.Run(name, func(t *testing.T) {
			b := tc.change(bytes.Clone(mustAppend(t, sampleNode("web"))[0]))
			if err := NewParser(webCluster).Parse(b, nil, new(Beat)); !errors.Is(err, tc.want) {
				t.Errorf("%v, want %v", err, tc.want)
			}
		})
	}
}

func TestParseRejectsTruncatedBeats(t *testing.T) {
	for _, b := range mustAppend(t, largestNode()) {
		for n := range b {
			want := ErrMalformed
			if n < headerSize {
				want = ErrSize
			}
			if err := NewParser(webCluster).Parse(b[:n], nil, new(Beat)); !errors.Is(err, want) {
				t.Fatalf("%d of %d bytes: %v, want %v", n, len(b), err, want)
			}
		}
	}
}

func TestParseSkipsUnknownData(t *testing.T) {
	n := withLabels(sampleNode("web"), node.Label{Key: "gpu"})
	b := mustAppend(t, sampleNode("web"))[0]
	labels := appendLabels(nil, n.Labels)
	grow := func(b []byte, at, length int, more ...byte) []byte {
		b = append(b[:at:at], append(more, b[at:]...)...)
		b[length] += byte(len(more)) // none of these lengths overflows its low byte
		return b
	}
	for name, later := range map[string][]byte{
		"flags and key id":  func() []byte { b := bytes.Clone(b); b[5], b[6] = 0xfc, 9; return b }(),
		"longer header":     grow(bytes.Clone(b), headerSize, 7, 1, 2, 3),
		"longer node block": grow(bytes.Clone(b), farmsAt, bodyAt+3, 1, 2, 3),
		"longer farm block": grow(bytes.Clone(b), len(b), farmAt-1, 1, 2, 3),
		"extensions":        append(bytes.Clone(b), 200, 0, 3, 1, 2, 3, 0, 0, 0, 255, 0, 1, 1),
	} {
		t.Run(name, func(t *testing.T) {
			later := append(append(later, labels...), 254, 0, 1, 1)
			var beat Beat
			if err := NewParser(webCluster).Parse(later, nil, &beat); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(*n, beat.Node, byValue); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestRoundTrip(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		n := drawNode(rt)
		if diff := cmp.Diff(*n, parseAll(t, mustAppend(t, n)), byValue); diff != "" {
			rt.Fatalf("-sent +got\n%s", diff)
		}
	})
}

func sentinelOf(err error) error {
	for _, r := range []error{
		ErrSize, ErrMagic, ErrVersion, ErrCluster, ErrUnsealed, ErrSeal, ErrForged, ErrMalformed,
	} {
		if errors.Is(err, r) {
			return r
		}
	}
	return nil
}
