package agent

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
)

// A client's HTTP/2 errors are counted in the metrics, and the manual explains every reason label.
func TestHTTP2FaultsAreCountedAndExplained(t *testing.T) {
	t.Parallel()
	o, addr := httptest.NewServer(http.NotFoundHandler()), freePort(t)
	t.Cleanup(o.Close)
	f := startAgent(t, serveConfig(o, "[[listen]]\naddress = \""+addr+"\"\n"), Options{})
	c := dial(t, "tcp", addr)
	// After the HTTP/2 preface, send a DATA frame on stream 0, which is a protocol error.
	_, _ = io.WriteString(c, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"+strings.Repeat("\x00", 9))
	_, _ = io.Copy(io.Discard, c)
	_, metrics := f.get("/backhand/metrics")
	if want := `backhand_http2_faults_total{listener="` + addr + `",reason="protocol"} 1`; !strings.Contains(metrics, want) {
		t.Errorf("no %s in\n%s", want, metrics)
	}
	manual, err := os.ReadFile("../contrib/docs/reference/http2.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`http2_faults_total\{.*reason="(\w+)"`).FindAllStringSubmatch(metrics, -1) {
		if !strings.Contains(string(manual), "`"+m[1]+"`") {
			t.Errorf("the manual does not explain %s", m[1])
		}
	}
}
