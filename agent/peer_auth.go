package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"backhand/agent/internal/certs/clienttls"
	"backhand/agent/internal/cluster/channel"
	"backhand/agent/internal/health/probes"
	"backhand/gossip/node"
	"backhand/gossip/wire"
	"backhand/proxy"
)

// maxSignatureBeatLag is how many beats a hop signature may lag behind its sender's last received
// beat, since the sender counts a beat only after sending it. A signature may be ahead by any
// number, because beats can be lost in a partition.
const maxSignatureBeatLag = 10

// hopAuthenticator signs and verifies the headers of hops. It implements [proxy.Proof].
type hopAuthenticator struct {
	ring       *atomic.Pointer[wire.Keyring]
	latestBeat func() (boot, sequence uint64) // of this node
	nodeByID   func(node.ID) *node.Node       // returns nil for an unknown node
}

// Append implements [proxy.Proof].
func (p *hopAuthenticator) Append(dst []byte, c *proxy.Claim) []byte {
	ring := p.ring.Load()
	if ring.Sealing() == 0 {
		return dst
	}
	w := wireClaim(c)
	w.Boot, w.Sequence = p.latestBeat()
	return ring.AppendProof(dst, &w)
}

// Check implements [proxy.Proof]. An agent without keys ignores signatures.
func (p *hopAuthenticator) Check(line string, c *proxy.Claim) error {
	ring := p.ring.Load()
	if ring == nil || (line == "" && ring.Mode() != wire.Enforce) {
		return nil
	}
	w := wireClaim(c)
	boot, sequence, err := ring.CheckProof(line, &w)
	if err != nil {
		return err
	}
	n := p.nodeByID(c.Sender)
	switch {
	case n == nil:
		return errors.New("the signature is from an unknown node")
	case boot > n.Boot && sequence <= maxSignatureBeatLag:
		return nil // the sender has just restarted, and its first beats are in transit
	case n.Boot != boot:
		return errors.New("the signature and the sender's last beat are from different runs " +
			"of its agent")
	case sequence+maxSignatureBeatLag < n.Sequence:
		return fmt.Errorf("the signature refers to beat %d, but the sender's latest beat is %d: "+
			"it may be at most %d beats older",
			sequence, n.Sequence, maxSignatureBeatLag)
	}
	return nil
}

// Newer implements [proxy.Newer]. Without keys, the hop itself shows that its sender is alive: its
// source address is as good as that of a beat.
func (p *hopAuthenticator) Newer(line string, c *proxy.Claim) bool {
	ring, n := p.ring.Load(), p.nodeByID(c.Sender)
	if ring == nil || n == nil {
		return n != nil
	}
	w := wireClaim(c)
	boot, sequence, err := ring.CheckProof(line, &w)
	return err == nil && boot == n.Boot && sequence > n.Sequence
}

func wireClaim(c *proxy.Claim) wire.Claim {
	return wire.Claim{
		Response: c.Response, Quick: c.Quick, Sender: c.Sender, Method: c.Method, Target: c.Target,
		Hop: c.Hop, Limit: c.Limit, Load: c.Load, Refused: c.Refused,
	}
}

func (a *Agent) newChannel() *channel.Channel {
	return channel.New(channel.Config{
		Self: a.state.ID(), Keys: func() channel.Keys { return a.keys.ring.Load() }, Node: a.nodeByID, Dial: a.dialAgent,
	})
}

var errRefusesTLS = errors.New("it does not accept TLS from this host: " + probes.AgentTLSRemedy)

// dialAgent connects to another agent with the same source address and TLS settings as a hop.
func (a *Agent) dialAgent(ctx context.Context, to *node.Node) (net.Conn, error) {
	return a.dialAgentWith(ctx, to, a.keys.clientTLS.Load())
}

// dialAgentWith is like dialAgent, but uses cfg, which may be nil, for gossip.tls.
func (a *Agent) dialAgentWith(ctx context.Context, to *node.Node, cfg *tls.Config) (net.Conn, error) {
	d := &net.Dialer{LocalAddr: &net.TCPAddr{IP: a.hopSourceAddr().AsSlice()}}
	conn, err := a.network.Dial(ctx, d, "tcp", to.Addr.String())
	if to.TLS {
		cfg = node.ClientTLS(clienttls.New(a.config.Load().Node.Identity), to.Addr.Addr().String())
	}
	if err != nil || cfg == nil {
		return conn, err
	}
	secure := tls.Client(conn, cfg)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		if probes.RefusesAgentTLS(to, err) {
			err = errRefusesTLS
		}
		return nil, err
	}
	return secure, nil
}
