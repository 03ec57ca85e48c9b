package proxy

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash"
	"strings"
	"sync"

	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/upstream/hop"
)

// signingMode is a stage in the rollout of signing keys to a cluster.
type signingMode int

const (
	receiveOnly signingMode = iota // does not sign; accepts unsigned messages
	permissive                     // signs; accepts unsigned messages
	enforce                        // signs; rejects unsigned messages
)

// testSigner is a Proof for tests. It signs all fields of a Claim (the signed parts of a
// message) with HMAC-SHA256 and a single key. Unlike real signatures, which are tied to heartbeats,
// its signatures never expire.
type testSigner struct {
	mode   signingMode
	states sync.Pool // of *macState
}

type macState struct {
	mac  hash.Hash
	text []byte
	sum  []byte
	line []byte
}

func newTestSigner(secret string, m signingMode) *testSigner {
	k := &testSigner{mode: m}
	k.states.New = func() any { return &macState{mac: hmac.New(sha256.New, []byte(secret))} }
	return k
}

func (k *testSigner) Append(dst []byte, c *Claim) []byte {
	if k.mode == receiveOnly {
		return dst
	}
	return k.sign(dst, c)
}

func (k *testSigner) sign(dst []byte, c *Claim) []byte {
	s := k.states.Get().(*macState)
	defer k.states.Put(s)
	s.text = append(s.text[:0], "request"...)
	if c.Response {
		s.text = append(s.text[:0], "response"...)
	}
	version := "v1 "
	if c.Quick {
		version = "v2 "
	}
	s.text = append(append(s.text, version...), c.Sender[:]...)
	for _, v := range [...][]byte{c.Method, c.Target, c.Hop, c.Limit, c.Load, c.Refused} {
		s.text = binary.BigEndian.AppendUint64(s.text, uint64(len(v)))
		s.text = append(s.text, v...)
	}
	s.mac.Reset()
	_, _ = s.mac.Write(s.text)
	s.sum = s.mac.Sum(s.sum[:0])
	return base64.RawURLEncoding.AppendEncode(append(dst, version...), s.sum)
}

var (
	errUnsigned = errors.New("missing signature")
	errForged   = errors.New("the proof is wrong")
)

func (k *testSigner) Check(line string, c *Claim) error {
	if line == "" {
		if k.mode == enforce {
			return errUnsigned
		}
		return nil
	}
	if len(line) > hop.MaxProofLen {
		panic("a proof that nobody has looked at")
	}
	s := k.states.Get().(*macState)
	defer k.states.Put(s)
	signed := *c
	signed.Quick = strings.HasPrefix(line, "v2 ")
	s.line = k.sign(s.line[:0], &signed)
	if line != headers.UnsafeString(s.line) {
		return errForged
	}
	return nil
}

func (k *testSigner) signature(c Claim) string { return string(k.sign(nil, &c)) }

// freshSigner is a Proof for tests that reports every signature as fresh, that is, newer than the
// sender's last known heartbeat.
type freshSigner struct{ *testSigner }

func (k freshSigner) Newer(line string, c *Claim) bool { return line != "" && k.Check(line, c) == nil }

func (*testSigner) Newer(string, *Claim) bool { return false }
