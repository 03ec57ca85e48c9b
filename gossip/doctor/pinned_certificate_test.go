package doctor

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"
)

func TestQueryPeerWithPinnedCertificate(t *testing.T) {
	key, template := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), &x509.Certificate{NotAfter: time.Now().Add(time.Hour)}
	der, createErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	cert, err := x509.ParseCertificate(der)
	if err := errors.Join(createErr, err); err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	s.StartTLS()
	defer s.Close()
	ex := &examination{facts: &Facts{}, opt: Options{Page: "/", TLS: &tls.Config{RootCAs: x509.NewCertPool()}}}
	ex.opt.TLS.RootCAs.AddCert(cert)
	peer := Heard{Addr: netip.MustParseAddrPort(s.Listener.Addr().String()), TLS: true}
	if a := ex.queryPeer(t.Context(), peer); a.Error != "status 404" {
		t.Errorf("got %q, want the server's response", a.Error)
	}
}
