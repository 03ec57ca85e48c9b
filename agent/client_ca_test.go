package agent

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"testing"

	"backhand/agent/internal/process/component/componenttest"
)

func TestRemovedClientCAAffectsOpenConnections(t *testing.T) {
	t.Parallel()
	ca, dir, otherDir, addr := componenttest.NewCA(t), t.TempDir(), t.TempDir(), freePort(t)
	ca.Write(t, dir, "site", 1, "127.0.0.1")
	componenttest.NewCA(t).Write(t, otherDir, "unused", 1, "other.test")
	withCAIn := func(caDir string) string {
		return fmt.Sprintf(`{head}[[listen]]
address = %q
certificates = [{ cert = "%[2]s/site.pem", key = "%[2]s/site.key" }]
client_ca = "%[3]s/ca.pem"
[[route]]
client_cert = true
answer = 204
`, addr, dir, caDir)
	}
	f := startAgent(t, withCAIn(dir), Options{})
	conn, err := tls.Dial("tcp", addr, &tls.Config{
		RootCAs: ca.Pool(), Certificates: []tls.Certificate{ca.Pair(t, "ecdsa", 2, "client.test").Pair},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	responses := bufio.NewReader(conn)
	wantStatus := func(want int) {
		t.Helper()
		if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		res, err := http.ReadResponse(responses, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if res.StatusCode != want {
			t.Fatalf("got %d, want %d", res.StatusCode, want)
		}
	}
	wantStatus(http.StatusNoContent)
	f.writeConfig(withCAIn(otherDir))
	if err := f.Reload(); err != nil {
		t.Fatal(err)
	}
	wantStatus(http.StatusForbidden)
}
