package gossip

import (
	"cmp"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
)

// Transport exchanges datagrams with other agents, through one [Destination] or a list of peers.
// Datagrams may be lost, duplicated, reordered or looped back to the sender.
// gossiptest.TestTransport checks this contract.
//
// Send may be called concurrently with itself, Receive and Close.
//
// A transport that sends a separate datagram to each peer also has a method Fanout() int, which
// returns the number of datagrams per Send. It is used to slow down beats in large clusters.
type Transport interface {
	// Send sends one datagram. An error means that it did not leave this host; later calls may
	// succeed. After Close, the error is net.ErrClosed.
	Send(b []byte) error
	// Receive waits for a datagram, copies it into b, truncating if necessary, and returns its
	// length and source. After Close, the error is net.ErrClosed; other errors are temporary.
	Receive(b []byte) (n int, from netip.AddrPort, err error)
	// Close closes the transport and unblocks Receive. Closing twice is not an error.
	Close() error
	// String returns the destination as it is configured, such as "239.255.221.20:4445,1".
	String() string
}

// Copies fans a datagram out to unicast destinations for a [Transport]. It is safe for concurrent
// use.
type Copies struct {
	// Whom names the destinations in log messages, in the plural: "peers". Required.
	Whom string
	// Log receives a message when sends to some destinations start or stop failing. Required.
	Log *slog.Logger

	partialFailure atomic.Bool // already logged
}

// Send sends b to every address in all. It returns an error only if every send fails.
func (c *Copies) Send(conn *net.UDPConn, b []byte, all []netip.AddrPort) error {
	failed := 0
	var firstErr error
	for _, to := range all {
		if _, err := conn.WriteToUDPAddrPort(b, to); err != nil {
			failed++
			firstErr = cmp.Or(firstErr, err)
		}
	}
	switch {
	case failed > 0 && failed == len(all):
		return firstErr
	case failed > 0 && c.partialFailure.CompareAndSwap(false, true):
		c.Log.Warn("cannot send beats to some "+c.Whom+"; retrying", c.Whom, failed, "of", len(all),
			"err", firstErr)
	case failed == 0 && c.partialFailure.CompareAndSwap(true, false):
		c.Log.Info("sending beats to all "+c.Whom+" again", c.Whom, len(all))
	}
	return nil
}
