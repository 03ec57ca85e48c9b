package agent

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

// startUnixOrigin starts a server on a Unix socket that echoes requests over HTTP/1.1 and h2c, and
// returns the socket's path. Its /health page fails unless the Host header is www.test.
func startUnixOrigin(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "s")
	ln, err := net.Listen("unix", file)
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Protocols: new(http.Protocols), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.RequestURI == "/health" && r.Host != "www.test" {
			w.WriteHeader(http.StatusNotFound)
		}
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprintln(w, r.Proto, r.Host, r.RequestURI, n)
	})}
	srv.Protocols.SetHTTP1(true)
	srv.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = srv.Serve(ln) }()
	t.Cleanup(func() { _ = srv.Close() })
	return file
}

func TestUnixSocketsAndCheckHost(t *testing.T) {
	t.Parallel()
	text := "{head}[[serve]]\nfarm = 'own'\norigin = 'unix:SOCK'\ncheck = '/health'\ncheck_host = 'www.test'\n"
	for name, more := range map[string]string{
		"path":  "'http://unix:SOCK:/app/' }]\ncheck = '/health'\ncheck_host = 'www.test'",
		"h2c":   "'h2c://unix:SOCK' }]\ncheck = '/health'\ncheck_host = 'www.test'",
		"other": "'unix:SOCK' }]\ncheck = '/health'\nfall = 1\ncheck_status = [200]",
		"gone":  "'unix:SOCK.gone' }, { name = 'there', url = 'unix:SOCK' }]",
	} {
		text += fmt.Sprintf("[[route]]\npath = '/%s'\nfarm = %[1]q\n[[farm]]\nname = %[1]q\nmember = [{ name = %[1]q, url = %s\n", name, more)
	}
	f := startAgent(t, strings.ReplaceAll(text, "SOCK", startUnixOrigin(t)), Options{})
	f.eventually(func() error {
		if status, _ := f.get("/other"); status != http.StatusServiceUnavailable {
			return fmt.Errorf("a member without check_host returned %d, want 503", status)
		}
		return nil
	})
	for request, want := range map[string]string{
		"GET /x HTTP/1.0\r\n\r\n":               "HTTP/1.1 localhost:80 /x 0",
		"GET /path HTTP/1.0\r\nHost: a\r\n\r\n": "HTTP/1.1 a /app/path 0",
		"GET /h2c HTTP/1.0\r\nHost: a\r\n\r\n":  "HTTP/2.0 a /h2c 0",
		"PUT /gone HTTP/1.0\r\nContent-Length: 999999\r\n\r\n" + strings.Repeat("x", 999999): "/gone 999999",
	} {
		f.eventually(func() error {
			conn, err := net.Dial("tcp", strings.TrimPrefix(f.url, "http://"))
			if err != nil {
				return err
			}
			defer conn.Close()
			_, _ = io.WriteString(conn, request)
			if got, err := io.ReadAll(conn); !strings.Contains(string(got), want) {
				return fmt.Errorf("%.40q: %q, %v; want %s", request, got, err, want)
			}
			return nil
		})
	}
}
