package config

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-sockaddr"

	"backhand/candidacy"
)

func TestConfigIsIndependentOfSharedAddressOwner(t *testing.T) {
	const file = `cluster = "web"
[node]
address = "10.58.4.1:80"
[gossip]
send = ["239.255.221.20:4445,1"]
accept = ["10.58.4.0/24"]
[[listen]]
address = ":80"
[addresses]
shared = ["10.58.4.100"]
`
	for _, tt := range []struct{ name, old, new, want string }{
		{"a template skips it", `"10.58.4.1:80"`, `'{{ GetInterfaceIP "eth0" }}:80'`, "node at 10.58.4.1:80"},
		{"it cannot be the node's address", "4.1:80", "4.100:80", "f:3: node.address 10.58.4.100 is in addresses.shared"},
		{"it cannot be a listener's address", `":80"`, `"10.58.4.100:80"`, `use ":80" for all`},
		{
			"no listener on the shared address", `":80"`, `"10.58.4.1:80"`,
			"no [[listen]] accepts clients on the shared address",
		},
		{"in keepalived's notation", `.100"`, `.100/24"`, `without a prefix length: "10.58.4.100"`},
		{"with a port", `.100"`, `.100:80"`, "without a port"},
		{"loopback", "10.58.4.100", "127.0.0.1", "use an unused IP address"},
		{"twice", `.100"`, `.100", "::ffff:10.58.4.100"`, "twice"},
		{"without beats", "send =", "# send =", "[addresses] needs beats"},
	} {
		env := Env{Hostname: "lb1", CPUs: 1, Writable: func(string) error { return nil }}
		for _, has := range []string{"10.58.4.1/24", "10.58.4.100/32"} {
			env.Interfaces = append(env.Interfaces, sockaddr.IfAddr{SockAddr: sockaddr.MustIPv4Addr(has), Name: "eth0"})
			var got string
			if cfg, err := Parse("f", []byte(strings.Replace(file, tt.old, tt.new, 1)), env, candidacy.Builtin()); err != nil {
				got = err.Error()
			} else {
				got = "node at " + cfg.Node.Address.String() + "\n" + strings.Join(cfg.Warnings, "\n")
			}
			if !strings.Contains(got, tt.want) {
				t.Errorf("%s, with %s: %s\nwant %s", tt.name, has, got, tt.want)
			}
		}
	}
}
