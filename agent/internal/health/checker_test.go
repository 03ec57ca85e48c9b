package health

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/agent/internal/interop/farmstore"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/agent/internal/process/dnscache"
	"backhand/gossip/node"
)

// This test covers health checks of HTTPS servers that host several sites. The servers listen on an
// address that the httptest certificate (for example.com and 127.0.0.1) does not cover.
func TestChecksOfServersWithSeveralSites(t *testing.T) {
	serve := func(cfg *tls.Config) (*httptest.Server, string) {
		ln, err := net.Listen("tcp", "127.0.0.2:0")
		if err != nil {
			t.Fatal(err)
		}
		srv := &httptest.Server{Listener: ln, TLS: cfg, Config: &http.Server{Handler: http.NotFoundHandler(), ErrorLog: log.New(io.Discard, "", 0)}}
		srv.StartTLS()
		t.Cleanup(srv.Close)
		return srv, ln.Addr().String()
	}
	srv, addr := serve(nil)
	_, picky := serve(&tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return &tls.Config{}, nil }})
	roots := x509.NewCertPool()
	roots.AddCert(srv.Certificate())
	for _, row := range []struct {
		name, url string
		id        config.Identity
		why       string // "" means up
	}{
		{"an address that the certificate does not cover", "https://" + addr, config.Identity{Roots: roots}, ""},
		{"the same, with another server_name", "https://" + addr, config.Identity{Roots: roots, ServerName: "x.test"}, "certificate is not for x.test"},
		{"the same, with a password", "https://u:secret@" + addr, config.Identity{Roots: roots}, "certificate is not for 127.0.0.2"},
		{"an untrusted CA", "https://" + addr, config.Identity{Roots: x509.NewCertPool()}, "unknown authority"},
		{"a server that requires SNI", "https://" + picky, config.Identity{Roots: roots}, ""},
	} {
		u, err := url.Parse(row.url)
		if err != nil {
			t.Fatal(err)
		}
		o, err := healthcheck.New(healthcheck.Config{URL: u, TLS: healthCheckTLSConfig(row.id, u), Timeout: 10 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		o.Probe(t.Context())
		ready, why := o.Ready()
		if ready != (row.why == "") || !strings.Contains(why, row.why) {
			t.Errorf("%s: up %v, %q, want %q", row.name, ready, why, row.why)
		}
	}
}

func TestReloadRestartsOnlyChangedChecks(t *testing.T) {
	fixed := listenOnLoopback(t)
	load := func() *config.Config {
		return componenttest.LoadConfig(t, fmt.Sprintf("[[farm]]\nname = 'web'\ncheck = 'tcp'\nmember = ["+
			"{ name = 'fixed', url = 'http://%v' }, { name = 'moved', url = 'http://%v' }]", fixed.Addr(), listenOnLoopback(t).Addr()))
	}
	store, err := farmstore.New(farmstore.Config{Self: node.NewID()})
	if err != nil {
		t.Fatal(err)
	}
	snapshot := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
	checker := &Checker{
		Store: store, DNSCache: noDNS, RequestSnapshot: func() {}, Snapshot: func() *node.Snapshot { return snapshot },
	}
	cfg := load()
	list := componenttest.Run(t, cfg, checker)
	before := maps.Clone(checker.members)
	commit, err := list.Prepare(cfg, load())
	if err != nil {
		t.Fatal(err)
	}
	commit()
	for name, wantKept := range map[string]bool{"fixed": true, "moved": false} {
		if id := (physicalID{"web", name}); (checker.members[id] == before[id]) != wantKept {
			t.Errorf("the check of %s was kept: %v", name, !wantKept)
		}
	}
}

// noDNS is a resolver for tests that use only IP addresses.
var noDNS = dnscache.New(nil, slog.Default())

func listenOnLoopback(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

func TestFailureReasonOmitsQuery(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "token=secret" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer srv.Close()
	t.Setenv("CHECK", "/private-path?token=secret")
	for check, want := range map[string]string{
		"/health?token=secret": "GET /health: 503",
		"${CHECK}":             "GET ${CHECK}: 503",
	} {
		cfg := componenttest.LoadConfig(t, fmt.Sprintf(
			"[[serve]]\nfarm = 'own'\norigin = %[1]q\ncheck = %[2]q\ncheck_timeout = '10s'\n"+
				"[[farm]]\nname = 'web'\ncheck = %[2]q\nmember = [{ name = 'a', url = %[1]q }]", srv.URL, check))
		f := &cfg.Farm[0]
		f.Check.Interval = maxCheckTimeout
		static, err := newMonitoredMember(f, f.Member[0], "", cfg.Hide, noDNS, nil).newOrigin("")
		if err != nil {
			t.Fatal(err)
		}
		local, err := newLocalOrigins(cfg, nil, noDNS, func(dial dnscache.NetDial) dnscache.NetDial { return dial }, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		for name, o := range map[string]*healthcheck.Origin{"static server": static, "origin": local[0].Health} {
			o.Probe(t.Context())
			if _, got := o.Ready(); got != want {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		}
	}
}
