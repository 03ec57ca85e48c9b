//go:build long

package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
	"golang.org/x/sys/unix"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// http3Client is an HTTP client that uses only HTTP/3.
type http3Client struct {
	*http.Client
	transport *http3.Transport
	close     func()
}

// newHTTP3Client returns a client that expects the certificate of example.com at any address.
func newHTTP3Client(roots *x509.CertPool) http3Client {
	tr := &http3.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "example.com"}, DisableCompression: true}
	// Dial with a context that the test controls, and close the connections explicitly. By default
	// the transport leaks a connection after an aborted upload, and one canceled request can fail a
	// dial that other requests are waiting for.
	open, closeAll := context.WithCancel(context.Background())
	tr.Dial = func(_ context.Context, addr string, tlsConfig *tls.Config, config *quic.Config) (*quic.Conn, error) {
		conn, err := quic.DialAddr(open, addr, tlsConfig, config)
		if err == nil {
			context.AfterFunc(open, func() { _ = conn.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "") })
		}
		return conn, err
	}
	return http3Client{&http.Client{Transport: tr, Timeout: time.Minute}, tr, closeAll}
}

// http3Host is an installed agent with a second listener, which has TLS.
type http3Host struct {
	*installation
	tlsAddr, tlsURL, certFile string
	roots                     *x509.CertPool
}

func installHTTP3(t *testing.T, tlsAddr string) *http3Host {
	h := &http3Host{installation: install(t, "www1", ""), tlsAddr: tlsAddr, tlsURL: "https://" + tlsAddr, roots: x509.NewCertPool()}
	h.certFile = writeSoakCertificate(h.installation, h.roots)
	h.configure("http3 = true\n")
	return h
}

// configure writes the agent's configuration, with the given text appended to the TLS listener's
// settings.
func (h *http3Host) configure(more string) {
	h.writeConfig(fmt.Sprintf("[[listen]]\naddress = %q\ncertificates = [{ cert = %q }]\n%s", h.tlsAddr, h.certFile, more))
}

func (h *http3Host) client() http3Client {
	c := newHTTP3Client(h.roots)
	h.t.Cleanup(c.close)
	return c
}

// altSvc returns the Alt-Svc header of a response over TCP.
func (h *http3Host) altSvc() string {
	h.t.Helper()
	tr := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: h.roots, ServerName: "example.com"}}
	res, err := (&http.Client{Transport: tr, Timeout: time.Minute}).Get(h.tlsURL)
	_, err = bodyOK(res, err)
	h.must(err)
	return res.Header.Get("Alt-Svc")
}

// awaitHTTP3 waits until HTTP/3 is advertised, and checks that it works.
func (h *http3Host) awaitHTTP3() {
	h.t.Helper()
	_, port, _ := net.SplitHostPort(h.tlsAddr)
	h.waitUntil("it advertises HTTP/3", func() bool { return strings.HasPrefix(h.altSvc(), `h3=":`+port+`"`) })
	c := newHTTP3Client(h.roots)
	defer c.close()
	_, err := bodyOK(c.Get(h.tlsURL))
	h.must(err)
}

// beginDownload starts a download over HTTP/3, which pauses until h.finish is closed. The returned
// function waits for the download and checks its result.
func (h *http3Host) beginDownload() (check func()) {
	h.t.Helper()
	res, err := h.client().Post(h.tlsURL+"/download", "text/plain", nil)
	h.must(err)
	result := make(chan string, 1)
	go func() { // quic-go discards unread data when a connection closes
		body, err := bodyOK(res, nil)
		result <- fmt.Sprint(body, ", ", err)
	}()
	return func() {
		h.t.Helper()
		if got := <-result; got != "from www1, <nil>" {
			h.t.Errorf("the download returned %s", got)
		}
	}
}

// startLoad sends POSTs over HTTP/3, both on a reused connection and on a new connection for each
// request. The bodies cannot be read twice, so the clients cannot hide a failure by retrying.
func (h *http3Host) startLoad() *postLoad {
	ctx, cancel := context.WithCancel(h.t.Context())
	var wg sync.WaitGroup
	load := &postLoad{stop: sync.OnceFunc(func() { cancel(); wg.Wait() })}
	h.t.Cleanup(load.stop)
	for _, reconnects := range []bool{false, true} {
		wg.Go(func() {
			c := newHTTP3Client(h.roots)
			defer c.close()
			for tick := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-tick {
				_, err := bodyOK(c.Post(h.tlsURL+"/page", "text/plain", io.NopCloser(strings.NewReader("order"))))
				if err == nil {
					load.served.Add(1)
				} else if load.failed.Add(1) < 5 {
					h.t.Errorf("%s: a request failed: %v", time.Now().Format(time.StampMilli), err)
				}
				if reconnects {
					c.transport.CloseIdleConnections()
				}
			}
		})
	}
	return load
}

// HTTP/3 must keep working through three upgrades. Each old process stays alive to finish a
// download, so four processes share the port at the end. The TCP socket is inherited, as from a
// service manager.
func TestHTTP3Upgrades(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	h := installHTTP3(t, reserveAddress())
	h.start(socketActivationEnv, (&installation{t: t, addr: h.tlsAddr}).socket())
	h.awaitHTTP3()
	load := h.startLoad()
	var downloads []func()
	var replaced []int
	for range 3 {
		downloads = append(downloads, h.beginDownload())
		h.configure("http3 = true\n" + busyListenConfig(t))
		if _, out := h.command("upgrade"); !strings.Contains(out, "the port is in use") {
			t.Fatal(out)
		}
		h.configure("http3 = true\n")
		h.mustRun("reload")
		load.waitForProgress(h.installation)
		replaced = append(replaced, h.upgrade().OldPID)
	}
	load.waitForProgress(h.installation)
	close(h.finish)
	for i, check := range downloads {
		check()
		h.waitUntil("the old process has exited", func() bool { return hasEnded(replaced[i]) })
	}
	load.waitForProgress(h.installation)
	load.stop()
	t.Log(load.served.Load(), "requests")
}

func TestHTTP3UpgradeNeedsNoPrivilege(t *testing.T) {
	lab.Need(t, "root")
	t.Parallel()
	host, _, _ := net.SplitHostPort(reserveAddress())
	h := installHTTP3(t, host+":443")
	h.start("")
	h.awaitHTTP3()
	wrapper := filepath.Join(h.dir, "unprivileged")
	h.must(os.WriteFile(wrapper+".txt", fmt.Appendf(nil, "#!/bin/sh\nexec setpriv --bounding-set=-net_bind_service "+
		"--inh-caps=-all %q \"$@\"\n", agenttest.BuildAgent(t)), 0o600))
	// Let another process create the executable. If this process wrote it, a concurrently forked
	// child could still have it open, and running it would fail with ETXTBSY.
	h.must(exec.Command("install", wrapper+".txt", wrapper).Run())
	h.linkBinary(wrapper)
	load := h.startLoad()
	h.upgrade()
	var capabilities uint64
	if _, err := fmt.Sscanf(procStatusField(h.pid(), "CapEff"), "%x", &capabilities); err != nil || capabilities&(1<<unix.CAP_NET_BIND_SERVICE) != 0 {
		t.Fatalf("the new process has the capabilities %x, %v", capabilities, err)
	}
	load.waitForProgress(h.installation)
	h.awaitHTTP3()
}

func TestHTTP3WithPreviousRelease(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	released := agenttest.BuildPrevious(t)
	t.Run("hop", func(t *testing.T) { checkHTTP3Hop(t, released) })
	t.Run("upgrade", func(t *testing.T) { checkHTTP3Upgrade(t, released) })
}

// checkHTTP3Hop sends HTTP/3 requests to a current agent, which forwards them to an agent from an
// earlier release.
func checkHTTP3Hop(t *testing.T, released string) {
	front, member := installHTTP3(t, reserveAddress()), install(t, "www2", "")
	text := signedHopConfig(t, "250ms") + loopbackGossip(t)
	front.configure("http3 = true\n" + text)
	member.writeConfig(text)
	member.linkBinary(released)
	front.start("")
	member.start("")
	front.waitForPeers(status.Up, member)
	member.waitForPeers(status.Up, front.installation)
	front.awaitHTTP3()
	c := front.client()
	for _, body := range []io.Reader{nil, strings.NewReader("order"), io.NopCloser(bytes.NewReader(make([]byte, 200<<10)))} {
		if got, err := bodyOK(c.Post(front.tlsURL, "text/plain", body)); got != member.name {
			t.Errorf("a POST with a %T returned %q, %v", body, got, err)
		}
	}
}

// checkHTTP3Upgrade upgrades an agent from an earlier release to this version, downgrades it, and
// upgrades it again.
func checkHTTP3Upgrade(t *testing.T, released string) {
	h := installHTTP3(t, reserveAddress())
	h.linkBinary(released)
	h.configure("http3 = true\n")
	h.start("")
	h.awaitHTTP3()
	checkDownload := h.beginDownload()
	for _, program := range []string{agenttest.BuildAgent(t), released, agenttest.BuildAgent(t)} {
		h.linkBinary(program)
		h.upgrade()
		h.awaitHTTP3()
	}
	close(h.finish)
	checkDownload()
}

func TestHTTP3Reloads(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	h := installHTTP3(t, reserveAddress())
	other, err := net.ListenPacket("udp", h.tlsAddr)
	h.must(err)
	defer other.Close()
	h.start("")
	if h.altSvc() != "" || !h.hasFinding("http3") {
		t.Errorf("with the UDP port in use, Alt-Svc is %q; findings: %+v", h.altSvc(), h.view().Findings)
	}
	other.Close()
	h.awaitHTTP3()
	h.waitUntil("the finding is gone", func() bool { return !h.hasFinding("http3") })

	checkDownload := h.beginDownload()
	if n := scrape(h.installation)[fmt.Sprintf("backhand_http3_connections{listener=%q}", h.tlsAddr)]; n < 1 {
		t.Errorf("the metric shows %v connections", n)
	}
	h.configure("")
	h.mustRun("reload")
	if _, err := h.client().Get(h.tlsURL); err == nil || h.altSvc() != "" {
		t.Errorf("after turning it off, a request returned %v, and Alt-Svc is %q", err, h.altSvc())
	}
	close(h.finish)
	checkDownload()
	h.waitUntil("the UDP port is free", func() bool {
		c, err := net.ListenPacket("udp", h.tlsAddr)
		return err == nil && c.Close() == nil
	})
	h.configure("http3 = true\n")
	h.mustRun("reload")
	h.awaitHTTP3()

	h.roots = x509.NewCertPool()
	h.roots.AddCert(writeBrowserCertificate(t, h.certFile, "example.com"))
	h.mustRun("reload")
	h.awaitHTTP3()
}

func TestHTTP3RestartAndShutdown(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	h := installHTTP3(t, reserveAddress())
	stop := h.start("")
	h.awaitHTTP3()
	c := h.client()
	res, err := c.Post(h.tlsURL+"/download", "text/plain", nil)
	h.must(err)
	stop(syscall.SIGKILL)
	stop = h.start("")
	_, _ = bodyOK(c.Get(h.tlsURL)) // the new process resets the old connection when it gets packets
	if _, err := bodyOK(res, nil); err == nil || !strings.Contains(err.Error(), "stateless reset") {
		t.Errorf("a download from the killed process ended with %v", err)
	}

	checkDownload := h.beginDownload()
	h.must(syscall.Kill(h.pid(), syscall.SIGTERM))
	h.waitUntil("it shuts down", func() bool { return strings.Contains(h.logText(), "shutting down") })
	close(h.finish)
	checkDownload()
	stop(0)
	if !strings.Contains(h.logText(), "no requests were aborted") {
		t.Error("the shutdown was not graceful")
	}
}

// writeBrowserCertificate writes a new self-signed certificate with its key to file.
func writeBrowserCertificate(t *testing.T, file string, names ...string) *x509.Certificate {
	t.Helper()
	template := &x509.Certificate{DNSNames: names, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 3, 0)}
	pair := lab.IssueCertificate(template, nil, nil)
	if err := os.WriteFile(file, append(pair.CertPEM, pair.KeyPEM...), 0o600); err != nil {
		t.Fatal(err)
	}
	return pair.Leaf
}
