package doctor

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

func TestQueryPeerWithPinnedCertificate(t *testing.T) {
	pair := lab.IssueCertificate(&x509.Certificate{NotAfter: time.Now().Add(time.Hour)}, nil, nil)
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair.TLS()}}
	s.StartTLS()
	defer s.Close()
	ex := &examination{facts: &Facts{}, opt: Options{Page: "/", TLS: &tls.Config{RootCAs: x509.NewCertPool()}}}
	ex.opt.TLS.RootCAs.AddCert(pair.Leaf)
	peer := Heard{Addr: netip.MustParseAddrPort(s.Listener.Addr().String()), TLS: true}
	if a := ex.queryPeer(t.Context(), peer); a.Error != "status 404" {
		t.Errorf("got %q, want the server's response", a.Error)
	}
}
