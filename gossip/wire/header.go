package wire

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
)

// Limits and versions of the format.
const (
	// MaxDatagram is the maximum size of a datagram, including encryption. With the UDP and IP
	// headers, it fits IPv6's minimum MTU of 1280 (RFC 8200, section 5).
	MaxDatagram = 1200

	MaxParts   = 64 // datagrams per beat; equals node.MaxFarms, allowing one farm per part
	VersionMin = 1  // oldest supported format version
	VersionMax = 1  // newest supported version, which is the one sent
)

const (
	magic         = "BKHD"
	headerSize    = 16
	encryptedFlag = 1 << 0
	noteFlag      = 1 << 1

	// maxUnencryptedSize leaves room for the nonce and tag, so that any datagram can be encrypted.
	maxUnencryptedSize = MaxDatagram - nonceSize - tagSize
)

// Offsets of the header fields.
const (
	versionOffset = 4
	flagsOffset   = 5
	keyOffset     = 6
	lengthOffset  = 7
	clusterOffset = 8
)

// Errors from Parse match one of these with [errors.Is]. They are listed in the order of the
// checks, except that an invalid header length yields ErrMalformed before the encryption is
// checked.
var (
	ErrSize     = errors.New("beat is shorter than a header or longer than 1200 bytes")
	ErrMagic    = errors.New("datagram is not a beat")
	ErrVersion  = errors.New("beat has an unknown version")
	ErrCluster  = errors.New("beat is from another cluster")
	ErrUnsealed = errors.New("beat is not encrypted, but encryption is required")
	ErrSeal     = errors.New("beat is encrypted with a key that this agent does not have")
	ErrForged   = errors.New("beat failed authentication: the sender has a different key with " +
		"the same number, or the beat was modified in transit")
	ErrMalformed = errors.New("beat is malformed")
)

// malformedError describes a format violation. It matches [ErrMalformed] and never quotes input.
type malformedError string

func (m malformedError) Error() string        { return ErrMalformed.Error() + ": " + string(m) }
func (m malformedError) Is(target error) bool { return target == ErrMalformed }

// Hash identifies a cluster in the header: the first 8 bytes of the SHA-256 of its name.
type Hash [8]byte

// HashCluster returns the hash of a cluster's name.
func HashCluster(name string) Hash {
	sum := sha256.Sum256([]byte(name))
	return Hash(sum[:])
}

// appendHeader appends a header for the given key number, which is 0 for an unencrypted datagram.
func appendHeader(b []byte, cluster Hash, key uint8) []byte {
	b = append(b, magic...)
	b = append(b, VersionMax, bitIf(key != 0, encryptedFlag), key, headerSize)
	return append(b, cluster[:]...)
}

// KeyNumber returns the key number in the header of a beat for which [Parser.Parse] returned
// [ErrSeal] or [ErrForged].
func KeyNumber(beat []byte) uint8 { return beat[keyOffset] }

// cutHeader validates the header and splits it from the rest of the datagram.
func cutHeader(b []byte, cluster Hash) (header, rest []byte, err error) {
	switch {
	case len(b) < headerSize || len(b) > MaxDatagram:
		return nil, nil, ErrSize
	case binary.BigEndian.Uint32(b) != binary.BigEndian.Uint32([]byte(magic)):
		return nil, nil, ErrMagic
	case b[versionOffset] < VersionMin || b[versionOffset] > VersionMax:
		return nil, nil, ErrVersion
	case Hash(b[clusterOffset:headerSize]) != cluster:
		return nil, nil, ErrCluster
	case int(b[lengthOffset]) < headerSize || int(b[lengthOffset]) > len(b):
		return nil, nil, malformedError("header length")
	}
	return b[:b[lengthOffset]], b[b[lengthOffset]:], nil
}
