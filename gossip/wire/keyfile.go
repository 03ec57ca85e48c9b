package wire

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// MaxKeyFile is the maximum size of a key file in bytes.
const MaxKeyFile = 64 << 10

const (
	receiveOnlyWord  = "receive-only"
	maxKeyFileErrors = 20 // a file with more is probably not a key file
)

// ErrNoKey is returned by [ParseKeys] and [NewKeyring] if there are no keys, so that a missing line
// cannot silently disable encryption.
var ErrNoKey = errors.New("no key found; create one with backhand keygen")

// LineError is an error on one line of a key file.
type LineError struct {
	Line int // counted from 1
	Err  error
}

// Error returns the message, prefixed with the line number.
func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }

// Unwrap returns the underlying error.
func (e *LineError) Unwrap() error { return e.Err }

// Key is a secret shared by a cluster's nodes, with the number by which beats refer to it.
// Formatting and marshaling omit the secret; only [Key.Line] reveals it.
type Key struct {
	ID          uint8 // from 1
	Secret      [32]byte
	ReceiveOnly bool // only decrypts; for a new key until all nodes have it
}

// NewKey returns a key with a new random secret.
func NewKey(id uint8) Key {
	k := Key{ID: id}
	_, _ = rand.Read(k.Secret[:]) // crashes rather than return an error
	return k
}

// Line returns the key as a line of the key file, including the secret, without a newline.
func (k Key) Line() string {
	line := strconv.Itoa(int(k.ID)) + " " + base64.StdEncoding.EncodeToString(k.Secret[:])
	if k.ReceiveOnly {
		line += " " + receiveOnlyWord
	}
	return line
}

// Format implements [fmt.Formatter]. It omits the secret for every verb.
func (k Key) Format(f fmt.State, _ rune) { _, _ = fmt.Fprintf(f, "key %d", k.ID) }

// MarshalText returns the key's number without the secret.
func (k Key) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "key %d", k.ID), nil }

// ParseKeys parses a key file. Each line has a key number from 1 to 255, 32 bytes in base64 and
// optionally the word receive-only, separated by spaces. A # starts a comment. There must be 1 to
// [node.MaxKeys] keys, with distinct numbers and secrets.
//
// The error joins one *[LineError] per problem (see [errors.Join]). It never quotes the file,
// because any word could be a misplaced secret.
func ParseKeys(text []byte) ([]Key, error) {
	if len(text) > MaxKeyFile {
		return nil, fmt.Errorf("the key file is larger than %d bytes", MaxKeyFile)
	}
	var (
		keys   []Key
		errs   []error
		number int
	)
	for line := range bytes.Lines(human.Decode(text)) {
		number++
		line, _, _ = bytes.Cut(line, []byte{'#'})
		words := bytes.Fields(line)
		if len(words) == 0 {
			continue
		}
		key, err := parseKey(words)
		if err == nil {
			err = key.validateAgainst(keys)
		}
		if err == nil {
			keys = append(keys, key)
			continue
		}
		if len(errs) == maxKeyFileErrors {
			errs = append(errs, &LineError{
				number,
				errors.New("too many errors; this is probably not a key file"),
			})
			break
		}
		errs = append(errs, &LineError{number, err})
	}
	switch {
	case errs != nil:
		return nil, errors.Join(errs...)
	case keys == nil:
		return nil, ErrNoKey
	}
	return keys, nil
}

// parseKey parses the fields of one line. words must not be empty.
func parseKey(words [][]byte) (Key, error) {
	id, err := strconv.ParseUint(string(words[0]), 10, 8)
	if err != nil || id == 0 {
		return Key{}, errors.New("the line must start with a key number from 1 to 255")
	}
	key := Key{ID: uint8(id)}
	if len(words) == 1 {
		return Key{}, fmt.Errorf("key %d has no secret: want 32 bytes in base64, "+
			"as written by backhand keygen", id)
	}
	// Quotes are not base64 characters, so they are safe to trim.
	secret, err := base64.StdEncoding.Strict().DecodeString(strings.Trim(string(words[1]), `"'“”‘’`))
	if err != nil || len(secret) != len(key.Secret) {
		return Key{}, fmt.Errorf("the secret of key %d is not 32 bytes in base64: "+
			"copy the whole secret, or create a new one with backhand keygen", id)
	}
	copy(key.Secret[:], secret)
	switch {
	case len(words) == 2:
	case len(words) == 3 && strings.EqualFold(strings.ReplaceAll(string(words[2]), "_", "-"), receiveOnlyWord):
		key.ReceiveOnly = true
	default:
		return Key{}, fmt.Errorf("unexpected text after the secret of key %d: only %s is allowed",
			id, receiveOnlyWord)
	}
	return key, nil
}

// validateAgainst returns an error if k is invalid or conflicts with the other keys.
func (k Key) validateAgainst(others []Key) error {
	switch {
	case k.ID == 0:
		return errors.New("the key number must be from 1 to 255")
	case k.Secret == [32]byte{}:
		return fmt.Errorf("the secret of key %d is all zeros: create one with backhand keygen", k.ID)
	case len(others) >= node.MaxKeys:
		return fmt.Errorf("key %d exceeds the limit of %d keys: remove keys that no node uses",
			k.ID, node.MaxKeys)
	}
	for _, other := range others {
		switch {
		case other.ID == k.ID:
			return fmt.Errorf("duplicate key %d: give the newer key a different number", k.ID)
		case other.Secret == k.Secret:
			return fmt.Errorf("key %d has the same secret as key %d: "+
				"create a new one with backhand keygen", k.ID, other.ID)
		}
	}
	return nil
}
