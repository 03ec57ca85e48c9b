package gossip

import (
	"cmp"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
)

// Transport carries datagrams to the other agents, be it all who listen at one [Destination] or a list of them, and brings
// theirs. What is sent may get lost, come twice or out of order, and it may come back to its sender.
// gossiptest.TestTransport checks what is promised here.
//
// Send may be called by several goroutines at the same time, and so may Send, Receive and Close.
//
// One that sends a datagram to each of the others by itself has a method Fanout besides, which says how many one Send
// sends: beats become more seldom then, so that large clusters do not send more than they should.
type Transport interface {
	// Send hands one datagram to the network. An error says that it cannot have left this host; the next one may.
	// After Close it is net.ErrClosed.
	Send(b []byte) error
	// Receive waits for a datagram, copies it into b and returns its length and where it came from. What is longer than b is
	// cut. After Close the error is net.ErrClosed; after any other one it may be called again.
	Receive(b []byte) (n int, from netip.AddrPort, err error)
	// Close ends the transport and wakes Receive. Closing twice is no error.
	Close() error
	// String returns where beats go, as people write it: "239.255.221.20:4445,1".
	String() string
}

// Copies sends a datagram to each destination by itself, for a [Transport] without a group. It may be used by several
// goroutines at the same time.
type Copies struct {
	// Whom is who has the destinations, in the plural, for the log: "peers". Required.
	Whom string
	// Log takes when some of them cannot be sent to, and when all can be again. Required.
	Log *slog.Logger

	partialFailure atomic.Bool // some cannot be sent to, which was said
}

// Send sends to all of them. It is an error if that works for none.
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
