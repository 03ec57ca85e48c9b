package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	hosts "backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy/internal/certtest"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/upstream/pool"
	"backhand/proxy/route"
)

// siteCerts holds self-signed certificates for the host names of one server.
type siteCerts struct {
	roots *x509.CertPool
	certs map[string]*tls.Certificate
}

func newSiteCerts(t *testing.T, names ...string) *siteCerts {
	t.Helper()
	s := &siteCerts{x509.NewCertPool(), map[string]*tls.Certificate{}}
	for _, name := range names {
		cert := certtest.SelfSigned(t, name)
		s.roots.AddCert(cert.Leaf)
		s.certs[name] = &cert
	}
	return s
}

// write saves each certificate and its key as NAME.pem in dir, for servers that load them from
// files.
func (s *siteCerts) write(t *testing.T, dir string) {
	for name, c := range s.certs {
		key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate[0]}),
			pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
		if err := os.WriteFile(filepath.Join(dir, name+".pem"), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// startFrontFor starts a front on loopback with one static server at url.
func startFrontFor(t *testing.T, url string, reach ConnSettings) (addr string, live *node.Live, h *Proxy) {
	t.Helper()
	snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet(), Physicals: []node.Physical{{Farm: "web", Name: "p", URL: mustURL(url)}}})
	routes, err := NewRoutes([]route.Route{{Farm: "web", Chain: emptyChain(t)}})
	if err != nil {
		t.Fatal(err)
	}
	// The clock stands still, so that a slow handshake does not make the pool probe the server. It
	// is ahead of the real one, so that deadlines do not pass.
	now := time.Now().Add(time.Minute)
	cfg := Config{Snapshot: func() *node.Snapshot { return snap }, Now: func() time.Time { return now }}
	h = New(cfg, &Settings{Routes: routes, Connect: 10 * time.Second, Physicals: map[string]ConnSettings{"web": reach}})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := h.NewServer(ServerConfig{})
	go func() { _ = srv.Serve(ln) }()
	t.Cleanup(func() { _ = srv.Close(); h.pools.CloseIdle() })
	return ln.Addr().String(), snap.Farm("web").Members[0].Live, h
}

// getWithHost requests / from the front with the given Host.
func getWithHost(t *testing.T, addr, host string) string {
	t.Helper()
	req, err := http.NewRequest("GET", "http://"+addr+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = host
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	b, _ := io.ReadAll(res.Body)
	if res.StatusCode != 200 {
		return fmt.Sprint(res.StatusCode)
	}
	return strings.TrimSpace(string(b))
}

// A member configured by address gets the request's host as SNI, so it can select the site and
// certificate.
func TestSNIUsesTheRequestHost(t *testing.T) {
	s := newSiteCerts(t, "shop.test", "blog.test")
	for _, row := range []struct {
		server string
		other  func() (*tls.Certificate, error) // for other names
		odd    string
	}{
		{"the server reports an unrecognized name", func() (*tls.Certificate, error) { return nil, nil }, "421"},
		{"the server aborts the handshake", func() (*tls.Certificate, error) { return nil, errors.New("not configured") }, "421"},
		{"the server has a default site", func() (*tls.Certificate, error) { return s.certs["shop.test"], nil }, "421"},
	} {
		t.Run(row.server, func(t *testing.T) {
			srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.WriteString(w, r.TLS.ServerName+" "+r.RemoteAddr)
			}))
			srv.Config.ErrorLog = log.New(io.Discard, "", 0)
			srv.TLS = &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
				c := s.certs[hello.ServerName]
				if c == nil {
					var err error
					c, err = row.other()
					if err != nil {
						return nil, err
					}
				}
				if c == nil {
					return &tls.Config{}, nil
				}
				return &tls.Config{Certificates: []tls.Certificate{*c}}, nil
			}}
			srv.StartTLS()
			defer srv.Close()
			addr, live, h := startFrontFor(t, srv.URL, ConnSettings{TLS: &tls.Config{RootCAs: s.roots}})
			conns := map[string]string{}
			for _, host := range []string{"shop.test", "blog.test:81", "SHOP.test", "blog.test.", "shop.test"} {
				got := getWithHost(t, addr, host)
				name, from, _ := strings.Cut(got, " ")
				if name != headers.HostName(host) || (conns[name] != "" && conns[name] != from) {
					t.Errorf("as %s: %q, want that site, on the connection that it has: %v", host, got, conns)
				}
				conns[name] = from
			}
			for range 3 {
				for _, host := range []string{"odd.test", "192.0.2.1"} {
					if got := getWithHost(t, addr, host); got != row.odd {
						t.Errorf("as %s: %q, want %q", host, got, row.odd)
					}
				}
			}
			if live.Failed() > 0 || live.Unreachable(time.Now()) || live.Outstanding() > 0 {
				t.Errorf("counted as a member failure: failed %d, unreachable %v, outstanding %d", live.Failed(), live.Unreachable(time.Now()), live.Outstanding())
			}
			if n := h.pools.Stats(); len(n) != 1 || n[0].Open != 2 {
				t.Errorf("connections: %+v, want one for each site", n)
			}
		})
	}
}

// Custom or disabled certificate verification applies to all server names.
func TestTLSVerificationFollowsConfig(t *testing.T) {
	s := newSiteCerts(t, "shop.test")
	srv := httptest.NewUnstartedServer(respondWithName("shop"))
	srv.Config.ErrorLog = log.New(io.Discard, "", 0)
	srv.TLS = &tls.Config{Certificates: []tls.Certificate{*s.certs["shop.test"]}}
	srv.StartTLS()
	defer srv.Close()
	pinned := func(tls.ConnectionState) error { return errors.New("another certificate is expected") }
	for _, row := range []struct {
		name string
		tls  *tls.Config
		want string
	}{
		{"no check", &tls.Config{InsecureSkipVerify: true}, "shop"},
		{"custom verification only", &tls.Config{InsecureSkipVerify: true, VerifyConnection: pinned}, "502"},
		{"custom and standard verification", &tls.Config{RootCAs: s.roots, VerifyConnection: pinned}, "502"},
		{"an unknown CA", &tls.Config{RootCAs: x509.NewCertPool()}, "502"},
	} {
		addr, _, _ := startFrontFor(t, srv.URL, ConnSettings{TLS: row.tls})
		if got := getWithHost(t, addr, "shop.test"); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}

// If a TLS server name is configured for a member, it is used whatever the request's host is.
func TestTLSKeepsConfiguredServerName(t *testing.T) {
	for _, row := range []struct {
		addr, given, host string
		want              string
	}{
		{"10.0.0.2:443", "", "shop.test", "shop.test"},
		{"[2001:db8::1]:443", "", "shop.test:8443", "shop.test"},
		{"10.0.0.2:443", "", "10.0.0.2", "10.0.0.2"},
		{"10.0.0.2:443", "", "[2001:db8::2]:443", "10.0.0.2"},
		{"10.0.0.2:443", "", "a..b", "10.0.0.2"},
		{"10.0.0.2:443", "", "sch\u00f6n.test", "10.0.0.2"},
		{"10.0.0.2:443", "", strings.Repeat("a.", 127) + "test", "10.0.0.2"},
		{"10.0.0.2:443", "app.test", "shop.test", ""},
		{"app.test:443", "", "shop.test", ""},
	} {
		ps := pool.NewSet(pool.Config{})
		p := ps.PoolFor(pool.Destination{Addr: row.addr, TLS: true, Kind: pool.ToPhysical}, &pool.Options{TLS: &tls.Config{ServerName: row.given}}, time.Second)
		x := &exchange{}
		x.host, x.at.x = row.host, x
		if got := x.at.serverName(p); got != row.want {
			t.Errorf("%s, server_name %q, asked for %q: %q, want %q", row.addr, row.given, row.host, got, row.want)
		}
		ps.CloseIdle()
	}
}

// Tests SNI with Apache, which responds 421 if SNI and Host differ, and nginx, which rejects
// unknown names.
func TestTLSNamesWithRealServers(t *testing.T) {
	hosts.Need(t, "apache2", "nginx")
	s, dir := newSiteCerts(t, "shop.test", "blog.test"), t.TempDir()
	s.write(t, dir)
	nginx, apache := "", fmt.Sprintf("Listen 127.0.0.1:PORT\nServerName x\nPidFile %[1]s/pid\nErrorLog %[1]s/err\nDirectoryIndex index.html\n", dir)
	for _, m := range []string{"mpm_event", "authz_core", "dir", "socache_shmcb", "ssl"} {
		apache += fmt.Sprintf("LoadModule %[1]s_module /usr/lib/apache2/modules/mod_%[1]s.so\n", m)
	}
	for name := range s.certs {
		if err := errors.Join(os.Mkdir(filepath.Join(dir, name), 0o755), os.WriteFile(filepath.Join(dir, name, "index.html"), []byte(name), 0o644)); err != nil {
			t.Fatal(err)
		}
		nginx += fmt.Sprintf("server { listen 127.0.0.1:PORT ssl; server_name %[1]s; ssl_certificate %[1]s.pem; ssl_certificate_key %[1]s.pem; return 200 %[1]s; }\n", name)
		apache += fmt.Sprintf("<VirtualHost *:PORT>\nServerName %[1]s\nDocumentRoot %[2]s/%[1]s\nSSLEngine on\nSSLCertificateFile %[2]s/%[1]s.pem\n</VirtualHost>\n", name, dir)
	}
	nginx = fmt.Sprintf("daemon off; pid %[1]s/nginx.pid; error_log stderr; events {} http { access_log off; client_body_temp_path %[1]s/1; proxy_temp_path %[1]s/2; "+
		"fastcgi_temp_path %[1]s/3; uwsgi_temp_path %[1]s/4; scgi_temp_path %[1]s/5;\nserver { listen 127.0.0.1:PORT ssl default_server; ssl_reject_handshake on; }\n%s}", dir, nginx)
	for _, row := range []struct {
		name, file string
		run        func(file string) *exec.Cmd
	}{
		{"nginx", nginx, func(file string) *exec.Cmd { return exec.Command("nginx", "-e", "stderr", "-p", dir, "-c", file) }},
		{"apache2", apache, func(file string) *exec.Cmd { return exec.Command("apache2", "-d", dir, "-f", file, "-DFOREGROUND") }},
	} {
		t.Run(row.name, func(t *testing.T) {
			server, file := fmt.Sprint("127.0.0.1:", hosts.Port(t)), filepath.Join(dir, row.name+".conf")
			text := strings.ReplaceAll(row.file, "PORT", server[strings.LastIndex(server, ":")+1:])
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
			hosts.Start(t, row.run(file))
			hosts.Eventually(t, 20*time.Second, func() error {
				c, err := net.Dial("tcp", server)
				if err == nil {
					err = c.Close()
				}
				return err
			})
			addr, live, _ := startFrontFor(t, "https://"+server, ConnSettings{TLS: &tls.Config{RootCAs: s.roots}})
			for range 2 {
				for host, want := range map[string]string{"shop.test": "shop.test", "blog.test": "blog.test", "odd.test": "421"} {
					if got := getWithHost(t, addr, host); got != want {
						t.Errorf("as %s: %q, want %q", host, got, want)
					}
				}
			}
			if live.Failed() > 0 || live.Unreachable(time.Now()) {
				t.Errorf("counted as a member failure: failed %d, unreachable %v", live.Failed(), live.Unreachable(time.Now()))
			}
		})
	}
}
