package pool

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// tlsSessionCacheSize is the number of server names per member whose sessions can be resumed.
const tlsSessionCacheSize = 64

// newTLSConfig derives the TLS configuration for addr. It is reused so that sessions can resume.
func newTLSConfig(base *tls.Config, addr string) *tls.Config {
	cfg := base.Clone()
	if cfg == nil {
		cfg = &tls.Config{}
	}
	if cfg.ServerName == "" {
		cfg.ServerName, _, _ = net.SplitHostPort(addr)
	}
	if cfg.ClientSessionCache == nil {
		cfg.ClientSessionCache = tls.NewLRUClientSessionCache(tlsSessionCacheSize)
	}
	cfg.NextProtos = []string{"http/1.1"}
	return cfg
}

// handshake performs the TLS handshake. name is the client's SNI, or "" for the member's own name.
func (p *Pool) handshake(ctx context.Context, s *Settings, conn net.Conn, name string) (net.Conn, error) {
	cfg := s.tlsConfig
	if name == "" {
		cfg = node.ClientTLS(cfg, cfg.ServerName)
	} else {
		cfg = cfg.Clone()
		cfg.ServerName = name
		cfg = node.ClientTLS(cfg, name, s.tlsConfig.ServerName) // either name is accepted
	}
	tlsConn := tls.Client(conn, cfg)
	err := tlsConn.HandshakeContext(ctx)
	if err == nil {
		p.lastHandshake.Store(node.Nanos(p.set.Config.Now()))
		return tlsConn, nil
	}
	err = fmt.Errorf("TLS with %s: %w", p.Addr, err)
	rejected := IsUnknownServerName(err)
	recentSuccess := node.Nanos(p.set.Config.Now())-p.lastHandshake.Load() < int64(recentHandshakeWindow)
	if name != "" && contextErr(ctx) == nil && (rejected || recentSuccess) {
		return nil, &ServerNameError{name, err}
	}
	return nil, err
}

// ServerNameError means that a member rejected the client's SNI. It is not a member failure.
type ServerNameError struct {
	name string
	err  error
}

// Error returns the server name and the cause.
func (e *ServerNameError) Error() string { return fmt.Sprintf("server name %q: %v", e.name, e.err) }

// Unwrap returns the handshake error.
func (e *ServerNameError) Unwrap() error { return e.err }

// recentHandshakeWindow is how long after a successful handshake other handshake failures are
// attributed to the server name rather than to the member.
const recentHandshakeWindow = time.Minute

// IsUnknownServerName reports whether a member explicitly rejected the server name, by an alert or
// a certificate for other names. Some servers only close or send an unrelated alert.
func IsUnknownServerName(err error) bool {
	const unrecognizedName = tls.AlertError(112) // RFC 6066, section 3
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return true
	}
	alert, ok := errors.AsType[*net.OpError](err) // crypto/tls does not export its alert type
	return ok && alert.Op == "remote error" && alert.Err.Error() == unrecognizedName.Error()
}

func hasIPHost(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	_, err = netip.ParseAddr(host)
	return err == nil
}

// ForwardsSNI reports whether the member uses TLS and takes its server name from the client.
func (p *Pool) ForwardsSNI() bool { return p.TLS && p.settings.Load().forwardsSNI }
