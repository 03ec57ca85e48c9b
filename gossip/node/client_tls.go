package node

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
)

// ClientTLS returns a copy of base, which may be nil, for connecting to host. A ServerName in base
// takes the place of host. The result's ServerName and RootCAs must not be changed.
//
// The server is verified as by package crypto/tls, with two additions: its certificate may be for
// one of otherNames instead, and a self-signed certificate without subjectAltName needs no name if
// base.RootCAs contains exactly that certificate. If base sets InsecureSkipVerify, its own
// verification is left unchanged.
func ClientTLS(base *tls.Config, host string, otherNames ...string) *tls.Config {
	cfg := cmp.Or(base.Clone(), new(tls.Config))
	cfg.ServerName = cmp.Or(cfg.ServerName, host)
	// VerifyPeerCertificate gets its chains only from the standard verification.
	mayPin := cfg.RootCAs != nil && cfg.VerifyPeerCertificate == nil
	if cfg.InsecureSkipVerify || (!mayPin && len(otherNames) == 0) {
		return cfg
	}
	next := cfg.VerifyConnection
	cfg.InsecureSkipVerify = true
	cfg.VerifyConnection = func(state tls.ConnectionState) (err error) {
		state.VerifiedChains, err = verifyServer(cfg, state.PeerCertificates, otherNames)
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		if next != nil {
			return next(state)
		}
		return nil
	}
	return cfg
}

func verifyServer(cfg *tls.Config, certs []*x509.Certificate, otherNames []string) ([][]*x509.Certificate, error) {
	leaf, opts := certs[0], x509.VerifyOptions{Roots: cfg.RootCAs, Intermediates: x509.NewCertPool()}
	if cfg.Time != nil {
		opts.CurrentTime = cfg.Time()
	}
	for _, c := range certs[1:] {
		opts.Intermediates.AddCert(c)
	}
	chains, err := leaf.Verify(opts)
	if err != nil {
		return nil, err
	}
	// A chain has one element only if the leaf itself is among the roots.
	pinned := cfg.RootCAs != nil && len(chains[0]) == 1 && bytes.Equal(leaf.RawIssuer, leaf.RawSubject) &&
		!slices.ContainsFunc(leaf.Extensions, isSubjectAltName)
	if pinned || slices.ContainsFunc(otherNames, func(name string) bool { return leaf.VerifyHostname(name) == nil }) {
		return chains, nil
	}
	return chains, leaf.VerifyHostname(cfg.ServerName)
}

func isSubjectAltName(e pkix.Extension) bool { return e.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 17}) }
