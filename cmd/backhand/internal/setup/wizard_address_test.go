package setup

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-sockaddr"

	"backhand/agent/config"
)

func hostEnv(t *testing.T, addresses []string) config.Env {
	t.Helper()
	env, err := config.System()
	if err != nil {
		t.Fatal(err)
	}
	env.Interfaces, env.Writable = nil, func(string) error { return nil }
	for _, text := range addresses {
		a := sockaddr.IfAddr{
			SockAddr: sockaddr.MustIPAddr(text),
			Name:     "eth0",
		}
		env.Interfaces = append(env.Interfaces, a)
	}
	return env
}

func mustParseHosts(t testing.TB, list string) []config.Host {
	t.Helper()
	hosts, err := parseHosts("--peer", strings.Fields(list))
	if err != nil {
		t.Fatal(err)
	}
	return hosts
}

func TestHostWithoutAnAddressIsNotAskedToChooseOne(t *testing.T) {
	for _, address := range []string{"", "127.0.0.1"} {
		w := &wizard{opt: Options{Address: address}}
		err := w.chooseInterface(nil, nil)
		if err == nil || !strings.Contains(err.Error(), "give an interface another address") {
			t.Errorf("--address %q: got %v, want the advice to add an address", address, err)
		}
	}
}

func TestHostsGetTheSameFile(t *testing.T) {
	for name, c := range map[string]struct {
		hosts, peers, address string // each host must select its first address
		wantTLS               bool
	}{
		"multicast":      {"10.0.0.1/24 10.0.0.100/32, 10.0.0.2/24", "", "", false},
		"IPv6 multicast": {"fd00::1/64 fd00::100/128 10.0.0.1/24, fd00::2/64", "", "fd00::/64", false},
		"private /32":    {"10.0.0.1/32 192.0.2.1/24, 10.0.0.2/32 192.0.2.2/24", "10.0.0.1 10.0.0.2", "", false},
		"two subnets":    {"10.0.1.1/24, 10.0.2.1/24", "10.0.1.1 10.0.2.1", "", false},
		"wider network":  {"10.0.1.1/24, 10.0.2.1/24", "10.0.1.1 10.0.2.1", "10.0.0.0/16", false},
		"public":         {"192.0.2.1/32 192.0.2.11/32, 192.0.2.2/24 10.0.0.1/8", "192.0.2.1 192.0.2.2", "", true},
		"with public":    {"10.0.0.1/24 192.0.2.1/32, 10.0.0.2/24", "10.0.0.1+192.0.2.1 10.0.0.2+192.0.2.2", "", false},
		"public IPv6":    {"2001:db8::1/64 192.0.2.1/24, 2001:db8:1::1/128", "2001:db8::1 2001:db8:1::1", "", true},
	} {
		var files []string
		peers := mustParseHosts(t, c.peers)
		for host := range strings.SplitSeq(c.hosts, ",") {
			var all []interfaceAddress
			for text := range strings.FieldsSeq(host) {
				all = append(all, interfaceAddress{Prefix: netip.MustParsePrefix(text)})
			}
			w := &wizard{opt: Options{Port: 80, Address: c.address}, config: hostConfig{Cluster: "web", Farm: "web", Balancer: true, KeyFile: "/keys"}}
			slices.Reverse(peers)
			if err := w.chooseInterface(all, firstAddresses(peers)); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			w.configureNetwork(all, peers)
			files = append(files, w.config.TOML())
			cfg, err := parseOnHost(t, w.config.TOML(), strings.Fields(host)...)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if cfg.Node.Address.Addr() != all[0].Addr() || cfg.Gossip.TLS != c.wantTLS || len(cfg.Warnings) > 0 {
				t.Errorf("%s, %s: address %v, TLS %t, warnings %q", name, host, cfg.Node.Address, cfg.Gossip.TLS, cfg.Warnings)
			}
			w.config.Trial = &endpoint{HTTP: "127.0.0.1:8000"}
			cfg, err = parseOnHost(t, w.config.TOML(), strings.Fields(host)...)
			if err != nil || !cfg.Gossip.Alone() {
				t.Errorf("%s: during a move, the host is in the cluster, or: %v", name, err)
			}
		}
		if files[0] != files[1] {
			t.Errorf("%s: the files differ:\n%s\n%s", name, files[0], files[1])
		}
	}
}

func TestOwnAddressFollowsTheName(t *testing.T) {
	const twoPrivate, bothVersions = "198.51.100.11/20 10.10.0.5/16 10.116.0.2/20", "198.51.100.11/32 2001:db8::1/64"
	site := Options{Domains: []string{"example.com"}}
	for _, tc := range []struct {
		addresses, records, want string // the first address is the default route's source
		opt                      Options
	}{
		{twoPrivate, "10.116.0.2", "[10.116.0.2]", site},
		{twoPrivate, "", "[198.51.100.11]", site},
		{bothVersions, "2001:db8::1 198.51.100.11", "[198.51.100.11]", site},
		{bothVersions, "2001:db8::1 104.16.0.1", "[198.51.100.11]", site},
		{bothVersions, "2001:db8::1", "[2001:db8::1]", site},
		{bothVersions, "", "[198.51.100.11]", Options{}},
		{twoPrivate, "", "[]", Options{}},
		{twoPrivate, "198.51.100.11", "[]", Options{Domains: site.Domains, HasKeys: true}},
	} {
		var all []interfaceAddress
		for text := range strings.FieldsSeq(tc.addresses) {
			all = append(all, interfaceAddress{Prefix: netip.MustParsePrefix(text)})
		}
		w := &wizard{opt: tc.opt}
		if got := fmt.Sprint(w.pickOwnAddress(all, firstAddresses(mustParseHosts(t, tc.records)), all[:1])); got != tc.want {
			t.Errorf("%s with the records %q: got %s, want %s", tc.addresses, tc.records, got, tc.want)
		}
	}
}
