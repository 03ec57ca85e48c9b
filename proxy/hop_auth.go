package proxy

import (
	"errors"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/upstream/hop"
)

// Proof signs and verifies the headers that agents exchange. It is called concurrently for each
// request, so it should neither block nor allocate. It must not retain or modify its arguments.
type Proof interface {
	// Append appends the signature of c: 1 to 128 visible ASCII characters, optionally separated by
	// single spaces. Appending nothing leaves the message unsigned.
	Append(dst []byte, c *Claim) []byte
	// Check verifies a signature, which is untrusted input of at most 128 bytes. line is "" if
	// there was none, which is an error only if signatures are required.
	Check(line string, c *Claim) error
	// Newer reports whether line is a valid signature made after the sender's last received beat.
	// That shows that the sender is alive even if its beats are lost.
	Newer(line string, c *Claim) bool
}

// Claim is the signed data. Its slices are valid only during the call. Method and Target are those
// of the request between the agents, and also bind a response to its request.
type Claim struct {
	Response bool
	Quick    bool    // for Append: use version 2 of the signature
	Sender   node.ID // the node that sends this request or response

	Method, Target []byte

	// Header values, empty if absent: Hop and Limit in requests, Load and Refused in responses.
	Hop, Limit, Load, Refused []byte
}

// newClaim resets and returns the exchange's only Claim. The caller adds the header values.
func (x *exchange) newClaim(response bool, sender node.ID) *Claim {
	x.claimBuf = Claim{Response: response, Sender: sender, Method: x.req.Method, Target: x.hopTarget()}
	return &x.claimBuf
}

// hopTarget returns the request target as it is sent between agents.
func (x *exchange) hopTarget() []byte {
	req := &x.req
	path := req.Path
	switch {
	case x.rewrittenPath != nil:
		path = x.rewrittenPath
	case req.Form == h1.OriginForm || req.Has(h1.BackhandHop):
		return req.Target
	}
	x.hopTargetBuf = append(append(x.hopTargetBuf[:0], path...), x.upstreamQuery()...)
	return x.hopTargetBuf
}

// appendHopProof appends the signature of the given Backhand-Hop and Backhand-Limit values.
func (at *attempt) appendHopProof(b, hopValue, limit []byte) []byte {
	x := at.x
	if x.h.cfg.Proof == nil {
		return b
	}
	c := x.newClaim(false, x.h.cfg.Self)
	c.Hop, c.Limit, c.Quick = hopValue, limit, at.conn.QuickProofs
	before := len(b)
	b = append(b, hop.HeaderProof+": "...)
	from := len(b)
	b = x.h.cfg.Proof.Append(b, c)
	if len(b) == from {
		return b[:before]
	}
	if !c.Quick {
		b = append(b, "\r\n"+hop.HeaderOffer+": v2"...)
	}
	return append(b, "\r\n"...)
}

var proofHeaderName = []byte(hop.HeaderProof)

// prepareHopHeaders adds the load to a response over a hop, and signs it and any refusal. The
// refusal of an untrusted hop is signed too, or else the front would report a missing signature.
func (x *exchange) prepareHopHeaders(refused string) {
	x.addLoadHeader()
	if x.h.cfg.Proof == nil || (x.hop == nil && refused == "") {
		return
	}
	c := x.newClaim(true, x.h.cfg.Self)
	c.Load, c.Quick = x.loadBuf, x.frontReadsQuickProofs()
	if refused != "" {
		c.Refused = []byte(refused)
	}
	x.proofBuf = x.h.cfg.Proof.Append(x.proofBuf[:0], c)
	if len(x.proofBuf) > 0 {
		// No ID, so it passes.
		x.res.Fields = append(x.res.Fields, h1.Field{Name: proofHeaderName, Value: x.proofBuf})
	}
}

// frontReadsQuickProofs reports whether the hop has used or offered version 2 of the signature.
func (x *exchange) frontReadsQuickProofs() bool {
	if hop.IsQuickProof(x.req.Value(h1.BackhandProof)) {
		return true
	}
	offer, _ := x.req.Lookup(hop.HeaderOffer)
	return string(offer) == "v2"
}

// provesSenderAlive reports whether err is only about missing beats, and the signature is newer.
func (x *exchange) provesSenderAlive(err error) bool {
	if _, silent := errors.AsType[*silentSenderError](err); x.h.cfg.Proof == nil || !silent {
		return false
	}
	line, one := headers.AtMostOne(&x.req.Section, h1.BackhandProof)
	c, wellFormed := x.hopClaim()
	return one && wellFormed && len(line) <= hop.MaxProofLen && x.h.cfg.Proof.Newer(headers.UnsafeString(line), c)
}

// verifyHopProof verifies the signature of the hop and its limit, if keys are configured. It covers
// the method and target, and Config.Proof limits its age (ten beats). Host, other headers and the
// body are not signed; TLS between agents protects those.
func (x *exchange) verifyHopProof() error {
	if x.h.cfg.Proof == nil {
		return nil
	}
	c, ok := x.hopClaim()
	if !ok {
		return errRepeatedHeader
	}
	return x.h.checkProof(&x.req.Section, c)
}

// hopClaim returns the claim of the received hop. ok is false if it has several limits.
func (x *exchange) hopClaim() (c *Claim, ok bool) {
	s := &x.req.Section
	c = x.newClaim(false, x.parsedHop.Sender)
	c.Hop, _ = headers.Single(s, h1.BackhandHop)
	c.Limit, ok = headers.AtMostOne(s, h1.BackhandLimit)
	return c, ok
}

// verifyHopResponse decides whether to trust an agent's load and refusal headers. With keys, they
// must be signed by that node for this request, and appear only once. Otherwise the response is
// relayed like any other and counted in Outcome.Unproved.
func (at *attempt) verifyHopResponse() {
	x := at.x
	s := &x.res.Section
	at.hopHeadersTrusted = at.toAgent
	if !at.toAgent || x.h.cfg.Proof == nil || (!s.Has(h1.BackhandLoad) && !s.Has(h1.BackhandRefused)) {
		return
	}
	c := x.newClaim(true, at.member.Node.ID)
	var okLoad, okRefused bool
	c.Load, okLoad = headers.AtMostOne(s, h1.BackhandLoad)
	c.Refused, okRefused = headers.AtMostOne(s, h1.BackhandRefused)
	err := errRepeatedHeader
	if okLoad && okRefused {
		err = x.h.checkProof(s, c)
	}
	at.hopHeadersTrusted = err == nil
	if at.hopHeadersTrusted {
		at.conn.QuickProofs = at.conn.QuickProofs || hop.IsQuickProof(s.Value(h1.BackhandProof))
		x.h.unsignedFrom.Clear(at.member.Node.ID)
		return
	}
	x.outcome.Unproved++
	x.h.logUnsignedResponse(at.member, err)
}

var (
	errMalformedProof = errors.New("the signature is repeated or longer than 128 bytes")
	errRepeatedHeader = errors.New("a header that agents send only once is repeated")
)

func (h *Proxy) checkProof(s *h1.Section, c *Claim) error {
	line, ok := headers.AtMostOne(s, h1.BackhandProof)
	if !ok || len(line) > hop.MaxProofLen {
		return errMalformedProof
	}
	return h.cfg.Proof.Check(headers.UnsafeString(line), c)
}

// logHopRejected warns if a node keeps rejecting this node's hops (421). That is a configuration
// error, but no outcome shows it: the node is ordered last for a second and uses up no try, so
// other nodes take the requests.
func (h *Proxy) logHopRejected(m *node.Member) {
	if !h.rejectedBy.Record(m.Node, h.cfg.Now()) {
		return
	}
	h.cfg.Log.Warn(
		"a node does not trust this node as part of its cluster: check its gossip.accept, "+
			"this node's node.address, and gossip.keys on both",
		"node", m.Name, "address", m.HostPort(),
	)
}

// logUnsignedResponse warns if a node's load reports keep failing authentication.
func (h *Proxy) logUnsignedResponse(m *node.Member, err error) {
	if !h.unsignedFrom.Record(m.Node, h.cfg.Now()) {
		return
	}
	h.cfg.Log.Warn(
		"ignoring a node's unauthenticated load report: check gossip.keys on both nodes",
		"node", m.Name, "address", m.HostPort(), "err", err,
	)
}
