package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode"

	"backhand/gossip/gossiptest/lab"
)

// runBackhand executes a backhand command in the test process, and returns its exit code and
// output.
func runBackhand(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	code = run(t.Context(), append([]string{"backhand"}, args...), &out, &errs)
	return code, out.String(), errs.String()
}

// fakeAthena is a fake Athena API that sends a fixed response and records the last request.
type fakeAthena struct {
	*httptest.Server
	request, body, token string
}

func startFakeAthena(t *testing.T, status int, kind, body string) *fakeAthena {
	t.Helper()
	a := &fakeAthena{}
	a.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		a.request, a.body, a.token = r.Method+" "+r.URL.String(), string(text), r.Header.Get("Authorization")
		w.Header().Set("Content-Type", kind)
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(a.Close)
	return a
}

const jsonType = "application/json"

// startAthenaAgent runs an agent that serves the Athena API, and returns the API's URL and the path
// of the configuration file. The given text is appended to the configuration.
func startAthenaAgent(t *testing.T, more string) (at, file string) {
	t.Helper()
	dir := t.TempDir()
	address := "127.0.0.1:" + freePort(t)
	file = filepath.Join(dir, "backhand.toml")
	text := fmt.Sprintf("cluster = \"web\"\n[node]\nname = \"www1\"\nstate_dir = %q\n[athena]\nlisten = %q\n%s", filepath.Join(dir, "state"),
		address, more)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var log bytes.Buffer
	done := make(chan int, 1)
	go func() { done <- run(ctx, []string{"backhand", "run", "--config", file}, io.Discard, &log) }()
	t.Cleanup(func() {
		cancel()
		if code := <-done; code != exitOK {
			t.Errorf("the agent exited with %d:\n%s", code, log.String())
		}
	})
	at = "http://" + address + "/athena"
	lab.Eventually(t, 10*time.Second, func() error {
		_, err := newAthenaClient(at, "", time.Second).get(t.Context(), "balance?jobs,explain")
		return err
	})
	return at, file
}

func TestParseAthenaURL(t *testing.T) {
	for text, want := range map[string]string{
		"http://10.58.4.1:4446/athena":   "http://10.58.4.1:4446/athena",
		"https://front.example/ath/":     "https://front.example/ath",
		"http://[fd00::1]:4446":          "http://[fd00::1]:4446/athena",
		"http://10.58.4.1/":              "http://10.58.4.1/athena",
		"10.58.4.1:4446":                 "http://10.58.4.1:4446/athena",
		"ftp://10.58.4.1/athena":         "",
		"http:///athena":                 "",
		"http:athena":                    "",
		"http://u:p@10.58.4.1/athena":    "",
		"http://10.58.4.1/athena?x":      "",
		"http://10.58.4.1/athena#x":      "",
		"http://10.58.4.1:x/athena":      "",
		"http://10.58.4.1:0/athena":      "",
		"http://10.58.4.1:65536/athena":  "",
		"http://10.58.4.1/athena\x1b[2J": "",
	} {
		got, err := parseAthenaURL(text)
		if got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestAthenaURLComesFromConfig(t *testing.T) {
	a := startFakeAthena(t, 200, jsonType, `[{"farm":"jobs","members":[{"name":"app01","url":"http://app01"}]}]`)
	file := filepath.Join(t.TempDir(), "backhand.toml")
	text := fmt.Sprintf("nonsense = 1\n[athena]\nlisten = %q\npath = \"/ath\"\n", strings.TrimPrefix(a.URL, "http://"))
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, out, errs := runBackhand(t, "balance", "jobs", "--config", file); code != 0 || out != "app01\n" || a.request != "POST /ath/balance" {
		t.Errorf("got %d %q %q for the request %q", code, out, errs, a.request)
	}
	// The --engine flag takes precedence over the address in the configuration file.
	if code, _, errs := runBackhand(t, "balance", "jobs", "--config", file, "--engine", a.URL); code != 0 || a.request != "POST /athena/balance" {
		t.Errorf("got %d %q for the request %q", code, errs, a.request)
	}
	code, _, errs := runBackhand(t, "balance", "jobs", "--config", file+".not")
	if code != exitError || !strings.Contains(errs, "find the engine: stat ") || !strings.Contains(errs, "use --engine") {
		t.Errorf("missing file: got %d %q, want a hint about --engine", code, errs)
	}
}

func TestAthenaClientErrorMessages(t *testing.T) {
	nobodyThere := "http://127.0.0.1:" + freePort(t)
	hangs := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		// The server notices a disconnect only after reading the body.
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}))
	defer hangs.Close()
	for _, tt := range []struct{ name, at, want string }{
		{"nothing listens", nobodyThere, "no engine answers at " + nobodyThere + "/athena: check that an agent"},
		{"a timeout", hangs.URL, "did not answer within 100ms"},
		{"a web server", startFakeAthena(t, 200, "text/html", "<html>").URL, "is not an engine: 200 OK; use --engine for another URL"},
		{"a web server without that page", startFakeAthena(t, 404, "text/html", "<html>").URL, "is not an engine: 404 Not Found"},
		{"a redirect", startFakeAthena(t, 302, "text/plain", "").URL, "is not an engine: 302 Found"},
		{"an API error", startFakeAthena(t, 404, jsonType, `{"error":"there is no farm \"jobs\""}`).URL, `/athena: there is no farm "jobs"`},
		{"a token is required", startFakeAthena(t, 401, jsonType, `{"error":"this needs a token"}`).URL, "this needs a token (use --token-file)"},
		{"terminal escapes in the error", startFakeAthena(t, 400, jsonType, `{"error":"\u001b[31mred"}`).URL, "/athena: \ufffd[31mred"},
		{"a very long error", startFakeAthena(t, 400, jsonType, `{"error":"`+strings.Repeat("x", 3000)+`"}`).URL, strings.Repeat("x", 2000) + "..."},
		{"an endless response", startFakeAthena(t, 200, jsonType, strings.Repeat(" ", maxAthenaResponseBytes+1)).URL, "the response is larger than 17825792 bytes"},
		{"other JSON", startFakeAthena(t, 200, jsonType, `{"x":1}`).URL, "sent unexpected JSON"},
		{"fewer farms", startFakeAthena(t, 200, jsonType, `[]`).URL, "returned 0 farms, want 1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			timeout := "20s"
			if tt.at == hangs.URL {
				timeout = "100ms"
			}
			code, out, errs := runBackhand(t, "balance", "jobs", "--engine", tt.at, "--timeout", timeout)
			if code != exitError || out != "" || !strings.Contains(errs, tt.want) || strings.Count(errs, "\n") != 1 {
				t.Errorf("%d %q %q, want %q", code, out, errs, tt.want)
			}
		})
	}
}

// startEscapeCodeServer starts a server whose malformed response contains terminal escape codes,
// and returns its address.
func startEscapeCodeServer(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			_, _ = http.ReadRequest(bufio.NewReader(conn)) // closing earlier would send a reset
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n\x1b[2J\u009bno field\r\n\r\n")
			conn.Close()
		}
	}()
	return ln.Addr().String()
}

// startTLSServerFor starts a TLS server whose certificate is for the given name. It overwrites
// "example.com" in httptest's certificate, so the name must have the same length. This invalidates
// the signature, but clients check the name before the signature.
func startTLSServerFor(t *testing.T, name string) string {
	t.Helper()
	original := httptest.NewTLSServer(http.NotFoundHandler())
	original.Close()
	cert := bytes.ReplaceAll(original.Certificate().Raw, []byte("example.com"), []byte(name))
	key := original.TLS.Certificates[0].PrivateKey
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.Config.ErrorLog = log.New(io.Discard, "", 0) // silence the handshake errors
	s.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}}}
	s.StartTLS()
	t.Cleanup(s.Close)
	return strings.Replace(s.URL, "127.0.0.1", "localhost", 1)
}

func TestRemoteEscapeCodesAreSanitized(t *testing.T) {
	_, file := startAthenaAgent(t, "[[farm]]\nname = \"jobs\"\nmember = [ { name = \"app01\", url = \"http://127.0.0.1:1\" } ]\n")
	for _, tt := range []struct{ name, at, says string }{
		{"a malformed response", "http://" + startEscapeCodeServer(t), "malformed MIME header"},
		{"a certificate for another name", startTLSServerFor(t, "evil\x1b[2J.io"), "certificate is valid for evil"},
	} {
		for _, command := range []string{"balance jobs --engine " + tt.at, "mirror --config " + file + " " + tt.at + "/athena"} {
			t.Run(tt.name+" to "+command[:7], func(t *testing.T) {
				code, out, errs := runBackhand(t, strings.Fields(command)...)
				bad := func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }
				if code != exitError || !strings.Contains(out+errs, tt.says) || strings.ContainsFunc(out+errs, bad) {
					t.Errorf("%d %q %q", code, out, errs)
				}
			})
		}
	}
}

func TestTokenIsSentOnlyToAthenaURL(t *testing.T) {
	const secret = "0123456789abcdef0123"
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	elsewhere := startFakeAthena(t, 200, jsonType, "[]")
	moved := httptest.NewServer(http.RedirectHandler(elsewhere.URL, http.StatusTemporaryRedirect))
	defer moved.Close()
	if code, _, _ := runBackhand(t, "balance", "jobs", "--engine", moved.URL, "--token-file", file); code != exitError || elsewhere.request != "" {
		t.Errorf("got exit code %d, and the redirect target received %q; want an error and no request", code, elsewhere.request)
	}
	a := startFakeAthena(t, 200, "text/plain", "")
	if code, _, errs := runBackhand(t, "balance", "jobs", "--done", "app01", "--engine", a.URL, "--token-file", file); code != 0 || a.token != "Bearer "+secret {
		t.Errorf("%d %q, sent %q", code, errs, a.token)
	}
	if err := os.Chmod(file, 0o644); err != nil {
		t.Fatal(err)
	}
	code, _, errs := runBackhand(t, "balance", "jobs", "--engine", a.URL, "--token-file", file)
	if code != exitError || !strings.Contains(errs, "lets other users read it") || strings.Contains(errs, secret) {
		t.Errorf("world-readable token file: got %d %q, want an error without the token", code, errs)
	}
}

func TestAthenaCommandUsageErrors(t *testing.T) {
	for _, tt := range []struct{ args, want string }{
		{"balance", "balance: missing argument, want FARM...; see"},
		{"balance jobs -n 0", "balance: -n is 0, want a number from 1 to 64"},
		{"balance jobs --format text", `balance: --format is "text", want name, url or json`},
		{"balance jobs --client me", `balance: --client is "me", want an IP address`},
		{"balance a b --done x", "balance: --done takes one farm"},
		{"balance a --done x -n 2", "balance: --members cannot be used with --done"},
		{"balance a --timeout 1ms", "balance: --timeout is 1ms, want a duration from 100ms to 5m"},
		{"balance a --engine nonsense", `balance: --engine is "nonsense", want a URL such as http://127.0.0.1:4446/athena`},
		{"set app01", "set: missing argument, want NAME on|off|drain|up|down; see"},
		{"set app01 of", `set: unknown state "of", want on, off, drain, up or down after the name`},
		{"set jobs drain --farm", "set: a farm cannot be drained"},
		{"set app01 off --reason " + strings.Repeat("x", 65), "set: --reason has 65 bytes, want at most 64"},
		{"set app01 off --reason \x1b", `set: --reason is "\x1b", want text without control characters`},
		{"send queue", `send: "queue": want a non-negative number as the value, as in queue=17`},
		{"send queue=-1", `send: "queue=-1": want a non-negative number`},
		{"send --every 1ms", "send: --every is 1ms, want a duration from 1s to 1h"},
	} {
		code, out, errs := runBackhand(t, strings.Split(tt.args, " ")...)
		if code != exitUsage || out != "" || !strings.HasPrefix(errs, "backhand: "+tt.want) {
			t.Errorf("%s: %d %q %q, want %q", tt.args, code, out, errs, tt.want)
		}
	}
}

// FuzzParseAthenaURL checks that an accepted URL can be requested, contains no secret or terminal
// escape code, and parses back to itself.
func FuzzParseAthenaURL(f *testing.F) {
	for _, text := range []string{
		defaultAthenaURL, "https://front.example/ath/", "http://[fd00::1]:4446", "http://u:p@h/", "10.58.4.1:4446", "http:x",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := parseAthenaURL(text)
		if err != nil {
			if got != "" || !strings.Contains(err.Error(), defaultAthenaURL) {
				t.Errorf("%q: %q, %v", text, got, err)
			}
			return
		}
		if again, err := parseAthenaURL(got); err != nil || again != got {
			t.Errorf("%q parses as %q, which parses as %q, %v", text, got, again, err)
		}
		u, err := url.Parse(got + "/balance")
		unsafe := func(r rune) bool { return r <= ' ' || r > '~' }
		if err != nil || u.User != nil || u.RawQuery != "" || u.Fragment != "" || strings.ContainsFunc(got, unsafe) {
			t.Fatalf("%q is %q: %+v, %v", text, got, u, err)
		}
		if port := u.Port(); port != "" {
			if n, err := net.LookupPort("tcp", port); err != nil || n == 0 {
				t.Errorf("%q has the invalid port %q", text, port)
			}
		}
		if !strings.HasSuffix(u.Path, "/balance") || strings.HasSuffix(u.Path, "//balance") {
			t.Errorf("%q: wrong balance path %q", text, u.Path)
		}
	})
}
