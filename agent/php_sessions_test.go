//go:build linux

package agent

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// sessionPHP is a PHP page that stores its session in a local file, as PHP does by default. It
// prints the server's name, the logged-in user, the number of requests in the session, whether
// HTTPS is on, and the client's address.
const sessionPHP = `<?php session_start();
if (isset($_GET['user'])) $_SESSION['user'] = $_GET['user'];
$_SESSION['n'] = ($_SESSION['n'] ?? 0) + 1;
echo getenv('SITE_LABEL'), ' ', $_SESSION['user'] ?? 'nobody', ' ', $_SESSION['n'], ' ', $_SERVER['HTTPS'] ?? 'off', ' ', $_SERVER['REMOTE_ADDR'];`

// phpAgentConfig configures a host that is both front and member, behind a proxy that terminates
// TLS. It is a format for the host's address, name and state directory, and the route's chain.
const phpAgentConfig = `cluster = "web"

[node]
address   = "%s:80"
name      = %q
state_dir = %q

[gossip]
send   = ["239.255.221.20:4445,1"]
accept = ["10.58.4.0/24"]

[[serve]]
farm   = "web"
origin = "http://127.0.0.1:8080"

[[route]]
path  = "/"
farm  = "web"
chain = %s

[[listen]]
address = ":80"

[proxy]
trusted_proxies = ["10.58.4.3"]
`

// manualBlock returns the first code block in the given language from a page of the manual. With
// "PAGE#HEADING", it starts at that heading.
func manualBlock(t *testing.T, section, language string) string {
	t.Helper()
	page, heading, _ := strings.Cut(section, "#")
	text, err := os.ReadFile("../contrib/docs/" + page)
	_, rest, _ := strings.Cut(string(text), "# "+heading)
	_, rest, found := strings.Cut(rest, "```"+language+"\n")
	if !found {
		t.Fatalf("%s has no %s code block: %v", section, language, err)
	}
	block, _, _ := strings.Cut(rest, "```")
	return block
}

// PHP sessions that are stored in local files must survive load balancing. Two hosts each run an
// agent, and Apache and PHP as the manual describes. Clients log in and then send requests through
// either host, over HTTP and HTTPS. The test also covers the older chain that uses PHP's own
// cookie.
func TestPHPSessionsInFiles(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "apache2", "php")
	program := agenttest.BuildAgent(t)
	l := lab.New(t, 3)
	dir := sharedTempDir(t)
	for i := 1; i <= 2; i++ {
		h := l.Host(i)
		sessions := filepath.Join(dir, h.Name)
		if err := os.Mkdir(sessions, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(sessions, 0o777); err != nil {
			t.Fatal(err)
		}
		agenttest.StartApache(t, h, agenttest.Site{
			Addr: netip.MustParseAddrPort("127.0.0.1:8080"), Label: h.Name,
			Pages: map[string]string{"who.php": sessionPHP, "style.css": "b {}"},
			Config: "LoadModule setenvif_module /usr/lib/apache2/modules/mod_setenvif.so\n" + manualBlock(t, "applications.md#PHP and WordPress", "apache") +
				"RemoteIPInternalProxy 10.58.4.3\nphp_admin_value session.save_path " + sessions + "\n",
		})
	}
	for _, chain := range []string{`["bySession", "auto", "addSession"]`, `["addSession PHPSESSID", "bySession PHPSESSID", "auto"]`} {
		t.Run(chain, func(t *testing.T) {
			for i := 1; i <= 2; i++ {
				startPHPAgent(t, l.Host(i), program, dir, chain)
			}
			for n := range 6 {
				visitPHP(t, l.Host(3), fmt.Sprintf("visitor%d", n), n%2 == 0)
			}
		})
	}
}

func startPHPAgent(t *testing.T, h *lab.Host, program, dir, chain string) {
	t.Helper()
	text := fmt.Sprintf(phpAgentConfig, h.Addr, h.Name, filepath.Join(dir, h.Name+"-state"), chain)
	file := filepath.Join(dir, h.Name+".toml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p := h.Start(t, program, "run", "--config", file)
	if err := p.WaitFor(t.Context(), "running"); err != nil {
		t.Fatal(err)
	}
}

// visitPHP browses the site as the given user. The first request is for an image if pictureFirst is
// true, and for the login page otherwise.
func visitPHP(t *testing.T, h *lab.Host, user string, pictureFirst bool) {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	client := h.HTTPClient(t)
	get := func(front int, path, proto string) string {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://www.example.test"+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("X-Forwarded-Proto", proto)
		req.Header.Set("X-Forwarded-For", "203.0.113.7")
		for _, c := range jar.Cookies(req.URL) { // send the site's cookies to either host
			req.AddCookie(c)
		}
		site := *req.URL
		req.URL.Host, req.Host = fmt.Sprintf("10.58.4.%d", front), site.Host
		res, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		jar.SetCookies(&site, res.Cookies())
		body, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s %q, %v", path, res.Status, body, err)
		}
		return string(body)
	}
	if pictureFirst {
		get(1, "/style.css", "http")
	}
	at, _, _ := strings.Cut(get(2, "/who.php?user="+user, "https"), " ")
	for n := 2; n < 8; n++ {
		proto, https := "http", "off"
		if n%3 == 0 {
			proto, https = "https", "on"
		}
		want := fmt.Sprintf("%s %s %d %s 203.0.113.7", at, user, n, https)
		if got := get(1+n%2, "/who.php", proto); got != want {
			t.Fatalf("%s: the page returned %q, want %q", user, got, want)
		}
	}
}
