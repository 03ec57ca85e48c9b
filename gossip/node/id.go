package node

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
)

// ID identifies a node for the lifetime of its state directory. It is random, because addresses and
// host names can move between hosts.
type ID [16]byte

// NewID returns a fresh random ID.
func NewID() ID {
	var id ID
	_, _ = rand.Read(id[:]) // documented never to fail
	return id
}

// ParseID parses the form that [ID.String] returns.
func ParseID(s string) (ID, error) {
	var id ID
	if len(s) == 2*len(id) { // check first: Decode would overrun id
		if _, err := hex.Decode(id[:], []byte(s)); err == nil {
			return id, nil
		}
	}
	return ID{}, fmt.Errorf("node id %.64q: want 32 hexadecimal digits", s)
}

// String returns 32 lower-case hexadecimal digits.
func (id ID) String() string { return hex.EncodeToString(id[:]) }

// Short returns the first 8 digits, which suffice to tell nodes apart in messages.
func (id ID) Short() string { return hex.EncodeToString(id[:4]) }

// IsZero reports whether the ID was never set.
func (id ID) IsZero() bool { return id == ID{} }
