package agent

import (
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/internal/process/component/componenttest"
	"backhand/gossip/gossiptest/lab"
)

// startMutualTLSServer starts a server that requires a client certificate issued by ca, and
// responds with that certificate's serial number. It stores the serial number from the latest
// health check in checked.
func startMutualTLSServer(t *testing.T, ca *componenttest.CA) (url string, checked *atomic.Int64) {
	checked = new(atomic.Int64)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		serial := r.TLS.PeerCertificates[0].SerialNumber.Int64()
		if r.URL.Path == "/health" {
			checked.Store(serial)
		}
		fmt.Fprint(w, serial)
	}))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.TLS = &tls.Config{
		Certificates: []tls.Certificate{ca.Pair(t, "ecdsa", 100, "127.0.0.1", "app.test").Pair},
		ClientAuth:   tls.RequireAndVerifyClientCert, ClientCAs: ca.Pool(),
	}
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.URL, checked
}

func TestClientCertificateForRequestsAndHealthChecks(t *testing.T) {
	lab.Long(t) // TLS checks in real time
	t.Parallel()
	const farm = "[[farm]]\nname = 'web'\ncheck_interval = '100ms'\nmember = [{ name = 'm', url = %q }]\n"
	for name, table := range map[string]string{
		"farm":                  farm,
		"farm with server_name": farm + "server_name = 'app.test'\n",
		"origin":                "[[serve]]\nfarm = 'web'\norigin = %q\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ca, dir := componenttest.NewCA(t), t.TempDir()
			ca.Write(t, dir, "client", 1, "lb.test")
			url, checked := startMutualTLSServer(t, ca)
			text := fmt.Sprintf("{head}"+table, url) + fmt.Sprintf(`check = "/health"
ca = "%[1]s/ca.pem"
client_cert = "%[1]s/client.pem"
client_key = "%[1]s/client.key"
[[farm]]
name = "anonymous"
member = [{ name = "other", url = %[2]q }]
ca = "%[1]s/ca.pem"
[[route]]
path = "/"
farm = "web"
[[route]]
path = "/anonymous"
farm = "anonymous"
`, dir, url)
			f := prepareAgent(t, text)
			if err := f.open(Options{}); err != nil {
				t.Fatal(err)
			}
			f.keys.pollInterval = 10 * time.Millisecond
			f.run()
			wantSerial := func(serial int64, finding string) {
				t.Helper()
				f.eventually(func() error {
					_, body := f.get("/")
					findings := fmt.Sprint(f.View().Findings)
					if body != fmt.Sprint(serial) || checked.Load() != serial || !strings.Contains(findings, finding) {
						return fmt.Errorf("a request got %q, a health check sent %d, findings: %s", body, checked.Load(), findings)
					}
					return nil
				})
			}
			wantSerial(1, "")
			if status, body := f.get("/anonymous"); status < 500 {
				t.Errorf("a farm without client_cert got %d %q", status, body)
			}

			cert, key := ca.SignFor(t, "ecdsa", 2, -24*time.Hour, time.Hour, "lb.test")
			if err := os.WriteFile(dir+"/client.pem", cert, 0o600); err != nil {
				t.Fatal(err)
			}
			wantSerial(1, "does not match the private key")
			if err := f.reload(text); err == nil {
				t.Error("a reload accepted a certificate without its key")
			}
			if err := os.WriteFile(dir+"/client.key", key, 0o600); err != nil {
				t.Fatal(err)
			}
			wantSerial(2, "client_cert "+dir+"/client.pem expires at")
			if _, text := f.get("/backhand/metrics"); !strings.Contains(text, `backhand_certificate_end_timestamp_seconds{names="lb.test"}`) {
				t.Error("the metrics lack the certificate's expiry")
			}
		})
	}
}

func TestMissingClientCertificateIsUsedOnceItAppears(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	ca, dir := componenttest.NewCA(t), t.TempDir()
	ca.Write(t, dir, "unused", 1, "lb.test")
	url, _ := startMutualTLSServer(t, ca)
	f := startAgent(t, fmt.Sprintf("{head}[[farm]]\nname = 'web'\nmember = [{ name = 'm', url = %q }]\n"+
		"ca = '%s/ca.pem'\nclient_cert = '%[2]s/both.pem'\n[[route]]\npath = '/'\nfarm = 'web'\n", url, dir), Options{})
	if findings := fmt.Sprint(f.View().Findings); !strings.Contains(findings, "farm.client_cert cannot be read") {
		t.Errorf("findings: %s", findings)
	}
	cert, key := ca.Sign(t, "ecdsa", 2, "lb.test")
	if err := os.WriteFile(dir+"/both.pem", append(key, cert...), 0o600); err != nil {
		t.Fatal(err)
	}
	f.eventually(func() error {
		if _, body := f.get("/"); body != "2" {
			return errors.New(body)
		}
		return nil
	})
}

func TestClientCertPlaceholder(t *testing.T) {
	t.Parallel()
	ca, dir, addr := componenttest.NewCA(t), t.TempDir(), freePort(t)
	ca.Write(t, dir, "site", 1, "127.0.0.1")
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Got", r.Header.Get("Client-Cert")+r.Header.Get("Client-Cert-Chain"))
	}))
	t.Cleanup(origin.Close)
	startAgent(t, fmt.Sprintf(`{head}[[listen]]
address = %q
certificates = [{ cert = "%s/site.pem", key = "%[2]s/site.key" }]
client_ca = "%[2]s/ca.pem"
[[route]]
to = %q
request_headers = { Client-Cert = "{client_cert}" }
`, addr, dir, origin.URL), Options{})
	valid := ca.Pair(t, "ecdsa", 2, "ann.test").Pair
	for want, cert := range map[string]tls.Certificate{
		":" + base64.StdEncoding.EncodeToString(valid.Certificate[0]) + ":": valid,
		"": componenttest.NewCA(t).Pair(t, "ecdsa", 3, "ann.test").Pair,
	} {
		transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{
			RootCAs: ca.Pool(), GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil },
		}}
		req, _ := http.NewRequest("GET", "https://"+addr, nil)
		req.Header = http.Header{"Client-Cert": {"forged"}, "Client-Cert-Chain": {"forged"}}
		res, err := transport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != 200 || res.Header.Get("Got") != want {
			t.Errorf("got %d %q, want %q", res.StatusCode, res.Header.Get("Got"), want)
		}
	}
}
