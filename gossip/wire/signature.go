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
	encodedMACLen    = 22 // characters that they make
	// maxSignatureLen is how long a proof is at most: two numbers below MaxCounter have 15 digits.
	maxSignatureLen = len("v1 255 ") + 2*len("281474976710655 ") + encodedMACLen
	// maxPooledInputSize is up to how many bytes the memory of a MAC's input is kept for the next.
	maxPooledInputSize = 16 << 10
)

// Why a proof does not hold, beside that its key is not held.
var (
	errNoSignature        = errors.New("missing signature")
	errMalformedSignature = errors.New("malformed signature: want one line: v1 key boot sequence mac")
	errInvalidSignature   = errors.New("invalid signature: the sender's key has a different secret, " +
		"or the message was modified in transit")
)

// Claim is what one agent says to another in the fields of a hop, and on which request. A field that is missing and one
// that is empty are the same.
type Claim struct {
	Response bool    // the fields are those of a response
	Sender   node.ID // who says it: of a request the agent that hands it on, of a response the one that answers

	// Boot and Sequence are those of the sender's latest beat. Whoever checks a proof takes them from there.
	Boot, Sequence uint64

	Method, Target []byte // of the request, as they stand in its first line on the hop; for a response as well
	Hop, Limit     []byte // what the fields of a request say
	Load, Refused  []byte // and those of a response
}

// AppendProof appends the line that proves to who has the same keys that the sender made the claim: "v1", the number of the
// key, boot, sequence, and the MAC, with a blank between them. It appends nothing if [Keyring.Sealing] is 0.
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

// CheckProof returns boot and sequence of a line that proves the claim, whose own it does not read; that they are fresh is
// for the caller to judge. Else the error says in one sentence why the claim is not believed.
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

// signature is what a line says.
type signature struct {
	key            uint8
	boot, sequence uint64
	mac            string
}

// parseSignature reads what AppendProof writes, and nothing else.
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

// parseCanonicalUint reads a number that is written in the one way there is.
func parseCanonicalUint(s string, limit uint64) (uint64, bool) {
	n, err := strconv.ParseUint(s, 10, 64)
	return n, err == nil && n <= limit && (s[0] != '0' || len(s) == 1)
}

// signer has what it takes to make a MAC. One goroutine uses it at a time.
type signer struct {
	mac   hash.Hash
	input []byte
	sum   [sha256.Size]byte
}

// computeMAC returns the MAC of a claim, in characters.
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

// appendClaim appends the input of the MAC. No two claims have the same: what has no fixed length has it said before.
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
