package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"sync"
	"time"
)

// clientCert is the certificate of which a client has proved, in the handshake, to have the key. Who has issued it is looked at
// when a route asks: so one that is of no use here keeps nobody from open routes, and one whose time ends, or whose authority a
// reload takes away, stops counting on connections that are open.
type clientCert struct {
	chain []*x509.Certificate // its own first

	mu    sync.Mutex
	roots *x509.CertPool // by which it was judged last
	until time.Time      // that verdict holds
	err   error
}

// verdictLasts is for how long a connection is spared the checking of signatures.
const verdictLasts = time.Minute

// clientCertOf returns what the client has shown, or nil. The state is large, and is to take no room on the caller's stack.
//
//go:noinline
func clientCertOf(c *tls.Conn) *clientCert {
	if chain := c.ConnectionState().PeerCertificates; len(chain) > 0 {
		return &clientCert{chain: chain}
	}
	return nil
}

var errNoClientCert = errors.New("the client sent no certificate, or the listener does not request one")

// verify returns why the certificate is none that these authorities have issued to a client. Both may be nil.
func (c *clientCert) verify(roots *x509.CertPool, now time.Time) error {
	if c == nil || roots == nil {
		return errNoClientCert
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.roots == roots && now.Before(c.until) {
		return c.err
	}
	between := x509.NewCertPool()
	for _, cert := range c.chain[1:] {
		between.AddCert(cert)
	}
	_, c.err = c.chain[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	c.roots, c.until = roots, now.Add(verdictLasts)
	return c.err
}
