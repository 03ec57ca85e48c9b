package gossiptest

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// Crowd is a set of fake nodes that produce real beats, for testing large clusters and untrusted
// senders. It is not safe for concurrent use.
type Crowd struct {
	cluster wire.Hash
	keys    *wire.Keyring
	nodes   []node.Node
	buffers [][]byte
}

// NewCrowd creates n fake nodes, at most 60,000, that share an address and a farm but have distinct
// ports. Crowds with the same first have the same nodes. keys, if not nil, encrypt their beats.
func NewCrowd(n int, first uint64, cluster string, keys *wire.Keyring, at netip.Addr, farm string, now time.Time) *Crowd {
	c := &Crowd{cluster: wire.HashCluster(cluster), keys: keys, nodes: make([]node.Node, n)}
	for i := range c.nodes {
		c.nodes[i] = node.Node{
			Boot: uint64(now.UnixMilli()), Name: fmt.Sprintf("crowd%d", first+uint64(i)), State: node.Up,
			Addr: netip.AddrPortFrom(at, uint16(1024+i)), VersionMin: wire.VersionMin, VersionMax: wire.VersionMax,
			Interval: time.Second, Stats: node.Stats{CPUs: 4, Speed: 1000, Load1: 1, CPUIdle: 0.5, MemTotal: 8 << 30, MemAvailable: 4 << 30, Dispatched: 40},
			Services: []node.Service{{Farm: farm, Ready: true, Slots: 4, Mu: 20, Average: 2, Arrivals: 40, Completions: 40}},
		}
		binary.BigEndian.PutUint64(c.nodes[i].ID[:], 0xc70d)
		binary.BigEndian.PutUint64(c.nodes[i].ID[8:], first+uint64(i))
	}
	return c
}

// Beat returns the next beat of node i as one datagram, which is valid until the next call.
func (c *Crowd) Beat(i int) ([]byte, error) {
	n := &c.nodes[i]
	n.Sequence++
	var err error
	c.buffers, err = wire.Append(c.buffers[:0], n, c.cluster, c.keys)
	if err != nil {
		return nil, err
	}
	return c.buffers[0], nil
}

// Every sets the interval that the nodes announce.
func (c *Crowd) Every(d time.Duration) {
	for i := range c.nodes {
		c.nodes[i].Interval = d
	}
}
