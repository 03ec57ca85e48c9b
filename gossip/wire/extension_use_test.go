package wire

import (
	"math"
	"strings"
	"testing"

	"backhand/gossip/node"
)

// parseUses returns the values of Stats.Use that are set in the parts of n's beat.
func parseUses(t *testing.T, n *node.Node) (uses []node.HostUse) {
	for _, b := range mustAppend(t, n) {
		var beat Beat
		if err := NewParser(webCluster).Parse(b, nil, &beat); err != nil {
			t.Fatal(err)
		}
		if u := beat.Node.Stats.Use; u != (node.HostUse{}) {
			uses = append(uses, u)
		}
	}
	return uses
}

func TestHostUseArrivesOnce(t *testing.T) {
	valid := node.HostUse{Cores: 1.5, CPU: .9, Stolen: .25, DiskWait: .5, MemoryWait: .0001, Checks: 1.25, Unit: `php\x2dfpm@8.2:a_b-c.service`}
	for _, c := range []struct{ sent, want node.HostUse }{
		{valid, valid},
		{
			node.HostUse{Cores: 1, Pool: node.Pool{Socket: strings.Repeat("s", 99), Waiting: 1 << 20, Workers: 5}},
			node.HostUse{Cores: 1, Pool: node.Pool{Socket: strings.Repeat("s", node.MaxSocketName), Waiting: math.MaxUint16, Workers: 5}},
		},
		{node.HostUse{Cores: 1e-9, CPU: 7, Stolen: -1, DiskWait: math.NaN()}, node.HostUse{Cores: .001, CPU: 1}},
		{node.HostUse{Cores: math.Inf(1), Unit: "<b>.service"}, node.HostUse{Cores: maxCores}},
		{node.HostUse{Cores: 1, Unit: strings.Repeat("a", maxUnitName+1)}, node.HostUse{Cores: 1}},
	} {
		for _, n := range []*node.Node{sampleNode("web"), largestNode()} {
			n.Stats.Use = c.sent
			if got := parseUses(t, n); len(got) != 1 || got[0] != c.want {
				t.Errorf("sent %+v with %d farms: got %+v, want %+v", c.sent, len(n.Services), got, c.want)
			}
		}
	}
}

// New values belong after the unit's name, or agents of 1.10 would misread them.
func TestHostUseOfRelease110IsRead(t *testing.T) {
	var n node.Node
	value := "\x00\x00\x07\xd0\x27\x10\x13\x88\x09\xc4\x03\xe8\x09a.service"
	NewParser(webCluster).parseHostUse(&reader{b: []byte(value)}, &n)
	want := node.HostUse{Cores: 2, CPU: 1, Stolen: .5, DiskWait: .25, MemoryWait: .1, Unit: "a.service"}
	if n.Stats.Use != want {
		t.Errorf("got %+v, want %+v", n.Stats.Use, want)
	}
}

func FuzzHostUse(f *testing.F) {
	f.Add([]byte("\x00\x00\x07\xd0\x27\x10\xff\xff\x00\x00\x00\x01\x09a.service"))
	f.Add([]byte("\xff\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x00\x04\x1b[2J"))
	f.Add([]byte("\x00\x00\x07\xd0\x27"))
	f.Add(appendDisk(make([]byte, 15), &sampleDisk))
	f.Fuzz(func(t *testing.T, value []byte) {
		n := sampleNode("web")
		NewParser(webCluster).parseHostUse(&reader{b: value}, n)
		u := n.Stats.Use
		if max(u.CPU, u.Stolen, u.DiskWait, u.MemoryWait) > 1 || strings.ContainsAny(u.Unit, "<>\"' \n\x1b") {
			t.Fatalf("parsed %+v", u)
		}
		if again := parseUses(t, n); u.Cores > 0 && (len(again) != 1 || again[0] != u) {
			t.Errorf("%+v is sent on as %+v", u, again)
		}
		if d, again := n.Stats.Disk, parseDisks(t, n); d != (node.Disk{}) && (len(again) != 1 || again[0] != d) {
			t.Errorf("%+v is sent on as %+v", d, again)
		}
	})
}
