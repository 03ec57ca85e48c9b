//go:build long && linux

package conformance

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy"
)

// Tests with third-party clients and web servers on either side of a front, all on one lab host.

const (
	pageSize   = 8 << 20
	uploadSize = 3 << 20
)

// realLab is the simulated host on which these tests run their clients and servers.
type realLab struct {
	*lab.Host
	page, upload string // file paths
	pageText     string
}

func newRealLab(t *testing.T) *realLab {
	t.Helper()
	lab.Need(t, "root", "curl", "nghttp", "h2load")
	r := &realLab{Host: lab.New(t, 1).Host(1)}
	random := rand.New(rand.NewPCG(1, 2))
	text := make([]byte, pageSize)
	for i := range text {
		text[i] = ' ' + byte(random.IntN(90))
	}
	r.pageText = string(text)
	dir := t.TempDir()
	r.page, r.upload = filepath.Join(dir, "page"), filepath.Join(dir, "upload")
	for file, size := range map[string]int{r.page: pageSize, r.upload: uploadSize} {
		if err := os.WriteFile(file, text[:size], 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// originStarters lists functions that each start a web server. The server has a test page at
// /page.txt, and reports the size of a request body at /whoami.php.
var originStarters = []struct {
	name  string
	start func(t *testing.T, r *realLab, addr netip.AddrPort) *url.URL
}{
	{"nginx", func(t *testing.T, r *realLab, addr netip.AddrPort) *url.URL {
		o := agenttest.StartNginx(t, r.Host, agenttest.Site{
			Addr: addr, Label: "nginx", Pages: map[string]string{"page.txt": r.pageText}, Config: "client_max_body_size 10m;",
		})
		return mustParse(t, o.URL())
	}},
	{"Apache", func(t *testing.T, r *realLab, addr netip.AddrPort) *url.URL {
		o := agenttest.StartApache(t, r.Host, agenttest.Site{Addr: addr, Label: "Apache", Pages: map[string]string{"page.txt": r.pageText}})
		return mustParse(t, o.URL())
	}},
	{"Go", func(t *testing.T, r *realLab, addr netip.AddrPort) *url.URL { return startGo(t, r, addr, "http") }},
	{"Go over h2c", func(t *testing.T, r *realLab, addr netip.AddrPort) *url.URL { return startGo(t, r, addr, "h2c") }},
}

func mustParse(t *testing.T, s string) *url.URL {
	t.Helper()
	u, err := url.Parse(s)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

// startGo runs a net/http web server.
func startGo(t *testing.T, r *realLab, addr netip.AddrPort, scheme string) *url.URL {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("/page.txt", func(w http.ResponseWriter, req *http.Request) {
		http.ServeContent(w, req, "page.txt", time.Time{}, strings.NewReader(r.pageText))
	})
	mux.HandleFunc("/whoami.php", func(w http.ResponseWriter, req *http.Request) {
		n, err := io.Copy(io.Discard, req.Body)
		if err != nil {
			t.Errorf("the server received the body: %v", err)
		}
		_, _ = fmt.Fprintf(w, "label: Go\nmethod: %s\nbody_bytes: %d\n", req.Method, n)
	})
	ln, err := r.Listen(t.Context(), "tcp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: mux, Protocols: new(http.Protocols)}
	srv.Protocols.SetHTTP1(scheme == "http")
	srv.Protocols.SetUnencryptedHTTP2(scheme == "h2c")
	go func() { _ = srv.Serve(ln) }()
	t.Cleanup(func() { _ = srv.Close() })
	return &url.URL{Scheme: scheme, Host: addr.String()}
}

// startFront starts a front that forwards to origin, and returns its address.
func (r *realLab) startFront(t *testing.T, origin *url.URL) string {
	t.Helper()
	ln, err := r.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet()})
	h := proxy.New(proxy.Config{
		Snapshot: func() *node.Snapshot { return snap },
		Dial: func(ctx context.Context, _ netip.Addr, addr string) (net.Conn, error) {
			return r.Dial(ctx, "tcp", addr)
		},
	}, &proxy.Settings{Origins: []*proxy.Origin{localOrigin(origin)}})
	srv := h.NewServer(proxy.ServerConfig{})
	go func() { _ = srv.Serve(ln) }()
	t.Cleanup(func() { _ = srv.Close(); _ = h.Drain(context.Background()) })
	return ln.Addr().String()
}

// run runs a program on the host and returns its output.
func (r *realLab) run(t *testing.T, stdin io.Reader, name string, args ...string) []byte {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	cmd := r.Command(ctx, name, args...)
	cmd.Stdin = stdin
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s\n%.1000s", cmd, err, &complaints, out)
	}
	return out
}

func TestRealClientsAndServers(t *testing.T) {
	r := newRealLab(t)
	for i, o := range originStarters {
		t.Run(o.name, func(t *testing.T) {
			front := r.startFront(t, o.start(t, r, netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(8100+i))))
			for _, version := range []string{"--http1.0", "--http1.1", "--http2-prior-knowledge"} {
				t.Run("curl "+version, func(t *testing.T) { testCurl(t, r, front, version, o.name == "nginx") })
			}
			t.Run("nghttp", func(t *testing.T) { testNghttp(t, r, front) })
			t.Run("h2load", func(t *testing.T) { testH2load(t, r, front) })
		})
	}
}

// testCurl tests downloads and uploads with curl. The parameter hasty is true for an origin that
// responds without reading the request body, and reports the body's Content-Length instead.
func testCurl(t *testing.T, r *realLab, front, version string, hasty bool) {
	at := "http://" + front
	curl := func(stdin io.Reader, args ...string) string {
		t.Helper()
		return string(r.run(t, stdin, "curl", append([]string{"-sS", "--max-time", "20", version}, args...)...))
	}
	if got := curl(nil, at+"/page.txt"); sha256.Sum256([]byte(got)) != sha256.Sum256([]byte(r.pageText)) {
		t.Errorf("GET: got %d bytes that differ from the page", len(got))
	}
	if version != "--http2-prior-knowledge" { // curl 7.88.1 cannot reuse such a connection with any server
		got := curl(nil, at+"/page.txt", at+"/whoami.php", at+"/page.txt")
		if !strings.HasPrefix(got, r.pageText+"label: ") || !strings.HasSuffix(got, "\n"+r.pageText) {
			t.Errorf("one after the other: %d bytes", len(got))
		}
	}
	if got := curl(nil, "-r", "100-299", at+"/page.txt"); got != r.pageText[100:300] {
		t.Errorf("a range: %d bytes", len(got))
	}
	if got := curl(nil, "-r", "-200", "-w", "%{http_code}", at+"/page.txt"); got != r.pageText[pageSize-200:]+"206" {
		t.Errorf("the last 200 bytes: %d, ending with %.5q", len(got), got[max(0, len(got)-5):])
	}
	head := strings.ToLower(curl(nil, "-I", at+"/page.txt"))
	if !strings.Contains(head, fmt.Sprintf("\r\ncontent-length: %d\r\n", pageSize)) || !strings.HasSuffix(head, "\r\n\r\n") {
		t.Errorf("HEAD:\n%s", head)
	}
	if got := curl(nil, "-d", "a=b", at+"/whoami.php"); !strings.Contains(got, "method: POST\n") || !strings.Contains(got, "body_bytes: 3\n") {
		t.Errorf("POST:\n%s", got)
	}
	if hasty && version == "--http2-prior-knowledge" {
		return // curl 7.88.1 reads no frames after the response, so its upload's result depends on timing
	}
	sent := fmt.Sprintf("body_bytes: %d\n", uploadSize)
	if got := curl(nil, "-T", r.upload, "-H", "Expect: 100-continue", "--expect100-timeout", "15", at+"/whoami.php"); !strings.Contains(got, sent) ||
		!strings.Contains(got, "method: PUT\n") {
		t.Errorf("upload with Expect:\n%s", got)
	}
	if version == "--http1.0" || hasty {
		return // HTTP/1.0 has no chunked encoding
	}
	for _, size := range []int{5, uploadSize} {
		got := curl(io.LimitReader(strings.NewReader(r.pageText), int64(size)), "-T", "-", "-H", "Expect:", at+"/whoami.php")
		if !strings.Contains(got, fmt.Sprintf("body_bytes: %d\n", size)) {
			t.Errorf("an upload of unknown length, %d bytes:\n%s", size, got)
		}
	}
}

// testNghttp fetches many pages at once on one connection.
func testNghttp(t *testing.T, r *realLab, front string) {
	at := "http://" + front
	out := string(r.run(t, nil, "nghttp", "-ns", "-m", "5", at+"/whoami.php", at+"/page.txt"))
	if n := len(regexp.MustCompile(`(?m)\s200\s+\S+\s+/(whoami\.php|page\.txt)$`).FindAllString(out, -1)); n != 10 {
		t.Errorf("%d of 10 were answered:\n%s", n, out)
	}
	if got := r.run(t, nil, "nghttp", at+"/page.txt"); sha256.Sum256(got) != sha256.Sum256([]byte(r.pageText)) {
		t.Errorf("got %d bytes that differ from the page", len(got))
	}
	sent := fmt.Sprintf("body_bytes: %d\n", uploadSize)
	if got := string(r.run(t, nil, "nghttp", "-d", r.upload, at+"/whoami.php")); !strings.Contains(got, sent) {
		t.Errorf("POST:\n%s", got)
	}
}

// testH2load sends many requests with h2load, over HTTP/2 and over HTTP/1.1.
func testH2load(t *testing.T, r *realLab, front string) {
	for _, args := range [][]string{{"-m", "4"}, {"--h1"}} {
		args = append(args, "-n", "400", "-c", "4", "http://"+front+"/whoami.php")
		out := string(r.run(t, nil, "h2load", args...))
		if !strings.Contains(out, "400 succeeded, 0 failed") || !strings.Contains(out, "status codes: 400 2xx") {
			t.Errorf("%v:\n%s", args, out)
		}
	}
}
