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
)

// MaxKeyFile is the most bytes a key file may have.
const MaxKeyFile = 64 << 10

const (
	receiveOnlyWord  = "receive-only"
	maxKeyFileErrors = 20 // of a file that are told; one that has more is something else
)

// ErrNoKey is the error of [ParseKeys] for a file without a key, and of [NewKeyring] without one: a cluster that should have
// keys must not run without for want of a line.
var ErrNoKey = errors.New("no key found; create one with backhand keygen")

// LineError is a mistake in a key file.
type LineError struct {
	Line int // counted from 1
	Err  error
}

// Error returns the mistake with its line.
func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }

// Unwrap returns the mistake without it.
func (e *LineError) Unwrap() error { return e.Err }

// Key is a secret that the nodes of a cluster share, with the number by which beats say which one they are sealed with.
// No verb and no encoder prints its secret; only [Key.Line] does.
type Key struct {
	ID          uint8 // from 1
	Secret      [32]byte
	ReceiveOnly bool // opens what others seal, and seals nothing: for a new key as long as not all nodes have it
}

// NewKey returns a key with a new random secret.
func NewKey(id uint8) Key {
	k := Key{ID: id}
	_, _ = rand.Read(k.Secret[:]) // ends the program rather than return an error
	return k
}

// Line returns the key as a line of the key file, secret and all, without the line's end.
func (k Key) Line() string {
	line := strconv.Itoa(int(k.ID)) + " " + base64.StdEncoding.EncodeToString(k.Secret[:])
	if k.ReceiveOnly {
		line += " " + receiveOnlyWord
	}
	return line
}

// Format keeps the secret out of logs, whatever the verb is.
func (k Key) Format(f fmt.State, _ rune) { _, _ = fmt.Fprintf(f, "key %d", k.ID) }

// MarshalText keeps it out of what is encoded.
func (k Key) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "key %d", k.ID), nil }

// ParseKeys reads a key file. A line has one key: its number from 1 to 255, 32 bytes in base64, and perhaps the word
// receive-only, with blanks between them. What follows a # is a comment. There are from 1 to [node.MaxKeys] keys, each with
// a number and a secret of its own.
//
// The error joins all mistakes (see [errors.Join]), each a *[LineError], and never says what stands there: any
// word of the file may be a secret in the wrong place.
func ParseKeys(text []byte) ([]Key, error) {
	if len(text) > MaxKeyFile {
		return nil, fmt.Errorf("the key file is larger than %d bytes", MaxKeyFile)
	}
	var (
		keys   []Key
		errs   []error
		number int
	)
	for line := range bytes.Lines(node.PlainText(text)) {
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

// parseKey reads the words of a line, of which there is at least one.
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
	secret, err := base64.StdEncoding.Strict().DecodeString(strings.Trim(string(words[1]), `"'“”‘’`)) // none is base64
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

// validateAgainst says what keeps the key from being used beside the others.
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
