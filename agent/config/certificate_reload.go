package config

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// CertificateFiles returns the files that [Config.Renewed] reads.
func (c *Config) CertificateFiles() (files []string) {
	for _, l := range c.Listen {
		for _, x := range l.Certificates {
			files = append(files, x.Cert, x.Key)
		}
	}
	for _, id := range c.identities() {
		if id.ClientCert != nil {
			files = append(files, id.ClientCert.Cert, id.ClientCert.Key)
		}
	}
	c.forEachCAFile(func(file string, _ **x509.CertPool) { files = append(files, file) })
	return files
}

// identities returns the TLS settings for all outgoing connections.
func (c *Config) identities() []*Identity {
	all := []*Identity{&c.Node.Identity}
	for i := range c.Serve {
		all = append(all, &c.Serve[i].Conns.Identity)
	}
	for i := range c.Farm {
		all = append(all, &c.Farm[i].Conns.Identity)
	}
	for i := range c.Mirror {
		all = append(all, &c.Mirror[i].Identity)
	}
	return all
}

// forEachCAFile calls visit with each CA file and a pointer to the pool loaded from it.
func (c *Config) forEachCAFile(visit func(file string, pool **x509.CertPool)) {
	for _, id := range c.identities() {
		if id.CA != "" {
			visit(id.CA, &id.Roots)
		}
	}
	for i := range c.Listen {
		if l := &c.Listen[i]; l.ClientCA != "" {
			visit(l.ClientCA, &l.ClientCAs)
		}
	}
}

// Renewed reloads only the certificate and CA files, and returns an updated copy of c and the files
// that changed. If a new file is worse than what is loaded, the old one is kept and err says why.
func (c *Config) Renewed(now time.Time) (renewed *Config, changed []string, err error) {
	n := *c
	n.Listen = slices.Clone(c.Listen)
	n.Serve = slices.Clone(c.Serve)
	n.Farm = slices.Clone(c.Farm)
	n.Mirror = slices.Clone(c.Mirror)
	report := func(file string, isNew bool, reason error) {
		if reason != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", file, reason))
		} else if isNew {
			changed = append(changed, file)
		}
	}
	for i := range n.Listen {
		list := slices.Clone(n.Listen[i].Certificates)
		for j := range list {
			isNew, reason := list[j].reload(now)
			report(list[j].Cert, isNew, reason)
		}
		n.Listen[i].Certificates = list
	}
	for _, id := range n.identities() {
		if id.ClientCert != nil {
			id.ClientCert = new(*id.ClientCert)
			isNew, reason := id.ClientCert.reload(now)
			report(id.ClientCert.Cert, isNew, reason)
		}
	}
	n.forEachCAFile(func(file string, pool **x509.CertPool) {
		isNew, reason := reloadCAPool(file, pool)
		// Do not repeat the error for a file that is already reported as absent.
		if isNew || !slices.ContainsFunc(c.Absent, func(a Absent) bool { return a.file == file }) {
			report(file, isNew, reason)
		}
	})
	// Drop the warnings about the old contents.
	names := n.certifiedNames()
	n.Warnings = slices.DeleteFunc(slices.Clone(c.Warnings), func(w string) bool {
		return slices.ContainsFunc(c.uncoveredHosts[w], names.covers) ||
			slices.ContainsFunc(changed, func(file string) bool { return strings.Contains(w, " "+c.Hide(file)+" ") })
	})
	n.Absent = nil
	for _, a := range c.Absent {
		// acme.ca and a missing client certificate require a full reload.
		if slices.Contains(changed, a.file) && a.What != "acme.ca" && !strings.Contains(a.What, ".client_cert") {
			n.Warnings = slices.DeleteFunc(n.Warnings, func(w string) bool { return w == a.String() })
		} else {
			n.Absent = append(n.Absent, a)
		}
	}
	return &n, changed, err
}

func (c *Certificate) reload(now time.Time) (isNew bool, err error) {
	cert, certErr := readFile(c.Cert)
	key, keyErr := readFile(c.Key)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return false, err
	}
	pair, err := parseKeyPair(cert, key, c.Key)
	if err != nil || slices.EqualFunc(pair.Certificate, c.Pair.Certificate, bytes.Equal) {
		return false, err
	}
	valid := func(x *x509.Certificate) bool { return !now.Before(x.NotBefore) && now.Before(x.NotAfter) }
	if c.Pair.Leaf != nil && valid(c.Pair.Leaf) {
		if !valid(pair.Leaf) {
			return false, errors.New(expiryWarning("the new certificate", pair.Leaf, now))
		}
		if err := checkPEMComplete(cert); err != nil {
			return false, err
		}
	}
	c.Pair = pair
	return true, nil
}

func reloadCAPool(file string, pool **x509.CertPool) (isNew bool, err error) {
	text, err := readFile(file)
	if err != nil {
		return false, err
	}
	certs, err := parseCertificates(text)
	fresh := x509.NewCertPool()
	for _, c := range certs {
		fresh.AddCert(c)
	}
	if fresh.Equal(*pool) {
		return false, nil
	}
	if err := cmp.Or(err, checkPEMComplete(text)); err != nil {
		return false, err
	}
	*pool = fresh
	return true, nil
}

// checkPEMComplete rejects a PEM file that may be only partly written.
func checkPEMComplete(text []byte) error {
	if _, at := parsePEMBlocks(text); at > 0 {
		return fmt.Errorf("the PEM block at line %d is truncated or corrupt: copy it again", at)
	}
	return nil
}
