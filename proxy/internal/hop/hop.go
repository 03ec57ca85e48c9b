// Package hop defines the Backhand-* headers that agents exchange when one forwards a request to
// another (a hop), and the counters that they keep about hops.
package hop

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
)

// The fields that agents send one another, and nobody else.
const (
	HeaderHop     = "Backhand-Hop"     // request: who hands it on, for which farm, from which client
	HeaderRefused = "Backhand-Refused" // response: the request was sent back, and nothing was done

	// HeaderCause stands beside a refusal for the origin that did get the request: "closed", or the word of h1.Error. It only chooses what
	// the client reads if nobody else answers, so it is not signed.
	HeaderCause = "Backhand-Cause"
)

// The values of Backhand-Refused.
const (
	RefusedOrigin = "origin" // 503: the origin is down
	RefusedBusy   = "busy"   // 503: there is too much to do
	RefusedHop    = "hop"    // 421: the hop is not believed

	// 502: the origin's answer could be read in two ways; a space and the word of h1.Error follow.
	RefusedAmbiguous = "unclear"
)

// HeaderKind tells the member's agent what the front knows about a request: "work", "stream",
// "pinned" or the last two. It only affects statistics, so it is not signed. Older agents drop it
// and never send it. Without it, the member reports its errors as load, so "work" is sent only for
// chains with byError.
const HeaderKind = "Backhand-Kind"

// In HTTP/2 a response may have both a length and trailers, unannounced too; in HTTP/1.1, which agents speak, only one of them. So a front
// whose client speaks HTTP/2 says "Backhand-Length: ?", and an agent whose origin does, too, answers in chunks with "Backhand-Length: <bytes>".
// Agents that do not know the field drop it. It frames nothing on any connection, so it is not signed.
const HeaderLength = "Backhand-Length"

// By address alone a hop is believed of whoever can send from a node's address, and a load of whoever answers there. With
// keys, which only agents have, each signs what it says: the one that hands a request on its hop and limit, the one that
// answers its load and refusal. What is not proved is as if it had not been said.
const HeaderProof = "Backhand-Proof"

// MaxProofLen is how long a proof may be, in bytes: twice as long as one is.
const MaxProofLen = 128

// Info is what the field Backhand-Hop says.
type Info struct {
	Sender node.ID
	Farm   string
	Client netip.Addr // whom the first agent took for the client; valid, no zone, IPv4 as such
	Proto  string     // with which the client came: http or https
}

// Append writes the field's value.
func (h Info) Append(b []byte) []byte {
	b = append(b, "v1 "...)
	b = hex.AppendEncode(b, h.Sender[:])
	b = append(append(b, ' '), h.Farm...)
	b = h.Client.AppendTo(append(b, ' '))
	return append(append(b, ' '), h.Proto...)
}

// ErrMalformed reports a Backhand-Hop header with invalid syntax.
var ErrMalformed = errors.New("want one line: v1 sender farm client proto")

// ParseInfo reads the field's value. Only what append writes is taken: there is but one program that writes it.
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
	var canonical [256 + 64]byte
	if string(h.Append(canonical[:0])) != line {
		return Info{}, ErrMalformed // upper-case digits, an address written at length
	}
	return h, nil
}

// ValidFarm reports whether the name fits between the spaces of the hop field.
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

// FormatCause returns the value of fieldCause for a problem; "" if it has none.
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

// ParseCause returns the problem that another agent has had with its origin.
func ParseCause(label string, refusal error) *failure.Error {
	if label == failure.MemberClosedEarly.Label() {
		return failure.New(failure.MemberClosedEarly, refusal)
	}
	return failure.New(failure.InvalidResponse, failure.ResponseError(label))
}
