package gossip

import (
	"errors"
	"sync/atomic"
	"time"

	"backhand/gossip/pace"
	"backhand/gossip/wire"
)

// Reason is the reason for dropping a received datagram.
type Reason uint8

// Drop reasons, in the order in which they are checked. DropAddress and DropFull apply only to
// beats, DropStranger and DropFlood only to notes.
const (
	DropCIDR      Reason = iota // source address outside Config.Accept
	DropSize                    // too long or too short
	DropMagic                   // neither a beat nor a note
	DropVersion                 // unsupported protocol version
	DropCluster                 // from another cluster
	DropUnsealed                // unencrypted, but encryption is required
	DropSeal                    // encrypted with an unknown key
	DropForged                  // authentication failed: wrong secret, or modified in transit
	DropMalformed               // invalid format
	DropReplay                  // duplicate or out of date
	DropAddress                 // announces an address outside Config.Accept
	DropFull                    // the node table is full
	DropStranger                // a note from a node whose beats are not being received
	DropFlood                   // the node exceeded the rate limit for notes
	Reasons                     // the number of reasons
)

// String returns the reason's metric label.
func (r Reason) String() string {
	names := [Reasons]string{
		"cidr", "size", "magic", "version", "cluster", "unsealed", "seal", "forged", "malformed", "replay", "address", "full",
		"stranger", "flood",
	}
	if r >= Reasons {
		return "unknown"
	}
	return names[r]
}

// dropReasonFor maps an error from [wire.Parser.Parse] or [wire.Parser.ParseNote] to a Reason.
func dropReasonFor(err error) Reason {
	switch {
	case errors.Is(err, wire.ErrSize):
		return DropSize
	case errors.Is(err, wire.ErrMagic):
		return DropMagic
	case errors.Is(err, wire.ErrVersion):
		return DropVersion
	case errors.Is(err, wire.ErrCluster):
		return DropCluster
	case errors.Is(err, wire.ErrUnsealed):
		return DropUnsealed
	case errors.Is(err, wire.ErrSeal):
		return DropSeal
	case errors.Is(err, wire.ErrForged):
		return DropForged
	}
	return DropMalformed
}

// Counters holds a [Gossiper]'s totals since its creation.
type Counters struct {
	Sent          uint64          // datagrams sent, on all transports
	SendErrors    uint64          // datagrams that could not be sent
	Received      uint64          // datagrams received, including this node's own
	ReceiveErrors uint64          // failed calls of Transport.Receive
	Clones        uint64          // beats from another agent with this node's ID
	Dropped       [Reasons]uint64 // received datagrams that were dropped, by Reason
}

type counters struct {
	sent, sendErrors, received, receiveErrors, clones atomic.Uint64
	dropped                                           [Reasons]atomic.Uint64
}

func (c *counters) snapshot() Counters {
	out := Counters{
		Sent: c.sent.Load(), SendErrors: c.sendErrors.Load(), Received: c.received.Load(),
		ReceiveErrors: c.receiveErrors.Load(), Clones: c.clones.Load(),
	}
	for r := range out.Dropped {
		out.Dropped[r] = c.dropped[r].Load()
	}
	return out
}

// isDue allows one event per minute.
func isDue(t *pace.Throttle) bool {
	ok, _ := t.Allow(time.Now(), 1, time.Minute)
	return ok
}
