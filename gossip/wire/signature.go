package wire

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"math"
	"strconv"
	"strings"

	"backhand/gossip/node"
)

const (
	signatureVersion = 1
	macSize          = 16 // bytes of the MAC that are sent
	encodedMACLen    = 22 // their length in base64
	// maxSignatureLen allows 15 digits each for the boot and sequence numbers; see MaxCounter.
	maxSignatureLen = len("v1 255 ") + 2*len("281474976710655 ") + encodedMACLen
	// maxPooledInputSize is the largest MAC input buffer that is returned to the pool.
	maxPooledInputSize = 16 << 10
)

// Signature errors, other than an unknown key.
var (
	errNoSignature        = errors.New("missing signature")
	errMalformedSignature = errors.New("malformed signature: want one line: v1 key boot sequence mac")
	errInvalidSignature   = errors.New("invalid signature: the sender's key has a different secret, " +
		"or the message was modified in transit")
)

// Claim is the signed content of a hop: its headers and the request that they belong to. Missing
// and empty headers are equivalent.
type Claim struct {
	Response bool    // the headers belong to a response
	Sender   node.ID // the agent that sends the request or the response

	// Boot and Sequence identify the sender's latest beat. CheckProof takes them from the
	// signature.
	Boot, Sequence uint64

	Method, Target []byte // from the hop's request line; also set for a response
	Hop, Limit     []byte // values of the request's Backhand-* headers
	Load, Refused  []byte // values of the response's Backhand-* headers
}

// AppendProof appends the signature of c to dst: "v1", the key number, boot, sequence and MAC,
// separated by spaces. It appends nothing if [Keyring.Sealing] is 0.
func (k *Keyring) AppendProof(dst []byte, c *Claim) []byte {
	if k.Sealing() == 0 {
		return dst
	}
	dst = append(dst, "v1 "...)
	dst = append(strconv.AppendUint(dst, uint64(k.primary.id), 10), ' ')
	dst = append(strconv.AppendUint(dst, c.Boot, 10), ' ')
	dst = append(strconv.AppendUint(dst, c.Sequence, 10), ' ')
	mac := k.primary.computeMAC(k.cluster, c.Boot, c.Sequence, c)
	return append(dst, mac[:]...)
}

// CheckProof verifies that line is a signature of c, ignoring c.Boot and c.Sequence. It returns the
// signed boot and sequence numbers, whose freshness the caller must check.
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
	want := key.computeMAC(k.cluster, p.boot, p.sequence, c)
	if subtle.ConstantTimeCompare(want[:], []byte(p.mac)) != 1 {
		return 0, 0, errInvalidSignature
	}
	return p.boot, p.sequence, nil
}

// signature is a parsed signature header.
type signature struct {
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
	p.key, p.mac = uint8(number), mac
	var ok2, ok3 bool
	p.boot, ok2 = parseCanonicalUint(boot, MaxCounter-1)
	p.sequence, ok3 = parseCanonicalUint(sequence, MaxCounter-1)
	return p, version == "v1" && ok1 && ok2 && ok3 && p.key != 0 && len(mac) == encodedMACLen
}

// parseCanonicalUint parses a decimal number of at most limit, without a sign or leading zeros.
func parseCanonicalUint(s string, limit uint64) (uint64, bool) {
	n, err := strconv.ParseUint(s, 10, 64)
	return n, err == nil && n <= limit && (s[0] != '0' || len(s) == 1)
}

// signer holds the reusable state for computing a MAC. It is not safe for concurrent use.
type signer struct {
	mac   hash.Hash
	input []byte
	sum   [sha256.Size]byte
}

// computeMAC returns the base64-encoded MAC of a claim.
func (k *derivedKeys) computeMAC(cluster string, boot, sequence uint64, c *Claim) (text [encodedMACLen]byte) {
	p, ok := k.signers.Get().(*signer)
	if !ok {
		p = &signer{mac: hmac.New(sha256.New, k.macKey)}
	}
	p.input = appendClaim(p.input[:0], cluster, k.id, boot, sequence, c)
	p.mac.Reset()
	_, _ = p.mac.Write(p.input) // never fails: see package hash
	base64.RawURLEncoding.Encode(text[:], p.mac.Sum(p.sum[:0])[:macSize])
	if cap(p.input) <= maxPooledInputSize {
		k.signers.Put(p)
	}
	return text
}

// appendClaim appends the MAC's input. Length prefixes make the encoding unambiguous.
func appendClaim(b []byte, cluster string, key uint8, boot, sequence uint64, c *Claim) []byte {
	be := binary.BigEndian
	b = append(b, signatureVersion, bitIf(c.Response, 1), key)
	b = append(b, c.Sender[:]...)
	b = be.AppendUint64(b, boot)
	b = be.AppendUint64(b, sequence)
	b = append(be.AppendUint32(b, uint32(len(cluster))), cluster...)
	for _, v := range [...][]byte{c.Method, c.Target, c.Hop, c.Limit, c.Load, c.Refused} {
		b = append(be.AppendUint32(b, uint32(len(v))), v...)
	}
	return b
}
