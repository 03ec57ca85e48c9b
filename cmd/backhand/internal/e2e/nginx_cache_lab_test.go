//go:build long && linux

package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// serveCacheablePage echoes a WebSocket message or the request's headers. It declares every page
// public, as an application does that knows nothing of the agent's access rules.
func serveCacheablePage(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") != "" {
		if c, err := websocket.Accept(w, r, nil); err == nil {
			defer c.CloseNow()
			kind, message, _ := c.Read(r.Context())
			_ = c.Write(r.Context(), kind, message)
		}
		return
	}
	w.Header().Set("Cache-Control", "public, max-age=600")
	w.Header().Set("X-Accel-Expires", "600")
	switch r.URL.Path {
	case "/private":
		w.Header().Set("Cache-Control", "private, max-age=600")
	case "/unmarked":
		w.Header().Del("Cache-Control")
	case "/login":
		w.Header().Set("Set-Cookie", "session=1")
	}
	_ = r.Header.Write(w)
}

// startCacheRecipe starts an application, and the manual's agent and nginx in front of it.
func startCacheRecipe(t *testing.T, h *lab.Host) {
	ln, err := h.Listen(t.Context(), "tcp", "127.0.0.1:8080")
	if err != nil {
		t.Fatal(err)
	}
	origin := &http.Server{Handler: http.HandlerFunc(serveCacheablePage)}
	go origin.Serve(ln)
	t.Cleanup(func() { _ = origin.Close() })

	agentConf := manualBlock(t, "reference/nginx-in-front.md", "toml")
	agentConf += `
[[serve]]
farm   = "web"
origin = "http://127.0.0.1:8080"

[[route]]
path = "/en"
to   = "http://web/"
`
	nginxConf := "daemon off; user root; pid nginx.pid; events {}\nhttp { access_log off;\n"
	for _, module := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		nginxConf += fmt.Sprintf("%s_temp_path %[1]s;\n", module)
	}
	nginxConf += manualBlock(t, "reference/nginx-in-front.md", "nginx") + "}\n"

	dir := t.TempDir()
	paths := strings.NewReplacer("/var/cache", dir, "/etc/ssl", dir,
		"[node]", fmt.Sprintf("[node]\nstate_dir = %q", filepath.Join(dir, "state")))
	for name, text := range map[string]string{"backhand.toml": agentConf, "nginx.conf": nginxConf} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(paths.Replace(text)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	shellIn(t, dir, "openssl req -x509 -newkey ed25519 -nodes -subj /CN=www -keyout www.key -out www.pem")
	h.Start(t, agenttest.BuildAgent(t), "run", "--config", filepath.Join(dir, "backhand.toml"))
	h.Start(t, "nginx", "-e", "stderr", "-p", dir, "-c", "nginx.conf")
}

func TestNginxCacheRecipe(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "nginx")
	l := lab.New(t, 1)
	local := l.Host(1)
	visitor := l.AddForeign(netip.MustParsePrefix("203.0.113.9/24"))
	office := l.AddForeign(netip.MustParsePrefix("192.0.2.9/24"))
	denied := l.AddForeign(netip.MustParsePrefix("198.51.100.9/24"))
	startCacheRecipe(t, local)

	newClient := func(h *lab.Host) *http.Client {
		return &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{
			DialContext: h.Dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		}}
	}
	// fetchPage returns the body, and an error unless the status and X-Cache are as wanted.
	fetchPage := func(from *lab.Host, url string, header http.Header, want string) (string, error) {
		req, _ := http.NewRequestWithContext(t.Context(), "GET", url, nil)
		req.Host, req.Header = "www.example.org", header
		res, err := newClient(from).Do(req)
		if err != nil {
			return "", err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if got := fmt.Sprint(res.StatusCode, " ", res.Header.Get("X-Cache")); got != want {
			err = fmt.Errorf("%s from %s with %v: got %q, want %q", url, from.Addr, header, got, want)
		}
		return string(body), err
	}
	const base = "https://10.58.4.1"
	lab.Eventually(t, 30*time.Second, func() error {
		_, err := fetchPage(office, base, nil, "200 BYPASS")
		return err
	})

	forgeHeaders := func(addr string) http.Header {
		h := http.Header{"Forwarded": {"for=" + addr}, "X-Forwarded-Proto": {"https"}}
		for name := range strings.FieldsSeq(`X-Forwarded-For X-Forwarded-Host X-Forwarded-Port
			X-Forwarded-Prefix X-Forwarded-Scheme X-Forwarded-Ssl X_Forwarded_For X-Real-IP Client-IP
			True-Client-IP X-Request-Id`) {
			h.Set(name, addr)
		}
		return h
	}
	cookie, token := http.Header{"Cookie": {"session=1"}}, http.Header{"Authorization": {"Bearer 1"}}
	hop := http.Header{"Backhand-Hop": {"v1 " + strings.Repeat("ab", len(node.ID{})) + " web 192.0.2.9 https"}}
	for _, step := range []struct {
		from   *lab.Host
		url    string
		header http.Header
		want   string
	}{
		// Logged-in requests neither fill the cache nor read it.
		{visitor, base, cookie, "200 BYPASS"},
		{visitor, base, token, "200 BYPASS"},
		{visitor, base, nil, "200 MISS"},
		{visitor, base, nil, "200 HIT"},
		{visitor, base, cookie, "200 BYPASS"},
		{visitor, base, token, "200 BYPASS"},

		{visitor, base + "/private", nil, "200 MISS"},
		{visitor, base + "/private", nil, "200 MISS"},
		{visitor, base + "/unmarked", nil, "200 MISS"},
		{visitor, base + "/unmarked", nil, "200 MISS"},
		{visitor, base + "/login", nil, "200 MISS"},
		{visitor, base + "/login", nil, "200 MISS"},

		// A page stays protected after a permitted client has fetched it.
		{office, base + "/admin", nil, "200 BYPASS"},
		{visitor, base + "/admin", nil, "403 MISS"},
		{visitor, base + "/admin", forgeHeaders("192.0.2.9"), "403 MISS"},
		{office, base + "/en/admin", nil, "200 BYPASS"},
		{visitor, base + "/en/admin", nil, "403 MISS"},
		{visitor, base + "/downloads", nil, "200 MISS"},
		{denied, base + "/downloads", nil, "403 MISS"},
		{local, "https://127.0.0.1/backhand/", nil, "200 BYPASS"},
		{visitor, base + "/backhand/", nil, "403 MISS"},
		{visitor, base + "/backhand/", forgeHeaders("127.0.0.1"), "403 MISS"},

		// A client cannot pose as an agent, or use the agents' port.
		{visitor, base + "/admin", hop, "403 MISS"},
		{visitor, "http://10.58.4.1:8000/", nil, "403 "},
	} {
		if _, err := fetchPage(step.from, step.url, step.header, step.want); err != nil {
			t.Error(err)
		}
	}

	for _, scheme := range []string{"http", "https"} {
		got, err := fetchPage(visitor, scheme+"://10.58.4.1/headers", forgeHeaders("192.0.2.9"), "200 MISS")
		if err != nil || strings.Contains(got, "192.0.2.9") ||
			!strings.Contains(got, "X-Forwarded-For: 203.0.113.9, 127.0.0.1\r\n") ||
			!strings.Contains(got, "X-Forwarded-Proto: "+scheme+"\r\n") {
			t.Errorf("%s: want only the true address and scheme, got the error %v and:\n%s", scheme, err, got)
		}
	}

	// The WebSocket has the URL of a cached page.
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	c, _, err := websocket.Dial(ctx, base, &websocket.DialOptions{HTTPClient: newClient(visitor), Host: "www.example.org"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.CloseNow()
	if err := c.Write(ctx, websocket.MessageText, []byte("hello")); err != nil {
		t.Fatal(err)
	}
	if _, got, err := c.Read(ctx); string(got) != "hello" {
		t.Errorf("got the echo %q, %v, want hello", got, err)
	}
}
