package wire

import (
	"encoding/binary"
	"fmt"
	"slices"

	"backhand/gossip/node"
)

// MaxNote is the maximum payload of a note in bytes. It fits into one encrypted datagram.
const MaxNote = 1024

// Note is a message from one agent to all others, separate from its beats.
type Note struct {
	ID       node.ID // the sender
	Boot     uint64  // as in the sender's beats
	Sequence uint64  // notes since Boot, from 1
	Key      uint8   // number of the key that encrypted it, or 0; ignored by AppendNote
	Payload  []byte  // 1 to MaxNote bytes; not validated
}

// IsNote reports whether a datagram has the note flag. It does not validate or authenticate b.
func IsNote(b []byte) bool { return len(b) > flagsOffset && b[flagsOffset]&noteFlag != 0 }

// AppendNote appends a note's datagram of at most [MaxDatagram] bytes to dst, encrypted if keys
// require it. keys, if not nil, must belong to the same cluster. On error, dst is returned
// unchanged.
func AppendNote(dst []byte, n *Note, cluster Hash, keys *Keyring) ([]byte, error) {
	switch {
	case n.ID.IsZero():
		return dst, fmt.Errorf("note: missing node id")
	case n.Boot >= MaxCounter || n.Sequence == 0 || n.Sequence >= MaxCounter:
		return dst, fmt.Errorf("note: boot %d or sequence %d is out of bounds", n.Boot, n.Sequence)
	case len(n.Payload) == 0 || len(n.Payload) > MaxNote:
		return dst, fmt.Errorf("note: the payload has %d bytes, want 1 to %d", len(n.Payload), MaxNote)
	}
	key := keys.Sealing()
	if key != 0 && keys.clusterHash != cluster {
		return dst, fmt.Errorf("note: the keys belong to a different cluster, %q", keys.cluster)
	}
	dst = slices.Grow(dst, bufferSize) // so that the appends below do not reallocate
	b := appendHeader(dst[len(dst):], cluster, key)
	b[flagsOffset] |= noteFlag
	if key != 0 {
		b = append(b, make([]byte, nonceSize)...)
	}
	be := binary.BigEndian
	b = append(b, 0) // an invalid part number for a beat
	b = append(b, n.ID[:]...)
	b = be.AppendUint64(b, n.Boot)
	b = be.AppendUint64(b, n.Sequence)
	b = be.AppendUint16(b, uint16(len(n.Payload)))
	b = append(b, n.Payload...)
	if key != 0 {
		b = keys.encrypt(b)
	}
	return append(dst, b...), nil
}

// ParseNote decodes one datagram into n, with the same checks, order and errors as Parse. n.Payload
// aliases b or the parser's buffer, and is valid until b changes or the next datagram is parsed.
func (p *Parser) ParseNote(b []byte, keys *Keyring, n *Note) error {
	header, body, key, err := p.extractBody(b, keys)
	switch {
	case err != nil:
		return err
	case header[flagsOffset]&noteFlag == 0:
		return malformedError("beat in place of a note")
	}
	r := reader{b: body}
	first := r.u8()
	*n = Note{Key: key}
	copy(n.ID[:], r.readBytes(len(n.ID)))
	n.Boot, n.Sequence = r.u64(), r.u64()
	n.Payload = r.readBytes(int(r.u16()))
	switch {
	case !r.ok():
	case first != 0:
		r.fail("note that begins like a beat")
	case n.ID.IsZero():
		r.fail("node id of a note")
	case n.Boot >= MaxCounter || n.Sequence == 0 || n.Sequence >= MaxCounter:
		r.fail("boot or sequence of a note")
	case len(n.Payload) == 0 || len(n.Payload) > MaxNote:
		r.fail("payload length of a note")
	}
	return r.err()
}
