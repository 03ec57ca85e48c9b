package sharedip

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"

	"backhand/gossip/node"
)

// Readiness says how much a host's agent wants clients. Less is more.
type Readiness uint8

// The wills.
const (
	Ready   Readiness = iota
	Standby           // only if nobody is ready: it drains, or one of its ports is not open
	Leaving           // it takes nothing, and keeps what nobody else wants, for the requests under way
)

// Claim is what a host says about shared addresses.
type Claim struct {
	ID    node.ID
	Will  Readiness
	Hears uint16       // how many nodes it heard a moment ago
	Able  []netip.Addr // what it could hold
	Holds []netip.Addr // of those
}

func (c Claim) holds(a netip.Addr) bool { return slices.Contains(c.Holds, a) }

func (c Claim) wants(a netip.Addr) bool { return c.Will < Leaving && slices.Contains(c.Able, a) }

// A claim travels as a note of package farm's version 1 with one record, of a kind that this passes over, as released agents do:
//
//	1, 16, length of the rest (2), will, hears (2), number of addresses, and of each: 1 if it is held, address (16)
//
// A reader skips what follows.
var noteHeader = []byte{1, 16}

const (
	fixedSize   = 8
	addressSize = 17
)

// IsNote reports whether a note is for a [ClaimTable].
func IsNote(b []byte) bool { return bytes.HasPrefix(b, noteHeader) }

func (c Claim) marshal() []byte {
	b := binary.BigEndian.AppendUint16(slices.Clone(noteHeader), uint16(4+addressSize*len(c.Able)))
	b = binary.BigEndian.AppendUint16(append(b, byte(c.Will)), c.Hears)
	b = append(b, byte(len(c.Able)))
	for _, a := range c.Able {
		held, address := byte(0), a.As16()
		if c.holds(a) {
			held = 1
		}
		b = append(append(b, held), address[:]...)
	}
	return b
}

func parseNote(from node.ID, b []byte) (Claim, error) {
	if len(b) < fixedSize || len(b) < fixedSize+addressSize*int(b[7]) {
		return Claim{}, errors.New("truncated claim of shared addresses")
	}
	c := Claim{ID: from, Will: min(Readiness(b[4]), Leaving), Hears: binary.BigEndian.Uint16(b[5:])}
	for entry := range slices.Chunk(b[fixedSize:fixedSize+addressSize*int(b[7])], addressSize) {
		a := netip.AddrFrom16([16]byte(entry[1:])).Unmap()
		c.Able = append(c.Able, a)
		if entry[0]&1 != 0 {
			c.Holds = append(c.Holds, a)
		}
	}
	return c, nil
}
