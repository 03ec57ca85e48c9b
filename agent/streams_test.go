package agent

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// streamingExample returns the example configuration in contrib/docs/applications.md that contains
// the text.
func streamingExample(t *testing.T, with string) string {
	t.Helper()
	page, err := os.ReadFile("../contrib/docs/applications.md")
	if err != nil {
		t.Fatal(err)
	}
	for i, f := range strings.Split(string(page), "```") {
		if i%2 == 1 && strings.Contains(f, with) {
			return f
		}
	}
	t.Fatalf("the page has no example with %q", with)
	return ""
}

// For each protocol that the manual lists, a POST with a body must be able to upgrade the
// connection, as that protocol's clients do.
func TestManualProtocolUpgradeExamples(t *testing.T) {
	t.Parallel()
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		c, rw, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		fmt.Fprintf(c, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", r.Header.Get("Upgrade"))
		line, _ := rw.ReadString('\n')
		fmt.Fprintf(c, "%s %s", body, line)
	}))
	t.Cleanup(origin.Close)
	f := startAgent(t, fmt.Sprintf("{head}\n[[serve]]\nfarm = \"web\"\norigin = %q\n%s", origin.URL, streamingExample(t, "upgrade = [")), Options{})
	for _, protocol := range []string{"websocket", "tcp", "SPDY/3.1", "tailscale-control-protocol", "DERP"} {
		c, err := net.Dial("tcp", strings.TrimPrefix(f.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(20 * time.Second))
		fmt.Fprintf(c, "POST /exec/1/start HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: %s\r\nContent-Length: 2\r\n\r\n{}ls\n", protocol)
		r := bufio.NewReader(c)
		res, err := http.ReadResponse(r, nil)
		if err != nil || res.StatusCode != 101 {
			t.Errorf("%s: %+v, %v", protocol, res, err)
			continue
		}
		if line, err := r.ReadString('\n'); line != "{} ls\n" {
			t.Errorf("%s: %q, %v", protocol, line, err)
		}
	}
}

// With the manual's gRPC configuration, curl receives an HTTP/2 server's trailers over both HTTP
// versions.
func TestTrailersReachCurl(t *testing.T) {
	lab.Need(t, "curl")
	origin := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Trailer", "Grpc-Status")
		_, _ = io.WriteString(w, r.URL.Path)
		// Flush now. Otherwise net/http would set Content-Length, and curl would not wait for
		// trailers.
		_ = http.NewResponseController(w).Flush()
		w.Header().Set("Grpc-Status", "0")
		w.Header().Set(http.TrailerPrefix+"X-Not-Announced", "1")
	}))
	origin.Config.Protocols = new(http.Protocols)
	origin.Config.Protocols.SetUnencryptedHTTP2(true)
	origin.Start()
	t.Cleanup(origin.Close)
	file := strings.Replace(streamingExample(t, "h2c://"), "127.0.0.1:50051", strings.TrimPrefix(origin.URL, "http://"), 1)
	f := startAgent(t, "{head}\n"+file, Options{})
	for _, version := range []string{"--http1.1", "--http2-prior-knowledge"} {
		out, err := exec.CommandContext(t.Context(), "curl", "-sS", "-i", "-m", "20", version, f.url+"/shop.v1.Cart/Add").CombinedOutput()
		got := strings.ToLower(string(out))
		for _, want := range []string{" 200", "/shop.v1.cart/add", "grpc-status: 0", "x-not-announced: 1"} {
			if err != nil || !strings.Contains(got, want) {
				t.Errorf("%s: no %q, %v:\n%s", version, want, err, out)
			}
		}
	}
}
