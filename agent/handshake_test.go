//go:build long

package agent

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
)

func TestRejectedCertificateIsAnOutage(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		issue := func(name string, issuer *lab.KeyPair) *lab.KeyPair {
			return lab.IssueCertificate(&x509.Certificate{
				Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, IsCA: true, BasicConstraintsValid: true,
				NotBefore: time.Now(), NotAfter: time.Now().AddDate(0, 0, 6),
			}, nil, issuer)
		}
		root, roots, file := issue("root", nil), x509.NewCertPool(), filepath.Join(c.dir, "site.pem")
		roots.AddCert(root.Leaf)
		middle := issue("middle", root)
		install := func(name string, chain []byte) {
			leaf := issue(name, middle)
			c.must(os.WriteFile(file, slices.Concat(leaf.CertPEM, chain, leaf.KeyPEM), 0o600))
			time.Sleep(7 * time.Second)
		}
		install("www.example", middle.CertPEM)
		lb := c.addWebAgent("lb", routeToWeb+fmt.Sprintf(
			"[[listen]]\naddress = '10.0.0.1:443'\nstrict_sni = true\ncertificates = [{ cert = %q }]\n", file))
		c.addWebAgent("www", "")
		var visitors byte
		visit := func(n int, roots *x509.CertPool, want finding.Level) {
			c.t.Helper()
			for range n {
				visitors++
				v := c.newVisitor(visitors)
				v.Transport.(*http.Transport).TLSClientConfig = &tls.Config{ServerName: "www.example", RootCAs: roots}
				v.send(http.MethodGet, "https://10.0.0.1/")
			}
			time.Sleep(3 * time.Second)
			lb.wantVerdict(want, "")
		}
		visit(1, roots, finding.LevelWell)
		visit(10, x509.NewCertPool(), finding.LevelWell) // scanners
		install("www.example", nil)
		visit(3, roots, finding.LevelErrors)
		if !lb.hasEvent("handshake") {
			c.t.Error("there is no event")
		}
		install("www.example", middle.CertPEM)
		visit(1, roots, finding.LevelWell)
		install("other.example", middle.CertPEM)
		visit(3, roots, finding.LevelErrors)
	})
}
