package wire

import (
	"math"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

var sampleDisk = node.Disk{Path: "/srv/my archive", Used: .91, Warnings: [3]node.DiskWarning{
	{Path: "/", Used: .8, Free: 5 << 40, FullIn: 7 * time.Hour},
	{Path: "/var", Inodes: true, Used: .97, Free: 1200},
}}

// parseDisks returns the values of Stats.Disk that are set in the parts of n's beat.
func parseDisks(t *testing.T, n *node.Node) (disks []node.Disk) {
	parser := NewParser(webCluster)
	var beat Beat // reused, as by the receiver
	for _, b := range mustAppend(t, n) {
		if err := parser.Parse(b, nil, &beat); err != nil {
			t.Fatal(err)
		}
		if d := beat.Node.Stats.Disk; d != (node.Disk{}) {
			disks = append(disks, d)
		}
	}
	return disks
}

func TestDiskArrivesOnce(t *testing.T) {
	long := strings.Repeat("/a", 200)
	withPaths := func(path string) node.Disk {
		return node.Disk{Path: path, Warnings: [3]node.DiskWarning{{Path: path}, {Path: path}, {Path: path}}}
	}
	for _, c := range []struct{ sent, want node.Disk }{
		{sampleDisk, sampleDisk},
		{withPaths(long), withPaths(long[:node.MaxMountPoint])},
		{
			node.Disk{Path: "/", Used: math.NaN(), Warnings: [3]node.DiskWarning{{Path: "/", Used: 7, FullIn: -time.Hour}}},
			node.Disk{Path: "/", Warnings: [3]node.DiskWarning{{Path: "/", Used: 1}}},
		},
	} {
		for _, n := range []*node.Node{sampleNode("web"), largestNode()} {
			for _, use := range []node.HostUse{{}, {Cores: 2, Unit: strings.Repeat("a", maxUnitName)}} {
				n.Stats.Use, n.Stats.Disk = use, c.sent
				if got := parseDisks(t, n); len(got) != 1 || got[0] != c.want {
					t.Errorf("sent %+v with %d farms: got %+v, want %+v", c.sent, len(n.Services), got, c.want)
				}
			}
		}
	}
}

func TestTruncatedDiskKeepsHostUse(t *testing.T) {
	const use = "\x00\x00\x07\xd0\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	value := appendDisk([]byte(use), &sampleDisk)
	for size := len(use); size < len(value); size++ {
		var n node.Node
		NewParser(webCluster).parseHostUse(&reader{b: value[:size]}, &n)
		if n.Stats != (node.Stats{Use: node.HostUse{Cores: 2}}) {
			t.Errorf("%d bytes give %+v", size, n.Stats)
		}
	}
}
