package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"

	"backhand/gossip/node"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/hop"
	"backhand/proxy/internal/pool"
)

// What [Handler.Probe] finds, beside errors of the network.
var (
	ErrHopRefused  = errors.New("it does not trust this host as a node of its cluster")
	ErrHopUnproved = errors.New("its responses are not signed with this host's keys")
	ErrNoAgent     = errors.New("the server at that address is not its agent")
)

// probeAgent is the User-Agent of probes.
const probeAgent = "backhand-probe"

// IsProbe reports whether it was no client's request, but another agent's [Handler.Probe].
func (o *Outcome) IsProbe() bool {
	return o.Hop && o.UserAgent == probeAgent && o.Reason == failure.ServerOptions.Label()
}

// Probe finds out whether a request would get through to a member, on a connection of its own. To an agent it makes a
// real hop, which no web server sees: agents of all versions answer OPTIONS with Max-Forwards 0 themselves, once they believe it. To any
// other member it only connects.
func (h *Handler) Probe(ctx context.Context, m *node.Member) error {
	if m.Answers() && !hop.ValidFarm(m.Farm) { // a beat may name any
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
	conn, err := dial(ctx, from, m.HostPort())
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if !m.Answers() {
		return nil
	}
	if err = h.probeOver(conn, m); err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

func (h *Handler) probeOver(conn net.Conn, m *node.Member) error {
	if m.Node.TLS {
		c := h.site.Load().Agents.TLS.Clone()
		if c == nil {
			c = new(tls.Config)
		}
		if c.ServerName == "" {
			c.ServerName = m.Node.Addr.Addr().String()
		}
		conn = tls.Client(conn, c)
	}
	c := &Claim{Sender: h.cfg.Self, Method: []byte(http.MethodOptions), Target: []byte("/")}
	c.Hop = hop.Info{Sender: h.cfg.Self, Farm: m.Farm, Client: netip.IPv4Unspecified(), Proto: "http"}.Append(nil)
	head := fmt.Appendf(nil, "OPTIONS / HTTP/1.1\r\nHost: %s\r\nMax-Forwards: 0\r\nUser-Agent: %s\r\nConnection: close\r\n%s: %s\r\n",
		m.HostPort(), probeAgent, hop.HeaderHop, c.Hop)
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
	c.Response, c.Sender, c.Hop, c.Load = true, m.Node.ID, nil, []byte(res.Header.Get(hop.HeaderLoad))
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
