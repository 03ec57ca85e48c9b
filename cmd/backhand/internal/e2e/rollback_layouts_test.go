//go:build long

package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/websocket"

	"backhand/gossip/gossiptest/lab"
)

// testLayoutsUpgrade takes a cluster of each layout from the deb of the previous release to the
// current one and back, while users are logged in over HTTPS and hold WebSockets.
func testLayoutsUpgrade(t *testing.T, oldDeb, newDeb debPackage) {
	const identical = "--balancer --origin 8080"
	const static = "--server http://10.58.4.3:8080 --server http://10.58.4.4:8080"
	// The hosts 1 and 2 are the fronts. A host without flags gets no agent.
	for name, layout := range map[string]struct {
		flags   []string
		servers []int
	}{
		"members":    {[]string{"--balancer", "--balancer", "--origin 8080", "--origin 8080"}, []int{3, 4}},
		"identical":  {[]string{identical, identical, identical}, []int{1, 2, 3}},
		"announcing": {[]string{"--balancer", "--balancer", "--announce --port 8080", "--announce --port 8080"}, []int{3, 4}},
		"static":     {[]string{static, static}, []int{3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			l := lab.New(t, 5)
			for _, n := range layout.servers {
				startLoginSite(t, l.Host(n))
			}
			hosts := setUpLayout(t, l, oldDeb, layout.flags)
			users := newLoginUsers(t, l.Host(5))
			defer users.stop()
			users.add()
			hosts[0].run("backhand ban 192.0.2.7")
			for _, deb := range []debPackage{newDeb, oldDeb} {
				for i := range hosts {
					h := hosts[len(hosts)-1-i]
					h.install(deb, "\nupgraded")
					h.run("backhand status | grep -F " + deb.version)
					users.add()
				}
				hosts[0].run("backhand ban --list | grep -F 192.0.2.7")
			}
		})
	}
}

// setUpLayout installs the package on one host for each set of flags, and runs setup with them. The
// first two hosts also get a listener for HTTPS.
func setUpLayout(t *testing.T, l *lab.Lab, deb debPackage, flags []string) (hosts []*packagedHost) {
	var keys string
	for i, role := range flags {
		h := &packagedHost{scratchHost: startScratchHost(t, l.Host(i+1), fmt.Sprint("host", i+1), "")}
		h.run("rm /usr/bin/backhand; groupdel backhand-keys")
		h.install(deb)
		if keys == "" {
			keys = h.run("backhand keygen keys >/dev/null 2>&1; cat keys")
		}
		if !strings.HasPrefix(role, "--server") {
			role += " --keys -"
		}
		_, err := h.tryRun("backhand setup --start "+role, keys)
		if err != nil {
			t.Fatal(err)
		}
		if i < 2 {
			h.run(`cd /etc/backhand
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=site \
	-addext subjectAltName=DNS:` + packagedSite + ` -keyout site.key -out site.pem
chgrp backhand-keys site.key; chmod 640 site.key
cat >>backhand.toml <<'END'
[[listen]]
address = ":443"
certificates = [{ cert = "/etc/backhand/site.pem", key = "/etc/backhand/site.key" }]
END
backhand reload`)
		}
		hosts = append(hosts, h)
	}
	return hosts
}

// startLoginSite serves a PHP page whose sessions are in local files on port 8080, and a WebSocket
// at /echo. The page prints the user who has last been posted to it.
func startLoginSite(t *testing.T, h *lab.Host) {
	dir := t.TempDir()
	const page = `<?php if ($_POST || $_COOKIE) session_start();
if (isset($_POST['user'])) $_SESSION['user'] = $_POST['user'];
echo $_SESSION['user'] ?? 'nobody';`
	if err := os.WriteFile(filepath.Join(dir, "index.php"), []byte(page), 0o600); err != nil {
		t.Fatal(err)
	}
	php := h.Start(t, "php", "-q", "-d", "session.save_path="+dir, "-t", dir, "-S", "127.0.0.1:9000")
	if err := php.WaitFor(t.Context(), "started"); err != nil {
		t.Fatal(err)
	}
	toPHP := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "127.0.0.1:9000"})
	toPHP.Transport = &http.Transport{DialContext: h.Dial}
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		// The server closes the body when the response begins, which would abort a proxy that still reads it.
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		toPHP.ServeHTTP(w, r)
	})
	mux.Handle("/echo", websocket.Handler(func(ws *websocket.Conn) { _, _ = io.Copy(ws, ws) }))
	ln, err := h.Listen(t.Context(), "tcp", "0.0.0.0:8080")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: mux}
	t.Cleanup(func() { server.Close() })
	go func() { _ = server.Serve(ln) }()
}

// loginUsers are clients that each log in once, and then use both fronts until they are stopped.
type loginUsers struct {
	t        *testing.T
	host     *lab.Host
	count    int
	requests atomic.Int64
	done     chan struct{}
	wg       sync.WaitGroup
}

func newLoginUsers(t *testing.T, h *lab.Host) *loginUsers {
	return &loginUsers{t: t, host: h, done: make(chan struct{})}
}

// add starts three more users, and waits until the users have sent some requests each.
func (u *loginUsers) add() {
	for range 3 {
		u.count++
		n := u.count
		u.wg.Go(func() {
			if err := u.browse(n); err != nil {
				u.t.Errorf("user %d: %v", n, err)
			}
		})
	}
	want := u.requests.Load() + int64(20*u.count)
	lab.Eventually(u.t, time.Minute, func() error {
		if got := u.requests.Load(); got < want {
			return fmt.Errorf("%d of %d requests have been sent", got, want)
		}
		return nil
	})
}

func (u *loginUsers) stop() {
	close(u.done)
	u.wg.Wait()
	u.t.Logf("%d users sent %d requests, and as many messages", u.count, u.requests.Load())
}

// browse returns the first failure of the user with the given number. Even ones use HTTP/2.
func (u *loginUsers) browse(n int) error {
	jar, err := cookiejar.New(nil)
	if err != nil {
		return err
	}
	var fronts [2]*http.Client
	for i := range fronts {
		transport := &http.Transport{
			ForceAttemptHTTP2: n%2 == 0,
			TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
			DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return u.host.Dial(ctx, network, fmt.Sprintf("10.58.4.%d:443", i+1))
			},
		}
		defer transport.CloseIdleConnections()
		fronts[i] = &http.Client{Transport: transport, Jar: jar, Timeout: time.Minute}
	}
	ws, err := u.openWebSocket(1 + n%2)
	if err != nil {
		return err
	}
	defer ws.Close()

	name := fmt.Sprint("user", n)
	form := url.Values{"user": {name}}
	for i := n; ; i++ {
		res, err := fronts[i%2].PostForm("https://"+packagedSite+"/", form) // no retry hides a failure
		if err != nil {
			return err
		}
		if body, err := readLoadResponse(res); err != nil || body != name {
			return fmt.Errorf("front %d shows %q, %v", 1+i%2, body, err)
		}
		form = url.Values{"comment": {"hello"}}
		if err := echoOnWebSocket(ws, name); err != nil {
			return err
		}
		u.requests.Add(1)
		select {
		case <-u.done:
			return nil
		case <-time.After(2 * loadInterval):
		}
	}
}

func (u *loginUsers) openWebSocket(front int) (*websocket.Conn, error) {
	conn, err := u.host.Dial(u.t.Context(), "tcp", fmt.Sprintf("10.58.4.%d:443", front))
	if err != nil {
		return nil, err
	}
	config, err := websocket.NewConfig("wss://"+packagedSite+"/echo", "https://"+packagedSite)
	if err != nil {
		return nil, err
	}
	return websocket.NewClient(config, tls.Client(conn, &tls.Config{InsecureSkipVerify: true}))
}

func echoOnWebSocket(ws *websocket.Conn, text string) error {
	_ = ws.SetDeadline(time.Now().Add(time.Minute))
	if err := websocket.Message.Send(ws, text); err != nil {
		return fmt.Errorf("WebSocket: %w", err)
	}
	var got string
	if err := websocket.Message.Receive(ws, &got); err != nil || got != text {
		return fmt.Errorf("the WebSocket returned %q, %v", got, err)
	}
	return nil
}
