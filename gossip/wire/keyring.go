package wire

import (
	"cmp"
	"crypto/cipher"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/crypto/blake2b"
	"golang.org/x/crypto/chacha20poly1305"

	"backhand/gossip/node"
)

// Mode controls how an agent uses its keys. The modes let a running cluster enable encryption in
// steps, one host at a time, without losing beats.
type Mode uint8

// Modes, in rollout order. The zero value is invalid.
const (
	ReceiveOnly Mode = iota + 1 // sends unencrypted and unsigned, but can decrypt beats
	Permissive                  // encrypts and signs, but still accepts unencrypted beats
	Enforce                     // accepts only encrypted beats
)

// String returns the mode's name in the configuration file.
func (m Mode) String() string {
	switch m {
	case ReceiveOnly:
		return "receive-only"
	case Permissive:
		return "permissive"
	case Enforce:
		return "enforce"
	}
	return "unknown"
}

// ParseMode parses a mode's name.
func ParseMode(s string) (Mode, error) {
	for m := ReceiveOnly; m <= Enforce; m++ {
		if s == m.String() {
			return m, nil
		}
	}
	return 0, fmt.Errorf("invalid key mode %q: want receive-only, permissive or enforce", s)
}

// Keyring holds the derived keys of one cluster. It is immutable and safe for concurrent use. A nil
// Keyring has no keys and no mode: it encrypts and signs nothing, and cannot decrypt beats.
type Keyring struct {
	cluster     string
	clusterHash Hash
	mode        Mode
	keys        []*derivedKeys // sorted by number
	primary     *derivedKeys   // encrypts and signs; nil if all keys are receive-only
	marks       []node.KeyMark
	fillNonce   func([]byte)
}

// derivedKeys holds the independent subkeys of one Key. The secret itself is not retained.
type derivedKeys struct {
	id            uint8
	beatCipher    cipher.AEAD
	macKey        []byte // for signatures of version 1
	quickMACKey   []byte // for version 2
	memberlistKey []byte
	channelKey    []byte
	tlsSeed       []byte
}

// NewKeyring returns a keyring for the named cluster, with at most [node.MaxKeys] distinctly
// numbered keys. The highest-numbered key that is not receive-only encrypts; one is required unless
// the mode is [ReceiveOnly].
func NewKeyring(cluster string, keys []Key, mode Mode) (*Keyring, error) {
	switch {
	case cluster == "":
		return nil, errors.New("keyring: missing cluster name")
	case mode < ReceiveOnly || mode > Enforce:
		return nil, fmt.Errorf("keyring: invalid mode %d", mode)
	case len(keys) == 0:
		return nil, fmt.Errorf("keyring: %w", ErrNoKey)
	}
	k := &Keyring{cluster: cluster, clusterHash: HashCluster(cluster), mode: mode, fillNonce: randomNonce}
	keys = slices.SortedFunc(slices.Values(keys), func(a, b Key) int { return cmp.Compare(a.ID, b.ID) })
	for i, key := range keys {
		if err := key.validateAgainst(keys[:i]); err != nil {
			return nil, fmt.Errorf("keyring: %w", err)
		}
		rk, mark, err := deriveKeys(key, cluster)
		if err != nil {
			return nil, fmt.Errorf("keyring: key %d: %w", key.ID, err)
		}
		k.keys, k.marks = append(k.keys, rk), append(k.marks, mark)
		if !key.ReceiveOnly {
			k.primary = rk
		}
	}
	if k.primary == nil && mode != ReceiveOnly {
		return nil, fmt.Errorf("keyring: all keys are receive-only, but mode %v needs a key to "+
			"send with: remove receive-only from a key that all nodes have", mode)
	}
	return k, nil
}

// deriveKeys derives one subkey per purpose with HKDF-SHA256 (RFC 5869), using the cluster name as
// the salt and the purpose as the info.
func deriveKeys(key Key, cluster string) (*derivedKeys, node.KeyMark, error) {
	var subkeys [7][]byte
	for i, want := range [...]struct {
		purpose string
		size    int
	}{
		{"backhand v1 beat", chacha20poly1305.KeySize},
		{"backhand v1 field", sha256.Size},
		{"backhand v1 memberlist", 32},
		{"backhand v1 mark", 4},
		{"backhand v1 channel", chacha20poly1305.KeySize},
		{"backhand v1 tls", ed25519.SeedSize},
		{"backhand v2 field", blake2b.Size256},
	} {
		var err error
		subkeys[i], err = hkdf.Key(sha256.New, key.Secret[:], []byte(cluster), want.purpose, want.size)
		if err != nil {
			return nil, node.KeyMark{}, err
		}
	}
	beat, err := chacha20poly1305.NewX(subkeys[0])
	if err != nil {
		return nil, node.KeyMark{}, err // only in FIPS 140-only mode, which lacks this cipher
	}
	rk := &derivedKeys{
		id: key.ID, beatCipher: beat, macKey: subkeys[1], memberlistKey: subkeys[2], channelKey: subkeys[4],
		tlsSeed: subkeys[5], quickMACKey: subkeys[6],
	}
	return rk, node.KeyMark{ID: key.ID, Mark: binary.BigEndian.Uint32(subkeys[3])}, nil
}

// randomNonce fills b with random bytes. [rand.Read] crashes rather than return an error.
func randomNonce(b []byte) { _, _ = rand.Read(b) }

// Mode returns the keyring's mode, or 0 for a nil keyring.
func (k *Keyring) Mode() Mode {
	if k == nil {
		return 0
	}
	return k.mode
}

// Newest returns the highest number of a key that is not receive-only, or 0 if there is none. That
// key encrypts, except in mode [ReceiveOnly].
func (k *Keyring) Newest() uint8 {
	if k == nil || k.primary == nil {
		return 0
	}
	return k.primary.id
}

// Sealing returns the number of the key that encrypts beats and signs hops, or 0 if none does.
func (k *Keyring) Sealing() uint8 {
	if k.Mode() == ReceiveOnly {
		return 0
	}
	return k.Newest()
}

// Held returns the fingerprints of all keys, sorted by number, for [node.Node.Keys]. The result is
// read-only. Two different secrets have the same fingerprint with a probability of 2^-32.
func (k *Keyring) Held() []node.KeyMark {
	if k == nil {
		return nil
	}
	return slices.Clip(k.marks)
}

// MemberlistKeys returns the 32-byte keys for memberlist: the primary key, or nil if all are
// receive-only, and all keys sorted by number. [Keyring.Sealing] decides whether to encrypt.
func (k *Keyring) MemberlistKeys() (primary []byte, all [][]byte) {
	if k == nil {
		return nil, nil
	}
	for _, key := range k.keys {
		all = append(all, slices.Clone(key.memberlistKey))
		if key == k.primary {
			primary = all[len(all)-1]
		}
	}
	return primary, all
}

// ChannelKey returns the 32-byte subkey of key id for the channel between agents. It returns nil if
// there is no such key or the mode is not [Enforce], since any sender could then pose as a node.
func (k *Keyring) ChannelKey(id uint8) []byte {
	if key := k.findKey(id); key != nil && k.mode == Enforce {
		return slices.Clone(key.channelKey)
	}
	return nil
}

// Format implements [fmt.Formatter]. It omits the secrets for every verb.
func (k *Keyring) Format(f fmt.State, _ rune) {
	if k == nil {
		_, _ = fmt.Fprint(f, "no keys")
		return
	}
	_, _ = fmt.Fprintf(f, "%d keys, mode %v, sending with key %d", len(k.keys), k.mode, k.Sealing())
}

// findKey returns the key with the given number, or nil.
func (k *Keyring) findKey(id uint8) *derivedKeys {
	if k == nil {
		return nil
	}
	for _, key := range k.keys {
		if key.id == id {
			return key
		}
	}
	return nil
}
