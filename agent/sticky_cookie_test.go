package agent

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster/focus"
	"backhand/gossip/node"
	"backhand/proxy"
)

// cookieApp is an application with its own server and key. A client that logs in gets a cookie that
// routes it back to that server.
type cookieApp struct {
	name   string
	sign   *proxy.Cookie
	action string // the action that the cookie requests
	target string // the target that the cookie names; "" means this server
}

func (s *cookieApp) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/login" {
		now, to := time.Now(), s.target
		if to == "" {
			to = s.name
		}
		v, err := s.sign.Sign(proxy.Instruction{Do: s.action, Target: to, Expires: now.Add(time.Hour)}, now)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		http.SetCookie(w, &http.Cookie{Name: "athena", Value: v, Path: "/", HttpOnly: true})
		http.SetCookie(w, &http.Cookie{Name: "user", Value: "7", Path: "/"})
	}
	_, err := r.Cookie("athena")
	fmt.Fprintf(w, "%s user=%v sees=%v", s.name, hasCookie(r, "user"), err == nil)
}

func hasCookie(r *http.Request, name string) bool {
	_, err := r.Cookie(name)
	return err == nil
}

// cookieClient is a client that handles cookies like a browser.
type cookieClient struct {
	t      *testing.T
	url    string
	client http.Client
}

func newCookieClient(t *testing.T, url string) *cookieClient {
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &cookieClient{t, url, http.Client{Jar: jar, Timeout: 20 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}}
}

func (s *cookieClient) get(path string) string {
	s.t.Helper()
	res, err := s.client.Get(s.url + path)
	if err != nil {
		s.t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	firstLine, _, _ := strings.Cut(string(body), "\n") // an error continues with the request ID
	return strings.TrimSpace(firstLine)
}

// waitForBody requests the path until the response is want, because state updates take effect after
// a short delay. It then checks that further requests get the same response.
func (s *cookieClient) waitForBody(f *fixture, path, want string) {
	s.t.Helper()
	f.eventually(func() error {
		if got := s.get(path); got != want {
			return fmt.Errorf("%s returned %q, want %q", path, got, want)
		}
		return nil
	})
	for range 5 {
		if got := s.get(path); got != want {
			s.t.Errorf("%s later returned %q, want %q", path, got, want)
		}
	}
}

// This end-to-end test has an application set the cookie and a browser return it, while members
// come and go and the keys change.
func TestApplicationCookie(t *testing.T) {
	t.Parallel()
	const key, newKey = "correct-horse-battery-staple", "0123456789abcdef0123456789abcdef"
	keys := filepath.Join(t.TempDir(), "cookie.keys")
	use := func(text string) *proxy.Cookie {
		t.Helper()
		if err := os.WriteFile(keys, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := config.ReadCookie(keys)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	sign := use(key + "\n")
	apps := map[string]*cookieApp{
		"app1":  {name: "app1", sign: sign, action: "stay"},
		"app2":  {name: "app2", sign: sign, action: "stick"},
		"app3":  {name: "app3", sign: sign, action: "farm", target: "gold"},
		"gold1": {name: "gold1", sign: sign, action: "stay"},
	}
	urls := map[string]string{}
	for name, app := range apps {
		srv := httptest.NewServer(app)
		t.Cleanup(srv.Close)
		urls[name] = srv.URL
	}
	engine := freePort(t)
	route := func(path, chain string) string {
		return fmt.Sprintf("[[route]]\npath = %q\nfarm = \"web\"\nchain = [%q]\n", path, chain)
	}
	f := startAgent(t, fmt.Sprintf("{head}\n[athena]\nlisten = %q\n[cookie]\nkey_file = %q\n", engine, keys)+
		route("/", "byHostname app[12]|gold")+route("/login", "byHostname app1")+
		"[[farm]]\nname = \"web\"\nmember = [ { name = \"app2\", url = \""+urls["app2"]+"\" }, { name = \"app1\", url = \""+urls["app1"]+
		"\" }, { name = \"app3\", url = \""+urls["app3"]+"\" } ]\n"+
		"[[farm]]\nname = \"gold\"\nmember = [ { name = \"gold1\", url = \""+urls["gold1"]+"\" } ]\n", Options{})
	is := func(query string) {
		t.Helper()
		if status, body, err := get("http://" + engine + "/athena/update/phys?" + query); status != http.StatusOK || err != nil {
			t.Fatalf("%s: %d %q %v", query, status, body, err)
		}
	}

	who := newCookieClient(t, f.url)
	if got := who.get("/login"); got != "app1 user=false sees=false" {
		t.Fatalf("the login returned %q, want app1 user=false sees=false", got)
	}
	who.waitForBody(f, "/x", "app1 user=true sees=true")
	// A second client also gets a cookie at login, and sends it back with its later requests.
	newCookieClient(t, f.url).waitForBody(f, "/login", "app1 user=true sees=true")

	is("h=app1,u=down") // with "stay", another member takes over and does not see the cookie
	who.waitForBody(f, "/x", "app2 user=true sees=false")
	is("h=app1,u=up")
	who.waitForBody(f, "/x", "app1 user=true sees=true")

	apps["app1"].action = "stick"
	who = newCookieClient(t, f.url)
	who.get("/login")
	is("h=app1,u=down")
	who.waitForBody(f, "/x", `A cookie pins this request to a member of farm "web" that is unavailable.`)
	is("h=app1,u=up")
	who.waitForBody(f, "/x", "app1 user=true sees=true")

	apps["app1"].action, apps["app1"].target = "farm", "gold"
	rich := newCookieClient(t, f.url)
	rich.get("/login")
	rich.waitForBody(f, "/x", "gold1 user=true sees=true")

	// While the key file has both the new and the old key, cookies signed with either are valid.
	// Once the old key is removed, the cookies signed with it are rejected.
	use(newKey + "\n" + key + "\n")
	reload(t, f)
	who.waitForBody(f, "/x", "app1 user=true sees=true")
	apps["app1"].sign = use(newKey + "\n")
	reload(t, f)
	who.waitForBody(f, "/x", "app2 user=true sees=false")
	rich.waitForBody(f, "/x", "app2 user=true sees=false")
	rich.get("/login")
	rich.waitForBody(f, "/x", "gold1 user=true sees=true")

	if err := os.Chmod(keys, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := f.Reload(); err == nil || !strings.Contains(err.Error(), "cookie.key_file: "+keys+" has mode 0644") {
		t.Errorf("reload with a world-readable key file: got %v, want an error about its mode", err)
	}
	rich.waitForBody(f, "/x", "gold1 user=true sees=true") // as before

	_, page := f.get("/backhand/metrics")
	for _, result := range []string{"stick", "stay", "farm", "moved", "unsigned"} {
		if !strings.Contains(page, fmt.Sprintf("backhand_cookies_total{result=%q} ", result)) {
			t.Errorf("the metrics lack the result %s", result)
		}
	}
}

func reload(t *testing.T, f *fixture) {
	t.Helper()
	if err := f.Reload(); err != nil {
		t.Fatal(err)
	}
}

// An application's cookie can name any node. If such cookies are configured, the agent must
// therefore track all nodes in detail.
func TestCookieMayNameAnyNode(t *testing.T) {
	s := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
	for _, cookie := range []*proxy.Cookie{nil, new(proxy.Cookie)} {
		if got := focus.Select(&config.Config{Cookie: cookie}, s, node.ID{}).All; got != (cookie != nil) {
			t.Errorf("with the cookie %p, Focus.All = %v", cookie, got)
		}
	}
}
