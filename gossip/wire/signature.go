package wire

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"golang.org/x/crypto/blake2b"

	"backhand/gossip/node"
)

const (
	macSize       = 16 // bytes of the MAC that are sent
	encodedMACLen = 22 // their length in base64
	// maxSignatureLen allows 15 digits each for the boot and sequence numbers; see MaxCounter.
	maxSignatureLen = len("v1 255 ") + 2*len("281474976710655 ") + encodedMACLen
)

// Signature errors, other than an unknown key.
var (
	errNoSignature        = errors.New("missing signature")
	errMalformedSignature = errors.New("malformed signature: want one line: version key boot sequence mac")
	errInvalidSignature   = errors.New("invalid signature: the sender's key has a different secret, " +
		"or the message was modified in transit")
)

// Claim is the signed content of a hop: its headers and the request that they belong to. Missing
// and empty headers are equivalent.
type Claim struct {
	Response bool    // the headers belong to a response
	Sender   node.ID // the agent that sends the request or the response

	// Boot and Sequence identify the sender's latest beat, and Quick selects version 2 of the
	// signature. CheckProof takes all three from the signature.
	Boot, Sequence uint64
	Quick          bool

	Method, Target []byte // from the hop's request line; also set for a response
	Hop, Limit     []byte // values of the request's Backhand-* headers
	Load, Refused  []byte // values of the response's Backhand-* headers
}

// AppendProof appends the signature of c to dst: the version, key number, boot, sequence and MAC,
// separated by spaces. It appends nothing if [Keyring.Sealing] is 0.
func (k *Keyring) AppendProof(dst []byte, c *Claim) []byte {
	if k.Sealing() == 0 {
		return dst
	}
	dst = append(dst, 'v', '1'+bitIf(c.Quick, 1), ' ')
	dst = append(strconv.AppendUint(dst, uint64(k.primary.id), 10), ' ')
	dst = append(strconv.AppendUint(dst, c.Boot, 10), ' ')
	dst = append(strconv.AppendUint(dst, c.Sequence, 10), ' ')
	mac := k.primary.computeMAC(k.cluster, signature{isQuick: c.Quick, boot: c.Boot, sequence: c.Sequence}, c)
	return append(dst, mac[:]...)
}

// CheckProof verifies that line is a signature of c, in either version. It returns the signed boot
// and sequence numbers, whose freshness the caller must check.
func (k *Keyring) CheckProof(line string, c *Claim) (boot, sequence uint64, err error) {
	if line == "" {
		return 0, 0, errNoSignature
	}
	p, ok := parseSignature(line)
	if !ok {
		return 0, 0, errMalformedSignature
	}
	key := k.findKey(p.key)
	if key == nil {
		return 0, 0, fmt.Errorf("signed with key %d, which this agent does not have", p.key)
	}
	want := key.computeMAC(k.cluster, p, c)
	if subtle.ConstantTimeCompare(want[:], []byte(p.mac)) != 1 {
		return 0, 0, errInvalidSignature
	}
	return p.boot, p.sequence, nil
}

// signature is a parsed signature header.
type signature struct {
	isQuick        bool
	key            uint8
	boot, sequence uint64
	mac            string
}

// parseSignature accepts exactly the format that AppendProof writes.
func parseSignature(line string) (p signature, ok bool) {
	if len(line) > maxSignatureLen {
		return signature{}, false
	}
	version, rest, _ := strings.Cut(line, " ")
	key, rest, _ := strings.Cut(rest, " ")
	boot, rest, _ := strings.Cut(rest, " ")
	sequence, mac, _ := strings.Cut(rest, " ")
	number, ok1 := parseCanonicalUint(key, math.MaxUint8)
	p.isQuick, p.key, p.mac = version == "v2", uint8(number), mac
	var ok2, ok3 bool
	p.boot, ok2 = parseCanonicalUint(boot, MaxCounter-1)
	p.sequence, ok3 = parseCanonicalUint(sequence, MaxCounter-1)
	return p, (p.isQuick || version == "v1") && ok1 && ok2 && ok3 && p.key != 0 && len(mac) == encodedMACLen
}

// parseCanonicalUint parses a decimal number of at most limit, without a sign or leading zeros.
func parseCanonicalUint(s string, limit uint64) (uint64, bool) {
	n, err := strconv.ParseUint(s, 10, 64)
	return n, err == nil && n <= limit && (s[0] != '0' || len(s) == 1)
}

// computeMAC returns the base64-encoded MAC of a claim, for the version and the beat in p.
func (k *derivedKeys) computeMAC(cluster string, p signature, c *Claim) (text [encodedMACLen]byte) {
	var sum [blake2b.Size256]byte
	if p.isQuick {
		sum = k.sumV2(p, c)
	} else {
		sum = k.sumV1(cluster, p, c)
	}
	base64.RawURLEncoding.Encode(text[:], sum[:macSize])
	return text
}

// sumV2 hashes the key and the claim. The input is dense, because each 128 bytes cost one round of
// compression: a usual request takes two, and its response one.
func (k *derivedKeys) sumV2(p signature, c *Claim) [blake2b.Size256]byte {
	b := append(make([]byte, 0, 4*blake2b.BlockSize), k.quickMACKey...)
	b = append(append(b, bitIf(c.Response, 1), k.id), c.Sender[:]...)
	b = binary.AppendUvarint(binary.AppendUvarint(b, p.boot), p.sequence)
	for _, v := range [...]*[]byte{&c.Method, &c.Target, &c.Hop, &c.Limit, &c.Load, &c.Refused} {
		b = append(binary.AppendUvarint(b, uint64(len(*v))), *v...)
	}
	return blake2b.Sum256(b)
}

func (k *derivedKeys) sumV1(cluster string, p signature, c *Claim) [sha256.Size]byte {
	be := binary.BigEndian
	b := append(make([]byte, 0, 256), 1, bitIf(c.Response, 1), k.id)
	b = be.AppendUint64(be.AppendUint64(append(b, c.Sender[:]...), p.boot), p.sequence)
	b = append(be.AppendUint32(b, uint32(len(cluster))), cluster...)
	for _, v := range [...][]byte{c.Method, c.Target, c.Hop, c.Limit, c.Load, c.Refused} {
		b = append(be.AppendUint32(b, uint32(len(v))), v...)
	}
	mac := hmac.New(sha256.New, k.macKey)
	_, _ = mac.Write(b) // never fails: see package hash
	return [sha256.Size]byte(mac.Sum(b[:0]))
}
