//go:build long && linux

package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/core"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"
	"github.com/miekg/dns"

	"backhand/gossip/gossiptest/lab"
)

// wildcardCA runs the test CA pebble and the name server Knot on one lab host. Knot serves the zone
// example.com, in which pebble validates DNS-01 challenges. A test that uses it must call lab.Need
// with "root", "ip", "nft" and "knot".
type wildcardCA struct {
	roots  *x509.CertPool // for clients of the agents
	issuer *x509.Certificate
	issued atomic.Int32 // certificates so far

	t     *testing.T
	host  *lab.Host
	dir   string
	knot  string // address for this process
	store *db.MemoryStore
}

const wildcardTSIGKey = "dGhlIFRTSUcga2V5IG9mIGV4YW1wbGUuY29tIHRlc3Q="

const knotConfig = `server:
  listen: %[1]s@53
  rundir: %[2]s
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
database:
  storage: %[2]s
log:
  - target: stderr
    any: info
key:
  - id: acme
    algorithm: hmac-sha256
    secret: %[3]s
acl:
  - id: acme
    key: acme
    action: update
    update-type: [TXT, A]
zone:
  - domain: example.com
    file: %[2]s/zone
    acl: acme
`

// The wildcard CNAME record also matches _acme-challenge, as it does in many real zones.
const knotZone = `$TTL 60
@   SOA   ns ops 1 60 60 60 60
@   NS    ns
ns  A     %s
*   CNAME lb.example.net.
`

// startWildcardCA adds records, in zone file syntax, to the zone.
func startWildcardCA(t *testing.T, host *lab.Host, records ...string) *wildcardCA {
	t.Helper()
	c := &wildcardCA{t: t, host: host, dir: t.TempDir(), roots: x509.NewCertPool(), store: db.NewMemoryStore()}
	c.write("secret", "a secret that only the fronts of this test have")
	c.write("dns.key", wildcardTSIGKey+"\n")
	c.write("zone", fmt.Sprintf(knotZone, host.Addr)+strings.Join(records, "\n")+"\n")
	c.write("knot.conf", fmt.Sprintf(knotConfig, host.Addr, c.dir, wildcardTSIGKey))
	knot := host.Start(t, "knotd", "--config", c.dir+"/knot.conf")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, line := range []string{"loaded, serial", "server started"} {
		if err := knot.WaitFor(ctx, line); err != nil {
			t.Fatal(err)
		}
	}
	c.knot = host.Forward(t, host.Addr.String()+":53")

	// Use os.Setenv, because t.Setenv is not allowed in parallel tests. Only pebble reads these
	// variables.
	os.Setenv("PEBBLE_VA_NOSLEEP", "1")
	os.Setenv("PEBBLE_WFE_NONCEREJECT", "0")
	os.Setenv("PEBBLE_AUTHZREUSE", "0")
	quiet := log.New(io.Discard, "", 0)
	// Use short-lived certificates to keep the test fast. The agent waits a thousandth of a
	// certificate's lifetime between orders, and between queries for renewal information (ARI).
	signer := ca.New(quiet, c.store, "", "ecdsa", 0, 1, map[string]ca.Profile{"default": {ValidityPeriod: 2000}})
	web := wfe.New(quiet, c.store, va.New(quiet, 0, 0, false, c.knot, c.store), signer, []string{"ca.example.com"}, false, false, 0, 0)
	c.roots.AppendCertsFromPEM(signer.GetRootCert(0).PEM())
	c.issuer = signer.GetIntermediateCert(0).Cert
	pebble := web.Handler()
	server := &httptest.Server{Config: &http.Server{ErrorLog: quiet, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/finalize-order/") {
			c.issued.Add(1)
		}
		if strings.Contains(r.URL.Path, "renewalInfo") {
			serveRenewalInfo(pebble, w, r)
			return
		}
		pebble.ServeHTTP(w, r)
	})}}
	var err error
	server.Listener, err = host.Listen(t.Context(), "tcp", host.Addr.String()+":443")
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{IPAddresses: []net.IP{host.Addr.AsSlice()}, NotBefore: time.Now(), NotAfter: time.Now().Add(24 * time.Hour)}
	server.TLS = &tls.Config{Certificates: []tls.Certificate{lab.IssueCertificate(template, nil, nil).TLS()}}
	server.StartTLS()
	t.Cleanup(server.Close)
	c.write("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	return c
}

// serveRenewalInfo adapts pebble's renewal information (ARI) to short-lived certificates. Clients
// would wait six hours between queries. And the window would span the whole lifetime, so that an
// agent could rightly renew a certificate a few seconds after it was issued.
func serveRenewalInfo(pebble http.Handler, w http.ResponseWriter, r *http.Request) {
	original := httptest.NewRecorder()
	pebble.ServeHTTP(original, r)
	var info core.RenewalInfo
	if original.Code != http.StatusOK || json.Unmarshal(original.Body.Bytes(), &info) != nil {
		http.Error(w, original.Body.String(), original.Code)
		return
	}
	window := &info.SuggestedWindow
	window.Start = window.End.Add(-window.End.Sub(window.Start) / 3)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Retry-After", "1")
	_ = json.NewEncoder(w).Encode(info) // fails only if the client has gone
}

func (c *wildcardCA) write(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

// acmeTable returns the [acme] table for an agent that uses this CA. Agents share certificates only
// if they also have gossip.keys.
func (c *wildcardCA) acmeTable() string {
	return fmt.Sprintf("[acme]\ndirectory = 'https://%s/dir'\nca = '%s/ca.pem'\nsecret = '%[2]s/secret'\n", c.host.Addr, c.dir)
}

// dnsTable returns an [acme.dns] table for *.example.com. If credentials is true, the table
// includes the key for updating the DNS zone.
func (c *wildcardCA) dnsTable(credentials bool) string {
	text := "[acme.dns]\nwildcards = ['*.example.com']\n"
	if credentials {
		text += fmt.Sprintf("provider = 'rfc2136'\nserver = '%s'\nresolvers = ['%[1]s']\nkey_name = 'acme'\nkey_file = '%s/dns.key'\n",
			c.host.Addr, c.dir)
	}
	return text
}

// renew makes the CA tell its clients to renew the given certificate immediately.
func (c *wildcardCA) renew(leaf *x509.Certificate) {
	c.t.Helper()
	from := time.Now().Add(-time.Hour)
	advice := fmt.Sprintf(`{"suggestedWindow": {"start": %q, "end": %q}}`, from.Format(time.RFC3339), from.Add(time.Minute).Format(time.RFC3339))
	if err := c.store.SetARIResponse(leaf.SerialNumber, advice); err != nil {
		c.t.Fatal(err)
	}
}

// waitForCertificate waits until port 443 of all hosts serves the same valid certificate for name,
// and returns it. It must differ from old, which may be nil.
func (c *wildcardCA) waitForCertificate(name string, old *x509.Certificate, hosts ...*lab.Host) (leaf *x509.Certificate) {
	c.t.Helper()
	lab.Eventually(c.t, 90*time.Second, func() error {
		for i, h := range hosts {
			got, err := c.fetchCertificate(name, h)
			if err != nil || got.Equal(old) || (i > 0 && !got.Equal(leaf)) {
				return fmt.Errorf("%s does not serve the new certificate for %s (%v)", h.Name, name, err)
			}
			leaf = got
		}
		return nil
	})
	return leaf
}

func (c *wildcardCA) fetchCertificate(name string, from *lab.Host) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	conn, err := c.host.Dial(ctx, "tcp", from.Addr.String()+":443")
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	client := tls.Client(conn, &tls.Config{ServerName: name, RootCAs: c.roots})
	if err := client.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return client.ConnectionState().PeerCertificates[0], nil
}

// challengeRecords returns the TXT records of _acme-challenge.example.com.
func (c *wildcardCA) challengeRecords() []dns.RR {
	c.t.Helper()
	client := dns.Client{Net: "tcp", Timeout: 10 * time.Second}
	res, _, err := client.Exchange(new(dns.Msg).SetQuestion("_acme-challenge.example.com.", dns.TypeTXT), c.knot)
	if err != nil {
		c.t.Fatal(err)
	}
	return slices.DeleteFunc(res.Answer, func(rr dns.RR) bool { return rr.Header().Rrtype != dns.TypeTXT })
}
