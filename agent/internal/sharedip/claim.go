package sharedip

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"

	"backhand/gossip/node"
)

// Readiness ranks how willing a host is to hold addresses. Lower values are preferred.
type Readiness uint8

// Readiness levels.
const (
	Ready   Readiness = iota
	Standby           // only if no host is ready: draining, or a port is not open
	Leaving           // acquires nothing; keeps unwanted addresses for in-flight requests
)

// Claim is a host's announcement about the shared addresses. Its field names are part of the
// protocol; see [Report].
type Claim struct {
	ID    node.ID
	Will  Readiness
	Hears uint16       // number of live peers a moment ago
	Able  []netip.Addr // addresses that the host could hold
	Holds []netip.Addr // the subset that it holds
}

func (c Claim) holds(a netip.Addr) bool { return slices.Contains(c.Holds, a) }

func (c Claim) wants(a netip.Addr) bool { return c.Will < Leaving && slices.Contains(c.Able, a) }

// A claim is encoded as a version 1 note of package farm with a single record, of a kind that
// package farm and released agents skip:
//
//	1, 16, remaining length (2), readiness, peer count (2), number of addresses,
//	and for each address: 1 if held or else 0, address (16)
//
// Readers ignore trailing bytes.
var noteHeader = []byte{1, 16}

const (
	fixedSize   = 8
	addressSize = 17
)

// IsNote reports whether a gossip note holds a claim.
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
