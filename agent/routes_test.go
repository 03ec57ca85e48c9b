package agent

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"backhand/agent/internal/process/component/componenttest"
	"backhand/proxy"
	"backhand/proxy/h1"
)

func TestConfigReachesTheProxy(t *testing.T) {
	t.Parallel()
	a, dir := componenttest.NewCA(t), t.TempDir()
	a.Write(t, dir, "www", 1, "www.test")
	text := fmt.Sprintf(`{head}
peers = false
proxy_protocol = ["10.0.0.0/8"]
connections = 100
connections_per_address = 5
[[serve]]
farm = "web"
origin = "h2c://127.0.0.1:1"
connections = 7
queue = "2s"
idle = "3s"
send_proxy = "v2"
[[farm]]
name = "x"
ca = %q
server_name = "x.test"
member = [ { name = "m", url = "https://127.0.0.1:1" } ]
[[farm]]
name = "y"
ca = %[1]q
server_name = "x.test"
member = [ { name = "m", url = "https://127.0.0.1:1" } ]
[[route]]
path = "/"
farm = "x"
chain = ["byAge 6"]
retry_on = [502]
[proxy]
client_ip = true
via = true
reload_page = false
tries = 2
upgrade = ["mqtt"]
connect = "1s"
response_head = "2s"
response_idle = "3s"
total = "4s"
tunnel_idle = "5s"
client_head = "6s"
client_idle = "7s"
idle = "8s"
max_body = "9MiB"
max_head = "10KiB"
max_fields = 11
max_line = "1200B"
`, filepath.Join(dir, "ca.pem"))
	f := prepareAgent(t, text)
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	cfg := f.config.Load()
	rs := &proxyConfigurer{agent: f.Agent}
	site, err := rs.buildSite(cfg, f.origins.List())
	if err != nil {
		t.Fatal(err)
	}
	want := &proxy.Settings{
		StatusAllow: cfg.Status.Allow, Listeners: []proxy.Listener{{Name: cfg.Node.Address.String(), Port: cfg.Node.Address.Port()}},
		StatusPath: "/backhand/", ClientIP: true, Via: true, Tries: 2, Protocols: []string{"mqtt"}, Connect: 1 * time.Second, ResponseHead: 2 * time.Second,
		ResponseIdle: 3 * time.Second, Total: 4 * time.Second, TunnelIdle: 5 * time.Second, ClientHead: 6 * time.Second,
		ClientIdle: 7 * time.Second, KeepAlive: 8 * time.Second, MaxBody: 9 << 20,
		Limits:     &h1.Limits{Head: 10 << 10, Fields: 11, Line: 1200},
		MaxStreams: 250, BufferDir: cfg.Node.StateDir, BufferMax: 1 << 30, BufferTotal: 4 << 30,
		ForwardStatus: map[string]int{}, Fallbacks: map[string][]string{}, UnpinnedFarms: map[string]bool{}, UsesH2C: true,
		Cluster:    "test",
		NamedPages: map[string][]string{"web": {"/"}},
	}
	apart := cmpopts.IgnoreFields(proxy.Settings{}, "SplitOverride", "Routes", "Origins", "Status", "Physicals", "Agents")
	if d := cmp.Diff(want, site, cmpopts.EquateComparable(netip.Prefix{}), apart); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	r := site.Origins[0].Conns
	if r != (proxy.ConnSettings{ProxyProtocol: 2, Conns: 7, Queue: 2 * time.Second, Idle: 3 * time.Second}) {
		t.Errorf("unexpected connection settings for the origin: %+v", r)
	}
	x, y := site.Physicals["x"].TLS, site.Physicals["y"].TLS
	if x == nil || x.ServerName != "x.test" || x.RootCAs == nil || x != y {
		t.Errorf("the farms are reached by %+v and %+v, want one identity", x, y)
	}
	again, err := rs.buildSite(cfg, f.origins.List())
	if err != nil || again.Physicals["x"].TLS != x {
		t.Errorf("the same configuration gave a different TLS configuration: %v", err)
	}
	if got := cfg.Route[0].Route.RetryOn; len(got) != 1 || got[0] != 502 {
		t.Errorf("retry_on = %v, want [502]", got)
	}
	next := *cfg
	next.Farm = nil
	if _, err := rs.buildSite(&next, nil); err != nil || len(rs.tlsConfigs) != 0 {
		t.Errorf("%d unused TLS configurations remain: %v", len(rs.tlsConfigs), err)
	}
	f.run() // and stops
}

// A Client-IP header from the client is never trusted, regardless of the configuration.
func TestClientIPIsSentAsConfigured(t *testing.T) {
	t.Parallel()
	o := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%q", r.Header["Client-Ip"])
	}))
	t.Cleanup(o.Close)
	f := startAgent(t, serveConfig(o, ""), Options{})
	for _, row := range []struct{ name, file, want string }{
		{"not configured", "", "[]"},
		{"wanted", "[proxy]\nclient_ip = true", `["127.0.0.1"]`},
		{"disabled", "[proxy]\nclient_ip = false", "[]"},
	} {
		if err := f.reload(serveConfig(o, row.file)); err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", strings.TrimPrefix(f.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		_, body, err := roundTrip(t, conn, "GET / HTTP/1.1\r\nHost: x\r\nClient-IP: 192.0.2.1\r\nConnection: close\r\n\r\n")
		if err != nil || body != row.want {
			t.Errorf("%s: the origin received %s, %v; want %s", row.name, body, err, row.want)
		}
		_ = conn.Close()
	}
}
