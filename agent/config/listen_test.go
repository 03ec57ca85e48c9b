package config

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"backhand/proxy/h1"
)

func TestListenValues(t *testing.T) {
	env := withCertFiles(t, hostEnv("10.58.4.1/24"))
	env.OpenFiles = 1000
	c := mustParse(t, `cluster = 'web'
[[listen]]
address = ':80'
[[listen]]
address = '10.58.4.1:443'
peers = false
certificates = [ { cert = '/c/good.pem', key = '/c/good.key' } ]
proxy_protocol = ['10.0.0.0/8', '192.0.2.1']
connections = 500
connections_per_address = 20
[[listen]]
address = 'unix:/run//backhand/http.sock'
mode = '0600'
`, env)
	want := []Listen{
		{Address: ":80", Peers: true, Connections: 800, Mode: 0o660},
		{
			Address: "10.58.4.1:443", Connections: 500, ConnectionsPerAddress: 20, Mode: 0o660,
			ProxyProtocol: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("192.0.2.1/32")},
		},
		{Address: "unix:/run/backhand/http.sock", Peers: true, Connections: 800, Mode: 0o600},
	}
	comparable := cmp.Comparer(func(a, b netip.Prefix) bool { return a == b })
	if d := cmp.Diff(want, c.Listen, comparable, cmpopts.IgnoreFields(Listen{}, "Certificates")); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if len(c.Listen[1].Certificates) != 1 || len(c.Listen[0].Certificates) != 0 {
		t.Errorf("certificates: %d and %d", len(c.Listen[0].Certificates), len(c.Listen[1].Certificates))
	}
	const listens = "; listens on :80 and 10.58.4.1:443 (TLS, PROXY, no peers) and unix:/run/backhand/http.sock"
	if got := c.Summary(); !strings.HasSuffix(got, listens) {
		t.Errorf("Summary() = %s, want it to end in %s", got, listens)
	}
}

func TestListenersWithEqualKeysCanShareASocket(t *testing.T) {
	for _, row := range []struct {
		a, b string
		same bool
	}{
		{":80", "[::]:80", true},
		{":80", ":080", true},
		{":80", "0.0.0.0:80", false},
		{":80", ":81", false},
		{"127.0.0.1:80", "[::ffff:127.0.0.1]:80", true},
		{"[fd00::1]:80", "[fd00:0::1]:80", true},
		{"unix:/a", "unix:/a", true},
		{"unix:/a", "unix:/b", false},
	} {
		if same := (Listen{Address: row.a}).Key() == (Listen{Address: row.b}).Key(); same != row.same {
			t.Errorf("%s and %s: %v, want %v", row.a, row.b, same, row.same)
		}
	}
}

func TestListenerErrors(t *testing.T) {
	for _, row := range []struct {
		name, text string
		want       []string
	}{
		{
			"Unix sockets", `[[listen]]
address = 'unix:'
[[listen]]
address = 'unix:run/a'
[[listen]]
address = 'unix:/run/a/'
[[listen]]
address = 'unix:/run/a'
[[listen]]
address = 'unix:/run/b/../a'
mode = '0600'
[[listen]]
address = 'unix:/` + strings.Repeat("a", 107) + `'`,
			[]string{
				`3: listen.address is "unix:": ` +
					`use an absolute socket path, such as "unix:/run/backhand/http.sock"`,
				`5: listen.address is "unix:run/a": ` +
					`use an absolute socket path, such as "unix:/run/backhand/http.sock"`,
				`7: listen.address is "unix:/run/a/": not a valid file name`,
				`12: listen.address "unix:/run/b/../a" conflicts with "unix:/run/a" in line 8, ` +
					"because listen.mode differs: give it the same value in all entries",
				`14: listen.address is "unix:/` + strings.Repeat("a", 107) + `": the path has 108 bytes: the maximum is 107`,
			},
		},
		{
			"invalid listen values", `[[listen]]
address = ':80'
peers = 'no'
proxy_protocol = ['all']
connections = 0
connections_per_address = -1
mode = '0600'
[[listen]]
address = 'unix:/a'
mode = '0888'
[[listen]]
address = 'unix:/b'
mode = 660`,
			[]string{
				"4: listen.peers is a string: use true or false, without quotes",
				`5: listen.proxy_protocol: "all" is not a CIDR network or an IP address: ` +
					`use ["0.0.0.0/0", "::/0"] to match all addresses`,
				"6: listen.connections is 0: use a number from 1 to 10000000",
				"7: listen.connections_per_address is -1: use a number from 0 to 10000000",
				"8: listen.mode applies only to Unix sockets: remove it",
				`11: listen.mode is "0888": use octal permissions as for chmod, from "0" to "0777"`,
				`14: listen.mode is a number: use a string, such as "0660"`,
			},
		},
		{
			"a number or a path for an address, a table for a list", `[[listen]]
address = '80'
[[listen]]
address = '/run/http.sock'
[[listen]]
address = '99999'
[[listen]]
address = ':81'
certificates = { cert = '/c/good.pem', key = '/c/good.key' }`,
			[]string{
				`3: listen.address: "80" has no colon: use ":80" for all addresses of this host`,
				`5: listen.address: "/run/http.sock" is a path: ` +
					`use "unix:/run/http.sock" for a Unix socket`,
				`7: listen.address: "99999" is not an address: ` +
					`use address:port, such as "10.58.4.1:80" or "[fd00::1]:80"`,
				"10: listen.certificates must be an array of tables: " +
					"use [[listen.certificates]], or [ { ... } ] on one line",
			},
		},
		{
			"an unknown listen setting", "[[listen]]\naddress = ':80'\nbacklog = 5",
			[]string{"4: unknown setting listen.backlog: remove it; listen accepts address, " +
				"behind_tls, certificates, client_ca, clients, connections, " +
				"connections_per_address, http3, min_tls, mode, peers, proxy_protocol, redirect, " +
				"response_headers, status_allow, strict_sni"},
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			if d := cmp.Diff(row.want, parseErrors(t, "cluster = 'web'\n"+row.text, withCertFiles(t, hostEnv("10.58.4.1/24")))); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

func TestListenerWarnings(t *testing.T) {
	node := func(address, listen string) string {
		return fmt.Sprintf("cluster = 'web'\n[node]\naddress = %q\n[[listen]]\naddress = ':443'\n%s", address, listen)
	}
	pair := "certificates = [ { cert = '/c/good.pem', key = '/c/good.key' } ]"
	for _, row := range []struct {
		name, text string
		want       []string
	}{
		{"https and certificates go together", node("https://10.58.4.1:443", pair), nil},
		{
			"a node whose hops would be rejected", node("10.58.4.1:443", "peers = false"),
			[]string{`f:3: node.address 10.58.4.1:443 is [[listen]] ":443", which has peers = ` +
				"false and rejects hops from other nodes: " +
				"remove peers, or point node.address to another listener"},
		},
		{
			"a TLS node whose address lacks https", node("10.58.4.1:443", pair),
			[]string{`f:3: node.address 10.58.4.1:443 is [[listen]] ":443", which uses TLS: ` +
				"add https:// before the address"},
		},
		{
			"an https node without certificates", node("https://10.58.4.1:443", ""),
			[]string{"f:3: node.address is https://10.58.4.1:443, " +
				`but [[listen]] ":443" has no certificates: add them, or remove https://`},
		},
		{
			"more connections than file descriptors", "cluster = 'web'\n[[listen]]\naddress = ':80'\nconnections = 1001",
			[]string{"f:4: listen.connections is 1001, but this process is limited to 1000 file " +
				"descriptors: raise the limit (ulimit -n, LimitNOFILE), or use less than 1000"},
		},
		{
			"a per-address limit without client addresses", "cluster = 'web'\n[[listen]]\naddress = 'unix:/a'\nconnections_per_address = 5",
			[]string{"f:4: listen.connections_per_address has no effect on a Unix socket, whose " +
				"clients have no address: remove it, or set proxy_protocol to receive their addresses"},
		},
		{
			"a per-address limit with the PROXY protocol",
			"cluster = 'web'\n[[listen]]\naddress = 'unix:/a'\nconnections_per_address = 5\nproxy_protocol = ['0.0.0.0']", nil,
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			env := withCertFiles(t, hostEnv("10.58.4.1/24"))
			env.OpenFiles = 1000
			if d := cmp.Diff(row.want, mustParse(t, row.text, env).Warnings); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

func TestProxyValues(t *testing.T) {
	c := mustParse(t, `cluster = 'web'
[proxy]
total = '2m'
response_idle = '1s'
tunnel_idle = '24h'
client_head = '1s'
client_idle = '2s'
max_body = '10MiB'
max_head = '8KiB'
max_fields = 50
max_line = 1000
upgrade = ['WebSocket', 'mqtt/5']
reload_page = false
`, hostEnv())
	want := Proxy{
		Drain: 30 * time.Second,
		Tries: 3, Protocols: []string{"websocket", "mqtt/5"}, Connect: time.Second, ResponseHead: 65 * time.Second, ResponseIdle: time.Second,
		Total: 2 * time.Minute, TunnelIdle: 24 * time.Hour, ClientHead: time.Second, ClientIdle: 2 * time.Second,
		KeepAlive: 75 * time.Second, MaxBody: 10 << 20,
		BufferMax: 1 << 30, BufferTotal: 4 << 30, MaxStreams: 250,
		Limits: &h1.Limits{Head: 8 << 10, Fields: 50, Line: 1000},
	}
	if d := cmp.Diff(want, c.Proxy); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if c := mustParse(t, "cluster = 'web'\nproxy.upgrade = []", hostEnv()); c.Proxy.Protocols == nil || len(c.Proxy.Protocols) != 0 {
		t.Errorf("an empty list of protocols gives %#v, want an empty, non-nil list", c.Proxy.Protocols)
	}
	if c := mustParse(t, "cluster = 'web'\nproxy.max_head = '4KiB'", hostEnv()); c.Proxy.Limits.Line != 4<<10 {
		t.Errorf("max_line is %d, want no more than max_head", c.Proxy.Limits.Line)
	}
}

func TestBackendConnectionValues(t *testing.T) {
	env := withCertFiles(t, hostEnv("10.58.4.1/24"))
	c := mustParse(t, `cluster = 'web'
[node]
address = '10.58.4.1:80'
ca = '/c/bundle.pem'
server_name = 'agents.internal.'
[[serve]]
farm = 'web'
origin = 'https://127.0.0.1'
server_name = '10.58.4.1'
send_proxy = 'v2'
connections = 7
queue = '2s'
idle = '1m'
[[farm]]
name = 'x'
send_proxy = 'v1'
ca = '/c/good.pem'
member = [ { name = 'a', url = 'h2c://10.58.4.9' }, { name = 'b', url = 'https://10.58.4.9' } ]
[[route]]
path = '/'
farm = 'x'
retry_on = [503, 500]
`, env)
	if n := c.Node.Identity; n.ServerName != "agents.internal" || n.CA != "/c/bundle.pem" || n.Roots == nil {
		t.Errorf("unexpected TLS identity for the agents: %+v", n)
	}
	s := c.Serve[0]
	want := ConnSettings{Identity: Identity{ServerName: "10.58.4.1"}, SendProxy: 2, Connections: 7, Queue: 2 * time.Second, Idle: time.Minute}
	if s.Conns != want || s.Origin.String() != "https://127.0.0.1:443" {
		t.Errorf("the origin is %v with %+v, want %+v", s.Origin, s.Conns, want)
	}
	f := c.Farm[0]
	if f.Conns.SendProxy != 1 || f.Conns.Identity.Roots == nil || f.Conns.Connections != 0 || f.Conns.Queue != time.Second ||
		f.Conns.Idle != 4*time.Second {
		t.Errorf("unexpected connection settings for the farm: %+v", f.Conns)
	}
	if a, b := f.Member[0].URL.String(), f.Member[1].URL.String(); a != "h2c://10.58.4.9:80" || b != "https://10.58.4.9:443" {
		t.Errorf("members are %s and %s", a, b)
	}
	if d := cmp.Diff([]int{503, 500}, c.Route[0].RetryOn); d != "" {
		t.Errorf("retry_on (-want +got):\n%s", d)
	}
	if len(c.Warnings) != 0 {
		t.Errorf("warnings: %q", c.Warnings)
	}
}

func TestLimitErrors(t *testing.T) {
	text := `cluster = 'web'
[node]
address = '10.58.4.1:80'
server_name = 'a b'
[proxy]
total = '25h'
tunnel_idle = 5
max_body = '10 potatoes'
max_head = '2MiB'
max_fields = 1
max_line = '65KiB'
upgrade = ['h2c', 'a b', 'websocket', 'WebSocket', 'x/']
client_head = true
[[serve]]
farm = 'a'
origin = 'h2://a'
send_proxy = 2
connections = 0
queue = 0
idle = '2h'
[[farm]]
name = 'b'
send_proxy = 'v3'
member = [ { name = 'c', url = 'http://c' } ]
[[route]]
path = '/'
farm = 'a'
retry_on = [501, '503', 502, 502]
[[route]]
path = '/b'
farm = 'a'
retry_on = 503
`
	want := []string{
		`4: node.server_name is "a b": use a host name or an IP address, such as "app.internal"`,
		"6: proxy.total is 25h: use a duration from 0s to 24h",
		`7: proxy.tunnel_idle is 5 without a unit: use "5s" for seconds`,
		`8: proxy.max_body is "10 potatoes": ` +
			`use one of the units B, KiB, MiB, GiB, TiB, kB, MB, GB or TB, such as "10MiB"`,
		"9: proxy.max_head is 2MiB: use a size from 1KiB to 1MiB",
		"10: proxy.max_fields is 1: use a number from 8 to 4096",
		"11: proxy.max_line is 65KiB: use a size from 256B to 64KiB",
		`12: proxy.upgrade: "h2c": requests on such a connection would bypass the routes: remove it`,
		`12: proxy.upgrade: "a b": use a protocol name, such as "websocket"`,
		`12: proxy.upgrade has "WebSocket" twice: remove one`,
		`12: proxy.upgrade: "x/": use a protocol name, such as "websocket"`,
		`13: proxy.client_head is a boolean: use a duration, such as "10s"`,
		`16: serve.origin is "h2://a", but this setting supports only http, https, h2c: ` +
			`use a URL such as "http://127.0.0.1:8080"`,
		`17: serve.send_proxy is a number: use a string, such as "v2"`,
		"18: serve.connections is 0: use a number from 1 to 1000000",
		`19: serve.queue is 0 without a unit: use a duration from 1ms to 10m, such as "1s"`,
		"20: serve.idle is 2h: use a duration from 0s to 1h",
		`23: farm.send_proxy is "v3": use "v1" or "v2"`,
		"28: route.retry_on has 501: use only 500, 502, 503, 504",
		"28: route.retry_on has a string in its list: use only 500, 502, 503, 504, without quotes",
		"28: route.retry_on has 502 twice: remove one",
	}
	if d := cmp.Diff(want, parseErrors(t, text, hostEnv("10.58.4.1/24"))); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}
