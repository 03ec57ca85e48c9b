package agent

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"backhand/agent/agenttest"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
)

// serveAt starts an HTTP server on addr that responds to every request with the given word.
func serveAt(t *testing.T, addr, word string) *httptest.Server {
	t.Helper()
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, word) }))
	_ = s.Listener.Close()
	s.Listener = listenOn(t, "tcp", addr)
	s.Start()
	t.Cleanup(s.Close)
	return s
}

// Requests must keep working during a DNS outage. The configuration refers to a member and to the
// local web server by host name. When the DNS server returns, both names have new addresses, which
// the agent must pick up.
func TestCachedAddressesSurviveDNSOutage(t *testing.T) {
	lab.Need(t) // the test takes several seconds
	server := agenttest.StartNameServer(t)
	first := serveAt(t, "127.0.0.1:0", "first")
	_, port, _ := net.SplitHostPort(first.Listener.Addr().String())
	serveAt(t, "127.0.0.2:"+port, "second")
	server.Set("app.test", "127.0.0.1")
	server.Set("own.test", "127.0.0.1")
	f := startAgent(t, fmt.Sprintf(`{head}
[[serve]]
farm = "web"
origin = "http://own.test:%[1]s"
[[farm]]
name = "jobs"
check = "tcp"
check_interval = "100ms"
member = [ { name = "app01", url = "http://app.test:%[1]s" } ]
[[route]]
path = "/"
farm = "web"
[[route]]
path = "/jobs/"
farm = "jobs"
`, port), Options{})
	says := func(want string) error {
		for _, path := range []string{"/", "/jobs/"} {
			if status, body := f.get(path); status != http.StatusOK || body != want {
				return fmt.Errorf("%s: %d %q, want %q", path, status, body, want)
			}
		}
		return nil
	}
	finding := func() string {
		for _, v := range f.View().Findings {
			if v.Kind == finding.Lookup.Name {
				return v.Text
			}
		}
		return ""
	}
	f.eventually(func() error { return says("first") })
	server.Fail(dnsmessage.TypeA, dnsmessage.TypeAAAA)
	f.eventually(func() error {
		if err := says("first"); err != nil {
			t.Fatal(err)
		}
		if text := finding(); !strings.Contains(text, "app.test (last at 127.0.0.1)") || !strings.Contains(text, "own.test (last at 127.0.0.1)") {
			return fmt.Errorf("the finding %q lacks a name or its last address", text)
		}
		return nil
	})
	server.Set("app.test", "127.0.0.2")
	server.Set("own.test", "127.0.0.2")
	server.Fail()
	f.eventually(func() error {
		if finding() != "" {
			return errors.New("the finding is still there")
		}
		return says("second")
	})
}
