package kinds

import (
	"bytes"
	"errors"
	"math"
	"slices"

	"golang.org/x/crypto/cryptobyte"

	"backhand/gossip/text/human"
	"backhand/gossip/wire"
)

// A note is a version 1 note of package farmstore with a single record, of a type that it skips.
// After a two-byte length, the record has a list of entries with a length of two bytes, and may grow.
// An entry has:
//
//	farm, site, name and member, each with a length of one byte
//	flags (1 byte), of which the lowest says that the kind is common
//	the four fields of Times (4 bytes each, IEEE 754)
var noteHeader = []byte{1, 96}

const (
	noteRoom     = wire.MaxNote - 2 - 2 - 2
	maxTextBytes = 200
	// maxSum keeps a peer's sums, and their squares, finite.
	maxSum = 1e12
)

var errMalformedNote = errors.New("malformed note about the kinds of pages")

// IsNote reports whether a gossip note is for this package.
func IsNote(b []byte) bool { return bytes.HasPrefix(b, noteHeader) }

func (e *entry) texts() [4]*string { return [...]*string{&e.Farm, &e.Site, &e.Name, &e.member} }

func (e *entry) sums() [4]*float64 { return [...]*float64{&e.Count, &e.Seconds, &e.Logs, &e.Squares} }

// size returns the length of e's encoding.
func (e *entry) size() int {
	n := 1 + 4*len(e.sums())
	for _, text := range e.texts() {
		n += 1 + min(len(*text), maxTextBytes)
	}
	return n
}

// marshalNotes returns as many notes as the entries need.
func marshalNotes(all []entry) (notes [][]byte) {
	for len(all) > 0 {
		b := cryptobyte.NewBuilder(slices.Clone(noteHeader))
		b.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) {
			b.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) {
				for room := noteRoom; len(all) > 0 && all[0].size() <= room; all = all[1:] {
					room -= all[0].size()
					all[0].marshal(b)
				}
			})
		})
		notes = append(notes, b.BytesOrPanic()) // all lengths are limited
	}
	return notes
}

func (e *entry) marshal(b *cryptobyte.Builder) {
	for _, text := range e.texts() {
		b.AddUint8LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes([]byte(*text)[:min(len(*text), maxTextBytes)]) })
	}
	var flags uint8
	if e.isCommon {
		flags = 1
	}
	b.AddUint8(flags)
	for _, sum := range e.sums() {
		b.AddUint32(math.Float32bits(float32(*sum)))
	}
}

func parseNote(b []byte) (all []entry, err error) {
	var record, list cryptobyte.String
	s := cryptobyte.String(b)
	if !s.Skip(len(noteHeader)) || !s.ReadUint16LengthPrefixed(&record) || !record.ReadUint16LengthPrefixed(&list) {
		return nil, errMalformedNote
	}
	for !list.Empty() {
		var e entry
		if !e.parse(&list) {
			return nil, errMalformedNote
		}
		all = append(all, e)
	}
	return all, nil
}

func (e *entry) parse(s *cryptobyte.String) bool {
	for _, text := range e.texts() {
		var raw cryptobyte.String
		if !s.ReadUint8LengthPrefixed(&raw) {
			return false
		}
		*text = human.Truncate(string(raw), maxTextBytes)
	}
	var flags uint8
	if !s.ReadUint8(&flags) {
		return false
	}
	e.isCommon = flags&1 != 0
	for _, sum := range e.sums() {
		var raw uint32
		if !s.ReadUint32(&raw) {
			return false
		}
		*sum = float64(math.Float32frombits(raw))
		if !(math.Abs(*sum) <= maxSum) { // also true for NaN
			return false
		}
	}
	return e.Count >= 1 && e.Seconds >= 0
}
