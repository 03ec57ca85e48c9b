package gossip

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/wire"
)

// UnicastConfig configures gossip for networks without multicast or broadcast.
type UnicastConfig struct {
	// Listen is the local address for sending and receiving beats. Required.
	Listen netip.AddrPort
	// Peers are the destinations. Only addresses of Listen's family are used, and Listen itself is
	// skipped, so all hosts can share one list.
	Peers []Peer
	// Resolver resolves names in the background. The default is [net.DefaultResolver].
	Resolver Resolver
	// Log receives messages about name resolution and sending. If nil, nothing is logged.
	Log *slog.Logger
}

// Unicast is a [Transport] that sends a separate datagram to each peer. It resolves names every 30
// s, and keeps a name's previous addresses if the lookup fails. If any peer is a name, beats also
// go to accepted senders that DNS does not list yet.
type Unicast struct {
	cfg      UnicastConfig
	conn     *net.UDPConn
	addrLock io.Closer // see lockListenAddr

	mu     sync.Mutex // serializes SetPeers and Close
	closed atomic.Bool
	peers  atomic.Pointer[peerResolver]
	copies Copies

	newcomers newcomerSet
}

// ListenUnicast opens the socket and starts resolving the peers, which continues until Close.
func ListenUnicast(cfg UnicastConfig) (*Unicast, error) {
	cfg.Listen = normalizeAddrPort(cfg.Listen)
	if a := cfg.Listen; !IsHostAddr(a.Addr()) || a.Port() == 0 {
		return nil, fmt.Errorf("unicast gossip: cannot listen on %v: "+
			"set gossip.listen to an address of this host and a port", a)
	}
	if cfg.Resolver == nil {
		cfg.Resolver = net.DefaultResolver
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	lock, err := lockListenAddr(cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("unicast gossip: listen on %v: %w", cfg.Listen, err)
	}
	conn, err := listenUDP(cfg.Listen, setReuseAddrAndBuffer)
	if err != nil {
		_ = lock.Close()
		return nil, fmt.Errorf("unicast gossip: listen on %v: %w", cfg.Listen, err)
	}
	u := &Unicast{cfg: cfg, conn: conn, addrLock: lock, copies: Copies{Whom: "peers", Log: cfg.Log}}
	u.peers.Store(newPeerResolver(&u.cfg, cfg.Peers, nil))
	return u, nil
}

// lockListenAddr reserves addr among the agents on this host. The port is shared with multicast
// sockets, so the kernel would let a second agent bind it, and only one would receive anything.
func lockListenAddr(addr netip.AddrPort) (io.Closer, error) {
	lock, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Net: "unixgram", Name: "@backhand/" + addr.String()})
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, errors.New("another agent on this host uses that address: " +
			"give one of them a different port in gossip.listen")
	}
	return lock, err
}

// SetPeers replaces the peers, keeping the resolved addresses of those that remain.
func (u *Unicast) SetPeers(peers []Peer) {
	u.mu.Lock()
	defer u.mu.Unlock()
	previous := u.peers.Load()
	if u.closed.Load() || previous.hasSamePeers(peers) {
		return
	}
	previous.close()
	u.peers.Store(newPeerResolver(&u.cfg, peers, previous))
}

// Send implements [Transport]. It does not wait for DNS; without addresses it does nothing.
func (u *Unicast) Send(b []byte) error {
	if u.closed.Load() {
		return net.ErrClosed
	}
	listed := u.peers.Load().addrs.Load()
	if wire.IsNote(b) { // notes would use up the newcomers' credit for beats
		return u.copies.Send(u.conn, b, listed.list)
	}
	return u.copies.Send(u.conn, b, u.newcomers.addRecipients(listed, len(b), time.Now()))
}

// recordAcceptedBeat makes the sender of a datagram of the given size a newcomer, if DNS may yet
// list it. A list of plain addresses is complete.
func (u *Unicast) recordAcceptedBeat(from netip.AddrPort, size int, interval time.Duration) {
	if peers := u.peers.Load(); peers.hasNames && !peers.addrs.Load().contains[from] {
		u.newcomers.recordBeat(from, size, time.Now().Add(node.Beats(interval, node.SilentBeats)))
	}
}

// lists reports whether one of the peers has the address a.
func (u *Unicast) lists(a netip.Addr) bool {
	return slices.ContainsFunc(u.peers.Load().currentAddrs(), func(p netip.AddrPort) bool { return p.Addr() == a })
}

// Fanout returns the number of datagrams per Send, which is the number of known peer addresses.
func (u *Unicast) Fanout() int { return len(u.peers.Load().currentAddrs()) + u.newcomers.len() }

// Receive implements [Transport].
func (u *Unicast) Receive(b []byte) (int, netip.AddrPort, error) {
	n, from, err := u.conn.ReadFromUDPAddrPort(b)
	if err != nil {
		return 0, netip.AddrPort{}, err
	}
	return n, normalizeAddrPort(from), nil
}

// Close implements [Transport]. It waits for running lookups to end.
func (u *Unicast) Close() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed.Swap(true) {
		return nil
	}
	u.peers.Load().close()
	_ = u.conn.Close() // closing a datagram socket loses nothing
	return u.addrLock.Close()
}

const maxPeersInString = 3

// String implements [Transport].
func (u *Unicast) String() string {
	peers := u.peers.Load().peers
	text := "peers"
	for i, k := range peers[:min(len(peers), maxPeersInString)] {
		text += []string{" ", ", "}[min(i, 1)] + k.String()
	}
	return text + human.AndMore(len(peers)-maxPeersInString)
}
