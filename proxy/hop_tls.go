package proxy

import (
	"bytes"
	"crypto/tls"
	"log/slog"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/codec/socket"
)

// SetAgentTLS configures TLS between agents on listeners that otherwise serve plain HTTP.
//
// If client is not nil, it replaces Settings.Agents for hops and probes to such listeners, which never
// fall back to clear text. Pooled connections are reused only while the pointer stays the same. If
// server is not nil, such listeners also accept TLS from the addresses that may send hops.
func (h *Proxy) SetAgentTLS(client, server *tls.Config) {
	h.agentServerTLS.Store(server)
	if client == nil {
		h.agentClientTLS.Store(nil)
	} else {
		h.agentClientTLS.Store(&ConnSettings{TLS: client})
	}
}

// reachNode returns the connection settings for a node's address, and whether to use TLS.
func (h *Proxy) reachNode(s *site, n *node.Node) (r *ConnSettings, useTLS bool) {
	if r := h.agentClientTLS.Load(); r != nil && !n.TLS && !n.AnnounceOnly {
		return r, true
	}
	return &s.Agents, n.TLS
}

// tlsHandshakeRecord is the first byte that a TLS client sends. No HTTP request starts with it.
const tlsHandshakeRecord = 0x16

// acceptAgentTLS handles a connection whose first byte is tlsHandshakeRecord, and reports whether
// input is ready to be parsed. The connection gains no trust and does not count as HTTPS.
//
//go:noinline
func (c *h1Conn) acceptAgentTLS() bool {
	h, t := c.s.h, c.tracked
	cfg := h.agentServerTLS.Load()
	if cfg == nil || t.isEncrypted() || t.info.noHops || h.cfg.Accept == nil || !h.cfg.Accept(t.info.socketPeer) {
		return true // the parser rejects it
	}
	conn := tls.Server(socket.NewTLSTransport(t.socket, bytes.Clone(c.Data()), t.client, t.local), cfg)
	c.Discard()
	_ = t.socket.SetDeadline(time.Now().Add(h.site.Load().ClientHead))
	if err := conn.Handshake(); err != nil {
		c.s.badTLS.Add(1)
		h.logLimited(slog.LevelDebug, "TLS handshake with an agent failed", "client", t.client.String(), "err", err)
		return false
	}
	_ = t.socket.SetDeadline(time.Time{})
	t.nc, c.Stream = conn, socket.Stream{}
	c.Init(conn)
	return c.awaitRequest()
}

// isEncrypted reports whether the connection uses the listener's TLS or TLS between agents.
func (t *trackedConn) isEncrypted() bool {
	_, ok := t.nc.(*tls.Conn)
	return ok
}
