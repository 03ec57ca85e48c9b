package healthcheck

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func mustURL(t testing.TB, s string) *url.URL {
	t.Helper()
	u, err := url.Parse(s)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func newOrigin(t testing.TB, cfg Config) *Origin {
	t.Helper()
	if cfg.URL == nil {
		cfg.URL = mustURL(t, "http://origin.test:8080")
	}
	o, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// A fakeOrigin is an in-memory origin server. Its Dial method fails if f.err is set. Otherwise it
// returns a connection that f.answer serves.
type fakeOrigin struct {
	mu      sync.Mutex
	err     error
	handler func(net.Conn) // the connection is closed when it returns
	dials   int
}

var errRefused = &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}

func (f *fakeOrigin) set(err error, answer func(net.Conn)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err, f.handler = err, answer
}

func (f *fakeOrigin) Dial(_ context.Context, _, _ string) (net.Conn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dials++
	if f.err != nil {
		return nil, f.err
	}
	client, origin := net.Pipe()
	go func(answer func(net.Conn)) {
		defer origin.Close()
		answer(origin)
	}(f.handler)
	return client, nil
}

// takeDialCount returns the number of connection attempts since it was last called.
func (f *fakeOrigin) takeDialCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer func() { f.dials = 0 }()
	return f.dials
}

// respondWith returns a handler that responds to any request with text.
func respondWith(text string) func(net.Conn) {
	return func(c net.Conn) {
		if _, err := http.ReadRequest(bufio.NewReader(c)); err != nil {
			return
		}
		_, _ = io.WriteString(c, text)
	}
}

// closeHookConn wraps a connection and runs a callback when the connection is closed.
type closeHookConn struct {
	net.Conn
	closed func()
}

func (c closeHookConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// writeFailConn is a connection whose writes fail, as if the server had already responded and
// closed its end.
type writeFailConn struct {
	net.Conn
	response io.Reader
}

const overloadedResponse = "HTTP/1.1 503 X\r\nContent-Length: 0\r\n\r\n"

func (d writeFailConn) Read(b []byte) (int, error) { return d.response.Read(b) }
func (writeFailConn) Write([]byte) (int, error)    { return 0, syscall.EPIPE }
func (writeFailConn) Close() error                 { return nil }

// neverRespond reads the request and never responds.
func neverRespond(c net.Conn) { _, _ = io.Copy(io.Discard, c) }

func respondWithStatus(status int) func(net.Conn) {
	return respondWith(fmt.Sprintf("HTTP/1.1 %d X\r\nContent-Length: 2\r\n\r\nok", status))
}

func TestNewOriginRejectsInvalidConfig(t *testing.T) {
	ok := mustURL(t, "http://127.0.0.1:8080")
	for _, c := range []struct {
		name string
		cfg  Config
		want string
	}{
		{"no URL", Config{}, "origin is missing"},
		{"another scheme", Config{URL: mustURL(t, "fcgi://127.0.0.1:9000")}, "want http or https or h2c://host:port"},
		{"no host", Config{URL: mustURL(t, "http://:80")}, "want http or https or h2c://host:port"},
		{"HTTPS status page", Config{URL: ok, StatusURL: mustURL(t, "https://h/status")}, "want http://host:port"},
		{"password is redacted", Config{URL: mustURL(t, "ftp://u:secret@h")}, "u:xxxxx@h"},
		{"check without a leading slash", Config{URL: ok, Check: "health"}, `check "health"`},
		{"check with a full URL", Config{URL: ok, Check: "http://example.org/"}, "want a path"},
		{"check with a line break", Config{URL: ok, Check: "/a\r\nb"}, "want a path"},
		{"status URL without a host", Config{URL: ok, StatusURL: mustURL(t, "/status")}, "status_url"},
		{"negative timeout", Config{URL: ok, Timeout: -1}, "must not be negative"},
	} {
		if _, err := New(c.cfg); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: error %v, want one with %q", c.name, err, c.want)
		}
	}
}

// respondByPath returns a handler that looks up the request's URL path in the map and responds
// with the text that it finds. Unknown paths get status 404.
func respondByPath(byPath map[string]string) func(net.Conn) {
	return func(c net.Conn) {
		r, err := http.ReadRequest(bufio.NewReader(c))
		if err != nil {
			return
		}
		body, ok := byPath[r.URL.RequestURI()]
		status := map[bool]int{true: 200, false: 404}[ok]
		fmt.Fprintf(c, "HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s", status, len(body), body)
	}
}

func TestBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := &fakeOrigin{}
		o := newOrigin(t, Config{StatusURL: mustURL(t, "http://origin.test:8080/server-status?auto"), Dial: web.Dial})
		for _, c := range []struct {
			name        string
			answer      func(net.Conn)
			refuse      error
			busy, total int
			err         string // empty if the counts are known
		}{
			{
				name: "mod_status", busy: 3, total: 7,
				answer: respondByPath(map[string]string{"/server-status?auto": "BusyWorkers: 3\nIdleWorkers: 4\n"}),
			},
			{name: "gone", answer: respondByPath(nil), err: "status page: GET /server-status?auto: 404, want 200"},
			{name: "back", answer: respondByPath(map[string]string{"/server-status?auto": "Scoreboard: W_"}), busy: 1, total: 2},
			{name: "HTML page", answer: respondByPath(map[string]string{"/server-status?auto": "<html>"}), err: "got HTML"},
			{name: "silence", answer: neverRespond, err: "status page: GET /server-status?auto: no answer within 1s"},
			{
				name: "too long", err: "longer than 65536 bytes",
				answer: respondByPath(map[string]string{"/server-status?auto": "Scoreboard: " + strings.Repeat("W", maxStatusPageBytes)}),
			},
			{
				name: "truncated", err: "closed before the answer was whole",
				answer: respondWith("HTTP/1.1 200 OK\r\nContent-Length: 50\r\n\r\nScoreboard: W"),
			},
			{name: "status page is skipped while the origin is down", refuse: errRefused, err: "-"},
		} {
			web.set(c.refuse, c.answer)
			o.Probe(t.Context())
			busy, total, ok := o.Busy()
			if ok != (c.err == "") || busy != c.busy || total != c.total {
				t.Errorf("%s: Busy() = %d, %d, %v, want %d, %d, %v", c.name, busy, total, ok, c.busy, c.total, c.err == "")
			}
			err := o.StatusError()
			switch {
			case c.err == "" || c.err == "-":
				if err != nil {
					t.Errorf("%s: StatusError() = %v", c.name, err)
				}
			case err == nil || !strings.Contains(err.Error(), c.err):
				t.Errorf("%s: StatusError() = %v, want one with %q", c.name, err, c.err)
			}
		}
	})
}

// TestRealSockets uses a web server on loopback for behavior that a pipe cannot show.
func TestRealSockets(t *testing.T) {
	var asked atomic.Pointer[http.Request]
	var requests atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		switch r.URL.Path {
		case "/health":
			asked.Store(r)
		case "/elsewhere":
			http.Redirect(w, r, "/loop", http.StatusFound)
		case "/large":
			for range 1 << 10 {
				if _, err := w.Write(make([]byte, 64<<10)); err != nil {
					return
				}
			}
		default:
			w.WriteHeader(http.StatusTeapot)
		}
	}))
	defer web.Close()
	probe := func(path string) (bool, string) {
		requests.Store(0)
		o := newOrigin(t, Config{URL: mustURL(t, web.URL), Check: path, Timeout: 10 * time.Second})
		o.Probe(t.Context())
		return o.Ready()
	}
	for _, path := range []string{"", "/health?x=1", "/elsewhere", "/large"} {
		if ready, why := probe(path); !ready {
			t.Errorf("check %q: down, %q", path, why)
		}
		if n := requests.Load(); path != "" && n != 1 {
			t.Errorf("check %q: %d requests, want 1: no redirect is followed", path, n)
		}
	}
	if ready, why := probe("//other.test/x"); ready || why != "GET //other.test/x: 418" {
		t.Errorf("path with two leading slashes: got %v, %q; want it sent to the origin", ready, why)
	}
	r := asked.Load()
	if r.Host != strings.TrimPrefix(web.URL, "http://") || r.UserAgent() != "backhand-check" || !r.Close ||
		r.Header.Get("Accept-Encoding") != "" || r.URL.RawQuery != "x=1" || r.Method != http.MethodGet {
		t.Errorf("unexpected request: %s %s, host %s, %v", r.Method, r.URL, r.Host, r.Header)
	}
	withUser := mustURL(t, web.URL)
	withUser.User = url.UserPassword("check", "secret")
	newOrigin(t, Config{URL: withUser, Check: "/health"}).Probe(t.Context())
	if user, password, _ := asked.Load().BasicAuth(); user != "check" || password != "secret" {
		t.Errorf("got user %q, password %q; want those in the URL", user, password)
	}
	web.Close()
	for _, path := range []string{"", "/health"} {
		if ready, why := probe(path); ready || why != "connect: connection refused" {
			t.Errorf("check %q on a closed port: got %v, %q; want connection refused", path, ready, why)
		}
	}
}

// startWebServer starts a server that responds at /health. It uses TLS if secure is true, and
// unencrypted HTTP/2 (h2c) otherwise.
func startWebServer(t *testing.T, version int, secure bool) *httptest.Server {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != version || r.URL.Path != "/health" || r.UserAgent() != "backhand-check" {
			w.WriteHeader(http.StatusTeapot)
		}
	}))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	if secure {
		s.StartTLS()
	} else {
		s.Config.Protocols = new(http.Protocols)
		s.Config.Protocols.SetUnencryptedHTTP2(true)
		s.Start()
	}
	t.Cleanup(s.Close)
	return s
}

func TestCheckOverHTTPSAndH2C(t *testing.T) {
	secure, h2c := startWebServer(t, 1, true), startWebServer(t, 2, false)
	roots := secure.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	expiry := secure.Certificate().NotAfter
	plain := httptest.NewServer(nil)
	defer plain.Close()
	asH2C := strings.Replace(h2c.URL, "http://", "h2c://", 1)
	for _, c := range []struct {
		name, url, check string
		tls              *tls.Config
		why              string
	}{
		{"trusted TLS, TCP check", secure.URL, "", &tls.Config{RootCAs: roots}, ""},
		{"trusted TLS, HTTP check", secure.URL, "/health", &tls.Config{RootCAs: roots}, ""},
		{"trusted TLS, error status", secure.URL, "/other", &tls.Config{RootCAs: roots}, "GET /other: 418"},
		{"unknown CA", secure.URL, "", nil, "connect: TLS: x509: certificate signed by unknown authority"},
		{"wrong server name", secure.URL, "", &tls.Config{RootCAs: roots, ServerName: "www9"}, "connect: TLS: certificate is not for www9"},
		{"expired", secure.URL, "", &tls.Config{RootCAs: roots, Time: func() time.Time { return expiry.Add(time.Hour) }}, "connect: TLS: certificate expired " + expiry.Format(time.DateOnly)},
		{"plain text where TLS is expected", strings.Replace(h2c.URL, "http:", "https:", 1), "", nil, "connect: "},
		{"HTTP/1 where TLS is expected", strings.Replace(plain.URL, "http:", "https:", 1), "", nil, "connect: TLS: the server's response is not TLS"},
		{"h2c, TCP check", asH2C, "", nil, ""},
		{"h2c, HTTP check", asH2C, "/health", nil, ""},
		{"h2c, error status", asH2C, "/other", nil, "GET /other: 418"},
		{"h2c to a TLS server", strings.Replace(secure.URL, "https:", "h2c:", 1), "/health", nil, "GET /health: "},
	} {
		o := newOrigin(t, Config{URL: mustURL(t, c.url), Check: c.check, TLS: c.tls, Timeout: 10 * time.Second})
		o.Probe(t.Context())
		if ready, why := o.Ready(); ready != (c.why == "") || !strings.HasPrefix(why, c.why) {
			t.Errorf("%s: %v, %q, want %q", c.name, ready, why, c.why)
		}
	}
}

func TestReasonForCertificateThatIsNotValidYet(t *testing.T) {
	cert := &x509.Certificate{NotBefore: time.Date(2999, 1, 2, 3, 4, 0, 0, time.UTC)}
	err := shortenTLSError(x509.CertificateInvalidError{Cert: cert, Reason: x509.Expired})
	if got := truncateReason(reasonConnect + reasonTLS + err.Error()); !strings.HasSuffix(got, "until 2999-01-02 03:04 UTC") {
		t.Errorf("got %q", got)
	}
}

func TestNoProxyFromTheEnvironment(t *testing.T) {
	t.Setenv("HTTP_PROXY", "http://proxy.test:3128")
	t.Setenv("http_proxy", "http://proxy.test:3128")
	var dialled string
	o := newOrigin(t, Config{Check: "/", Dial: func(_ context.Context, _, addr string) (net.Conn, error) {
		dialled = addr
		return nil, errors.New("seen")
	}})
	o.Probe(t.Context())
	if dialled != "origin.test:8080" {
		t.Errorf("dialled %q, want the origin itself", dialled)
	}
}

func TestRiseFallCounter(t *testing.T) {
	// Each character of c.checks is an event: + is a successful check, - a failed check, and ! a
	// request that could not connect. Each character of c.want is the origin's state after that
	// event: U for up or D for down.
	for _, c := range []struct{ name, checks, want string }{
		{"one success suffices at the start", "+", "U"},
		{"even after initial failures", "---+", "DDDU"},
		{"one failure is tolerated", "+-+-+", "UUUUU"},
		{"two failures in a row mark it down", "+--", "UUD"},
		{"back after two successes", "+--+-++", "UUDDDDU"},
		{"a connect failure marks it down at once", "+!", "UD"},
		{"recovery from a connect failure takes two successes", "+!+-++", "UDDDDU"},
		{"a connect failure resets the success count", "+--+!++", "UUDDDDU"},
		{"a connect failure resets the failure count", "+-!++-+", "UUDDUUU"},
		{"a connect failure at the start changes nothing", "!-!+", "DDDU"},
	} {
		t.Run(c.name, func(t *testing.T) {
			ta := riseFallCounter{fall: 2, rise: 2}
			var got strings.Builder
			for _, check := range c.checks {
				was := ta.isUp
				var turned bool
				if check == '!' {
					turned = ta.forceDown()
				} else {
					turned = ta.recordCheck(check == '+')
				}
				if turned != (was != ta.isUp) {
					t.Errorf("after %q: reported a change = %v, which is wrong", got.String(), turned)
				}
				got.WriteByte(map[bool]byte{true: 'U', false: 'D'}[ta.isUp])
			}
			if got.String() != c.want {
				t.Errorf("%s\ngot  %s\nwant %s", c.checks, got.String(), c.want)
			}
		})
	}
}

func TestCheckIgnoresFileDescriptorExhaustion(t *testing.T) {
	for _, check := range []string{"", "/health"} {
		o, err := New(Config{
			Farm: "web", URL: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}, Check: check,
			Dial: func(context.Context, string, string) (net.Conn, error) { return nil, syscall.EMFILE },
		})
		if err != nil {
			t.Fatal(err)
		}
		o.recordCheck(checkResult{})
		for range 5 {
			o.Probe(t.Context())
		}
		if ready, why := o.Ready(); !ready {
			t.Errorf("check %q: origin is down: %s", check, why)
		}
	}
}
