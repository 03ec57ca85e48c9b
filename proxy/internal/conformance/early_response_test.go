//go:build long

package conformance

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coder/websocket"

	"backhand/gossip/gossiptest/lab"
	"backhand/proxy"
)

// startClientSite starts the site that the test clients in testdata use. The returned channel
// receives the result that the browser reports.
func startClientSite(t *testing.T) (*url.URL, <-chan string) {
	result := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/ws":
			if ws, err := websocket.Accept(w, r, nil); err == nil {
				_, _, _ = ws.Read(t.Context())
				_ = ws.Close(websocket.StatusNormalClosure, "")
			}
		case "/early":
			status, _ := strconv.Atoi(r.URL.Query().Get("status"))
			w.Header().Set("WWW-Authenticate", "Bearer")
			w.WriteHeader(status)
			_, _ = io.WriteString(w, "early")
		case "/result":
			text, _ := io.ReadAll(r.Body)
			result <- string(text)
		default:
			w.Header().Set("Cache-Control", "no-store")
			http.ServeFile(w, r, "testdata/browser.html")
		}
	}))
	t.Cleanup(server.Close)
	return &url.URL{Scheme: "http", Host: server.Listener.Addr().String()}, result
}

// browserCommand returns the command line of a browser that accepts the certificate cert at addr.
// The browser's background requests go to a dummy proxy, so they never leave the machine.
func browserCommand(t *testing.T, browser, profile, addr string, cert []byte) []string {
	deadEnd := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(deadEnd.Close)
	if browser == "chromium" {
		args := strings.Fields("chromium --headless --disable-gpu --disable-background-networking " +
			"--ignore-certificate-errors --remote-debugging-port=0 --proxy-server=" + deadEnd.URL)
		if os.Geteuid() == 0 {
			args = append(args, "--no-sandbox")
		}
		return append(args, "--user-data-dir="+profile)
	}
	fingerprint := strings.ReplaceAll(fmt.Sprintf("% X", sha256.Sum256(cert)), " ", ":")
	for name, text := range map[string]string{
		"cert_override.txt": addr + ":\tOID.2.16.840.1.101.3.4.2.1\t" + fingerprint + "\t\n",
		"user.js": fmt.Sprintf(`user_pref("network.proxy.type", 1);
			user_pref("network.proxy.http", "127.0.0.1"); user_pref("network.proxy.http_port", %d);
			user_pref("network.proxy.ssl", "127.0.0.1"); user_pref("network.proxy.ssl_port", %[1]d);
			user_pref("network.proxy.failover_direct", false); user_pref("network.dns.disabled", true);
			user_pref("network.proxy.allow_bypass", false);`, deadEnd.Listener.Addr().(*net.TCPAddr).Port),
	} {
		if err := os.WriteFile(filepath.Join(profile, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return []string{"firefox-esr", "--headless", "--no-remote", "--profile", profile}
}

// startBrowser opens the root of a site, and runs until the test ends. cert may be nil.
func startBrowser(t *testing.T, browser, site string, cert []byte) {
	profile := t.TempDir()
	_, addr, _ := strings.Cut(site, "://")
	args := browserCommand(t, browser, profile, addr, cert)
	cmd := exec.Command(args[0], append(args[1:], site+"/")...)
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), "HOME="+profile), &syscall.SysProcAttr{Setpgid: true}
	cmd.Stderr, cmd.WaitDelay = io.Discard, 5*time.Second // Wait then waits for child processes too
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL), cmd.Wait() })
}

func TestBrowsersCloseWebSocketsAndSeeEarlyResponses(t *testing.T) {
	lab.Need(t, "firefox", "chromium")
	for _, tc := range []string{"firefox http", "firefox https", "chromium https"} {
		t.Run(tc, func(t *testing.T) {
			browser, scheme, _ := strings.Cut(tc, " ")
			site, result := startClientSite(t)
			serverTLS, _ := testTLS(t)
			var cfg proxy.ServerConfig
			if scheme == "https" {
				cfg.TLS = serverTLS
			}
			startBrowser(t, browser, scheme+"://"+startTwoAgents(t, site, cfg), serverTLS.Certificates[0].Certificate[0])
			select {
			case got := <-result:
				if got != "ok" {
					t.Error(got)
				}
			case <-time.After(3 * time.Minute):
				t.Error("the browser hangs")
			}
		})
	}
}

func TestJavaAndPythonSeeEarlyResponses(t *testing.T) {
	lab.Need(t, "java", "python3")
	const python = `import http.client, sys
c = http.client.HTTPConnection(sys.argv[1])
c.request("POST", "/early?status=413", bytes(60_000_000))
print(c.getresponse().status)`
	site, _ := startClientSite(t)
	serverTLS, _ := testTLS(t)
	for name, start := range topologies {
		early := "https://" + start(t, site, proxy.ServerConfig{TLS: serverTLS}) + "/early?status="
		for want, args := range map[string][]string{
			"HTTP_2 401 early\nHTTP_2 200 early\n": {"java", "testdata/Upload.java", early + "401", early + "200"},
			"413\n":                                {"python3", "-c", python, start(t, site, proxy.ServerConfig{})},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			got, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
			cancel()
			if !strings.HasSuffix(string(got), want) {
				t.Errorf("%s through %s: %v\n%s", args[0], name, err, got)
			}
		}
	}
}
