package agent

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/process/component/componenttest"
	"backhand/agent/internal/process/listeners"
)

// serveConfig returns the configuration of an agent that serves the origin o, with the given
// settings appended.
func serveConfig(o *httptest.Server, more string) string {
	return "{head}\n" + more + "\n[[serve]]\nfarm = \"web\"\norigin = \"" + o.URL + "\"\n"
}

// reload writes the configuration file and reloads it.
func (f *fixture) reload(text string) error {
	f.writeConfig(text)
	return f.Reload()
}

// roundTrip sends text on a connection and returns the response and its body.
func roundTrip(t *testing.T, conn net.Conn, text string) (*http.Response, string, error) {
	t.Helper()
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := io.WriteString(conn, text); err != nil {
		return nil, "", err
	}
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return nil, "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return res, string(body), err
}

// rawGET returns the text of a GET request with the given header lines.
func rawGET(fields ...string) string {
	return "GET / HTTP/1.1\r\nHost: a.test\r\n" + strings.Join(append(fields, "\r\n"), "\r\n")
}

func dial(t *testing.T, network, addr string) net.Conn {
	t.Helper()
	conn, err := net.Dial(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// tlsListenConfig returns a [[listen]] table for a TLS listener with the named certificate
// files.
func tlsListenConfig(addr, dir string, names ...string) string {
	text := fmt.Sprintf("[[listen]]\naddress = %q\ncertificates = [\n", addr)
	for _, n := range names {
		text += fmt.Sprintf("{ cert = %q, key = %q },\n", filepath.Join(dir, n+".pem"), filepath.Join(dir, n+".key"))
	}
	return text + "]\n"
}

func TestTLSListener(t *testing.T) {
	t.Parallel()
	a, dir, addr := componenttest.NewCA(t), t.TempDir(), freePort(t)
	a.Write(t, dir, "www", 1, "www.test", "127.0.0.1")
	a.Write(t, dir, "shop", 2, "*.shop.test")
	o := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%s %s", r.Header.Get("X-Forwarded-Proto"), r.Host)
	}))
	t.Cleanup(o.Close)
	text := serveConfig(o, tlsListenConfig(addr, dir, "www", "shop"))
	f := startAgent(t, text, Options{})
	// ask opens a new connection and returns the certificate's serial number, the protocol and what
	// the origin saw.
	ask := func(name string, http2 bool) (serial int64, proto, body string, err error) {
		p := new(http.Protocols)
		p.SetHTTP1(!http2)
		p.SetHTTP2(http2)
		client := http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{
			DisableKeepAlives: true, Protocols: p, TLSClientConfig: &tls.Config{RootCAs: a.Pool()},
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", addr)
			},
		}}
		res, err := client.Get("https://" + name + "/")
		if err != nil {
			return 0, "", "", err
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		return res.TLS.PeerCertificates[0].SerialNumber.Int64(), res.Proto, string(text), err
	}
	asks := func(name string, http2 bool, want string) {
		t.Helper()
		serial, proto, body, err := ask(name, http2)
		if got := fmt.Sprint(serial, " ", proto, " ", body); err != nil || got != want {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
	asks("www.test", false, "1 HTTP/1.1 https www.test")
	asks("a.shop.test", false, "2 HTTP/1.1 https a.shop.test")
	asks("127.0.0.1", false, "1 HTTP/1.1 https 127.0.0.1")
	asks("www.test", true, "1 HTTP/2.0 https www.test")
	if _, body := f.get("/"); !strings.HasPrefix(body, "http ") {
		t.Errorf("the plain listener returned %q, want http", body)
	}

	open := tls.Client(dial(t, "tcp", addr), &tls.Config{RootCAs: a.Pool(), ServerName: "www.test"})
	if _, body, err := roundTrip(t, open, rawGET()); err != nil || body != "https a.test" {
		t.Fatalf("got %q, %v", body, err)
	}
	a.Write(t, dir, "www", 3, "www.test")
	if err := f.Reload(); err != nil { // only the certificate files have changed
		t.Fatal(err)
	}
	asks("www.test", false, "3 HTTP/1.1 https www.test")
	if _, body, err := roundTrip(t, open, rawGET()); err != nil || body != "https a.test" {
		t.Errorf("a connection from before the reload: %q, %v", body, err)
	}

	if err := os.WriteFile(filepath.Join(dir, "www.key"), []byte("?"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := f.Reload(); err != nil || !strings.Contains(f.logText(), "no RSA, ECDSA or Ed25519 private key") {
		t.Errorf("invalid key: got reload error %v, want none and a log message", err)
	}
	asks("www.test", false, "3 HTTP/1.1 https www.test")

	if err := f.reload(serveConfig(o, "[[listen]]\naddress = \""+addr+"\"\n")); err != nil {
		t.Fatal(err)
	}
	if _, body, err := roundTrip(t, dial(t, "tcp", addr), rawGET()); err != nil || body != "http a.test" {
		t.Errorf("without certificates: %q, %v", body, err)
	}
}

func TestUnixListener(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	path := filepath.Join(t.TempDir(), "http.sock")
	listen := "[[listen]]\naddress = \"unix:" + path + "\"\n"
	f := startAgent(t, serveConfig(o, listen), Options{})
	conn := dial(t, "unix", path)
	for range 2 {
		if res, body, err := roundTrip(t, conn, rawGET()); err != nil || res.StatusCode != 200 || !strings.HasPrefix(body, "o1") {
			t.Fatalf("got %q, %v", body, err)
		}
	}
	mode := func(want fs.FileMode) {
		t.Helper()
		if st, err := os.Stat(path); err != nil || st.Mode().Perm() != want {
			t.Errorf("the socket has %v, %v; want %v", st.Mode(), err, want)
		}
	}
	mode(0o660)
	if err := f.reload(serveConfig(o, listen+"mode = \"0600\"\n")); err != nil {
		t.Fatal(err)
	}
	mode(0o600)
	if _, body, err := roundTrip(t, conn, rawGET()); err != nil || !strings.HasPrefix(body, "o1") {
		t.Errorf("after the reload, the connection returned %q, %v", body, err)
	}
	second := startAgent(t, serveConfig(o, listen), Options{}) // it still serves on its other address
	if found := second.findingsExceptPauses(); len(found) != 1 || !strings.Contains(found[0].Text, "another process is listening") {
		t.Errorf("a second agent on the socket has the findings %+v, want \"another process is listening\"", found)
	}
	second.stop() // first, or it would take over the free socket
	if err := second.waitForExit(); err != nil {
		t.Fatal(err)
	}
	if _, _, err := roundTrip(t, dial(t, "unix", path), rawGET()); err != nil {
		t.Errorf("after the second agent stopped, the socket returned %v", err)
	}
	f.stop()
	if err := f.waitForExit(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the socket remains after shutdown: %v", err)
	}
}

func TestProxyProtocolIn(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	addr := freePort(t)
	f := startAgent(t, serveConfig(o, "[[listen]]\naddress = \""+addr+"\"\nproxy_protocol = [\"127.0.0.1\"]\n"), Options{})
	const header = "PROXY TCP4 192.0.2.7 192.0.2.1 4711 80\r\n"
	if _, body, err := roundTrip(t, dial(t, "tcp", addr), header+rawGET()); err != nil || body != "o1 192.0.2.7" {
		t.Errorf("with a header the origin saw %q, %v", body, err)
	}
	if res, body, err := roundTrip(t, dial(t, "tcp", addr), rawGET()); err == nil && res.StatusCode == 200 {
		t.Errorf("without a header the origin saw %q", body)
	}
	plain := strings.TrimPrefix(f.url, "http://")
	if res, body, err := roundTrip(t, dial(t, "tcp", plain), header+rawGET()); err == nil && res.StatusCode == 200 {
		t.Errorf("with an unexpected PROXY header, the origin saw %q", body)
	}
	if err := f.reload(serveConfig(o, "[[listen]]\naddress = \""+addr+"\"\n")); err != nil {
		t.Fatal(err)
	}
	if _, body, err := roundTrip(t, dial(t, "tcp", addr), rawGET()); err != nil || body != "o1 127.0.0.1" {
		t.Errorf("after disabling the PROXY protocol, the origin saw %q, %v", body, err)
	}
}

func TestOverlappingListeners(t *testing.T) {
	// It is not parallel, because the child of another test would hold a closed listener until its exec.
	o := startOrigin(t, "o1")
	p := portOfAddr(freePort(t))
	listen := func(addr string) string { return serveConfig(o, "[[listen]]\naddress = \""+addr+":"+p+"\"\n") }
	f := startAgent(t, listen("127.0.0.2"), Options{})
	answers := func(addr string, want bool) {
		t.Helper()
		_, body, err := get("http://" + addr + ":" + p + "/")
		if got := err == nil && strings.HasPrefix(body, "o1"); got != want {
			t.Errorf("%s responds: %v, want %v: %q, %v", addr, got, want, body, err)
		}
	}
	answers("127.0.0.2", true)
	answers("127.0.0.3", false)
	kept := dial(t, "tcp", "127.0.0.2:"+p)
	if _, _, err := roundTrip(t, kept, rawGET()); err != nil {
		t.Fatal(err)
	}

	other, err := net.Listen("tcp", "127.0.0.4:"+p)
	if err != nil {
		t.Fatal(err)
	}
	// Listening on 0.0.0.0 fails, because another socket uses the port. The agent closed its old
	// listener for the attempt, and must reopen it.
	if err := f.reload(listen("0.0.0.0")); err == nil || !strings.Contains(err.Error(), "the port is in use") {
		t.Errorf("got %v", err)
	}
	answers("127.0.0.2", true)
	answers("127.0.0.3", false)
	if _, body, err := roundTrip(t, kept, rawGET()); err != nil || !strings.HasPrefix(body, "o1") {
		t.Errorf("an existing connection: %q, %v", body, err)
	}
	other.Close()

	for _, step := range []struct {
		addr string
		wide bool
	}{{"0.0.0.0", true}, {"", true}, {"127.0.0.2", false}, {"[::]", true}, {"", true}} {
		if err := f.reload(listen(step.addr)); err != nil {
			t.Fatalf("%q: %v", step.addr, err)
		}
		answers("127.0.0.2", true)
		answers("127.0.0.3", step.wide)
	}
	if len(f.ports.ForTable(listeners.Listen)) != 2 {
		t.Errorf("listeners: %v", f.ports.ForTable(listeners.Listen))
	}
}

func TestReloadKeepsConnectionsOfAListenerThatStays(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	f := startAgent(t, serveConfig(o, ""), Options{})
	conn := dial(t, "tcp", strings.TrimPrefix(f.url, "http://"))
	for _, more := range []string{"", "[proxy]\nidle = \"2m\"\n", "connections = 100\nconnections_per_address = 50\n"} {
		if err := f.reload(serveConfig(o, more)); err != nil {
			t.Fatal(err)
		}
		if _, body, err := roundTrip(t, conn, rawGET()); err != nil || !strings.HasPrefix(body, "o1") {
			t.Fatalf("after a reload with %q: %q, %v", more, body, err)
		}
	}
}
