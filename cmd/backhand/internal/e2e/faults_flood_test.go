//go:build long && linux

package e2e

import (
	"context"
	"crypto/rand"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/ipv4"

	"backhand/gossip/gossiptest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
)

// faultGroup is the multicast group that labCluster.start configures for the agents.
var faultGroup = &net.UDPAddr{IP: net.IPv4(239, 255, 221, 20), Port: 4445}

// joinGroup opens a socket on the host that can send to and receive from the cluster's multicast
// group.
func joinGroup(t *testing.T, h *lab.Host) *ipv4.PacketConn {
	t.Helper()
	c, err := h.ListenPacket(t.Context(), "udp4", "0.0.0.0:4445")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	p := ipv4.NewPacketConn(c)
	ifi, err := h.Interface()
	if err == nil {
		err = p.JoinGroup(ifi, faultGroup)
	}
	if err == nil {
		err = p.SetMulticastInterface(ifi)
	}
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// flood is a sender of useless datagrams.
type flood struct {
	socket    *ipv4.PacketConn
	datagrams [][]byte
	sent      atomic.Int64
	stop      chan struct{}
	wait      sync.WaitGroup
}

// floodBatch is the number of datagrams that a flood sends every millisecond.
const floodBatch = 50

func (c *faultCluster) newFlood(from *lab.Host, what [][]byte) *flood {
	return &flood{socket: joinGroup(c.t, from), datagrams: what, stop: make(chan struct{})}
}

func (f *flood) begin() {
	f.wait.Go(func() {
		batch, next := make([]ipv4.Message, floodBatch), 0
		begin := time.Now()
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-f.stop:
				return
			case <-tick.C:
			}
			due := time.Since(begin).Milliseconds() * floodBatch
			for late := 0; f.sent.Load() < due && late < 10; late++ {
				for i := range batch {
					batch[i] = ipv4.Message{Buffers: [][]byte{f.datagrams[next%len(f.datagrams)]}, Addr: faultGroup}
					next++
				}
				n, err := f.socket.WriteBatch(batch, 0)
				if err != nil {
					return // the caller notices that too few were sent
				}
				f.sent.Add(int64(n))
			}
		}
	})
}

func (f *flood) end() {
	close(f.stop)
	f.wait.Wait()
}

// fakeBeats creates n fake nodes and returns the first encoded beat of each.
func (c *faultCluster) fakeBeats(n int, at netip.Addr, keys *wire.Keyring) [][]byte {
	c.t.Helper()
	crowd := gossiptest.NewCrowd(n, 1<<32, "web", keys, at, "web", time.Now())
	var all [][]byte
	for i := range n {
		b, err := crowd.Beat(i)
		if err != nil {
			c.t.Fatal(err)
		}
		all = append(all, append([]byte(nil), b...))
	}
	return all
}

func (c *faultCluster) keyring(keys ...wire.Key) *wire.Keyring {
	c.t.Helper()
	ring, err := wire.NewKeyring("web", keys, wire.Enforce)
	if err != nil {
		c.t.Fatal(err)
	}
	return ring
}

func (c *faultCluster) foreignBeats() *flood {
	return c.newFlood(c.outsider, c.fakeBeats(2000, c.outsider.Addr, c.keyring(c.keys...)))
}

func (c *faultCluster) unsealedBeats() *flood {
	return c.newFlood(c.insider, c.fakeBeats(2000, c.insider.Addr, nil))
}

func (c *faultCluster) forgedBeats() *flood {
	return c.newFlood(c.insider, c.fakeBeats(2000, c.insider.Addr, c.keyring(wire.NewKey(1))))
}

// replays returns a flood that resends beats captured from the cluster.
func (c *faultCluster) replays() *flood {
	f := c.newFlood(c.insider, nil)
	for end := time.Now().Add(time.Second); time.Now().Before(end); {
		if b, _ := c.receiveBeat(f.socket, end); b != nil {
			f.datagrams = append(f.datagrams, b)
		}
	}
	if len(f.datagrams) == 0 {
		c.t.Fatal("the insider received no beat within a second")
	}
	return f
}

// receiveBeat returns the next beat from the multicast group. It returns nil on a timeout, or if
// the beat came from c.insider, the host from which the test itself sends.
func (c *faultCluster) receiveBeat(p *ipv4.PacketConn, until time.Time) (b []byte, err error) {
	if err := p.SetReadDeadline(until); err != nil {
		return nil, err
	}
	b = make([]byte, 2048)
	n, _, from, err := p.ReadFrom(b)
	if err != nil {
		return nil, err
	}
	if a := from.(*net.UDPAddr).AddrPort().Addr().Unmap(); a == c.insider.Addr || a == c.outsider.Addr {
		return nil, nil
	}
	return b[:n], nil
}

func (c *faultCluster) garbage() *flood {
	var all [][]byte
	for i := range 2000 {
		b := make([]byte, 1+i%1400)
		_, _ = rand.Read(b) // documented never to fail
		if i%2 == 0 {
			copy(b, "BKHD\x01\x01\x01\x10")
		}
		all = append(all, b)
	}
	return c.newFlood(c.insider, all)
}

// fakeNodes is a set of fake nodes that each send one beat per second.
type fakeNodes struct {
	t      *testing.T
	socket *ipv4.PacketConn
	nodes  int
	beats  *gossiptest.Crowd
	stop   chan struct{}
	wait   sync.WaitGroup
}

func (c *faultCluster) newFakeNodes(n int) *fakeNodes {
	return &fakeNodes{
		t: c.t, socket: joinGroup(c.t, c.insider), nodes: n, stop: make(chan struct{}),
		beats: gossiptest.NewCrowd(n, 1, "web", c.keyring(c.keys...), c.insider.Addr, "crowd", time.Now()),
	}
}

func (f *fakeNodes) begin() {
	f.wait.Go(func() {
		tick := time.NewTicker(time.Second / time.Duration(f.nodes))
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-f.stop:
				return
			case <-tick.C:
			}
			b, err := f.beats.Beat(i % f.nodes)
			if err == nil {
				_, err = f.socket.WriteTo(b, nil, faultGroup)
			}
			if err != nil {
				f.t.Error(err)
				return
			}
		}
	})
}

func (f *fakeNodes) end() {
	close(f.stop)
	f.wait.Wait()
}

// beatReplayer resends each beat that it receives: once immediately, and twice later, after newer
// beats.
type beatReplayer struct {
	c      *faultCluster
	socket *ipv4.PacketConn
	ctx    context.Context
	cancel context.CancelFunc
	wait   sync.WaitGroup
}

func (c *faultCluster) newReplayer(from *lab.Host) *beatReplayer {
	e := &beatReplayer{c: c, socket: joinGroup(c.t, from)}
	e.ctx, e.cancel = context.WithCancel(c.t.Context())
	return e
}

func (e *beatReplayer) begin() {
	e.wait.Go(func() {
		for e.ctx.Err() == nil {
			b, _ := e.c.receiveBeat(e.socket, time.Now().Add(100*time.Millisecond))
			if b == nil {
				continue
			}
			for _, later := range []time.Duration{0, faultBeat + 50*time.Millisecond, 3 * faultBeat} {
				e.wait.Go(func() {
					select {
					case <-e.ctx.Done():
					case <-time.After(later):
						_, _ = e.socket.WriteTo(b, nil, faultGroup) // losses do not matter
					}
				})
			}
		}
	})
}

func (e *beatReplayer) end() {
	e.cancel()
	e.wait.Wait()
}
