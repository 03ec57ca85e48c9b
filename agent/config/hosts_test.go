package config

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/gossip/wire"
)

// describeParsed returns describe's text and the warnings, or else the errors.
func describeParsed(text string, env Env, describe func(*Config) string) string {
	cfg, err := Parse("f", []byte(text), env, candidacy.Builtin(), Lenient())
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(describe(cfg), " ", cfg.Warnings)
}

func TestSettingsFollowFromHosts(t *testing.T) {
	const file = `cluster = "web"
hosts = ["192.0.2.1", "192.0.2.2+2001:db8::2"]
gossip.keys = "/keys"
status.allow = ["hosts"]
dns_failover.names = ["example.com"]
[[route]]
answer = 204
[[listen]]
address = ":80"
`
	env := hostEnv("192.0.2.1/32", "10.0.0.1/24")
	env.ReadSecret = func(string) ([]byte, fs.FileMode, error) { return []byte(wire.NewKey(1).Line()), 0o600, nil }
	const list = `"192.0.2.1", "192.0.2.2+2001:db8::2"`
	for _, c := range []struct{ old, new, want string }{
		{"", "", "192.0.2.1:80 [192.0.2.1:4445 192.0.2.2:4445] [192.0.2.1/32 192.0.2.2/32] true [192.0.2.1/32 192.0.2.2/32] " +
			"map[192.0.2.1:[192.0.2.1] 192.0.2.2:[192.0.2.2 2001:db8::2]] []"},
		{list, `"10.0.0.1+203.0.113.1", "10.0.0.2+203.0.113.2"`, "false [10.0.0.1/32 10.0.0.2/32] map[10.0.0.1:[203.0.113.1] 10.0.0.2:[203.0.113.2]] []"},
		{list, `"10.0.0.1", "10.0.0.2"`, "map[10.0.0.1:[10.0.0.1] 10.0.0.2:[10.0.0.2]] []"},
		{list, `"10.0.0.1+203.0.113.1", "10.0.0.2"`, "would publish the private address 10.0.0.2"},
		{"2001:db8::2", "203.0.113.2", "192.0.2.2:[203.0.113.2]"},
		{"gossip.keys", "gossip.tls = false\ngossip.keys", " false "},
		{"gossip.keys", "gossip.key_mode = 'permissive'\ngossip.keys", " false "},
		{"gossip.keys", "node.address = ':81'\ngossip.keys", "192.0.2.1:81 "},
		{"gossip.keys", "gossip.peers = ['192.0.2.2:9']\ngossip.keys", " [192.0.2.2:9] "},
		{"gossip.keys", "dns_failover.hosts = { a = '192.0.2.1' }\ngossip.keys", "map[a:[192.0.2.1]] []"},
		{`"192.0.2.1", `, "", "f:2: hosts does not list this host"},
		{"192.0.2.2+", "10.0.0.1+", "f:2: hosts lists this host at both"},
		{"2001:db8::2", "192.0.2.1", "f:2: hosts has 192.0.2.1 twice"},
		{"2001:db8::2", "10.0.0.2", "has the private address 10.0.0.2 after a +"},
		{"192.0.2.2+", "", "agents use one IP version"},
		{"192.0.2.2+", "192.0.2.2:80+", "is not the IP address of a host"},
		{list, "", "f:2: hosts is empty"},
		{list, list + `, "1.0.0.1 1.0.0.2 1.0.0.3 1.0.0.4 1.0.0.5 1.0.0.6 1.0.0.7"`, "publishes at most 8"},
		{"hosts =", "#", `status.allow has "hosts", but there is no such list`},
	} {
		got := describeParsed(strings.Replace(file, c.old, c.new, 1), env, func(c *Config) string {
			return fmt.Sprint(c.Node.Address, c.Gossip.Peers, c.Gossip.Accept, c.Gossip.TLS, c.Status.Allow, c.DNSFailover.Hosts)
		})
		if !strings.Contains(got, c.want) {
			t.Errorf("with %q: got %s\nwant %s", c.new, got, c.want)
		}
	}
}

func FuzzParseHost(f *testing.F) {
	f.Add("10.0.0.1+192.0.2.1+2001:db8::1")
	f.Fuzz(func(t *testing.T, text string) {
		h, err := ParseHost(text)
		if err != nil {
			return
		}
		if again, err := ParseHost(h.String()); err != nil || !slices.Equal(h, again) || len(h.published()) == 0 {
			t.Errorf("%v becomes %v, %v, and publishes %v", h, again, err, h.published())
		}
	})
}

func TestTrustedProxies(t *testing.T) {
	env := hostEnv("192.0.2.1/32")
	env.ReadFile = func(name string) ([]byte, error) {
		if name != "/proxies" {
			return nil, fs.ErrNotExist
		}
		return []byte("# ours\n10.1.0.0/16\n10.2.0.1\n"), nil
	}
	for _, c := range []struct{ list, rule, want string }{
		{`"Cloudflare"`, "", "true 22 []"},
		{`"/proxies", "127.0.0.1, cloudflare"`, "", "true 25 []"},
		{`"/proxies"`, "", "false 2 []"},
		{`"/missing"`, "", "false 0 [f:2: proxy.trusted_proxies: "},
		{`"/missing"`, "deny = ['192.0.2.9']", "f:2: proxy.trusted_proxies: "},
	} {
		text := "cluster = 'web'\nproxy.trusted_proxies = [" + c.list + "]\n[[route]]\nanswer = 204\n" + c.rule
		got := describeParsed(text, env, func(c *Config) string { return fmt.Sprint(c.Proxy.Cloudflare, len(c.Proxy.Trusted)) })
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.list, got, c.want)
		}
	}
}
