package config

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"backhand/candidacy"
)

func TestDNSFailover(t *testing.T) {
	const file = `cluster = "web"
node.name = "www1"
[[route]]
answer = 204
[[listen]]
address = ":8080"
[[listen]]
address = ":80"
[dns_failover]
names = ["Example.com."]
hosts = { www1 = ["192.0.2.1", "2001:db8::1"], www2 = "192.0.2.2" }
provider = "cloudflare"
key_file = "/key"
`
	env := hostEnv("10.58.4.1/24")
	env.ReadSecret = func(name string) ([]byte, fs.FileMode, error) {
		if name != "/key" {
			return nil, 0, fs.ErrNotExist
		}
		return []byte("token\n"), 0o600, nil
	}
	for _, c := range []struct{ old, new, want string }{
		{"", "", `[example.com] map[www1:[192.0.2.1 2001:db8::1] www2:[192.0.2.2]] 1m0s 80 "cloudflare" []`},
		{`":80"`, "':80'\nclients = false", `8080 "cloudflare"`},
		{"provider = \"cloudflare\"\nkey_file", "#", `80 "" []`},
		{"/key", "/missing", `80 "" [f:13: dns_failover.key_file cannot be read`},
		{"provider", "#", "dns_failover.provider"},
		{"provider", "hook = '/hook'\nprovider", "f:12: dns_failover.hook does not apply"},
		{"provider", "ttl = '30s'\nprovider", "f:12: dns_failover.ttl is below Cloudflare's minimum"},
		{"names", "#", "dns_failover.names"},
		{"hosts", "hosts = {} #", "dns_failover.hosts"},
		{"Example", "*.example", "f:10: dns_failover.names has"},
		{"Example", "-rf", "f:10: dns_failover.names has"},
		{"Example", "a.", "f:10: dns_failover.names has"},
		{`"Example`, `"a.b", "b.b", "c.b", "d.b", "e`, "the maximum is 4"},
		{"192.0.2.2", "192.0.2.2:443", "f:11: dns_failover.hosts.www2 has"},
		{"192.0.2.2", "::ffff:192.0.2.1", `already listed for "www1"`},
		{"2001:db8::1", "192.0.2.9", "two addresses of one IP version"},
		{`"192.0.2.2"`, "[]", "dns_failover.hosts.www2 is empty"},
		{"www2 =", "provider = 'hook', www2 =", "move the settings above"},
		{"www2 =", "resolvers =", "f:11: resolvers is in the list of hosts"},
		{"Example", "bücher.example", "[xn--bcher-kva.example.com]"},
		{`www1 = ["192.0.2.1"`, `renamed = ["10.58.4.1"`, `"cloudflare" []`},
		{"{ www1", "{ web1", `has web1, www2, but this node is named "www1"`},
	} {
		cfg, err := Parse("f", []byte(strings.Replace(file, c.old, c.new, 1)), env, candidacy.Builtin(), Lenient())
		got := fmt.Sprint(err)
		if err == nil {
			f := cfg.DNSFailover
			got = fmt.Sprintf("%v %v %v %d %q %v", f.Names, f.Hosts, f.TTL, f.Port, f.DNS.Provider, cfg.Warnings)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("with %q: %s\nwant %s", c.new, got, c.want)
		}
	}
}
