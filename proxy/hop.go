package proxy

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter/rewrite"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/internal/upstream/pool"
)

// hopTrustTimeout is how long after its last beat a node may send hops, or six beat intervals if
// that is longer. Trust rests on the TCP source address; beats only say whose it is, and can be
// lost.
const hopTrustTimeout = time.Minute

// checkHopSender returns an error unless the hop comes from the address of a trusted, live node.
func (h *Proxy) checkHopSender(hp hop.Info, from netip.Addr, now time.Time) error {
	if h.cfg.Accept == nil || !h.cfg.Accept(from) {
		return fmt.Errorf("hop from %v, which is outside gossip.accept", from)
	}
	n := h.cfg.Node(hp.Sender)
	switch {
	case hp.Sender == h.cfg.Self:
		return fmt.Errorf("hop from %v with this node's own id", from)
	case n == nil:
		return fmt.Errorf("hop from %v as node %s, which is unknown", from, hp.Sender.Short())
	case n.Untrusted:
		return fmt.Errorf("hop from %v as node %s, which is untrusted", from, hp.Sender.Short())
	case from != headers.NormalizeAddr(n.Addr.Addr()) && from != headers.NormalizeAddr(n.From):
		return fmt.Errorf("hop from %v as node %s, which has a different address", from,
			hp.Sender.Short())
	case n.Age(now) > max(hopTrustTimeout, n.Beats(node.SilentBeats)):
		return &silentSenderError{from, hp.Sender}
	}
	return nil
}

// silentSenderError reports a hop that is rejected only because its sender's beats have stopped.
type silentSenderError struct {
	from netip.Addr
	id   node.ID
}

// Error implements error.
func (e *silentSenderError) Error() string {
	return fmt.Sprintf("hop from %v as node %s, which is silent", e.from, e.id.Short())
}

var errNoHops = errors.New("this listener does not accept hops")

func (x *exchange) admitHop() error {
	err := hop.ErrMalformed
	if line, ok := headers.Single(&x.req.Section, h1.BackhandHop); ok {
		x.parsedHop, err = hop.ParseInfo(headers.UnsafeString(line))
	}
	if err == nil && x.connInfo.noHops {
		err = errNoHops
	}
	if err == nil {
		err = x.h.checkHopSender(x.parsedHop, x.connInfo.socketPeer, x.outcome.Start)
	}
	if err != nil && !x.provesSenderAlive(err) {
		return failure.New(failure.HopUntrusted, err)
	}
	if err := x.verifyHopProof(); err != nil {
		return failure.Newf(failure.HopUnsigned, "hop from %v as node %s: %w", x.connInfo.socketPeer,
			x.parsedHop.Sender.Short(), err)
	}
	// The front applied the rules.
	x.routeLimits = x.hopRouteLimits()
	x.hop = &x.parsedHop
	x.listener = nil
	if o := x.site.origin(x.hop.Farm); o != nil {
		x.hop.Farm = o.Farm // the parsed name points into the request buffer
	} else {
		x.hop.Farm = strings.Clone(x.hop.Farm)
	}
	x.client.Client, x.client.Proto = x.hop.Client, x.hop.Proto
	x.outcome.Hop = true
	x.outcome.Client = x.hop.Client
	x.outcome.Farm = x.hop.Farm
	if err := checkLoop(x); err != nil {
		return err
	}
	return x.checkMaxForwards()
}

func (at *attempt) responseLimits() *h1.Limits {
	if at.toAgent {
		return &at.x.site.agentLimits
	}
	return at.x.site.Limits
}

// mayBeAgent reports whether a hop on this connection could be trusted.
func (h *Proxy) mayBeAgent(a *connInfo) bool {
	if a.noHops || h.cfg.Accept == nil || !h.cfg.Accept(a.socketPeer) {
		return false
	}
	return slices.ContainsFunc(h.cfg.Snapshot().Nodes, func(n *node.Node) bool {
		return n.ID != h.cfg.Self && !n.Untrusted && (a.socketPeer == headers.NormalizeAddr(n.Addr.Addr()) || a.socketPeer == headers.NormalizeAddr(n.From))
	})
}

// maxBody returns the request's body size limit. Zero or less means no limit.
func (x *exchange) maxBody() int64 { return cmp.Or(x.routeLimits.MaxBody, x.site.MaxBody) }

func (x *exchange) responseHeaderTimeout() time.Duration {
	return cmp.Or(x.routeLimits.ResponseHeaderTimeout, x.site.ResponseHead)
}

// hopWriteTimeout replaces a shorter Settings.ClientIdle for responses to a front. A front with a slow
// client reads nothing until its socket buffer, which can hold megabytes, has emptied. It applies
// its own timeout to that client, and then closes the connection.
const hopWriteTimeout = time.Hour

// writeTimeout returns how long the client may accept none of an HTTP/1 response.
func (x *exchange) writeTimeout() time.Duration {
	if x.hop != nil {
		return max(x.site.ClientIdle, hopWriteTimeout)
	}
	return x.site.ClientIdle
}

// appendRouteLimits appends hop.HeaderTerms if the route has limits. hopValue is that of
// Backhand-Hop.
func (x *exchange) appendRouteLimits(b, hopValue []byte) []byte {
	keepsLocation := rewrite.LocationFor(x.rules) == rewrite.LocationOff
	if x.routeLimits == (hop.RouteLimits{}) && !keepsLocation && !x.at.excuses404 {
		return b
	}
	b = append(b, hop.HeaderTerms+": "...)
	from := len(b)
	b = append(strconv.AppendInt(b, x.routeLimits.MaxBody, 10), ',')
	b = strconv.AppendInt(b, x.routeLimits.ResponseHeaderTimeout.Milliseconds(), 10)
	if keepsLocation {
		b = append(b, ","+hop.TermKeepLocation...)
	}
	if x.at.excuses404 {
		b = append(b, ","+hop.TermExcuse404...)
	}
	if x.h.cfg.Proof != nil {
		c := x.newClaim(false, x.h.cfg.Self)
		c.Hop, c.Limit = hopValue, b[from:] // a load limit has no comma, so signatures differ
		c.Quick = x.at.conn.QuickProofs
		b = x.h.cfg.Proof.Append(append(b, ' '), c)
	}
	return append(b, "\r\n"...)
}

// hopRouteLimits returns the route limits of a trusted hop. Malformed or unsigned ones are ignored.
func (x *exchange) hopRouteLimits() hop.RouteLimits {
	if !x.req.Has(h1.BackhandOther) {
		return hop.RouteLimits{}
	}
	line, found := x.req.Lookup(hop.HeaderTerms)
	if !found {
		return hop.RouteLimits{}
	}
	value, proof, _ := strings.Cut(headers.UnsafeString(line), " ")
	t, ok := hop.ParseRouteLimits(value)
	if ok && x.h.cfg.Proof != nil {
		c, _ := x.hopClaim()
		c.Limit = line[:len(value)]
		ok = len(proof) <= hop.MaxProofLen && x.h.cfg.Proof.Check(proof, c) == nil
	}
	if !ok {
		return hop.RouteLimits{}
	}
	return t
}

// wantsLengthHeader reports whether the request offers hop.HeaderLength.
func (at *attempt) wantsLengthHeader() bool { return at.toAgent && at.x.connInfo.proto != "" }

// moveLengthToHeader sends the response chunked, with hop.HeaderLength, if the front offered that.
func (x *exchange) moveLengthToHeader() {
	if x.hop == nil || x.res.Framing != h1.FramingLength {
		return
	}
	if _, offered := x.req.Lookup(hop.HeaderLength); offered {
		headers.Add(x.res, hop.HeaderLength, strconv.FormatInt(x.res.Length, 10))
		x.res.Framing = h1.FramingClose
	}
}

// restoreLength applies hop.HeaderLength to a chunked response.
func (x *exchange) restoreLength() {
	if value, ok := x.res.Lookup(hop.HeaderLength); ok {
		if n, err := strconv.ParseUint(headers.UnsafeString(value), 10, 63); err == nil {
			x.res.Framing, x.res.Length = h1.FramingLength, int64(n)
		}
	}
}

// Errors of [Proxy.Probe], in addition to network errors.
var (
	ErrHopRefused  = errors.New("it does not trust this host as a node of its cluster")
	ErrHopUnproved = errors.New("its responses are not signed with this host's keys")
	ErrNoAgent     = errors.New("the server at that address is not its agent")
)

const probeUserAgent = "backhand-probe"

// IsProbe reports whether the request was another agent's [Proxy.Probe], or for [Settings.Probe].
func (o *Outcome) IsProbe() bool {
	return o.UserAgent == probeUserAgent && ((o.Hop && o.Reason == failure.ServerOptions.Label()) ||
		(o.Target == "*" && o.Reason == failure.StatusPage.Label()))
}

// Probe tests on a new connection whether a request would reach a member. To an agent it sends a
// real hop, OPTIONS with Max-Forwards: 0, which agents of all versions answer themselves if they
// trust it. To other members it only connects.
func (h *Proxy) Probe(ctx context.Context, m *node.Member) error {
	if m.Answers() && !hop.ValidFarm(m.Farm) { // the name comes from a beat
		return fmt.Errorf("cannot hop to %q: invalid farm name %q", m.Name, m.Farm)
	}
	dial := h.cfg.Dial
	if dial == nil {
		dial = pool.DialTCP
	}
	var from netip.Addr
	if m.Answers() {
		from = h.cfg.LocalAddr()
	}
	conn, err := dial(ctx, from, cmp.Or(m.Replica().Addr, m.HostPort()))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if !m.Answers() {
		return nil
	}
	err = h.probeAgent(conn, m)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

func (h *Proxy) probeAgent(conn net.Conn, m *node.Member) error {
	if reach, useTLS := h.reachNode(h.site.Load(), m.Node); useTLS {
		conn = tls.Client(conn, node.ClientTLS(reach.TLS, m.Node.Addr.Addr().String()))
	}
	c := &Claim{Sender: h.cfg.Self, Method: []byte(http.MethodOptions), Target: []byte("/")}
	c.Hop = hop.Info{Sender: h.cfg.Self, Farm: m.Farm, Client: netip.IPv4Unspecified(), Proto: "http"}.Append(nil)
	head := fmt.Appendf(nil, "OPTIONS / HTTP/1.1\r\nHost: %s\r\nMax-Forwards: 0\r\nUser-Agent: %s\r\nConnection: close\r\n%s: %s\r\n",
		m.HostPort(), probeUserAgent, hop.HeaderHop, c.Hop)
	if h.cfg.Proof != nil {
		if proof := h.cfg.Proof.Append(nil, c); len(proof) > 0 {
			head = fmt.Appendf(head, "%s: %s\r\n", hop.HeaderProof, proof)
		}
	}
	if _, err := conn.Write(append(head, "\r\n"...)); err != nil {
		return err
	}
	res, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, 16<<10)), nil)
	if err != nil {
		return fmt.Errorf("%w: %.80s", ErrNoAgent, err)
	}
	c.Response = true
	c.Sender = m.Node.ID
	c.Hop = nil
	c.Load = []byte(res.Header.Get(hop.HeaderLoad))
	switch proof := res.Header.Get(hop.HeaderProof); {
	case res.Header.Get(hop.HeaderRefused) == hop.RefusedHop:
		return ErrHopRefused
	case res.StatusCode != http.StatusNoContent || len(c.Load) == 0:
		return fmt.Errorf("%w: status %d", ErrNoAgent, res.StatusCode)
	case h.cfg.Proof != nil && (len(proof) > hop.MaxProofLen || h.cfg.Proof.Check(proof, c) != nil):
		return ErrHopUnproved
	}
	return nil
}
