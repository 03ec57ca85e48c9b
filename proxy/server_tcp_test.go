package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/proxy/internal/codec/proxyprotocol"
)

// keyPair returns a server configuration for example.com and 127.0.0.1, and a client configuration
// that trusts it.
func keyPair(t *testing.T) (server, client *tls.Config) {
	t.Helper()
	s := httptest.NewUnstartedServer(nil)
	s.StartTLS()
	defer s.Close()
	client = s.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	client.ServerName = "example.com"
	return &tls.Config{Certificates: s.TLS.Certificates}, client
}

// startTCPServer starts a server on loopback.
func startTCPServer(t *testing.T, cfg ServerConfig) (st *testServer, addr string) {
	t.Helper()
	st = newTestServer(t, cfg)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	st.start(ln)
	t.Cleanup(st.stop)
	return st, ln.Addr().String()
}

// echoProtocol makes the server respond to HTTP/2 requests and to requests for local pages with the
// request's protocol, path, TLS state and client address.
func (st *testServer) echoProtocol() {
	const how = "%s %s tls=%v from %s"
	st.s.serveStream = func(x *exchange, f downstream, a *connInfo) {
		respondText(f, fmt.Sprintf(how, a.proto, x.req.Path, a.tls, a.peer))
	}
	st.handlePages(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, how, r.Proto, r.URL.Path, r.TLS != nil, netip.MustParseAddrPort(r.RemoteAddr).Addr())
	})
}

func protocols(set ...func(*http.Protocols, bool)) *http.Protocols {
	p := new(http.Protocols)
	for _, f := range set {
		f(p, true)
	}
	return p
}

var (
	onlyHTTP1 = protocols((*http.Protocols).SetHTTP1)
	onlyHTTP2 = protocols((*http.Protocols).SetHTTP2)
	onlyH2C   = protocols((*http.Protocols).SetUnencryptedHTTP2)
)

func TestProtocolsOverTCP(t *testing.T) {
	serverTLS, clientTLS := keyPair(t)
	for _, c := range []struct {
		name   string
		tls    bool
		protos *http.Protocols
		url    string
		want   string
	}{
		{"HTTP/1 in plain text", false, onlyHTTP1, "http://%s/x", "HTTP/1.1 404"},
		{"HTTP/1 over TLS", true, onlyHTTP1, "https://%s/x", "HTTP/1.1 404"},
		{"HTTP/2 by ALPN", true, onlyHTTP2, "https://%s/x", "HTTP/2.0 200 HTTP/2.0 /x tls=true from 127.0.0.1"},
		{"HTTP/2 by prior knowledge", false, onlyH2C, "http://%s/x", "HTTP/2.0 200 HTTP/2.0 /x tls=false from 127.0.0.1"},
		{"a page over HTTP/1", false, onlyHTTP1, "http://%s/status/", "HTTP/1.1 200 HTTP/1.1 /status/ tls=false from 127.0.0.1"},
		{"a page over HTTP/1 and TLS", true, onlyHTTP1, "https://%s/status/", "HTTP/1.1 200 HTTP/1.1 /status/ tls=true from 127.0.0.1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var cfg ServerConfig
			if c.tls {
				cfg.TLS = serverTLS
			}
			st, addr := startTCPServer(t, cfg)
			st.echoProtocol()
			tr := &http.Transport{Protocols: c.protos, TLSClientConfig: clientTLS.Clone()}
			defer tr.CloseIdleConnections()
			for range 2 {
				res, err := (&http.Client{Transport: tr}).Get(fmt.Sprintf(c.url, addr))
				if err != nil {
					t.Fatal(err)
				}
				b, err := io.ReadAll(res.Body)
				_ = res.Body.Close()
				got := fmt.Sprintf("%s %d", res.Proto, res.StatusCode)
				if res.StatusCode == http.StatusOK {
					got += " " + string(b)
				}
				if got != c.want || err != nil {
					t.Errorf("got %q, %v, want %q", got, err, c.want)
				}
			}
		})
	}
}

func TestPlainHTTPOnTLSPortGetsAnError(t *testing.T) {
	serverTLS, _ := keyPair(t)
	st, addr := startTCPServer(t, ServerConfig{TLS: serverTLS})
	res, err := http.Get("http://" + addr + "/")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusBadRequest || !strings.Contains(string(b), "https://") || err != nil {
		t.Errorf("got %d, %q, %v", res.StatusCode, b, err)
	}
	if n := st.s.Stats().BadTLS; n != 1 {
		t.Errorf("%d bad handshakes are counted", n)
	}
}

func TestPROXYHeaderBeforeTLS(t *testing.T) {
	serverTLS, clientTLS := keyPair(t)
	st, addr := startTCPServer(t, ServerConfig{TLS: serverTLS, ProxyFrom: func(netip.Addr) bool { return true }})
	st.echoProtocol()
	tr := &http.Transport{Protocols: onlyHTTP2, TLSClientConfig: clientTLS, DialContext: func(context.Context, string, string) (net.Conn, error) {
		nc, err := net.Dial("tcp", addr)
		if err == nil {
			_, err = nc.Write(proxyprotocol.AppendHeader(nil, 2, netip.MustParseAddrPort("198.51.100.1:5"), netip.MustParseAddrPort(addr)))
		}
		return nc, err
	}}
	defer tr.CloseIdleConnections()
	res, err := (&http.Client{Transport: tr}).Get("https://" + addr + "/x")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if b, _ := io.ReadAll(res.Body); !strings.HasSuffix(string(b), "from 198.51.100.1") {
		t.Errorf("got %q", b)
	}
}

func TestSilentConnectionsTimeOut(t *testing.T) {
	serverTLS, _ := keyPair(t)
	for _, c := range []struct {
		name  string
		cfg   ServerConfig
		first string
		want  Stats
	}{
		{"that send no PROXY header", ServerConfig{ProxyFrom: func(netip.Addr) bool { return true }}, "", Stats{Accepted: 1, BadProxy: 1}},
		{"that begin no TLS", ServerConfig{TLS: serverTLS}, "", Stats{Accepted: 1, BadTLS: 1}},
		{"that stop within TLS", ServerConfig{TLS: serverTLS}, "\x16\x03\x01", Stats{Accepted: 1, BadTLS: 1}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestServer(t, c.cfg, func(t *testing.T, st *testServer) {
				begun := time.Now()
				conn := st.dial(clientAddr, c.first)
				_, _ = conn.Read(make([]byte, 1))
				if took := time.Since(begun); took != 10*time.Second {
					t.Errorf("closed after %v", took)
				}
				synctest.Wait()
				if diff := cmp.Diff(c.want, st.s.Stats()); diff != "" {
					t.Errorf("stats (-want +got):\n%s", diff)
				}
			})
		})
	}
}

func TestSetConfigKeepsSessionTicketKeys(t *testing.T) {
	serverTLS, clientTLS := keyPair(t)
	st, addr := startTCPServer(t, ServerConfig{TLS: serverTLS})
	clientTLS.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	resumed := func() bool {
		c, err := tls.Dial("tcp", addr, clientTLS)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_, _ = io.WriteString(c, strings.ReplaceAll(simpleGET, "\n", "\r\n"))
		_, _ = http.ReadResponse(bufio.NewReader(c), nil) // also receives the session ticket
		return c.ConnectionState().DidResume
	}
	resumed()
	st.s.SetConfig(ServerConfig{TLS: serverTLS, MaxConns: 5})
	if !resumed() {
		t.Error("no session is resumed after a reload")
	}
}

// Clients that offer only HTTP/1.0 by ALPN are served, including local pages. Unknown protocols are
// rejected, as in nginx.
func TestALPN(t *testing.T) {
	serverTLS, clientTLS := keyPair(t)
	_, addr := loopbackFront(t, ServerConfig{TLS: serverTLS}, &Settings{Status: respondWithName("status"), StatusPath: "/backhand/"})
	for _, tc := range []struct {
		offered []string
		want    string
		refused bool
	}{
		{nil, "", false},
		{[]string{"http/1.0"}, "http/1.0", false},
		{[]string{"http/1.0", "http/1.1"}, "http/1.1", false},
		{[]string{"http/0.9", "http/1.0"}, "http/1.0", false},
		{[]string{"http/1.1", "h2"}, "h2", false},
		{[]string{"acme-tls/1"}, "", true},
		{[]string{"h2c", "spdy/3.1"}, "", true},
	} {
		cfg := clientTLS.Clone()
		cfg.NextProtos = tc.offered
		c, err := tls.Dial("tcp", addr, cfg)
		if (err != nil) != tc.refused {
			t.Errorf("%q: %v", tc.offered, err)
		}
		if err != nil {
			continue
		}
		if got := c.ConnectionState().NegotiatedProtocol; got != tc.want {
			t.Errorf("%q: %q was agreed on, want %q", tc.offered, got, tc.want)
		}
		if tc.want != "h2" {
			_, _ = io.WriteString(c, "GET /backhand/ HTTP/1.0\r\n\r\n")
			if got, err := io.ReadAll(c); !strings.HasPrefix(string(got), "HTTP/1.") || !strings.HasSuffix(string(got), "\r\n\r\nstatus") {
				t.Errorf("%q: %q, %v", tc.offered, got, err)
			}
		}
		_ = c.Close()
	}
}

// The certificate is chosen by the address that the client connected to, which a PROXY header may
// supply.
func TestAddressThatACertificateIsFor(t *testing.T) {
	serverTLS, clientTLS := keyPair(t)
	asked := make(chan string, 2)
	serverTLS.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		asked <- hello.Conn.LocalAddr().String()
		return nil, nil
	}
	_, addr := loopbackFront(t, ServerConfig{TLS: serverTLS, ProxyFrom: netip.Addr.IsLoopback}, &Settings{})
	for header, want := range map[string]string{"PROXY TCP4 192.0.2.7 198.51.100.1 40000 443\r\n": "198.51.100.1:443", "PROXY UNKNOWN\r\n": addr} {
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(nc, header)
		if err := tls.Client(nc, clientTLS).Handshake(); err != nil {
			t.Errorf("%q: %v", header, err)
		}
		if got := <-asked; got != want {
			t.Errorf("%q: a certificate for %s, want %s", header, got, want)
		}
		_ = nc.Close()
	}
}
