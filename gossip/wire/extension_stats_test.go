package wire

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"backhand/gossip/node"
)

// statsOf returns one statistic for each value, sorted by name. The size argument is the length of
// each name in bytes.
func statsOf(size int, values ...float64) (stats []node.Stat) {
	for i, v := range values {
		name := "s" + string(rune('a'+i))
		stats = append(stats, node.Stat{Name: name + strings.Repeat("_", size-len(name)), Value: v})
	}
	return stats
}

// maxStats returns the largest list of statistics that a farm can have.
func maxStats() []node.Stat {
	return statsOf(node.MaxFarmStatsSize/node.MaxFarmStats, slices.Repeat([]float64{math.MaxFloat64}, node.MaxFarmStats)...)
}

// withStats assigns one list of statistics to each of the node's farms, in order. If there are more
// farms than lists, the lists are reused.
func withStats(n *node.Node, stats ...[]node.Stat) *node.Node {
	for i := range n.Services {
		n.Services[i].Pushed = stats[i%len(stats)]
	}
	return n
}

func drawStats(rt *rapid.T) (stats []node.Stat) {
	name := rapid.StringMatching(`[A-Za-z][A-Za-z0-9._-]{0,31}`)
	names := rapid.SliceOfNDistinct(name, 0, node.MaxFarmStats, rapid.ID).Draw(rt, "names")
	slices.Sort(names)
	size := 0
	for _, name := range names {
		size += len(name)
		if size > node.MaxFarmStatsSize {
			break
		}
		stats = append(stats, node.Stat{Name: name, Value: rapid.Float64Range(0, math.MaxFloat64).Draw(rt, "value") + 0})
	}
	return stats
}

func pushedGolden() map[string]*node.Node {
	return map[string]*node.Node{
		"pushed":            withStats(sampleNode("web"), statsOf(2, 0, 0.5, 1e300)),
		"pushed-some":       withStats(sampleNode("web", "reports", "a", "b"), statsOf(5, 1), nil),
		"pushed-sixty-four": withKeys(withLabels(withStats(largestNode(), maxStats(), nil, statsOf(2, 7)), maxLabels()...), maxFingerprints()),
	}
}

func TestGoldenPushed(t *testing.T) {
	for name, n := range pushedGolden() {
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

// TestPushedAsDocumented checks the encoding of pushed statistics against bytes that it builds by
// hand from the package documentation.
func TestPushedAsDocumented(t *testing.T) {
	n := sampleNode("web", "reports")
	plain := mustAppend(t, n)[0]
	n.Services[1].Pushed = []node.Stat{{Name: "jobs", Value: 1}, {Name: "q", Value: 2}}
	want := append([]byte("\x03\x00\x19\x01\x02\x04jobs"), 0x3f, 0xf0, 0, 0, 0, 0, 0, 0, 1, 'q', 0x40, 0, 0, 0, 0, 0, 0, 0)
	if got := mustAppend(t, n)[0]; string(got) != string(plain)+string(want) {
		t.Errorf("%x, want %x", got[len(plain):], want)
	}
}

// When a beat is split into several datagrams, each farm must be in the same datagram as its
// statistics. If that would need too many datagrams, the statistics are dropped but all farms are
// still sent.
func TestStatisticsAreInThePartOfTheirFarm(t *testing.T) {
	labelsAndKeys := func(n *node.Node) *node.Node { return withKeys(withLabels(n, maxLabels()...), maxFingerprints()) }
	for name, tc := range map[string]struct {
		n              *node.Node
		withStatistics bool
	}{
		"64 farms with a few statistics":                    {withStats(largestNode(), statsOf(10, 1, 2, 3)), true},
		"64 farms with a few statistics, labels and keys":   {labelsAndKeys(withStats(largestNode(), statsOf(10, 1, 2, 3))), true},
		"63 farms with maximum statistics":                  {withStats(firstFarms(largestNode(), 63), maxStats()), true},
		"64 farms with maximum statistics":                  {withStats(largestNode(), maxStats()), true},
		"64 farms with maximum statistics, labels and keys": {labelsAndKeys(withStats(largestNode(), maxStats())), false},
		"one farm with maximum statistics, labels and keys": {labelsAndKeys(withStats(firstFarms(largestNode(), 1), maxStats())), true},
	} {
		t.Run(name, func(t *testing.T) {
			for _, keys := range []*Keyring{nil, mustKeyring(t, "web", Enforce, keyOf(1))} {
				parts := mustSeal(t, tc.n, keys)
				if len(parts) > MaxParts {
					t.Fatalf("got %d parts, want at most MaxParts", len(parts))
				}
				want := *tc.n
				want.Key = keys.Sealing()
				if !tc.withStatistics {
					want.Services = slices.Clone(want.Services)
					withStats(&want, nil)
				}
				if diff := cmp.Diff(want, parseAllWithKeys(t, parts, keys), byValue); diff != "" {
					t.Errorf("-sent +got\n%s", diff)
				}
			}
		})
	}
}

func firstFarms(n *node.Node, farms int) *node.Node {
	n.Services = n.Services[:farms]
	return n
}

func TestParseResetsStatistics(t *testing.T) {
	p, beat := NewParser(webCluster), Beat{}
	for _, stats := range [][][]node.Stat{
		{statsOf(4, 1, 2, 3), statsOf(4, 4)}, {nil, statsOf(5, 5, 6)}, {nil}, {statsOf(3, 7), nil},
	} {
		n := withStats(sampleNode("web", "reports"), stats...)
		if err := p.Parse(mustAppend(t, n)[0], nil, &beat); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(*n, beat.Node, byValue); diff != "" {
			t.Errorf("-sent +got\n%s", diff)
		}
	}
}

// Invalid pushed statistics must not stop a node from sending beats.
func TestStatisticsOutOfBoundsAreLeftOut(t *testing.T) {
	long := strings.Repeat("x", node.MaxStatName)
	named := func(name string) node.Stat { return node.Stat{Name: name, Value: 1} }
	for name, tc := range map[string]struct{ pushed, want []node.Stat }{
		"valid":                 {statsOf(3, 1, 2), statsOf(3, 1, 2)},
		"a name of 32 bytes":    {[]node.Stat{named(long)}, []node.Stat{named(long)}},
		"a name of 33 bytes":    {[]node.Stat{named("a"), named(long + "x")}, []node.Stat{named("a")}},
		"empty name":            {[]node.Stat{named(""), named("a")}, []node.Stat{named("a")}},
		"a name with a newline": {[]node.Stat{named("a"), named("b\n")}, []node.Stat{named("a")}},
		"duplicate name":        {[]node.Stat{named("a"), {Name: "a", Value: 9}, named("b")}, []node.Stat{named("a"), named("b")}},
		"names out of order":    {[]node.Stat{named("b"), named("a"), named("c")}, []node.Stat{named("b"), named("c")}},
		"NaN":                   {statsOf(3, math.NaN(), 2), statsOf(3, math.NaN(), 2)[1:]},
		"infinity":              {statsOf(3, 1, math.Inf(1)), statsOf(3, 1)},
		"negative value":        {statsOf(3, -1, 2), statsOf(3, -1, 2)[1:]},
		"minus zero":            {statsOf(3, math.Copysign(0, -1)), statsOf(3, 0)},
		"17 statistics":         {statsOf(3, make([]float64, 17)...), statsOf(3, make([]float64, 16)...)},
		"names of 385 bytes":    {append(maxStats()[:15], named("t"+long[:24])), maxStats()[:15]},
		"all invalid":           {[]node.Stat{named("1"), named("-")}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			n := withStats(sampleNode("web", "reports"), tc.pushed, statsOf(4, 4))
			got := parseAll(t, mustAppend(t, n))
			if diff := cmp.Diff(*withStats(n, tc.want, statsOf(4, 4)), got, byValue); diff != "" {
				t.Errorf("-want +got\n%s", diff)
			}
		})
	}
}

// Invalid statistics are skipped. The other statistics and the beat are still parsed.
func TestStatisticsOutOfBoundsAreNotRead(t *testing.T) {
	farm := func(place, count byte, stats ...node.Stat) []byte {
		b := []byte{place, count}
		for _, s := range stats {
			b = append(append(b, byte(len(s.Name))), s.Name...)
			b = appendFloat(b, s.Value)
		}
		return b
	}
	extension := func(farms ...[]byte) []byte {
		all := slices.Concat(farms...)
		return append([]byte{extPushedStats, byte(len(all) >> 8), byte(len(all))}, all...)
	}
	a, b := node.Stat{Name: "a", Value: 1}, node.Stat{Name: "b"}
	long := strings.Repeat("x", 33)
	one := farm(0, 1, a)
	none, first := make([][]node.Stat, 3), [][]node.Stat{{a}, nil, nil}
	for name, tc := range map[string]struct {
		more []byte
		want [][]node.Stat // by farm
	}{
		"valid":                   {extension(farm(0, 2, a, b), farm(2, 1, a)), [][]node.Stat{{a, b}, nil, {a}}},
		"an empty list":           {extension(), none},
		"above 1e15":              {extension(farm(0, 1, node.Stat{Name: "a", Value: math.MaxFloat64})), [][]node.Stat{{{Name: "a", Value: math.MaxFloat64}}, nil, nil}},
		"two lists":               {append(extension(one), extension(farm(1, 1, a))...), first},
		"farm index out of range": {extension(farm(3, 1, a)), none},
		"duplicate farm":          {extension(one, one), first},
		"farms out of order":      {extension(farm(1, 1, a), one), [][]node.Stat{{a}, {a}, nil}},
		"farm without statistics": {extension(farm(0, 0)), none},
		"fewer than the count":    {extension(farm(0, 2, a)), first},
		"more than the count":     {extension(farm(0, 1, a, b)), first},
		"17 in one farm":          {extension(farm(0, 17, statsOf(2, make([]float64, 17)...)...)), [][]node.Stat{statsOf(2, make([]float64, 16)...), nil, nil}},
		"names of 385 bytes": {
			extension(farm(0, 16, append(maxStats()[:15], node.Stat{Name: "t" + long[:24]})...)), [][]node.Stat{maxStats()[:15], nil, nil},
		},
		"duplicate name":          {extension(farm(0, 2, a, a)), first},
		"names out of order":      {extension(farm(0, 2, b, a)), [][]node.Stat{{b}, nil, nil}},
		"no name":                 {extension(farm(0, 1, node.Stat{})), none},
		"a name of 33 bytes":      {extension(farm(0, 1, node.Stat{Name: long})), none},
		"a name with a newline":   {extension(farm(0, 1, node.Stat{Name: "a\nb"})), none},
		"a name with a NUL byte":  {extension(farm(0, 1, node.Stat{Name: "a\x00"})), none},
		"a name that is a number": {extension(farm(0, 1, node.Stat{Name: "12"})), none},
		"non-ASCII name":          {extension(farm(0, 1, node.Stat{Name: "größe"})), none},
		"NaN":                     {extension(farm(0, 1, node.Stat{Name: "a", Value: math.NaN()})), none},
		"infinity":                {extension(farm(0, 1, node.Stat{Name: "a", Value: math.Inf(1)})), none},
		"negative value":          {extension(farm(0, 1, node.Stat{Name: "a", Value: -1})), none},
		"minus zero":              {extension(farm(0, 1, node.Stat{Name: "a", Value: math.Copysign(0, -1)})), [][]node.Stat{{{Name: "a"}}, nil, nil}},
		"only a farm index":       {extension([]byte{0}), none},
		"truncated name":          {extension([]byte{0, 1, 5, 'a'}), none},
		"truncated value":         {extension(one[:len(one)-1]), none},
		"longer than the beat":    {[]byte{extPushedStats, 0, 20, 0, 1, 1, 'a'}, none},
	} {
		t.Run(name, func(t *testing.T) {
			b := append(mustAppend(t, sampleNode("web", "reports", "x"))[0], tc.more...)
			var beat Beat
			if err := NewParser(webCluster).Parse(b, nil, &beat); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(*withStats(sampleNode("web", "reports", "x"), tc.want...), beat.Node, byValue); diff != "" {
				t.Errorf("-want +got\n%s", diff)
			}
		})
	}
	later := mustAppend(t, largestNode())[1]
	var beat Beat
	err := NewParser(webCluster).Parse(append(later, extension(one)...), nil, &beat)
	if err != nil || len(beat.Node.Services[0].Pushed) != 1 {
		t.Errorf("statistics in a later part were not parsed: %v", err)
	}
	front := mustAppend(t, sampleNode())[0]
	if err := NewParser(webCluster).Parse(append(front, extension(one)...), nil, &beat); err != nil {
		t.Errorf("node without farms: %v", err)
	}
}

// appendFloat appends any value, including those that the format forbids.
func appendFloat(b []byte, f float64) []byte {
	bits := math.Float64bits(f)
	for shift := 56; shift >= 0; shift -= 8 {
		b = append(b, byte(bits>>shift))
	}
	return b
}

func TestStatisticsAllocateNothing(t *testing.T) {
	n := withStats(largestNode(), maxStats(), statsOf(10, 1, 2, 3))
	parts := mustAppend(t, n)
	p, beats := NewParser(webCluster), make([]Beat, len(parts))
	if got := testing.AllocsPerRun(100, func() {
		var err error
		parts, err = Append(parts[:0], n, webCluster, nil)
		if err != nil {
			t.Fatal(err)
		}
		for i := range parts {
			if err := p.Parse(parts[i], nil, &beats[i]); err != nil {
				t.Fatal(err)
			}
		}
	}); got != 0 {
		t.Errorf("got %v allocations to encode and parse a beat, want 0", got)
	}
}

func FuzzPushed(f *testing.F) {
	for _, n := range pushedGolden() {
		n = firstFarms(n, 1)
		if n.Services[0].Pushed != nil {
			f.Add(appendPushedStats(nil, n.Services)[3:])
		}
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		b := mustAppend(t, sampleNode("web", "reports", "x"))[0]
		b = append(b, extPushedStats, byte(len(value)>>8), byte(len(value)))
		b = append(b, value...)
		var beat Beat
		err := NewParser(webCluster).Parse(b, nil, &beat)
		if err != nil {
			if want := sentinelOf(err); want != ErrMalformed && !(want == ErrSize && len(b) > MaxDatagram) {
				t.Fatalf("%v", err)
			}
			return
		}
		for i := range beat.Node.Services {
			names := 0
			for _, s := range beat.Node.Services[i].Pushed {
				names += len(s.Name)
				if !node.ValidStatName(s.Name) || !(s.Value >= 0 && s.Value <= math.MaxFloat64) {
					t.Fatalf("accepted the invalid statistic %q = %v", s.Name, s.Value)
				}
			}
			if n := len(beat.Node.Services[i].Pushed); n > node.MaxFarmStats || names > node.MaxFarmStatsSize {
				t.Fatalf("accepted %d statistics with names of %d bytes, which exceeds the limits", n, names)
			}
		}
		if diff := cmp.Diff(beat.Node, parseAll(t, mustAppend(t, &beat.Node)), byValue); diff != "" {
			t.Fatalf("-first +again\n%s", diff)
		}
	})
}

func BenchmarkParsePushed(b *testing.B) {
	for _, stats := range []int{0, 4, 16} {
		b.Run(fmt.Sprintf("%d statistics", stats), func(b *testing.B) {
			datagram := mustAppend(b, withStats(sampleNode("web"), statsOf(8, make([]float64, stats)...)))[0]
			p, beat := NewParser(webCluster), Beat{}
			b.ReportAllocs()
			for b.Loop() {
				if err := p.Parse(datagram, nil, &beat); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
