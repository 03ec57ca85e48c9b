package config

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

// newCertChain returns a server certificate, its issuer, the root and the server's key, in PEM.
func newCertChain() (leaf, issuer, root, key string) {
	var last *lab.KeyPair
	next := func(name string) string {
		_, private, _ := ed25519.GenerateKey(nil)
		last = lab.IssueCertificate(&x509.Certificate{Subject: pkix.Name{CommonName: name}}, private, last)
		return string(last.CertPEM)
	}
	root, issuer, leaf = next("root"), next("issuer"), next("leaf")
	return leaf, issuer, root, string(last.KeyPEM)
}

func TestCertificateFileVariants(t *testing.T) {
	leaf, issuer, root, key := newCertChain()
	all := leaf + issuer + root + key
	for _, row := range []struct {
		name, text, sent string
		damaged          bool
	}{
		{name: "any order", text: key + root + leaf + issuer},
		{name: "text between blocks", text: strings.ReplaceAll(all, "-----BEGIN", "Bag Attributes\nsubject=gr\xfcn\n-----BEGIN")},
		{name: "a byte order mark and CRLF", text: "\ufeff" + strings.ReplaceAll(all, "\n", "\r\n")},
		{name: "glued", text: strings.ReplaceAll(all, "-\n-", "--")},
		{name: "indented", text: strings.ReplaceAll(all, "\n", "\n    ")},
		{name: "on one line", text: strings.ReplaceAll(all, "\n", " ")},
		{name: "copied from JSON", text: strconv.Quote(all)},
		{name: "a commented-out block is ignored", text: key + leaf + issuer + "# " + strings.ReplaceAll(root, "\n", "\n# "), sent: leaf + issuer},
		{name: "a truncated block is reported", text: leaf + issuer[:100] + root + key, sent: leaf + root, damaged: true},
	} {
		t.Run(row.name, func(t *testing.T) {
			env := hostEnv()
			env.ReadFile = func(string) ([]byte, error) { return []byte(row.text), nil }
			c := mustParse(t, "cluster = 'web'\n[[listen]]\naddress = ':443'\ncertificates = [{ cert = '/both' }]", env)
			want, err := tls.X509KeyPair([]byte(cmp.Or(row.sent, all)), []byte(key))
			if got := c.Listen[0].Certificates[0].Pair; err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("wrong chain: %d certificates for %v; %v", len(got.Certificate), got.Leaf.Subject, err)
			}
			if strings.Contains(fmt.Sprint(c.Warnings), "truncated") != row.damaged {
				t.Errorf("unexpected warnings: %q", c.Warnings)
			}
		})
	}
}

// FuzzPEM checks that a complete PEM block is found, whatever text precedes it.
func FuzzPEM(f *testing.F) {
	f.Add("-----BEGIN A-----\n", []byte("\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, before string, data []byte) {
		text := append([]byte("ours\n"+before+"\n"), pem.EncodeToMemory(&pem.Block{Type: "X", Bytes: data})...)
		if blocks, _ := parsePEMBlocks(text); len(blocks) == 0 || !bytes.Equal(blocks[len(blocks)-1].Bytes, data) {
			t.Errorf("%q gives %v", text, blocks)
		}
	})
}
