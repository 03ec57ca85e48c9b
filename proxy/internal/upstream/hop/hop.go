// Package hop defines the Backhand-* headers that agents exchange when one forwards a request to
// another (a hop), and the counters that they keep about hops.
package hop

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
)

// Headers that only agents exchange.
const (
	HeaderHop     = "Backhand-Hop"     // request: the sender, farm and client
	HeaderRefused = "Backhand-Refused" // response: the request was not processed

	// HeaderCause accompanies a refusal if the origin did receive the request: "closed", or the
	// label of an h1.Error. It only selects the client's error message, so it is not signed.
	HeaderCause = "Backhand-Cause"
)

// Values of Backhand-Refused.
const (
	RefusedOrigin = "origin" // 503: the origin is down
	RefusedBusy   = "busy"   // 503: the origin is too busy
	RefusedHop    = "hop"    // 421: the sender is not trusted

	// 502: the origin's response was ambiguous. A space and the label of an h1.Error follow.
	RefusedAmbiguous = "unclear"
)

// HeaderID carries the request ID, so that both agents log the same one. Older agents drop it and
// never send it. It is read only in a trusted hop and only labels the request, so it is not signed.
const HeaderID = "Backhand-Id"

// IdleTrailer follows the last chunk of a stream that the member's agent has ended because it was
// idle. The connection then closes without the final empty line, so the response is incomplete for
// agents of all versions. It only excuses that, so it is not signed.
const IdleTrailer = "Backhand-Idle: 1\r\n"

// HeaderKind tells the member's agent what the front knows about a request: "work", "stream",
// "pinned" or the last two. "last-resort" adds that the front knows of the failed health check, and
// "repeat" that the client has repeated the call at once. The header is read only in a trusted hop
// and grants no access, so it is not signed. Older agents drop it and never send it. Without it, the
// member reports its errors as load, so "work" is sent only for chains with byError.
const HeaderKind = "Backhand-Kind"

// HeaderReputation tells the member's agent how the client has behaved, because only the front sees
// all of its requests. It is absent for a regular. The header is read only in a trusted hop and
// only orders a queue, so it is not signed. Older agents drop it and never send it.
const HeaderReputation = "Backhand-Standing"

// The values of HeaderReputation.
const (
	ReputationStranger  = "stranger"
	ReputationRepeating = "repeating"
	// ReputationMayReload is a stranger to which the front can send the reload page. The member's
	// agent may return the request from its queue, with 503 and the reason "reload".
	ReputationMayReload = "stranger may-reload"
)

// HeaderLength carries a body's length beside chunked encoding, because HTTP/2 allows both a length
// and (unannounced) trailers, but hops use HTTP/1.1. A front with an HTTP/2 client sends "?", and
// an agent with an HTTP/2 origin responds with the length. Older agents drop the header. It never
// frames a message, so it is not signed.
const HeaderLength = "Backhand-Length"

// HeaderConnections accompanies a refusal if all connections to the origin were in use, and gives
// their limit. The front may then abort stalled downloads to free one. Older agents ignore the
// header. It is read only in a refusal, which is signed.
const HeaderConnections = "Backhand-Connections"

// HeaderProof carries a signature. Without keys, agents trust anyone at a node's address. With
// keys, the front signs its hop and limit, the member its load and refusal, and unsigned values are
// ignored.
const HeaderProof = "Backhand-Proof"

// HeaderOffer, with the value "v2", asks for a response with that version of the signature, which is
// quicker. Both versions are equally strong, so the header is not signed.
const HeaderOffer = "Backhand-Offer"

// IsQuickProof reports whether a value of HeaderProof has version 2.
func IsQuickProof(line []byte) bool { return bytes.HasPrefix(line, []byte("v2 ")) }

// MaxProofLen is twice the length of a current signature, in bytes.
const MaxProofLen = 128

// Info is the content of the Backhand-Hop header.
type Info struct {
	Sender node.ID
	Farm   string
	Client netip.Addr // as determined by the front; valid, without zone, IPv4 unmapped
	Proto  string     // the client's scheme: http or https
}

// Append appends the header's value.
func (h Info) Append(b []byte) []byte {
	b = append(b, "v1 "...)
	b = hex.AppendEncode(b, h.Sender[:])
	b = append(append(b, ' '), h.Farm...)
	b = h.Client.AppendTo(append(b, ' '))
	return append(append(b, ' '), h.Proto...)
}

// ErrMalformed reports a Backhand-Hop header with invalid syntax.
var ErrMalformed = errors.New("want one line: v1 sender farm client proto")

// ParseInfo parses a Backhand-Hop value. It accepts only the exact form that Append writes.
func ParseInfo(line string) (Info, error) {
	if len(line) > 256 {
		return Info{}, ErrMalformed
	}
	version, rest, _ := strings.Cut(line, " ")
	sender, rest, _ := strings.Cut(rest, " ")
	farm, rest, _ := strings.Cut(rest, " ")
	client, proto, ok := strings.Cut(rest, " ")
	if !ok || version != "v1" {
		return Info{}, ErrMalformed
	}
	id, err := node.ParseID(sender)
	if err != nil {
		return Info{}, err
	}
	addr, err := netip.ParseAddr(client)
	if err != nil {
		return Info{}, err
	}
	h := Info{Sender: id, Farm: farm, Client: addr}
	switch proto {
	case "http":
		h.Proto = "http"
	case "https":
		h.Proto = "https"
	default:
		return Info{}, fmt.Errorf("proto is %q, want http or https", proto)
	}
	switch {
	case !ValidFarm(h.Farm):
		return Info{}, fmt.Errorf("invalid farm name %q", h.Farm)
	case h.Client != headers.NormalizeAddr(h.Client):
		return Info{}, fmt.Errorf("client %v has a zone or is an IPv4-mapped IPv6 address", h.Client)
	}
	var canonical [64]byte // an IPv4 address has only one spelling
	if string(hex.AppendEncode(canonical[:0], id[:])) != sender || (addr.Is6() && string(addr.AppendTo(canonical[:0])) != client) {
		return Info{}, ErrMalformed
	}
	return h, nil
}

// ValidFarm reports whether a farm name can appear in the Backhand-Hop header.
func ValidFarm(name string) bool {
	if name == "" || len(name) > node.MaxFarm {
		return false
	}
	for i := range len(name) {
		if name[i] <= ' ' || name[i] > '~' {
			return false
		}
	}
	return true
}

// FormatCause returns the HeaderCause value for err, or "".
func FormatCause(err error) string {
	p, ok := errors.AsType[*failure.Error](err)
	if !ok || p.Reason != failure.OriginDown {
		return ""
	}
	if e, ok := errors.AsType[*h1.Error](p.Cause); ok {
		return e.Reason
	}
	if failure.ReasonOf(p.Cause) == failure.MemberClosedEarly {
		return failure.MemberClosedEarly.Label()
	}
	return ""
}

// ParseCause converts a HeaderCause value to the error that the agent had with its origin.
func ParseCause(label string, refusal error) *failure.Error {
	if label == failure.MemberClosedEarly.Label() {
		return failure.New(failure.MemberClosedEarly, refusal)
	}
	return failure.New(failure.InvalidResponse, failure.ResponseError(label))
}
