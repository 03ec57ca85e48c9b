package agent

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"weak"
)

// After a reload, an open connection must not keep the old configuration in memory, nor the old
// routes that the connection does not use.
func TestOpenConnectionsReleaseOldConfiguration(t *testing.T) {
	t.Parallel()
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/idle" {
			return
		}
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, map[string]string{
			"/websocket": "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
			"/events":    "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: 1\n\n",
		}[r.URL.Path])
		_, _ = io.Copy(io.Discard, conn)
	}))
	defer web.Close()
	f := startAgent(t, fmt.Sprintf(`{head}
[[farm]]
name = "web"
member = [{ name = "a", url = %q }]
[[route]]
path = "/"
farm = "web"
[[route]]
path = "/other"
farm = "web"
`, web.URL), Options{})
	for _, path := range []string{"/websocket", "/events", "/idle"} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(f.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n", path)
		if res, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || res.StatusCode > 200 {
			t.Fatalf("%s: %v, %v", path, res, err)
		}
	}
	oldConfig, otherChain := weak.Make(f.config.Load()), weak.Make(f.config.Load().Route[1].Chain)
	if err := f.Reload(); err != nil {
		t.Fatal(err)
	}
	f.eventually(func() error {
		runtime.GC()
		switch {
		case oldConfig.Value() != nil:
			return errors.New("the old configuration is still in memory")
		case otherChain.Value() != nil:
			return errors.New("the old routes are still in memory")
		}
		return nil
	})
	if n := f.handler.InFlight(); n != 2 {
		t.Errorf("%d requests are open, want 2", n)
	}
}

func TestSnapshotsPrepareEachChainOnce(t *testing.T) {
	t.Parallel()
	text := "{head}[[farm]]\nname = 'web'\nmember = [{ name = 'a', url = 'http://127.0.0.1:1' }]\n"
	for i := range 50 {
		text += fmt.Sprintf("[[route]]\npath = '/%d'\nfarm = 'web'\nchain = ['byAge %d']\n", i, 5+i%2)
	}
	f := startAgent(t, text, Options{})
	routes, prepared := new(balancingConfig).reduce(f.config.Load()).Route, f.Snapshot().Farm("web").Prepared
	if len(routes) != 2 || len(prepared) != 2 {
		t.Errorf("a snapshot processes %d routes and holds %d results, want 2 of each", len(routes), len(prepared))
	}
}
