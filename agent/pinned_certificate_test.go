package agent

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// No server_name is set, so each kind of connection has to supply the host to verify.
func TestPinnedCertificateOnEveryConnection(t *testing.T) {
	t.Parallel()
	pair := lab.IssueCertificate(&x509.Certificate{Subject: pkix.Name{CommonName: "appliance"}, NotAfter: time.Now().AddDate(1, 0, 0)}, nil, nil)
	ca := t.TempDir() + "/ca.pem"
	if err := os.WriteFile(ca, pair.CertPEM, 0o600); err != nil {
		t.Fatal(err)
	}
	var seen sync.Map // method and first path segment
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		seen.Store(r.Method, true)
		seen.Store(strings.Split(r.URL.Path, "/")[1], true)
	}))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{pair.Leaf.Raw}, PrivateKey: pair.Key}}}
	s.StartTLS()
	t.Cleanup(s.Close)
	addr := netip.MustParseAddrPort(s.Listener.Addr().String())
	f := prepareAgent(t, "")
	f.writeConfig(fmt.Sprintf(`cluster = "test"
node = { ca = %[1]q, state_dir = %[4]q }
[[listen]]
address = "{listen}"
[[farm]]
name = "address"
member = [{ name = "a", url = %[2]q }]
check = "/check-address"
ca = %[1]q
[[farm]]
name = "name"
member = [{ name = "b", url = "https://localhost:%[3]d" }]
check = "/check-name"
ca = %[1]q
[[route]]
path = "/"
farm = "address"
[[route]]
path = "/name"
farm = "name"
`, ca, s.URL, addr.Port(), f.dir))
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.run()

	peer := &node.Node{Addr: addr, TLS: true}
	conn, err := f.dialAgent(t.Context(), peer)
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
	// The server is no agent, so only the arrival of these requests counts.
	_ = f.handler.Probe(t.Context(), &node.Member{Farm: "web", Node: peer})
	mirror := config.Mirror{To: &url.URL{Scheme: "https", Host: addr.String(), Path: "/mirror"}, Identity: f.config.Load().Node.Identity}
	_, _ = f.mirrors.SendOnce(t.Context(), mirror, []node.MirroredState{{}})
	f.eventually(func() error {
		f.get("/address")
		f.get("/name")
		for _, want := range []string{"address", "name", "check-address", "check-name", "mirror", "OPTIONS"} {
			if _, ok := seen.Load(want); !ok {
				return fmt.Errorf("no request for %s has arrived", want)
			}
		}
		return nil
	})
}
