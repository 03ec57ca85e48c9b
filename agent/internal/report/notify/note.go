package notify

import (
	"bytes"
	"errors"
	"slices"

	"golang.org/x/crypto/cryptobyte"
)

// A note is a version 1 note of package farmstore with a single record, of a type that it skips.
// After a two-byte length, the record has these fields, and may grow:
//
//	intent (1 byte), sequence (4), flaps (1), reported keys, current keys
//
// Each list of keys has a length of one byte, and four bytes per key.
var noteHeader = []byte{1, 64}

// maxKeys is the length of the longest list of keys.
const maxKeys = 63

// intent says how close an agent is to sending a message.
type intent uint8

const (
	idle intent = iota
	waiting
	sending
)

// record describes the last message that any agent has sent.
type record struct {
	Sequence uint32 `json:"sequence"`           // of two records, the higher one is newer
	Reported []key  `json:"reported,omitempty"` // empty after a recovery
	Flaps    uint8  `json:"flaps,omitempty"`    // incidents in a row that began soon after a recovery
}

type note struct {
	intent  intent
	record  record
	current []key
}

// IsNote reports whether a gossip note is for this package.
func IsNote(b []byte) bool { return bytes.HasPrefix(b, noteHeader) }

func (n note) marshal() []byte {
	b := cryptobyte.NewBuilder(slices.Clone(noteHeader))
	b.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) {
		b.AddUint8(uint8(n.intent))
		b.AddUint32(n.record.Sequence)
		b.AddUint8(n.record.Flaps)
		for _, keys := range [][]key{n.record.Reported, n.current} {
			b.AddUint8LengthPrefixed(func(b *cryptobyte.Builder) {
				for _, k := range keys[:min(len(keys), maxKeys)] {
					b.AddUint32(uint32(k))
				}
			})
		}
	})
	return b.BytesOrPanic() // maxKeys keeps the lengths in range
}

func parseNote(b []byte) (n note, _ error) {
	s := cryptobyte.String(b)
	var record cryptobyte.String
	ok := s.Skip(len(noteHeader)) && s.ReadUint16LengthPrefixed(&record) &&
		record.ReadUint8((*uint8)(&n.intent)) && record.ReadUint32(&n.record.Sequence) && record.ReadUint8(&n.record.Flaps) &&
		readKeys(&record, &n.record.Reported) && readKeys(&record, &n.current)
	if !ok {
		return note{}, errors.New("truncated notification state")
	}
	return n, nil
}

func readKeys(s *cryptobyte.String, keys *[]key) bool {
	var list cryptobyte.String
	if !s.ReadUint8LengthPrefixed(&list) {
		return false
	}
	for k := uint32(0); list.ReadUint32(&k); {
		*keys = append(*keys, key(k))
	}
	return list.Empty()
}
