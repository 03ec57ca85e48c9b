package proxy

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"unicode/utf16"

	hosts "backhand/gossip/gossiptest/lab"
	"backhand/proxy/internal/certtest"
)

// NTLM tests with real clients. Any password is accepted: the tests only check which connection is
// used.

// ntlmChallenge is an NTLM challenge message (type 2; see MS-NLMP, section 2.2.1.2). It has the
// flags Unicode, NTLM, extended session security and target information. The target information is
// empty.
var ntlmChallenge = func() string {
	b := make([]byte, 52)
	copy(b, "NTLMSSP\x00\x02\x00\x00\x00")
	le := binary.LittleEndian
	le.PutUint32(b[16:], 48)
	le.PutUint32(b[20:], 0x00880201)
	copy(b[24:], "12345678")
	le.PutUint16(b[40:], 4)
	le.PutUint16(b[42:], 4)
	le.PutUint32(b[44:], 48)
	return base64.StdEncoding.EncodeToString(b)
}()

// ntlmUser returns the user name in an NTLM type 3 (authenticate) message, or "" for any other
// message.
func ntlmUser(message []byte) string {
	le := binary.LittleEndian
	if len(message) < 64 || le.Uint32(message[8:]) != 3 {
		return ""
	}
	n, at := int(le.Uint16(message[36:])), int(le.Uint32(message[40:]))
	if at+n > len(message) {
		return ""
	}
	name := message[at : at+n]
	if le.Uint32(message[60:])&1 == 0 {
		return string(name)
	}
	var text []uint16
	for ; len(name) > 1; name = name[2:] {
		text = append(text, le.Uint16(name))
	}
	return string(utf16.Decode(text))
}

type ntlmConn struct{ user atomic.Pointer[string] }

// startNTLM runs a web server that serves only authenticated connections.
func startNTLM(t *testing.T, page http.HandlerFunc) *httptest.Server {
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := r.Context().Value(ntlmConn{}).(*ntlmConn)
		if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "NTLM "); ok {
			message, _ := base64.StdEncoding.DecodeString(token)
			if user := ntlmUser(message); user == "" {
				c.user.Store(nil)
				w.Header().Set("WWW-Authenticate", "NTLM "+ntlmChallenge)
				w.WriteHeader(http.StatusUnauthorized)
				return
			} else {
				c.user.Store(&user)
			}
		}
		user := c.user.Load()
		if user == nil {
			w.Header().Set("WWW-Authenticate", "NTLM")
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("X-User", *user)
		page(w, r)
	}))
	srv.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, ntlmConn{}, new(ntlmConn))
	}
	srv.Start()
	t.Cleanup(srv.Close)
	return srv
}

func ntlmHello(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, _ = fmt.Fprintf(w, "%s: %s %s %s\n", w.Header().Get("X-User"), r.Method, r.URL.Path, body)
}

func TestCurlLogsInByNTLM(t *testing.T) {
	hosts.Need(t, "curl")
	origins := []net.Addr{startNTLM(t, ntlmHello).Listener.Addr(), startNTLM(t, ntlmHello).Listener.Addr()}
	_, addr := loopbackFront(t, ServerConfig{}, &Settings{}, origins...)
	curl := func(args ...string) string {
		out, err := exec.CommandContext(t.Context(), "curl", append([]string{"-sS", "--noproxy", "*", "-m", "20"}, args...)...).CombinedOutput()
		if err != nil {
			t.Errorf("curl %q: %v", args, err)
		}
		return string(out)
	}
	url := "http://" + addr
	for _, tc := range []struct {
		what, want string
		args       []string
	}{
		{"a page", "alice: GET /a \n", []string{"--ntlm", "-u", "alice:x", url + "/a"}},
		{"several on one connection", "bob: GET /1 \nbob: GET /2 \nbob: GET /3 \n", []string{"--ntlm", "-u", "bob:x", url + "/[1-3]", "--no-progress-meter"}},
		{"a body, which comes with the last step", "carol: POST /b hi\n", []string{"--ntlm", "-u", "carol:x", "-d", "hi", url + "/b"}},
		{"whatever the server offers", "dave: GET /c \n", []string{"--anyauth", "-u", "dave:x", url + "/c"}},
		{"with HTTP/2 offered", "erin: GET /d \n", []string{"--ntlm", "-u", "erin:x", "--http2", url + "/d"}},
		{"without a password", "401", []string{"-o", "/dev/null", "-w", "%{http_code}", url}},
		{"Kerberos without a ticket", "401", []string{"--negotiate", "-u", ":", "-o", "/dev/null", "-w", "%{http_code}", url}},
	} {
		if got := curl(tc.args...); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.what, got, tc.want)
		}
	}
}

// Chromium must be able to log in with NTLM through the proxy. It falls back from HTTP/2 to
// HTTP/1.1, opens several connections, and authenticates on each.
func TestChromiumLogsInByNTLM(t *testing.T) {
	hosts.Need(t, "chromium")
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			var wrong atomic.Int64
			page := func(w http.ResponseWriter, r *http.Request) {
				if w.Header().Get("X-User") != "alice" {
					wrong.Add(1)
				}
				if r.URL.Path == "/in" { // redirects, because a page with a password in its URL cannot call fetch
					http.Redirect(w, r, scheme+"://"+r.Host+"/", http.StatusFound)
					return
				}
				serveBrowserPage(w, r)
			}
			origins := []net.Addr{startNTLM(t, page).Listener.Addr(), startNTLM(t, page).Listener.Addr()}
			var cfg ServerConfig
			if scheme == "https" {
				cert, _ := certtest.New(t)
				cfg.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
			}
			_, addr := loopbackFront(t, cfg, &Settings{}, origins...)
			if said := openInBrowser(t, scheme+"://alice:x@"+addr+"/in"); said != "well" {
				t.Error(said)
			}
			if n := wrong.Load(); n > 0 {
				t.Errorf("%d requests were attributed to the wrong user", n)
			}
		})
	}
}
