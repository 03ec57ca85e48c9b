package wire

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

// If a beat contains an invalid value, the rest of the beat must still be parsed. Such a value
// could come from a later version or from a bug.
func TestParseToleratesInvalidValues(t *testing.T) {
	nan, inf := []byte{0x7f, 0xf8, 0, 0, 0, 0, 0, 1}, []byte{0x7f, 0xf0, 0, 0, 0, 0, 0, 0}
	minus, two := []byte{0xbf, 0xf0, 0, 0, 0, 0, 0, 0}, []byte{0x40, 0, 0, 0, 0, 0, 0, 0}
	stats := func(change func(*node.Stats)) func(*node.Node) { return func(n *node.Node) { change(&n.Stats) } }
	first := func(change func(*node.Service)) func(*node.Node) {
		return func(n *node.Node) { change(&n.Services[0]) }
	}
	same := func(*node.Node) {}
	state := func(s node.State) func(*node.Node) { return func(n *node.Node) { n.State = s } }
	interval := func(d time.Duration) func(*node.Node) { return func(n *node.Node) { n.Interval = d } }
	without := func(n *node.Node) { n.Services = n.Services[1:] }
	for name, tc := range map[string]struct {
		at    int
		bytes []byte
		want  func(*node.Node)
	}{
		"state 0":                          {nodeAt + 40, []byte{0}, state(node.Draining)},
		"state 4":                          {nodeAt + 40, []byte{4}, state(node.Draining)},
		"state 255":                        {nodeAt + 40, []byte{255}, state(node.Draining)},
		"interval of 99 ms":                {nodeAt + 36, []byte{0, 0, 0, 99}, interval(MinInterval)},
		"interval of 60001 ms":             {nodeAt + 36, []byte{0, 0, 0xea, 0x61}, interval(MaxInterval)},
		"versions from 0":                  {nodeAt + 41, []byte{0}, same},
		"versions from 2 to 1":             {nodeAt + 41, []byte{2}, func(n *node.Node) { n.VersionMin, n.VersionMax = 2, 2 }},
		"the last node flag":               {nodeAt + 43, []byte{0x80}, func(n *node.Node) { n.Asks = true }},
		"no CPU":                           {nodeAt + 52, []byte{0, 0}, stats(func(s *node.Stats) { s.CPUs = 1 })},
		"speed is NaN":                     {nodeAt + 54, nan, stats(func(s *node.Stats) { s.Speed = 0 })},
		"load is infinite":                 {nodeAt + 62, inf, stats(func(s *node.Stats) { s.Load1 = maxMetricValue })},
		"load is negative":                 {nodeAt + 62, minus, stats(func(s *node.Stats) { s.Load1 = 0 })},
		"idle above 1":                     {nodeAt + 70, two, stats(func(s *node.Stats) { s.CPUIdle = 1 })},
		"available memory above the total": {nodeAt + 94, []byte{0xff}, stats(func(s *node.Stats) { s.MemAvailable = s.MemTotal })},
		"farm without a name":              {farmAt, []byte{0}, without},
		"truncated farm":                   {farmAt, []byte{250}, without},
		"farm that is there twice":         {farmAt, []byte("\x03two"), without},
		"unknown farm flags":               {farmAt + 4, []byte{0xff}, same},
		"rate is NaN":                      {metricsAt, nan, first(func(s *node.Service) { s.Slots = 0 })},
		"rate above 1e15":                  {metricsAt, []byte{0x7f, 0xe0}, first(func(s *node.Service) { s.Slots = maxMetricValue })},
		"worker count overflows":           {countsAt, []byte{0x80, 0, 0, 0}, first(func(s *node.Service) { s.Workers = maxCount })},
		"too many parts":                   {bodyAt + 1, []byte{255}, same},
	} {
		t.Run(name, func(t *testing.T) {
			n := sampleNode("web", "two")
			n.Services[1].Pushed = statsOf(3, 1, 2) // these must stay with their farm
			b := bytes.Clone(mustAppend(t, n)[0])
			copy(b[tc.at:], tc.bytes)
			want := *n
			want.Services = slices.Clone(n.Services)
			tc.want(&want)
			if name == "farm that is there twice" {
				want.Services = []node.Service{n.Services[0]} // the first farm with the name wins
				want.Services[0].Farm = "two"
			}
			var beat Beat
			if err := NewParser(webCluster).Parse(b, nil, &beat); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(want, beat.Node, byValue); diff != "" {
				t.Errorf("-want +got\n%s", diff)
			}
			if beat.Parts > MaxParts {
				t.Errorf("got %d parts, want at most MaxParts", beat.Parts)
			}
		})
	}
}

// The parser must truncate an overlong text that explains why a farm is not ready. An overlong zone
// or farm name must be dropped instead, because truncating it could produce another valid name.
func TestParseTruncatesLongStrings(t *testing.T) {
	services := []node.Service{{Farm: "a", Why: "w"}, {Farm: "b"}}
	b := append(appendHeader(nil, webCluster, 0), 1, 1)
	at := len(b)
	b = appendNode(b, sampleNode())
	b = appendString(b[:len(b)-1-len("rack-7")], strings.Repeat("z", 33), 255)
	b[at+1] = byte(len(b) - at - 2)
	b = append(b, byte(len(services)+1))
	grown := appendFarm(nil, &services[0])
	long := slices.Concat(grown[:4], []byte{0, 65}, bytes.Repeat([]byte("w"), 65), grown[7:])
	long[1] = byte(len(long) - 2)
	b = append(b, long...)
	grown = appendFarm(nil, &services[1])
	long = slices.Concat(grown[:2], []byte{33}, bytes.Repeat([]byte("f"), 33), grown[4:])
	long[1] = byte(len(long) - 2)
	b = append(append(b, long...), grown...)

	var beat Beat
	if err := NewParser(webCluster).Parse(b, nil, &beat); err != nil {
		t.Fatal(err)
	}
	want := sampleNode()
	services[0].Why = strings.Repeat("w", 64)
	want.Zone, want.Services = "", services
	if diff := cmp.Diff(*want, beat.Node, byValue); diff != "" {
		t.Errorf("-want +got\n%s", diff)
	}
}

// The node, its farms and the valid extensions are still parsed when a later extension is invalid.
func TestBadExtensionDoesNotFailBeat(t *testing.T) {
	n := withKeys(withLabels(sampleNode("web"), labelsOf(2, 3, 3)...), fingerprintsOf(1, 2))
	whole := mustAppend(t, n)[0]
	for name, more := range map[string][]byte{
		"type without a length":         {9},
		"truncated":                     {9, 0, 4, 1, 2, 3},
		"truncated known extension":     {extPushedStats, 0xff, 0xff, 0, 1},
		"repeated labels":               appendLabels(nil, labelsOf(1, 5, 5)),
		"repeated keys":                 appendKeys(nil, fingerprintsOf(7)),
		"statistics of an unknown farm": {extPushedStats, 0, 2, 99, 99},
		"many empty extensions":         make([]byte, 300),
	} {
		t.Run(name, func(t *testing.T) {
			var beat Beat
			if err := NewParser(webCluster).Parse(append(bytes.Clone(whole), more...), nil, &beat); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(*n, beat.Node, byValue); diff != "" {
				t.Errorf("-want +got\n%s", diff)
			}
		})
	}
}
