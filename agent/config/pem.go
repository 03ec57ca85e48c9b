package config

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"backhand/gossip/text/human"
)

// PEM files get mangled by mail, web pages and cat, so this file parses them leniently.
// encoding/pem silently skips a malformed block, and a chain without an intermediate certificate
// may work in the operator's browser but fail for other clients.

// pemBoundary matches a BEGIN or END line, even with the dashes that a word processor substitutes.
var pemBoundary = regexp.MustCompile(`[-–—]{2,5} ?(BEGIN|END) ([A-Z0-9 ]+?) ?[-–—]{2,5}`)

// pemComment matches a commented-out line.
var pemComment = regexp.MustCompile(`(?m)^[ \t]*(#|;|// *-).*`)

// encryptedKeyType is the block type used for passphrase-protected keys of any format.
const encryptedKeyType = "ENCRYPTED PRIVATE KEY"

// parsePEMBlocks returns the blocks in data, ignoring surrounding text and line wrapping. damaged
// is the line of the first truncated or undecodable block, or 0.
func parsePEMBlocks(data []byte) (blocks []*pem.Block, damaged int) {
	text := pemComment.ReplaceAllString(string(human.Decode(data)), "")
	marks := pemBoundary.FindAllStringSubmatchIndex(text, -1)
	begins := func(i int) bool { return text[marks[i][2]] == 'B' }
	for i := 0; i < len(marks); i++ {
		first := marks[i]
		if begins(i) && i+1 < len(marks) && !begins(i+1) {
			i++
			if b := decodePEMBlock(text[first[4]:first[5]], text[first[1]:marks[i][0]]); b != nil {
				blocks = append(blocks, b)
				continue
			}
		}
		if damaged == 0 {
			damaged = 1 + strings.Count(text[:first[0]], "\n")
		}
	}
	return blocks, damaged
}

// pemFiller matches the non-base64 content of a block: headers, spaces and JSON-escaped newlines.
var pemFiller = regexp.MustCompile(`(?m)^[\w-]+:.*|[\s\pZ]|\\[rn]`)

func decodePEMBlock(kind, body string) *pem.Block {
	if strings.Contains(body, "Proc-Type:") && strings.HasSuffix(kind, "PRIVATE KEY") {
		return &pem.Block{Type: encryptedKeyType}
	}
	der, err := base64.StdEncoding.DecodeString(pemFiller.ReplaceAllString(body, ""))
	if err != nil {
		return nil
	}
	return &pem.Block{Type: kind, Bytes: der}
}

func (p *parser) warnCorruptPEM(line int, key, file string, text []byte) {
	if _, at := parsePEMBlocks(text); at > 0 {
		p.Warnf(line, "%s: the PEM block at line %d of %s is truncated or corrupt and is ignored: "+
			"copy it again, from -----BEGIN through the -----END line", key, at, file)
	}
}

// parseCertificates returns the certificates in a PEM or DER file and ignores other content.
func parseCertificates(text []byte) (out []*x509.Certificate, err error) {
	if out, err := x509.ParseCertificates(text); err == nil && len(out) > 0 {
		return out, nil
	}
	blocks, damaged := parsePEMBlocks(text)
	for _, block := range blocks {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("cannot parse certificate %d: %w", len(out)+1, err)
		}
		out = append(out, c)
	}
	const none = "no PEM certificate found"
	switch {
	case out != nil:
		return out, nil
	case damaged > 0:
		return nil, fmt.Errorf(none+", because the block at line %d is truncated or corrupt", damaged)
	case blocks != nil && blocks[0].Type == "PKCS7":
		return nil, errors.New(none + ", only PKCS #7 (convert it with 'openssl pkcs7 " +
			"-print_certs -in FILE -out www.pem')")
	case blocks != nil:
		return nil, fmt.Errorf(none+", only %q", blocks[0].Type)
	case bytes.HasPrefix(text, []byte{0x30, 0x82}):
		return nil, errors.New(none + " (convert a .pfx or .p12 file with 'openssl pkcs12 -nodes " +
			"-in FILE -out www.pem')")
	}
	return nil, errors.New(none)
}

// parseKeyPair is like tls.X509KeyPair, but finds the leaf at any position by matching the key, and
// returns errors that name the file and the fix.
func parseKeyPair(cert, key []byte, keyFile string) (tls.Certificate, error) {
	certs, err := parseCertificates(cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%w: use a file that contains the certificate "+
			"followed by its intermediate certificates", err)
	}
	private, err := parsePrivateKey(key, keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	public, _ := private.Public().(interface{ Equal(crypto.PublicKey) bool }) // always succeeds
	leaf := slices.IndexFunc(certs, func(c *x509.Certificate) bool { return public.Equal(c.PublicKey) })
	// A match with a CA certificate in the chain is not the server's key.
	if leaf < 0 || (leaf > 0 && certs[leaf].IsCA && len(certs[leaf].DNSNames) == 0) {
		return tls.Certificate{}, errors.New("the certificate does not match the private key: " +
			"use the key that it was issued for")
	}
	return tls.Certificate{Certificate: orderCertificateChain(certs, leaf), PrivateKey: private, Leaf: certs[leaf]}, nil
}

// orderCertificateChain returns the leaf, then each issuer in turn, then the rest in file order.
func orderCertificateChain(certs []*x509.Certificate, leaf int) (chain [][]byte) {
	rest := slices.Clone(certs)
	for i := leaf; len(rest) > 0; {
		c := rest[i]
		chain, rest = append(chain, c.Raw), slices.Delete(rest, i, i+1)
		i = max(0, slices.IndexFunc(rest, func(o *x509.Certificate) bool { return bytes.Equal(o.RawSubject, c.RawIssuer) }))
	}
	return chain
}

// parsePrivateKey returns the first private key in a PEM or DER file.
func parsePrivateKey(text []byte, file string) (crypto.Signer, error) {
	blocks, damaged := parsePEMBlocks(text)
	for _, b := range append(blocks, &pem.Block{Bytes: text}) {
		if key, err := x509.ParsePKCS8PrivateKey(b.Bytes); err == nil {
			if signer, ok := key.(crypto.Signer); ok {
				return signer, nil
			}
		}
		if key, err := x509.ParsePKCS1PrivateKey(b.Bytes); err == nil {
			return key, nil
		}
		if key, err := x509.ParseECPrivateKey(b.Bytes); err == nil {
			return key, nil
		}
	}
	switch {
	case slices.ContainsFunc(blocks, func(b *pem.Block) bool { return b.Type == encryptedKeyType }):
		return nil, fmt.Errorf("the private key has a passphrase, which is not supported: "+
			"run 'openssl pkey -in %s -out %[1]s.plain', and set key to that file", file)
	case damaged > 0:
		return nil, fmt.Errorf("the PEM block at line %d of the key file is truncated or corrupt: "+
			"copy it again", damaged)
	}
	return nil, errors.New("the key file has no RSA, ECDSA or Ed25519 private key in PEM format: " +
		"set key to the file that contains it")
}
