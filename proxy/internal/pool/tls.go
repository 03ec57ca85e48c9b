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

// tlsSessionCacheSize is of how many names the sessions with one member are remembered.
const tlsSessionCacheSize = 64

// newTLSConfig returns the configuration with which TLS is begun, by what a Reach says. It is made once, so that its sessions
// can be resumed.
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

// handshake begins TLS. name is what the client asks for; "": the member has the same name for all.
func (p *Pool) handshake(ctx context.Context, s *Settings, conn net.Conn, name string) (net.Conn, error) {
	cfg := s.tlsConfig
	if name != "" {
		cfg = cfg.Clone()
		cfg.ServerName = name
		if !cfg.InsecureSkipVerify { // else who has given it does not want that, or checks it himself
			cfg.InsecureSkipVerify, cfg.VerifyConnection = true, verifyEitherName(s.tlsConfig, name)
		}
	}
	tlsConn := tls.Client(conn, cfg)
	err := tlsConn.HandshakeContext(ctx)
	if err == nil {
		p.lastHandshake.Store(node.Nanos(p.set.Config.Now()))
		return tlsConn, nil
	}
	err = fmt.Errorf("TLS with %s: %w", p.Addr, err)
	rejected := SaysUnknownName(err)
	recentSuccess := node.Nanos(p.set.Config.Now())-p.lastHandshake.Load() < int64(recentHandshakeWindow)
	if name != "" && contextErr(ctx) == nil && (rejected || recentSuccess) {
		return nil, &NameError{name, err}
	}
	return nil, err
}

// verifyEitherName returns what crypto/tls does by itself for one name only: the certificate must be for the name that the client
// asks for, or for that in the member's URL.
func verifyEitherName(base *tls.Config, name string) func(tls.ConnectionState) error {
	return func(state tls.ConnectionState) error {
		leaf := state.PeerCertificates[0]
		opts := x509.VerifyOptions{Roots: base.RootCAs, Intermediates: x509.NewCertPool()}
		for _, c := range state.PeerCertificates[1:] {
			opts.Intermediates.AddCert(c)
		}
		if _, err := leaf.Verify(opts); err != nil {
			return err
		}
		if err := leaf.VerifyHostname(name); err != nil && leaf.VerifyHostname(base.ServerName) != nil {
			return err
		}
		if base.VerifyConnection != nil {
			return base.VerifyConnection(state)
		}
		return nil
	}
}

// NameError says that a member does not speak TLS for the name that a client asks for. That is no fault of the member.
type NameError struct {
	name string
	err  error
}

// Error names both, for the log.
func (e *NameError) Error() string { return fmt.Sprintf("server name %q: %v", e.name, e.err) }

// Unwrap returns what went wrong.
func (e *NameError) Unwrap() error { return e.err }

// recentHandshakeWindow is for how long a handshake that went well shows that it is the name for which another one does not.
const recentHandshakeWindow = time.Minute

// SaysUnknownName reports whether a member has said itself that it does not have the name: by an alert, or by its certificate.
// Others only hang up, or speak of something else.
func SaysUnknownName(err error) bool {
	const unrecognizedName = tls.AlertError(112) // RFC 6066, section 3
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return true
	}
	alert, ok := errors.AsType[*net.OpError](err) // that of package tls has no type
	return ok && alert.Op == "remote error" && alert.Err.Error() == unrecognizedName.Error()
}

// hasIPHost reports whether a host and port begin with an IP address.
func hasIPHost(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	_, err = netip.ParseAddr(host)
	return err == nil
}

// TakesAnyName reports whether the member speaks TLS and has no name of its own in it, so that Want.Name is asked for.
func (p *Pool) TakesAnyName() bool { return p.TLS && p.settings.Load().forwardsSNI }
