//go:build long && chromium

package e2e

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// browserVisit reports the state of the page from serveVisit, and the results of three uploads.
const browserVisit = `Promise.all(["/accept", "/limited", "/refuse"].map(path =>
	fetch(path, {method: "POST", body: new Uint8Array(1e6), signal: AbortSignal.timeout(30000)})
		.then(r => r.ok ? r.text() : r.status, e => e.name)
)).then(uploads => [
	[...document.images].filter(i => i.naturalWidth == 7).length, getComputedStyle(document.body).order, ...uploads,
].join(" "))`

func serveVisit(w http.ResponseWriter, r *http.Request) {
	padding := strings.Repeat(" ", 30_000)
	switch r.URL.Path {
	case "/":
		fmt.Fprint(w, `<!doctype html><link rel="stylesheet" href="/style">`)
		for i := range 10 {
			fmt.Fprintf(w, `<img src="/image?%d">`, i)
		}
	case "/style":
		w.Header().Set("Content-Type", "text/css")
		fmt.Fprint(w, padding, "body { order: 5 }")
	case "/image":
		w.Header().Set("Content-Type", "image/svg+xml")
		fmt.Fprint(w, `<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7">`, padding, "</svg>")
	case "/refuse":
		http.Error(w, "refused", http.StatusUnauthorized)
	default:
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n)
	}
}

// With a round trip of 40 ms, Chromium must get the same results over HTTP/2 and HTTP/3, through
// one agent and through two.
func TestChromiumOverDelayedLink(t *testing.T) {
	lab.Need(t, "chromium")
	t.Parallel()
	front, member := installHTTP3(t, reserveAddress()), install(t, "www2", "")
	for _, h := range []*installation{front.installation, member} {
		h.origin.Close()
		h.origin = httptest.NewServer(http.HandlerFunc(serveVisit))
	}
	text := signedHopConfig(t, "1s") + loopbackGossip(t)
	member.writeConfig(text)
	front.configure("http3 = true\n" + text + fmt.Sprintf(`[[farm]]
name = "direct"
member = [{ name = "direct", url = %q }]
[[route]]
host = "one.example.com"
farm = "direct"
chain = ["byRandom"]
[[route]]
host = "one.example.com"
path = "/limited"
max_body = "1KiB"
[[route]]
path = "/limited"
max_body = "1KiB"
`, front.origin.URL))
	cert := writeBrowserCertificate(t, front.certFile, "example.com", "*.example.com")
	front.roots.AddCert(cert)
	front.start("")
	member.start("")
	front.waitForPeers(status.Up, member)
	member.waitForPeers(status.Up, front.installation)
	front.awaitHTTP3()
	ports := map[string]int{"h2": delayTCP(front), "h3": delayUDP(front)}
	b := browserSetup{
		trust: []*x509.Certificate{cert}, hosts: map[string]string{"*.example.com": "127.0.0.1"},
		quic: []string{fmt.Sprint("one.example.com:", ports["h3"]), fmt.Sprint("two.example.com:", ports["h3"])},
	}.start(t)
	for _, agents := range []string{"one", "two"} {
		for protocol, port := range ports {
			got := b.open(fmt.Sprintf("https://%s.example.com:%d/", agents, port)) + " " + b.eval(browserVisit)
			if want := protocol + " 10 5 1000000 413 401"; got != want {
				t.Errorf("through %s: got %q, want %q", agents, got, want)
			}
		}
	}
}

// copyDelayed passes the result of each read from src to write, 40 ms later.
func copyDelayed(src io.Reader, write func([]byte)) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	queue := make(chan chunk, 4096)
	go func() {
		defer close(queue)
		for buf := make([]byte, 64<<10); ; {
			n, err := src.Read(buf)
			if err != nil {
				return
			}
			queue <- chunk{bytes.Clone(buf[:n]), time.Now().Add(40 * time.Millisecond)}
		}
	}()
	for c := range queue {
		time.Sleep(time.Until(c.due))
		write(c.data)
	}
}

// delayTCP returns the port of a relay on 127.0.0.1 that delays the data from h's TLS listener.
func delayTCP(h *http3Host) int {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	h.must(err)
	h.t.Cleanup(func() { _ = ln.Close() })
	go func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer client.Close()
				if server, err := net.Dial("tcp", h.tlsAddr); err == nil {
					defer server.Close()
					go copyDelayed(server, func(p []byte) { _, _ = client.Write(p) })
					_, _ = io.Copy(server, client)
				}
			}()
		}
	}()
	return ln.Addr().(*net.TCPAddr).Port
}

// delayUDP is like delayTCP, for HTTP/3.
func delayUDP(h *http3Host) int {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	h.must(err)
	h.t.Cleanup(func() { _ = conn.Close() })
	go func() {
		servers := map[string]net.Conn{} // by client address
		for buf := make([]byte, 2048); ; {
			n, client, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			server := servers[client.String()]
			if server == nil {
				server, err = net.Dial("udp", h.tlsAddr)
				if err != nil {
					return
				}
				defer server.Close()
				servers[client.String()] = server
				go copyDelayed(server, func(p []byte) { _, _ = conn.WriteTo(p, client) })
			}
			_, _ = server.Write(buf[:n])
		}
	}()
	return conn.LocalAddr().(*net.UDPAddr).Port
}
