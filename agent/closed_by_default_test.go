package agent

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"backhand/agent/internal/process/component/componenttest"
)

// statusAt sends a GET with the given lines of its head, and returns the status.
func statusAt(t *testing.T, addr, path string, lines ...string) int {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(addr, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	res, _, err := roundTrip(t, conn, "GET "+path+" HTTP/1.1\r\n"+strings.Join(lines, "\r\n")+"\r\nConnection: close\r\n\r\n")
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode
}

func TestMemberTakesNoClientsUnlessItIsToldTo(t *testing.T) {
	t.Parallel()
	const gossip, route = "[gossip]\npeers = ['127.0.0.1:1']\naccept = ['127.0.0.1']\n", "[[route]]\npath = '/'\nfarm = 'web'\n"
	for more, isClosed := range map[string]bool{
		gossip: true, "clients = true\n" + gossip: false, gossip + route: false, "": false,
		gossip + "[agent_check]\nlisten = '127.0.0.1:1'\n": false, // HAProxy sends it clients
	} {
		cfg := componenttest.LoadFile(t, "{head}\n"+more+serveWeb("http://127.0.0.1:1"), nil)
		if cfg.Listen[0].NoClients != isClosed || strings.Contains(cfg.Summary(), "clients = true") != isClosed {
			t.Errorf("%s\ngives %s, want it closed: %v", more, cfg.Summary(), isClosed)
		}
	}
}

func TestStatusPageHasAPortOfItsOwn(t *testing.T) {
	t.Parallel()
	own, users := freePort(t), filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("joe:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	text := fmt.Sprintf("{head}\n%s[[listen]]\naddress = %q\nclients = false\nstatus_allow = ['127.0.0.0/8']\n"+
		"[status]\nallow = ['192.0.2.1']\n", serveWeb(startOrigin(t, "o").URL), own)
	f := startAgent(t, text, Options{})
	expect := func(addr, path string, want int) {
		t.Helper()
		if got := statusAt(t, addr, path, "Host: x"); got != want {
			t.Errorf("%s%s: got %d, want %d", addr, path, got, want)
		}
	}
	expect(own, "/backhand/view.json", http.StatusOK)
	expect(own, "/", http.StatusForbidden)
	expect(f.url, "/backhand/view.json", http.StatusForbidden)
	for _, more := range []string{"", fmt.Sprintf("users = %q\n[proxy]\ntrusted_proxies = ['192.0.2.2']", users)} {
		if err := f.reload(text + more); err != nil {
			t.Fatal(err)
		}
		expect(f.url, "/backhand/live", http.StatusOK)
		expect(f.url, "/backhand/ready", http.StatusOK)
		expect(f.url, "/backhand/metrics", http.StatusForbidden)
	}
}

func TestRedirectToHTTPSWaitsForACertificate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	componenttest.NewCA(t).Write(t, dir, "www", 1, "www.test")
	text := fmt.Sprintf("{head}\nredirect = 'https'\n%s[[listen]]\naddress = %q\ncertificates = [{ cert = '%s/www.pem', key = '%[3]s/www.key' }]\n"+
		"[[route]]\nhost = ['www.test', 'new.test']\nfarm = 'web'\n", serveWeb(startOrigin(t, "o").URL), freePort(t), dir)
	f := startAgent(t, text, Options{})
	for _, tc := range []struct {
		name, host, more string
		want             int
	}{
		{"a name with a certificate", "www.test", "", 308},
		{"a site without one", "new.test", "", 200},
		{"a name that is no site", "other.test", "", 308},
		{"behind a proxy", "new.test", "[proxy]\ntrusted_proxies = ['127.0.0.1']", 308},
		{"a rule for HTTPS", "new.test", "[[route]]\nwhen = 'scheme == \"https\"'\nallow = ['192.0.2.1']", 308},
	} {
		if err := f.reload(text + tc.more); err != nil {
			t.Fatal(err)
		}
		if got := statusAt(t, f.url, "/", "Host: "+tc.host); got != tc.want {
			t.Errorf("%s: got %d, want %d", tc.name, got, tc.want)
		}
	}
}
