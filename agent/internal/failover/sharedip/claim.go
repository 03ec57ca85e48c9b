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
	Standby           // only if no host is ready: draining, a port is not open, or cannot serve
	Leaving           // acquires nothing; keeps only the addresses that no other host wants
)

// Claim is a host's announcement about the shared addresses. Its JSON keys are part of the
// protocol; see [Report].
type Claim struct {
	ID    node.ID      `json:"ID"`
	Will  Readiness    `json:"Will"`
	Hears uint16       `json:"Hears"` // number of live peers a moment ago
	Able  []netip.Addr `json:"Able"`  // addresses that the host could hold
	Holds []netip.Addr `json:"Holds"` // the subset that it holds

	// Older versions omit the remaining fields. The election ignores them and uses only Will, so
	// that all versions agree on its result.
	CannotServe bool `json:"CannotServe"` // it reaches no member, or is cut off from the clients
	LinkReport
}

// LinkReport is a host's view of the links that have its shared addresses; see linkMonitor.
type LinkReport struct {
	Connected bool         `json:"Connected"` // other hosts reply to it on all of them
	OwnAddrs  []netip.Addr `json:"OwnAddrs"`  // one per link
	Witnesses []netip.Addr `json:"Witnesses"` // third hosts that it knows there
}

func (c Claim) sharesWith(o Claim) bool {
	return slices.ContainsFunc(c.Able, func(a netip.Addr) bool { return slices.Contains(o.Able, a) })
}

func (c Claim) holds(a netip.Addr) bool { return slices.Contains(c.Holds, a) }

func (c Claim) wants(a netip.Addr) bool { return c.Will < Leaving && slices.Contains(c.Able, a) }

// A claim is encoded as a version 1 note of package farmstore with a single record, of a kind that
// package farmstore skips:
//
//	1, 16, remaining length (2), readiness, peer count (2), number of addresses,
//	and for each address: 1 if held or else 0, address (16)
//
// If any of it is nonzero, this follows:
//
//	flags (1 cannot serve, 2 connected), number of own addresses, number of witnesses,
//	and the addresses (16 each)
//
// Readers ignore trailing bytes.
var noteHeader = []byte{1, 16}

const (
	fixedSize   = 8
	addressSize = 17

	flagCannotServe = 1
	flagConnected   = 2
)

// IsNote reports whether a gossip note holds a claim.
func IsNote(b []byte) bool { return bytes.HasPrefix(b, noteHeader) }

func (c Claim) marshal() []byte {
	b := append(slices.Clone(noteHeader), 0, 0)
	b = binary.BigEndian.AppendUint16(append(b, byte(c.Will)), c.Hears)
	b = append(b, byte(len(c.Able)))
	for _, a := range c.Able {
		held, address := byte(0), a.As16()
		if c.holds(a) {
			held = 1
		}
		b = append(append(b, held), address[:]...)
	}
	b = c.appendExtension(b)
	binary.BigEndian.PutUint16(b[2:], uint16(len(b)-4))
	return b
}

func (c Claim) appendExtension(b []byte) []byte {
	own := c.OwnAddrs[:min(len(c.OwnAddrs), maxWitnesses)]
	witnesses := c.Witnesses[:min(len(c.Witnesses), maxWitnesses)]
	header := [3]byte{0, byte(len(own)), byte(len(witnesses))}
	if c.CannotServe {
		header[0] |= flagCannotServe
	}
	if c.Connected {
		header[0] |= flagConnected
	}
	if header == [3]byte{} {
		return b
	}
	b = append(b, header[:]...)
	for _, a := range slices.Concat(own, witnesses) {
		address := a.As16()
		b = append(b, address[:]...)
	}
	return b
}

// parseExtension ignores an extension that is missing or truncated.
func (c *Claim) parseExtension(b []byte) {
	if len(b) < 3 || len(b) < 3+16*(int(b[1])+int(b[2])) {
		return
	}
	c.CannotServe, c.Connected = b[0]&flagCannotServe != 0, b[0]&flagConnected != 0
	parse := func(b []byte, n byte) (all []netip.Addr) {
		for i := range min(int(n), maxWitnesses) {
			all = append(all, netip.AddrFrom16([16]byte(b[16*i:])).Unmap())
		}
		return all
	}
	c.OwnAddrs, c.Witnesses = parse(b[3:], b[1]), parse(b[3+16*int(b[1]):], b[2])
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
	c.parseExtension(b[fixedSize+addressSize*int(b[7]):])
	return c, nil
}
