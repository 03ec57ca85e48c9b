package filter

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"sync"
	"time"
)

// ClientCert is the certificate that a client presented in the TLS handshake. It is verified only
// when a route requires it. So an unknown certificate does not block public routes, and expiry or
// the removal of a CA also affects open connections.
type ClientCert struct {
	chain []*x509.Certificate // leaf first

	mu          sync.Mutex
	roots       *x509.CertPool // used for the cached result
	cacheExpiry time.Time
	err         error
}

// certCacheTTL is how long a connection reuses a verification result.
const certCacheTTL = time.Minute

// ClientCertOf returns the client's certificate, or nil. It is not inlined, because the connection
// state would enlarge the caller's stack.
//
//go:noinline
func ClientCertOf(c *tls.Conn) *ClientCert {
	return NewClientCert(c.ConnectionState().PeerCertificates)
}

// NewClientCert returns the certificate at the start of a client's chain, or nil if that is empty.
func NewClientCert(chain []*x509.Certificate) *ClientCert {
	if len(chain) > 0 {
		return &ClientCert{chain: chain}
	}
	return nil
}

var errNoClientCert = errors.New("the client sent no certificate, or the listener does not request one")

// VerifyClientCert checks that one of the ClientCAs issued the returned certificate to a client.
func (r *Request) VerifyClientCert() (*x509.Certificate, error) {
	c := r.Cert
	roots := r.ClientCAs
	now := r.Time
	if c == nil || roots == nil {
		return nil, errNoClientCert
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.roots == roots && now.Before(c.cacheExpiry) {
		return c.chain[0], c.err
	}
	intermediates := x509.NewCertPool()
	for _, cert := range c.chain[1:] {
		intermediates.AddCert(cert)
	}
	_, c.err = c.chain[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediates, CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	c.roots, c.cacheExpiry = roots, now.Add(certCacheTTL)
	return c.chain[0], c.err
}
