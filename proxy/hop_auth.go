package proxy

import (
	"errors"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hop"
)

// Proof signs what agents say to one another in fields, and checks it. Any number of goroutines use it at once, on the path
// of each request: it should neither wait nor allocate. It keeps nothing of what it is given, and changes nothing of it.
type Proof interface {
	// Append appends the proof of what we claim: the value of a field, of 1 to 128 visible ASCII characters with single
	// spaces between them. If it appends nothing, we do not sign.
	Append(dst []byte, c *Claim) []byte
	// Check returns why a line does not prove the claim, in words for the log, or nil. The line is "" if there was none,
	// which is an error only where a proof is required. Else it came from the network, and has at most 128 bytes.
	Check(line string, c *Claim) error
}

// Newer is what a [Proof] may implement, too.
type Newer interface {
	// Newer reports whether the line proves the claim, and that its sender made it after the last beat of it that was heard here.
	// Then it is there, however long no beat has come.
	Newer(line string, c *Claim) bool
}

// Claim is what is signed. Its slices hold for the one call only. Method and target are those of the request as it goes
// from agent to agent, with a response, too: it belongs to that request.
type Claim struct {
	Response bool
	Sender   node.ID // who says it: of a request, the node that hands it on; of a response, the one that was asked

	Method, Target []byte

	// The values of the fields, empty if they are not there: the first two in requests, the others in responses.
	Hop, Limit, Load, Refused []byte
}

// newClaim begins a claim about the request, to which the values are added. It is the same one each time.
func (x *exchange) newClaim(response bool, sender node.ID) *Claim {
	x.claimBuf = Claim{Response: response, Sender: sender, Method: x.req.Method, Target: x.hopTarget()}
	return &x.claimBuf
}

// hopTarget returns the target as agents have it between them: as it came from one, or as it goes to one.
func (x *exchange) hopTarget() []byte {
	req := &x.req
	path := req.Path
	switch {
	case x.rewrittenPath != nil:
		path = x.rewrittenPath
	case req.Form == h1.OriginForm || req.Has(h1.BackhandHop):
		return req.Target
	}
	x.hopTargetBuf = append(append(x.hopTargetBuf[:0], path...), req.Query...)
	return x.hopTargetBuf
}

// appendHopProof signs the fields with which a request is handed on, given their values.
func (x *exchange) appendHopProof(b, hopValue, limit []byte) []byte {
	if x.h.cfg.Proof == nil {
		return b
	}
	c := x.newClaim(false, x.h.cfg.Self)
	c.Hop, c.Limit = hopValue, limit
	before := len(b)
	b = append(b, hop.HeaderProof+": "...)
	from := len(b)
	if b = x.h.cfg.Proof.Append(b, c); len(b) == from {
		return b[:before]
	}
	return append(b, "\r\n"...)
}

// proofHeaderName is the name of the field that tellAgent adds.
var proofHeaderName = []byte(hop.HeaderProof)

// prepareHopHeaders adds to a response that goes back over a hop how busy our origin is, and signs that and the value of
// Backhand-Refused, if there is one. That a hop is not believed is signed, too: who handed it on must know it from us.
//
// The front would else take that refusal for an answer, and show it to the client, where another member can take the request.
func (x *exchange) prepareHopHeaders(refused string) {
	x.addLoadHeader()
	if x.h.cfg.Proof == nil || x.hop == nil && refused == "" {
		return
	}
	c := x.newClaim(true, x.h.cfg.Self)
	c.Load = x.loadBuf
	if refused != "" {
		c.Refused = []byte(refused)
	}
	x.proofBuf = x.h.cfg.Proof.Append(x.proofBuf[:0], c)
	if len(x.proofBuf) > 0 {
		x.res.Fields = append(x.res.Fields, h1.Field{Name: proofHeaderName, Value: x.proofBuf}) // without ID, as all that we add ourselves
	}
}

// provesSenderAlive reports whether a hop that was not believed is so only since its sender is silent, and that proves that it is there.
func (x *exchange) provesSenderAlive(err error) bool {
	newer, ok := x.h.cfg.Proof.(Newer)
	if _, silent := errors.AsType[*silentSenderError](err); !ok || !silent {
		return false
	}
	line, one := headers.AtMostOne(&x.req.Section, h1.BackhandProof)
	c, wellFormed := x.hopClaim()
	return one && wellFormed && len(line) <= hop.MaxProofLen && newer.Newer(headers.UnsafeString(line), c)
}

// verifyHopProof returns why it is not proved that the hop and its limit come from the node in whose name they do, or nil.
//
// With keys, a hop and its limit count only together with the proof that the node has sent them, for that method and target; how old
// a proof may be is the business of who checks it (ten beats). A hop that is not proved gets 421 as any that is not believed does,
// and is counted by a reason of its own (proof). The host, the other fields and the body are not in the proof: it says who hands the
// request on. TLS between agents keeps the rest from being changed.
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

// hopClaim returns what the hop and its limit claim; ok is false if there are several limits.
func (x *exchange) hopClaim() (c *Claim, ok bool) {
	s := &x.req.Section
	c = x.newClaim(false, x.parsedHop.Sender)
	c.Hop, _ = headers.Single(s, h1.BackhandHop)
	c.Limit, ok = headers.AtMostOne(s, h1.BackhandLimit)
	return c, ok
}

// verifyHopResponse finds out whether what an agent says of its load, or that it refuses, may be believed.
//
// With keys, an agent's load and its refusal count only if they are proved to come from the node that was asked, in answer to that
// request. Else the response is one like any other, whatever its status, and the outcome says so (Unproved).
//
// A field that agents send once, and that is there twice, is never proved.
func (at *attempt) verifyHopResponse() {
	x := at.x
	s := &x.res.Section
	at.hopHeadersTrusted = at.toAgent
	if !at.toAgent || x.h.cfg.Proof == nil || !s.Has(h1.BackhandLoad) && !s.Has(h1.BackhandRefused) {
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

func (h *Handler) checkProof(s *h1.Section, c *Claim) error {
	line, ok := headers.AtMostOne(s, h1.BackhandProof)
	if !ok || len(line) > hop.MaxProofLen {
		return errMalformedProof
	}
	return h.cfg.Proof.Check(headers.UnsafeString(line), c)
}

// logHopRejected logs that a node does not believe our hops, if it goes on like that: it is a mistake in its file or in
// ours, which no outcome shows while other nodes take the requests.
//
// A node that does not believe our hop (421) is put last for a second, and uses up no try; nor does a connection that failed. It is
// named in the log if it does so again after more than two of its intervals and took nothing from us meanwhile: one that has just
// started knows nobody yet.
func (h *Handler) logHopRejected(m *node.Member) {
	if !h.rejectedBy.Record(m.Node, h.cfg.Now()) {
		return
	}
	h.cfg.Log.Warn(
		"a node does not trust this node as part of its cluster: check its gossip.accept, "+
			"this node's node.address, and gossip.keys on both",
		"node", m.Name, "address", m.HostPort(),
	)
}

// logUnsignedResponse logs that a node does not prove what it says of its load, if it goes on like that.
func (h *Handler) logUnsignedResponse(m *node.Member, err error) {
	if !h.unsignedFrom.Record(m.Node, h.cfg.Now()) {
		return
	}
	h.cfg.Log.Warn(
		"ignoring a node's unauthenticated load report: check gossip.keys on both nodes",
		"node", m.Name, "address", m.HostPort(), "err", err,
	)
}
